#include "CMemoryLock.h"

#include <errno.h>
#include <linux/capability.h>
#include <linux/mman.h>
#include <malloc.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

void cmemory_lock_allow(void) {
  // In a container, the capability is permitted but not effective.
  struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
  struct __user_cap_data_struct sets[2];
  if (syscall(SYS_capget, &header, sets) < 0) return;
  sets[0].effective |= sets[0].permitted & CAP_TO_MASK(CAP_SYS_RESOURCE);
  (void)syscall(SYS_capset, &header, sets);
  (void)setrlimit(RLIMIT_MEMLOCK, &(struct rlimit){RLIM_INFINITY, RLIM_INFINITY});
}

int cmemory_lock_on_fault(uintptr_t start, size_t bytes) {
  return syscall(SYS_mlock2, start, bytes, MLOCK_ONFAULT) < 0 ? errno : 0;
}

void cmemory_limit_arenas(int count) { mallopt(M_ARENA_MAX, count); }
