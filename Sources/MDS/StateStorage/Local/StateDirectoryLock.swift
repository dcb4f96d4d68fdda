import Glibc
import Settings

/// Prevents two metadata servers from sharing a state directory, where each would delete the
/// other's client records.
///
/// It is a kernel lock (flock), so it is released however the process ends.
package final class StateDirectoryLock: Sendable {
  private let descriptor: CInt

  /// - Throws: `StartError` if another process holds the lock.
  package init(_ directory: String) throws(StartError) {
    let path = directory + "/lock"
    descriptor = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
    guard descriptor >= 0 else {
      throw StartError("state_dir \(directory): 'lock': \(String(cString: strerror(errno)))")
    }
    fchmod(descriptor, 0o600)
    guard flock(descriptor, LOCK_EX | LOCK_NB) == 0 else {
      let code = errno
      close(descriptor)
      throw StartError(
        code == EWOULDBLOCK
          ? "state_dir \(directory): another metadata server uses it. Stop that one, or choose "
            + "another state_dir"
          : "state_dir \(directory): 'lock': \(String(cString: strerror(code)))")
    }
  }

  deinit { close(descriptor) }
}
