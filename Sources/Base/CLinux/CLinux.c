#include "CLinux.h"

#include <malloc.h>
#include <sys/timex.h>

void clinux_keep_freed_memory(size_t large_bytes, size_t kept_bytes) {
  mallopt(M_MMAP_THRESHOLD, (int)large_bytes);
  mallopt(M_TRIM_THRESHOLD, (int)kept_bytes);
}

void clinux_return_freed_memory(void) { malloc_trim(0); }

// Adds those of `added` that are permitted to the calling thread's effective capabilities.
static void change_effective(uint32_t added, uint32_t removed) {
  struct {
    uint32_t version;
    int pid;
  } header = {0x20080522, 0};
  struct {
    uint32_t effective;
    uint32_t permitted;
    uint32_t inheritable;
  } data[2];
  memset(data, 0, sizeof data);
  if (syscall(SYS_capget, &header, data) < 0) return;
  data[0].effective = (data[0].effective | (added & data[0].permitted)) & ~removed;
  (void)syscall(SYS_capset, &header, data);
}

void clinux_forgo_reserves(void) {
  static __thread int isForgone;
  if (isForgone) return;
  isForgone = 1;
  change_effective(0, (uint32_t)1 << CLINUX_CAP_SYS_RESOURCE);
}

void clinux_allow_handles(void) { change_effective((uint32_t)1 << CLINUX_CAP_DAC_READ_SEARCH, 0); }

int clinux_clock_is_synchronized(void) {
  struct timex now = {0};
  int state = adjtimex(&now);
  return state >= 0 && state != TIME_ERROR;
}
