// A preloaded library that makes a daemon size its threads and buffers for another machine, which
// has CORES processors and 4 GiB of memory for each. The daemon still runs on the real processors.
//
// A daemon chooses its windows and its number of connections from the rates that it observes.
// During the periods in the file $SLOW_PERIODS, its clock runs SLOWDOWN times slower, so that it
// observes the rates of that machine.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>

#define NEXT(name) \
  static __typeof__(name) *next; \
  if (!next) next = dlsym(RTLD_NEXT, #name)

long sysconf(int name) {
  NEXT(sysconf);
  if (name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF) return CORES;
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

// Dispatch calls sysconf only if this fails.
int pthread_getaffinity_np(pthread_t thread, size_t bytes, cpu_set_t *set) { return ENOSYS; }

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

// Monotonic times at which the slow periods alternately start and end, followed by zeros.
static const volatile int64_t *switches;
// Whether the clock was slow when this thread last read it.
static __thread int is_slow;

__attribute__((constructor)) static void start(void) {
  int file = open(getenv("SLOW_PERIODS"), O_RDONLY);
  switches = mmap(NULL, 4096, PROT_READ, MAP_SHARED, file, 0);
  if (switches == MAP_FAILED) abort();
  close(file);
}

static int64_t nanoseconds(struct timespec time) { return time.tv_sec * 1000000000 + time.tv_nsec; }

static struct timespec timespec(int64_t nanoseconds) {
  return (struct timespec){nanoseconds / 1000000000, nanoseconds % 1000000000};
}

// Converts the real monotonic time to the daemon's.
static int64_t slowed(int64_t now) {
  int64_t slow = 0;
  is_slow = 0;
  for (int index = 0; switches && switches[index] && switches[index] < now; index += 2) {
    int64_t end = switches[index + 1];
    is_slow = !end || now < end;
    slow += (is_slow ? now : end) - switches[index];
  }
  return now - slow + slow / SLOWDOWN;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
  NEXT(clock_gettime);
  if (clock != CLOCK_MONOTONIC && clock != CLOCK_BOOTTIME) return next(clock, time);
  next(CLOCK_MONOTONIC, time);
  *time = timespec(slowed(nanoseconds(*time)));
  return 0;
}

// A slow period can end at any time, so a timer is extended by at most 0.1 s. SwiftNIO and Dispatch
// set it again if it fires early.
int timerfd_settime(int timer, int flags, const struct itimerspec *value, struct itimerspec *old) {
  NEXT(timerfd_settime);
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  // The timer is disarmed, or set to a date.
  if (value->it_value.tv_sec > 1000000000 || !nanoseconds(value->it_value)) {
    return next(timer, flags, value, old);
  }
  int64_t delay = nanoseconds(value->it_value) - (flags & TFD_TIMER_ABSTIME ? nanoseconds(now) : 0);
  if (delay < 1) delay = 1;
  if (is_slow) delay = delay < 100000000 / SLOWDOWN ? delay * SLOWDOWN : delay + 100000000;
  return next(timer, 0, &(struct itimerspec){value->it_interval, timespec(delay)}, old);
}
