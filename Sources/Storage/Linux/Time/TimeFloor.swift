import CLinux
import Glibc
import NFSv4

/// Ensures that any change to a tmpfs directory after a stat gives it a new ctime.
///
/// Linux gives a change a fine-grained timestamp if the object was stat'ed since its last change.
/// But a link or unlink in a tmpfs directory copies the *file's* timestamp, which is coarse if the
/// file was not stat'ed, and can equal the directory's previous one. However, no timestamp is
/// earlier than the last fine-grained one that the kernel issued to any object. If a directory's
/// ctime could still repeat, the server therefore raises that floor by touching a private file, and
/// rereads the directory before reporting it.
package struct TimeFloor: Sendable {
  /// A private in-memory file.
  private let file: Descriptor?

  package init() {
    let number = clinux_memory_file("p2pnfs-time")
    file = number < 0 ? nil : Descriptor(Int32(number))
  }

  /// A lower bound on the timestamp of any future change.
  package var now: Changeid4 {
    var now = timespec()
    clock_gettime(CLOCK_REALTIME_COARSE, &now)
    return clinux_time(seconds: Int64(now.tv_sec), nanoseconds: UInt32(now.tv_nsec), reserved: 0)
      .change
  }

  /// - Returns: a new lower bound that is later than `change`; nil if the clock was set back or the
  ///   kernel is older than 6.13.
  package func raise(above change: Changeid4) -> Changeid4? {
    // The first timestamp may be coarse. The next is fine-grained, because the file was stat'ed.
    for _ in 0..<3 {
      guard let file, let status = try? Linux.status(of: file) else { return nil }
      if status.change > change { return status.change }
      fchmod(file.number, 0o600)
    }
    return nil
  }
}
