// A preloaded library that adds up the CPU time under each pthread mutex and on each of the
// daemon's dispatch queues. The totals are in the file $LOCK_TIMES/PID, which StageProbe reads.
//
// It sees TableLock and SwiftNIO's locks, but not Swift's Mutex, which is compiled inline.
// $QUEUE_LABEL is the offset of dispatch_queue_get_label in a statically linked daemon, or 0.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <execinfo.h>
#include <fcntl.h>
#include <link.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define NEXT(name) \
  static __typeof__(name) *next; \
  if (!next) next = dlsym(RTLD_NEXT, #name)

// Reading a thread's CPU time takes a system call, so the wall clock measures intervals that are
// too brief to contain a preemption.
enum { entry_count = 1 << 16, caller_count = 6, brief_nanoseconds = 10000 };

struct moment {
  int64_t wall, cpu;
};

// An entry is protected by the lock or the queue that it describes.
static struct entry {
  int64_t nanoseconds;
  // The stack of one acquisition, as offsets in the executable.
  uintptr_t callers[caller_count];
  // A queue's label.
  char label[32];
  const void *key;
  // The thread that last acquired the lock. After pthread_cond_wait, another one may release it.
  const void *holder;
  uint64_t acquisitions;
  struct moment acquired;
} *entries;

static uintptr_t executable;
static const char *(*queue_label)(void *);
static __thread struct moment checkpoint;
static __thread int is_unwinding;

static int64_t now(clockid_t clock) {
  struct timespec time;
  clock_gettime(clock, &time);
  return time.tv_sec * 1000000000 + time.tv_nsec;
}

__attribute__((constructor)) static void start(void) {
  // The first backtrace loads the unwinder, which must not happen under a lock.
  void *frame;
  backtrace(&frame, 1);
  executable = _r_debug.r_map->l_addr;
  uintptr_t offset = strtoul(getenv("QUEUE_LABEL"), NULL, 10);
  queue_label =
      offset ? (void *)(executable + offset) : dlsym(RTLD_DEFAULT, "dispatch_queue_get_label");
  char path[4096];
  snprintf(path, sizeof path, "%s/%d", getenv("LOCK_TIMES"), getpid());
  size_t bytes = entry_count * sizeof *entries;
  int file = open(path, O_RDWR | O_CREAT | O_TRUNC, 0600);
  if (file < 0 || ftruncate(file, bytes) != 0) abort();
  entries = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (entries == MAP_FAILED) abort();
  close(file);
}

static struct entry *find(const void *key) {
  uint64_t hash = (uintptr_t)key * 0x9e3779b97f4a7c15 >> 40;
  for (int step = 0; step < entry_count; step++) {
    struct entry *entry = &entries[(hash + step) % entry_count];
    if (!entry->key) __sync_bool_compare_and_swap(&entry->key, NULL, key);
    if (entry->key == key) return entry;
  }
  fputs("time-locks: too many locks\n", stderr);
  abort();
}

static struct moment current_moment(void) {
  int64_t wall = now(CLOCK_MONOTONIC_RAW);
  if (wall - checkpoint.wall > brief_nanoseconds) {
    checkpoint.cpu = now(CLOCK_THREAD_CPUTIME_ID);
    wall = checkpoint.wall = now(CLOCK_MONOTONIC_RAW);
  }
  return (struct moment){wall, checkpoint.cpu + wall - checkpoint.wall};
}

// Dispatch must not be called once a thread's function has returned.
static __thread int is_running;

struct call {
  void *(*function)(void *), *argument;
};

static void *run(void *allocated) {
  struct call call = *(struct call *)allocated;
  free(allocated);
  is_running = 1;
  void *result = call.function(call.argument);
  is_running = 0;
  return result;
}

int pthread_create(pthread_t *id, const pthread_attr_t *options, void *(*function)(void *),
                   void *argument) {
  NEXT(pthread_create);
  struct call *call = malloc(sizeof *call);
  *call = (struct call){function, argument};
  return next(id, options, run, call);
}

// A serial queue moves between threads, so no thread's CPU time shows its load. Each work item
// frees at least its closure, and the queue is then charged with the thread's time since the last
// charge.
void free(void *pointer) {
  static __thread int64_t charged;
  const char *label = is_running && entries && queue_label ? queue_label(NULL) : "";
  if (strncmp(label, "p2pnfs.", 7) == 0) {
    struct entry *queue = find(label);
    strncpy(queue->label, label, sizeof queue->label - 1);
    int64_t cpu = current_moment().cpu;
    // A thread that borrows a queue with `sync` brings time along, so the total is an upper bound.
    queue->nanoseconds += cpu - charged;
    charged = cpu;
  }
  extern void __libc_free(void *);
  __libc_free(pointer);
}

static int note_acquisition(pthread_mutex_t *mutex, int error) {
  if (error || !entries || is_unwinding) return error;
  struct entry *entry = find(mutex);
  if (entry->acquisitions++ % 1024 == 0) {
    void *frames[caller_count] = {0};
    is_unwinding = 1;
    backtrace(frames, caller_count);
    is_unwinding = 0;
    for (int index = 0; index < caller_count; index++) {
      entry->callers[index] = (uintptr_t)frames[index] - executable;
    }
  }
  entry->holder = &checkpoint;
  entry->acquired = current_moment();
  return 0;
}

int pthread_mutex_lock(pthread_mutex_t *mutex) {
  NEXT(pthread_mutex_lock);
  return note_acquisition(mutex, next(mutex));
}

int pthread_mutex_trylock(pthread_mutex_t *mutex) {
  NEXT(pthread_mutex_trylock);
  return note_acquisition(mutex, next(mutex));
}

int pthread_mutex_unlock(pthread_mutex_t *mutex) {
  NEXT(pthread_mutex_unlock);
  struct entry *entry = entries && !is_unwinding ? find(mutex) : NULL;
  if (entry && entry->holder == &checkpoint) {
    int64_t held = now(CLOCK_MONOTONIC_RAW) - entry->acquired.wall;
    if (held > brief_nanoseconds) held = now(CLOCK_THREAD_CPUTIME_ID) - entry->acquired.cpu;
    if (held > 0) entry->nanoseconds += held;
    entry->holder = NULL;
  }
  return next(mutex);
}
