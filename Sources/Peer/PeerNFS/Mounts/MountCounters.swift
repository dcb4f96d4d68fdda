import Support
import Synchronization

/// Counters for the NFS calls from clients that mount this peer.
package final class MountCounters: Sendable {
  /// The COMPOUNDs that mounts have sent in their sessions.
  package let calls = Atomic<Int>(0)
  /// The COMPOUNDs that were refused because they came from another node.
  package let refused = Atomic<Int>(0)
  /// The COMPOUNDs that got NFS4ERR_DELAY because too many others were stalled.
  package let delayed = Atomic<Int>(0)
  /// The directory objects that were loaded.
  package let directories = Atomic<Int>(0)
  /// The bundles that were loaded.
  package let bundles = Atomic<Int>(0)
  /// The relayed COMPOUNDs by export and reason, for `PeerReport.ExportCounts`.
  package let relayed = TableLock(BoundedCache<UInt32, [String: Int]>(capacity: 1024))
}
