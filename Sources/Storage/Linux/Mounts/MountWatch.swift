import Glibc

/// Detects mounts and unmounts.
package final class MountWatch: Sendable {
  private let list = try? Linux.open(path: "/proc/self/mountinfo", flags: O_RDONLY | O_CLOEXEC)

  package init() {}

  /// Whether the mount table has changed since this property was last read.
  package var haveChanged: Bool {
    guard let list else { return true }
    var entry = pollfd(fd: list.number, events: Int16(POLLPRI), revents: 0)
    return poll(&entry, 1, 0) != 0
  }
}
