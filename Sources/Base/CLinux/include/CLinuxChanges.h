#pragma once

// System calls that modify files. Included by CLinux.h, which defines how results are reported.
// Calls that take a single name do not follow a symbolic link with that name.

#include <fcntl.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/time.h>
#include <sys/xattr.h>

enum {
  CLINUX_AT_REMOVEDIR = 0x200,
  CLINUX_AT_SYMLINK_FOLLOW = 0x400,

  CLINUX_RWF_SYNC = 0x04,

  CLINUX_SEEK_DATA = 3,
  CLINUX_SEEK_HOLE = 4,

  CLINUX_FALLOC_FL_KEEP_SIZE = 0x01,
  CLINUX_FALLOC_FL_PUNCH_HOLE = 0x02,

  CLINUX_XATTR_CREATE = 1,
  CLINUX_XATTR_REPLACE = 2,

  CLINUX_CAP_CHOWN = 0,
  CLINUX_CAP_SYS_RESOURCE = 24,
};

// Returns O_TMPFILE. It includes O_DIRECTORY, whose value differs between architectures.
static inline int clinux_tmpfile_flag(void) { return 020000000 | O_DIRECTORY; }

// openat(2) with a mode, for creating files.
static inline int clinux_openat_mode(int dirfd, const char *path, int flags, uint32_t mode) {
  return (int)clinux_result(syscall(SYS_openat, dirfd, path, flags, mode));
}

static inline int clinux_mkdirat(int dirfd, const char *name, uint32_t mode) {
  return (int)clinux_result(mkdirat(dirfd, name, mode));
}

static inline int clinux_mknodat(
    int dirfd, const char *name, uint32_t mode, uint32_t major, uint32_t minor) {
  return (int)clinux_result(mknodat(dirfd, name, mode, makedev(major, minor)));
}

static inline int clinux_symlinkat(const char *text, int dirfd, const char *name) {
  return (int)clinux_result(symlinkat(text, dirfd, name));
}

static inline int clinux_linkat(
    int olddirfd, const char *oldpath, int newdirfd, const char *newname, int flags) {
  return (int)clinux_result(linkat(olddirfd, oldpath, newdirfd, newname, flags));
}

static inline int clinux_unlinkat(int dirfd, const char *name, int flags) {
  return (int)clinux_result(unlinkat(dirfd, name, flags));
}

static inline int clinux_renameat(
    int olddirfd, const char *oldname, int newdirfd, const char *newname) {
  return (int)clinux_result(
      syscall(SYS_renameat2, olddirfd, oldname, newdirfd, newname, 0));
}

// fchownat(2) on a descriptor, which may be O_PATH. An ID of -1 is left unchanged.
static inline int clinux_chown(int fd, uint32_t uid, uint32_t gid) {
  return (int)clinux_result(fchownat(fd, "", uid, gid, CLINUX_AT_EMPTY_PATH));
}

// chmod(2) on a path, following symbolic links.
static inline int clinux_chmodat(int dirfd, const char *path, uint32_t mode) {
  return (int)clinux_result(fchmodat(dirfd, path, mode, 0));
}

static inline int clinux_fchmod(int fd, uint32_t mode) {
  return (int)clinux_result(fchmod(fd, mode));
}

// The special nanosecond values of utimensat(2).
enum {
  CLINUX_UTIME_NOW = (1 << 30) - 1,
  CLINUX_UTIME_OMIT = (1 << 30) - 2,
};

// utimensat(2) on a descriptor, which may be O_PATH (Linux 5.8 and later).
static inline int clinux_utimens(
    int fd, int64_t atime, uint32_t atimeNanoseconds, int64_t mtime, uint32_t mtimeNanoseconds) {
  struct timespec times[2] = {
      {.tv_sec = (time_t)atime, .tv_nsec = atimeNanoseconds},
      {.tv_sec = (time_t)mtime, .tv_nsec = mtimeNanoseconds}};
  return (int)clinux_result(syscall(SYS_utimensat, fd, "", times, CLINUX_AT_EMPTY_PATH));
}

static inline int clinux_ftruncate(int fd, int64_t size) {
  return (int)clinux_result(ftruncate(fd, size));
}

// pwritev2(2) with one vector.
static inline long clinux_pwrite(
    int fd, const void *buffer, size_t bytes, int64_t offset, int flags) {
  struct {
    const void *base;
    size_t length;
  } vector = {buffer, bytes};
  return clinux_result(syscall(
      SYS_pwritev2, fd, &vector, 1, (unsigned long)offset,
      (unsigned long)((uint64_t)offset >> 32 >> (sizeof(long) == 8 ? 32 : 0)), flags));
}

static inline int clinux_fsync(int fd) { return (int)clinux_result(fsync(fd)); }

static inline int clinux_syncfs(int fd) { return (int)clinux_result(syscall(SYS_syncfs, fd)); }

static inline int64_t clinux_seek(int fd, int64_t offset, int whence) {
  int64_t result = lseek(fd, offset, whence);
  return result < 0 ? -(int64_t)errno : result;
}

static inline int clinux_fallocate(int fd, int mode, int64_t offset, int64_t bytes) {
#if __SIZEOF_POINTER__ == 8
  return (int)clinux_result(syscall(SYS_fallocate, fd, mode, offset, bytes));
#else
  return -EOPNOTSUPP;
#endif
}

