#pragma once

// The calls of an exchange of mounts that Swift's Glibc lacks or hides behind macros. Each returns
// what the kernel returns: a value of 0 or more, or a negative errno.

#include <errno.h>
#include <fcntl.h>
#include <linux/auto_dev-ioctl.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

// From linux/mount.h, which conflicts with libmount's header.
enum {
  CMOUNT_BIND = 0x1000,
  CMOUNT_MOVE = 0x2000,
  CMOUNT_RECURSIVE = 0x4000,
  CMOUNT_PRIVATE = 1 << 18,
  CMOUNT_SHARED = 1 << 20,
  CMOUNT_FORCE = 1,
  CMOUNT_DETACH = 2,
  CMOUNT_EXPIRE = 4,
};

static inline int cmount_result(long value) { return value < 0 ? -errno : (int)value; }

static inline int cmount_mount(const char *source, const char *target, const char *type,
                               unsigned long flags, const char *data) {
  return cmount_result(syscall(SYS_mount, source, target, type, flags, data));
}

static inline int cmount_unmount(const char *target, int flags) {
  return cmount_result(syscall(SYS_umount2, target, flags));
}

// Reconfigures a file system without changing anything. Linux then drops its unused names, and NFS
// writes its dirty pages. The root keeps its name, so its attributes are fetched instead.
static inline int cmount_refresh(const char *path) {
  enum { PICK_CLOSE_ON_EXEC = 1, RECONFIGURE = 7, FORCE_SYNC = 0x2000, BASIC_STATS = 0x7ff };
  uint64_t status[32];
  int context = cmount_result(syscall(SYS_fspick, AT_FDCWD, path, PICK_CLOSE_ON_EXEC));
  if (context < 0) return context;
  int result = cmount_result(syscall(SYS_fsconfig, context, RECONFIGURE, NULL, NULL, 0));
  close(context);
  if (result < 0) return result;
  return cmount_result(syscall(SYS_statx, AT_FDCWD, path, FORCE_SYNC, BASIC_STATS, status));
}

// Writes the dirty pages of an NFS file system, and calls its server for nothing else. syncfs needs
// an open directory, and a reconfiguration that succeeds asks the server for its limits. NFS writes
// first, and then refuses another `retrans` (nfs_reconfigure in fs/nfs/super.c, Linux 5.10 to 7.2).
static inline int cmount_write_back(const char *path) {
  enum { PICK_CLOSE_ON_EXEC = 1, SET_STRING = 1, RECONFIGURE = 7 };
  int context = cmount_result(syscall(SYS_fspick, AT_FDCWD, path, PICK_CLOSE_ON_EXEC));
  if (context < 0) return context;
  int result = cmount_result(syscall(SYS_fsconfig, context, SET_STRING, "retrans", "32749", 0));
  if (result == 0) {
    result = cmount_result(syscall(SYS_fsconfig, context, RECONFIGURE, NULL, NULL, 0));
    if (result == -EINVAL) result = 0;
  }
  close(context);
  return result;
}

// Makes the caller's process group the daemon of an autofs mount at `path`, which others may cover.
// Returns a descriptor for `cmount_release`.
static inline int cmount_control(const char *path, unsigned major, unsigned minor, int pipe) {
  int device = cmount_result(open("/dev/autofs", O_RDONLY | O_CLOEXEC));
  if (device < 0) return device;
  size_t size = AUTOFS_DEV_IOCTL_SIZE + strlen(path) + 1;
  struct autofs_dev_ioctl *call = calloc(1, size);
  int result = -ENOMEM;
  if (call) {
    init_autofs_dev_ioctl(call);
    call->size = size;
    call->openmount.devid = (minor & 0xff) | major << 8 | (minor & ~0xffu) << 12;
    strcpy(call->path, path);
    result = cmount_result(ioctl(device, AUTOFS_DEV_IOCTL_OPENMOUNT, call));
  }
  if (result >= 0) {
    int control = call->ioctlfd;
    init_autofs_dev_ioctl(call);
    call->ioctlfd = control;
    // Only a mount without a daemon accepts a new pipe.
    result = cmount_result(ioctl(device, AUTOFS_DEV_IOCTL_CATATONIC, call));
    call->setpipefd.pipefd = pipe;
    if (result >= 0) result = cmount_result(ioctl(device, AUTOFS_DEV_IOCTL_SETPIPEFD, call));
    if (result >= 0) result = control; else close(control);
  }
  free(call);
  close(device);
  return result;
}

// Reads one request from the pipe of an autofs mount, and lets its processes go on.
static inline int cmount_release(int control, int pipe) {
  union autofs_v5_packet_union packet;
  int count = cmount_result(read(pipe, &packet, sizeof packet));
  if (count <= 0) return count < 0 ? count : -EPIPE;
  return cmount_result(ioctl(control, AUTOFS_IOC_READY, packet.v5_packet.wait_queue_token));
}

// Whether a system call that waits for a mount will neither change it nor keep a reference to it,
// or else works on a descriptor that /proc shows.
static inline bool cmount_is_passing(long number) {
  switch (number) {
#ifdef SYS_stat
    case SYS_stat: case SYS_lstat: case SYS_access: case SYS_readlink:
#endif
    case SYS_statx: case SYS_newfstatat: case SYS_statfs: case SYS_faccessat: case SYS_faccessat2:
    case SYS_readlinkat: case SYS_getxattr: case SYS_lgetxattr: case SYS_listxattr:
    case SYS_llistxattr: case SYS_read: case SYS_pread64: case SYS_readv: case SYS_write:
    case SYS_pwrite64: case SYS_writev: case SYS_fsync: case SYS_fdatasync: case SYS_fstat:
    case SYS_fstatfs: case SYS_fcntl: case SYS_flock: case SYS_getdents64: case SYS_umount2:
    case SYS_fsconfig:
      return true;
    default:
      return false;
  }
}
