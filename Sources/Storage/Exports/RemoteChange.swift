import Linux
import NFSv4
import Synchronization

/// The change attributes of objects that change without this host's knowledge: those of a filer,
/// and those on a mounted network file system.
package enum RemoteChange {
  /// It starts at the current time, so that no earlier process has used its values.
  private static let lastTransient: Atomic<UInt64> = Atomic(
    UInt64(clamping: HostClock.realtimeNanoseconds))

  /// Returns a change attribute that has never been reported, and is higher than any settled one.
  /// An object has such values while its next change could leave its attributes as they are.
  package static func transient() -> Changeid4 {
    1 << 62 | lastTransient.wrappingAdd(1, ordering: .relaxed).newValue
  }

  /// Returns the change attribute of a settled object.
  /// - Parameters:
  ///   - ctime: in the format of a change attribute.
  ///   - hash: of all else that distinguishes versions. It adds less than a second, which keeps the
  ///     versions of different ctimes in order.
  package static func settled(ctime: Changeid4, hash: UInt64) -> Changeid4 { ctime &+ hash >> 34 }
}
