#include "CLinux.h"

#include <malloc.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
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

static struct clinux_time time_of(struct timespec time) {
  return (struct clinux_time){.seconds = time.tv_sec, .nanoseconds = (uint32_t)time.tv_nsec};
}

int clinux_fstat(int fd, struct clinux_statx *out) {
#if defined(SYS_fstat) && __SIZEOF_POINTER__ == 8
  struct stat found;
  if (syscall(SYS_fstat, fd, &found) < 0) return -errno;
  out->nlink = (uint32_t)found.st_nlink;
  out->uid = found.st_uid;
  out->gid = found.st_gid;
  out->mode = (uint16_t)found.st_mode;
  out->ino = found.st_ino;
  out->size = (uint64_t)found.st_size;
  out->blocks = (uint64_t)found.st_blocks;
  out->atime = time_of(found.st_atim);
  out->ctime = time_of(found.st_ctim);
  out->mtime = time_of(found.st_mtim);
  out->dev_major = major(found.st_dev);
  out->dev_minor = minor(found.st_dev);
  return 0;
#else
  return -ENOSYS;
#endif
}

int clinux_clock_is_synchronized(void) {
  struct timex now = {0};
  int state = adjtimex(&now);
  return state >= 0 && state != TIME_ERROR;
}
