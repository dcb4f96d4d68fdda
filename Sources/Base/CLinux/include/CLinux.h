#pragma once

// Linux system calls that Swift's Glibc lacks or hides behind macros, variadic functions or
// per-process emulation. Every function returns what the kernel returns: a value of 0 or more, or
// a negative errno.

#include <errno.h>
#include <poll.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

// Flag values from the kernel ABI. They are the same on all architectures unless noted.
enum {
  CLINUX_O_NOATIME = 01000000,
#if defined(__aarch64__) || defined(__arm__)
  CLINUX_O_DIRECT = 0200000,
#else
  CLINUX_O_DIRECT = 040000,
#endif
  CLINUX_O_PATH = 010000000,

  CLINUX_AT_FDCWD = -100,
  CLINUX_AT_SYMLINK_NOFOLLOW = 0x100,
  CLINUX_AT_EACCESS = 0x200,
  CLINUX_AT_NO_AUTOMOUNT = 0x800,
  CLINUX_AT_EMPTY_PATH = 0x1000,
  CLINUX_AT_STATX_DONT_SYNC = 0x4000,

  CLINUX_STATX_BASIC_STATS = 0x7ff,
  CLINUX_STATX_BTIME = 0x800,
  CLINUX_STATX_MNT_ID = 0x1000,

  CLINUX_RESOLVE_NO_XDEV = 0x01,
  CLINUX_RESOLVE_NO_MAGICLINKS = 0x02,
  CLINUX_RESOLVE_NO_SYMLINKS = 0x04,
  CLINUX_RESOLVE_BENEATH = 0x08,

  CLINUX_RWF_NOWAIT = 0x08,

  CLINUX_CAP_DAC_READ_SEARCH = 2,
  CLINUX_CAP_SETGID = 6,
  CLINUX_CAP_SETUID = 7,

  CLINUX_HANDLE_LIMIT_BYTES = 128,
};

// struct statx (linux/stat.h): 256 bytes.
struct clinux_time {
  int64_t seconds;
  uint32_t nanoseconds;
  int32_t reserved;
};

struct clinux_statx {
  uint32_t mask;
  uint32_t blksize;
  uint64_t attributes;
  uint32_t nlink;
  uint32_t uid;
  uint32_t gid;
  uint16_t mode;
  uint16_t reserved0;
  uint64_t ino;
  uint64_t size;
  uint64_t blocks;
  uint64_t attributes_mask;
  struct clinux_time atime;
  struct clinux_time btime;
  struct clinux_time ctime;
  struct clinux_time mtime;
  uint32_t rdev_major;
  uint32_t rdev_minor;
  uint32_t dev_major;
  uint32_t dev_minor;
  uint64_t mnt_id;
  uint64_t reserved1[13];
};

_Static_assert(sizeof(struct clinux_statx) == 256, "struct statx");

// A spin-wait hint. It yields the core to its sibling hardware thread and saves power.
static inline void clinux_relax(void) {
#if defined(__x86_64__)
  __builtin_ia32_pause();
#elif defined(__aarch64__)
  __asm__ volatile("yield");
#endif
}

static inline long clinux_result(long value) { return value < 0 ? -(long)errno : value; }

// statx(2). `path` may be empty with AT_EMPTY_PATH.
static inline int clinux_statx(
    int dirfd, const char *path, int flags, uint32_t mask, struct clinux_statx *out) {
  return (int)clinux_result(syscall(SYS_statx, dirfd, path, flags, mask, out));
}

// fstat(2) itself, without the empty path that glibc passes to another system call. It leaves the
// birth time and the mount ID of `out` unchanged.
int clinux_fstat(int fd, struct clinux_statx *out);

// struct file_handle (linux/fcntl.h), sized for the longest handle.
struct clinux_handle {
  uint32_t bytes;
  int32_t type;
  uint8_t data[CLINUX_HANDLE_LIMIT_BYTES];
};

// name_to_handle_at(2). `handle->bytes` is the capacity on entry and the length on return.
static inline int clinux_name_to_handle(
    int dirfd, const char *path, struct clinux_handle *handle, int *mountID, int flags) {
  return (int)clinux_result(
      syscall(SYS_name_to_handle_at, dirfd, path, handle, mountID, flags));
}

// open_by_handle_at(2). Returns a descriptor.
static inline int clinux_open_by_handle(int mountfd, struct clinux_handle *handle, int flags) {
  return (int)clinux_result(syscall(SYS_open_by_handle_at, mountfd, handle, flags));
}

// openat(2) without the variadic mode. Do not use it with O_CREAT or O_TMPFILE.
static inline int clinux_openat(int dirfd, const char *path, int flags) {
  return (int)clinux_result(syscall(SYS_openat, dirfd, path, flags, 0));
}

