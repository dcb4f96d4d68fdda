// A preloaded library that makes a daemon size its threads and buffers for another machine, which
// has CORES processors and 4 GiB of memory for each. The daemon still runs on the real processors.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdarg.h>
#include <string.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#define NEXT(name) \
  static __typeof__(name) *next; \
  if (!next) next = dlsym(RTLD_NEXT, #name)

long sysconf(int name) {
  NEXT(sysconf);
  if (name == _SC_NPROCESSORS_ONLN) return CORES;
  if (name == _SC_PHYS_PAGES) return CORES * (4L << 30) / next(_SC_PAGESIZE);
  return next(name);
}

// SwiftNIO calls sysconf only if it finds no cgroups.
int statfs(const char *path, struct statfs *result) {
  NEXT(statfs);
  if (strcmp(path, "/sys/fs/cgroup") != 0) return next(path, result);
  errno = ENOENT;
  return -1;
}

// The daemon uses SwiftNIO's count if it cannot read its CPU mask.
long syscall(long number, ...) {
  NEXT(syscall);
  if (number == SYS_sched_getaffinity) {
    errno = ENOSYS;
    return -1;
  }
  long words[6];
  va_list arguments;
  va_start(arguments, number);
  for (int index = 0; index < 6; index++) words[index] = va_arg(arguments, long);
  va_end(arguments);
  return next(number, words[0], words[1], words[2], words[3], words[4], words[5]);
}