// copy_file_range(2). Returns the number of bytes copied.
static inline long clinux_copy_range(
    int source, int64_t sourceOffset, int target, int64_t targetOffset, size_t bytes) {
  return clinux_result(
      syscall(SYS_copy_file_range, source, &sourceOffset, target, &targetOffset, bytes, 0));
}

// ioctl(FICLONERANGE).
static inline int clinux_clone_range(
    int source, uint64_t sourceOffset, uint64_t bytes, int target, uint64_t targetOffset) {
  struct {
    int64_t source;
    uint64_t sourceOffset;
    uint64_t bytes;
    uint64_t targetOffset;
  } range = {source, sourceOffset, bytes, targetOffset};
  return (int)clinux_result(ioctl(target, _IOW(0x94, 13, range), &range));
}

// A byte-range lock of an open file description (F_OFD_SETLK, F_OFD_GETLK).
struct clinux_lock {
  int64_t start;
  // 0 means up to the end of the file.
  int64_t bytes;
  // F_RDLCK, F_WRLCK or F_UNLCK.
  int16_t type;
  // -1 for a lock of an open file description.
  int32_t pid;
};

static inline int clinux_lock_command(int fd, int command, struct clinux_lock *lock) {
  struct flock l = {
      .l_type = lock->type, .l_whence = SEEK_SET, .l_start = lock->start, .l_len = lock->bytes};
  int result = (int)clinux_result(fcntl(fd, command, &l));
  lock->type = l.l_type;
  lock->start = l.l_start;
  lock->bytes = l.l_len;
  lock->pid = l.l_pid;
  return result;
}

// F_OFD_SETLK. It never blocks.
static inline int clinux_set_lock(int fd, struct clinux_lock *lock) {
  return clinux_lock_command(fd, 37, lock);
}

// F_OFD_GETLK. Sets `lock->type` to F_UNLCK if no lock conflicts.
static inline int clinux_get_lock(int fd, struct clinux_lock *lock) {
  return clinux_lock_command(fd, 36, lock);
}

// Read leases (fcntl(2), F_SETLEASE). A process that opens a leased file for writing blocks until
// the lease is released.

enum { clinux_set_lease = 1024, clinux_get_lease = 1025 };

// The real-time signal that reports a lease break and its descriptor. If the signal queue
// overflows, the kernel sends SIGIO instead.
static inline int clinux_lease_signal(void) { return SIGRTMIN + 8; }

static inline sigset_t clinux_lease_signals(void) {
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, clinux_lease_signal());
  sigaddset(&signals, SIGIO);
  return signals;
}

// Prepares this thread to wait for lease breaks. Returns its thread ID for clinux_take_lease.
static inline pid_t clinux_await_leases(void) {
  sigset_t signals = clinux_lease_signals();
  pthread_sigmask(SIG_BLOCK, &signals, NULL);
  return (pid_t)syscall(SYS_gettid);
}

// Waits for a lease break and returns its descriptor, or -1 if any lease may be affected.
static inline int clinux_next_awaited_lease(void) {
  sigset_t signals = clinux_lease_signals();
  siginfo_t info;
  int signal;
  while ((signal = sigwaitinfo(&signals, &info)) < 0) {
  }
  return signal == SIGIO ? -1 : info.si_fd;
}

static inline int clinux_take_lease(int fd, pid_t thread) {
  enum { setSignal = 10, setOwner = 15, ownerIsThread = 0 };
  struct {
    int type;
    pid_t thread;
  } owner = {ownerIsThread, thread};
  if (fcntl(fd, setOwner, &owner) != 0 || fcntl(fd, setSignal, clinux_lease_signal()) != 0) {
    return -errno;
  }
  return (int)clinux_result(fcntl(fd, clinux_set_lease, F_RDLCK));
}

static inline void clinux_give_lease_back(int fd) { (void)fcntl(fd, clinux_set_lease, F_UNLCK); }

// Returns whether a lease is being broken. During a break, F_GETLEASE returns the target type.
static inline int clinux_is_lease_awaited(int fd) {
  return fcntl(fd, clinux_get_lease) != F_RDLCK;
}

// Extended attributes by path, following symbolic links. Intended for /proc/self/fd/N.
static inline long clinux_getxattr(
    const char *path, const char *name, void *value, size_t bytes) {
  return clinux_result(getxattr(path, name, value, bytes));
}

static inline int clinux_setxattr(
    const char *path, const char *name, const void *value, size_t bytes, int flags) {
  return (int)clinux_result(setxattr(path, name, value, bytes, flags));
}

static inline long clinux_listxattr(const char *path, char *list, size_t bytes) {
  return clinux_result(listxattr(path, list, bytes));
}

static inline int clinux_removexattr(const char *path, const char *name) {
  return (int)clinux_result(removexattr(path, name));
}

// Drops CAP_SYS_RESOURCE from the calling thread's effective capabilities, once per thread. With
// it, any user that the thread impersonates could use the blocks reserved for the superuser.
void clinux_forgo_reserves(void);

// Makes CAP_DAC_READ_SEARCH effective again after setfsuid(2), for open_by_handle_at(2).
void clinux_allow_handles(void);