// openat2(2), Linux 5.6 and later. Returns a descriptor.
static inline int clinux_openat2(int dirfd, const char *path, uint64_t flags, uint64_t resolve) {
  struct {
    uint64_t flags;
    uint64_t mode;
    uint64_t resolve;
  } how = {flags, 0, resolve};
#ifdef SYS_openat2
  return (int)clinux_result(syscall(SYS_openat2, dirfd, path, &how, sizeof how));
#else
  return (int)clinux_result(syscall(437, dirfd, path, &how, sizeof how));
#endif
}

// faccessat2(2), Linux 5.8 and later.
static inline int clinux_faccessat2(int dirfd, const char *path, int mode, int flags) {
#ifdef SYS_faccessat2
  return (int)clinux_result(syscall(SYS_faccessat2, dirfd, path, mode, flags));
#else
  return (int)clinux_result(syscall(439, dirfd, path, mode, flags));
#endif
}

// getdents64(2). Returns the bytes read, or 0 at the end of the directory.
static inline long clinux_getdents(int fd, void *buffer, size_t bytes) {
  return clinux_result(syscall(SYS_getdents64, fd, buffer, bytes));
}

// The field offsets in a getdents64 record.
enum {
  CLINUX_DIRENT_INO = 0,
  CLINUX_DIRENT_OFF = 8,
  CLINUX_DIRENT_RECLEN = 16,
  CLINUX_DIRENT_TYPE = 18,
  CLINUX_DIRENT_NAME = 19,
};

// The calling thread's file system credentials. Glibc's setgroups changes all threads; these
// wrappers change only the caller. setfsuid and setfsgid report no errors and return the previous
// ID, so call them again with -1 to check the result.
#if defined(SYS_setfsuid32)
static inline uint32_t clinux_setfsuid(uint32_t uid) {
  return (uint32_t)syscall(SYS_setfsuid32, uid);
}
static inline uint32_t clinux_setfsgid(uint32_t gid) {
  return (uint32_t)syscall(SYS_setfsgid32, gid);
}
static inline int clinux_setgroups(size_t count, const uint32_t *groups) {
  return (int)clinux_result(syscall(SYS_setgroups32, count, groups));
}
static inline int clinux_getgroups(int room, uint32_t *groups) {
  return (int)clinux_result(syscall(SYS_getgroups32, room, groups));
}
#else
static inline uint32_t clinux_setfsuid(uint32_t uid) {
  return (uint32_t)syscall(SYS_setfsuid, uid);
}
static inline uint32_t clinux_setfsgid(uint32_t gid) {
  return (uint32_t)syscall(SYS_setfsgid, gid);
}
static inline int clinux_setgroups(size_t count, const uint32_t *groups) {
  return (int)clinux_result(syscall(SYS_setgroups, count, groups));
}
static inline int clinux_getgroups(int room, uint32_t *groups) {
  return (int)clinux_result(syscall(SYS_getgroups, room, groups));
}
#endif

// The calling thread's effective capabilities (capget(2), version 3), as a bit set.
static inline uint64_t clinux_effective_capabilities(void) {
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
  if (syscall(SYS_capget, &header, data) < 0) return 0;
  return (uint64_t)data[1].effective << 32 | data[0].effective;
}

// pread64(2).
static inline long clinux_pread(int fd, void *buffer, size_t bytes, int64_t offset) {
#if __SIZEOF_POINTER__ == 8
  return clinux_result(syscall(SYS_pread64, fd, buffer, bytes, offset));
#else
  return clinux_result(pread(fd, buffer, bytes, offset));
#endif
}

// preadv2(2) with one vector and RWF_NOWAIT. Returns -EAGAIN instead of waiting for the disk.
static inline long clinux_pread_nowait(int fd, void *buffer, size_t bytes, int64_t offset) {
  struct {
    void *base;
    size_t length;
  } vector = {buffer, bytes};
  return clinux_result(syscall(
      SYS_preadv2, fd, &vector, 1, (unsigned long)offset,
      (unsigned long)((uint64_t)offset >> 32 >> (sizeof(long) == 8 ? 32 : 0)),
      CLINUX_RWF_NOWAIT));
}

// Returns the bytes written to a TCP connection that are not yet acknowledged (SIOCOUTQ).
static inline long clinux_unconfirmed(int fd) {
  int bytes = 0;
  return ioctl(fd, TIOCOUTQ, &bytes) < 0 ? -(long)errno : bytes;
}

// memfd_create(2). Returns a descriptor for an anonymous file.
static inline long clinux_memory_file(const char *name) {
  unsigned int close_on_exec = 1;
  return clinux_result(syscall(SYS_memfd_create, name, close_on_exec));
}

