import CLinux
import FoundationEssentials
import Telemetry

extension Problem.Kind {
  package static let mountWritesMayHang = Problem.Kind(
    "mount_writes_may_hang",
    summary: "a mount of this host writes through the peer, which can hang when memory is short",
    remedy: "start the peer with CAP_SYS_RESOURCE, outside a user namespace and without "
      + "--no-watchdog")
}

/// The state that tells Linux that a thread helps to write dirty pages (PR_SET_IO_FLUSHER).
///
/// The dirty pages of a peer's mount become free only when the peer has relayed them. Without this
/// state, a thread of the peer that allocates memory or writes a file can wait for those pages.
public enum IOFlusher {
  /// PF_MEMALLOC_NOIO and PF_LOCAL_THROTTLE (linux/sched.h).
  private static let taskFlags: UInt64 = 0x18_0000

  /// Gives the state to the calling thread and to the processes that it starts, if it has
  /// CAP_SYS_RESOURCE. It then drops that capability, so that they do not inherit it.
  public static func enable() { _ = clinux_become_io_flusher() }

  /// Whether this process has inherited the state. Asking prctl(2) would need the capability.
  package static let isEnabled: Bool = {
    let status = (try? String(contentsOfFile: "/proc/self/stat", encoding: .utf8)) ?? ""
    let fields = status.split(separator: ")").last?.split(separator: " ")
    return (fields?.dropFirst(6).first.flatMap { UInt64($0) } ?? 0) & taskFlags == taskFlags
  }()
}
