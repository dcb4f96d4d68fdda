import Glibc

/// Tells whether anything was mounted or unmounted, without reading the table (proc_pid_mounts(5)).
final class MountTableWatch {
  private let file: Int32 = open("/proc/self/mounts", O_RDONLY | O_CLOEXEC)

  deinit { close(file) }

  /// Compares with the previous call.
  func hasChanged() -> Bool {
    var request = pollfd(fd: file, events: Int16(POLLPRI), revents: 0)
    return file < 0 || poll(&request, 1, 0) != 0
  }
}