// Returns the nanoseconds since boot, including time spent suspended.
static inline int64_t clinux_uptime(void) {
  struct timespec now;
  clock_gettime(CLOCK_BOOTTIME, &now);
  return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

// A non-blocking sendmsg(2).
static inline long clinux_send(int fd, const struct iovec *pieces, size_t count, int more_follows) {
  struct msghdr message = {.msg_iov = (struct iovec *)pieces, .msg_iovlen = count};
  int flags = MSG_DONTWAIT | MSG_NOSIGNAL | (more_follows ? MSG_MORE : 0);
  return clinux_result(sendmsg(fd, &message, flags));
}

// splice(2) from a pipe to a non-blocking socket.
static inline long clinux_splice(int fd, int pipe, size_t bytes, int more_follows) {
  unsigned int non_blocking = 2, more = 4;
  return clinux_result(
      syscall(SYS_splice, pipe, NULL, fd, NULL, bytes, non_blocking | (more_follows ? more : 0)));
}

// A non-blocking vmsplice(2). Returns the number of bytes mapped into the pipe.
static inline long clinux_vmsplice(int pipe, const struct iovec *pieces, size_t count) {
  unsigned int non_blocking = 2;
  return clinux_result(syscall(SYS_vmsplice, pipe, pieces, count, non_blocking));
}

// fcntl(2) with F_SETPIPE_SZ. Returns the pipe's new capacity.
static inline long clinux_resize_pipe(int pipe, size_t bytes) {
  return clinux_result(syscall(SYS_fcntl, pipe, 1031, bytes));
}

// prctl(2) with PR_SET_PDEATHSIG. This process receives the signal when the thread that created it
// exits.
static inline long clinux_die_with_parent(int signal) {
  return clinux_result(syscall(SYS_prctl, 1, (unsigned long)signal, 0ul, 0ul, 0ul));
}

// prctl(2) with PR_SET_IO_FLUSHER, Linux 5.6 and later. It uses CAP_SYS_RESOURCE if that is
// permitted, and then removes it from the calling thread's sets, including the ambient one.
static inline long clinux_become_io_flusher(void) {
  uint32_t header[2] = {0x20080522, 0}, resource = 1u << 24;
  struct {
    uint32_t effective, permitted, inheritable;
  } sets[2];
  if (syscall(SYS_capget, header, sets) < 0) return -(long)errno;
  sets[0].effective |= sets[0].permitted & resource;
  syscall(SYS_capset, header, sets);
  long result = clinux_result(syscall(SYS_prctl, 57, 1ul, 0ul, 0ul, 0ul));
  sets[0].effective &= ~resource;
  sets[0].permitted &= ~resource;
  sets[0].inheritable &= ~resource;
  syscall(SYS_capset, header, sets);
  return result;
}

// pipe2(2). Stores the read end and the write end in `ends`.
static inline long clinux_pipe2(int *ends, int flags) {
  return clinux_result(syscall(SYS_pipe2, ends, flags));
}

// readlinkat(2). Returns the length of the target, which is not NUL-terminated.
static inline long clinux_readlinkat(int dirfd, const char *path, void *buffer, size_t bytes) {
  return clinux_result(syscall(SYS_readlinkat, dirfd, path, buffer, bytes));
}

// The file system statistics from fstatfs(2).
struct clinux_statfs {
  uint64_t type;
  uint64_t block_bytes;
  uint64_t blocks;
  uint64_t blocks_free;
  uint64_t blocks_available;
  uint64_t files;
  uint64_t files_free;
  uint64_t name_limit_bytes;
};

// sched_getaffinity(2). Stores a thread's CPU mask and returns its size in bytes. Thread 0 is the
// caller.
static inline long clinux_get_processors(int32_t thread, uint64_t *words, size_t count) {
  return clinux_result(syscall(SYS_sched_getaffinity, thread, count * sizeof *words, words));
}

// ppoll(2) without a signal mask: poll(2) with a timeout in nanoseconds.
static inline int clinux_ppoll(struct pollfd *descriptors, size_t count, int64_t nanoseconds) {
  struct timespec limit = {nanoseconds / 1000000000, nanoseconds % 1000000000};
  return (int)clinux_result(syscall(SYS_ppoll, descriptors, count, &limit, NULL, (size_t)0));
}

// fstatfs(2). It also works on O_PATH descriptors.
static inline int clinux_fstatfs(int fd, struct clinux_statfs *out) {
  struct statfs s;
  if (fstatfs(fd, &s) < 0) return -errno;
  out->type = (uint32_t)s.f_type;
  out->block_bytes = s.f_frsize ? (uint64_t)s.f_frsize : (uint64_t)s.f_bsize;
  out->blocks = s.f_blocks;
  out->blocks_free = s.f_bfree;
  out->blocks_available = s.f_bavail;
  out->files = s.f_files;
  out->files_free = s.f_ffree;
  out->name_limit_bytes = (uint64_t)s.f_namelen;
  return 0;
}

#include "CLinuxChanges.h"
#include "CLinuxIdentity.h"

// Makes malloc serve allocations below large_bytes from its heap and retain up to kept_bytes of
// free memory at the top of each arena. By default, every block buffer costs a system call and a
// page fault per page.
void clinux_keep_freed_memory(size_t large_bytes, size_t kept_bytes);

// Returns malloc's free memory, anywhere in the heap, to the kernel (malloc_trim(3)).
void clinux_return_freed_memory(void);

// Returns whether the kernel considers the system clock synchronized (adjtimex(2)).
int clinux_clock_is_synchronized(void);
