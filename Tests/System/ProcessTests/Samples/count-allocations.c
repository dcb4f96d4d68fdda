// A library for LD_PRELOAD that counts allocations in the first 8 bytes of the file $ALLOCATIONS.
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>

void *__libc_malloc(size_t), *__libc_calloc(size_t, size_t);
void *__libc_realloc(void *, size_t), *__libc_memalign(size_t, size_t);

static _Atomic long before_start, *count = &before_start;

__attribute__((constructor)) static void start(void) {
  int file = open(getenv("ALLOCATIONS"), O_RDWR | O_CLOEXEC);
  count = mmap(NULL, sizeof *count, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (count == MAP_FAILED) abort();
}

static void *counted(void *memory) {
  ++*count;
  return memory;
}

void *malloc(size_t size) { return counted(__libc_malloc(size)); }
void *calloc(size_t number, size_t size) { return counted(__libc_calloc(number, size)); }
void *realloc(void *old, size_t size) { return counted(__libc_realloc(old, size)); }
void *aligned_alloc(size_t unit, size_t size) { return counted(__libc_memalign(unit, size)); }

int posix_memalign(void **memory, size_t unit, size_t size) {
  *memory = aligned_alloc(unit, size);
  return *memory ? 0 : ENOMEM;
}
