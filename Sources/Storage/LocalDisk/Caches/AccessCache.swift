import Exports
import Glibc
import Linux
import Support

/// Caches the kernel's recent results for permission checks and name lookups, because repeating one
/// with the caller's credentials takes a dozen system calls.
///
/// Such a result changes together with the object's ctime (mode, owner, ACL, directory entries), so
/// that is its stamp. Changes that do not touch the ctime (a new mount, a directory moved out of
/// the export, security module rules) are noticed when the result expires. Reading a result does
/// not count as a use, so a full cache evicts the oldest.
///
/// Times are in nanoseconds, on the clock that ctimes are taken from.
typealias AccessCache<Key: Hashable, Value> = AnswerCache<Key, Int64, Int64, Value>

extension BoundedCache {
  /// Caches a result that was obtained after `now`, if the ctime is more than a kernel clock tick
  /// old, so that any later change gets a different one.
  /// - Parameter changed: the object's ctime, read before the result.
  mutating func record<Result>(_ result: Result, for key: Key, changed: Int64, now: Int64)
  where Value == Answer<Int64, Int64, Result> {
    guard now &- changed >= ClockTick.fineNanoseconds else { return }
    self[key] = Answer(result, stamp: changed, askedAt: now)
  }
}

/// The cache key of a permission check.
struct AccessKey: Hashable, Sendable {
  var object: FileIdentity
  /// Needed because objects in a snapshot have the same identities as their originals.
  var device: UInt64
  var exportID: UInt32
  var caller: CallerIdentity
  /// A combination of `R_OK`, `W_OK` and `X_OK`.
  var mode: Int32

  func hash(into hasher: inout Hasher) {
    hasher.combine(object.inode &* 8 &+ UInt64(truncatingIfNeeded: mode))
    hasher.combine(caller)
  }
}

/// The cache key of a name lookup by one caller.
package struct LookupKey: Hashable, Sendable {
  /// The check that the caller may search the directory.
  var search: AccessKey
  package var name: [UInt8]
  /// The `ExportTable.serial`, because a reload can change where a name leads.
  private var table: Int

  package init(
    directory: FileIdentity, device: UInt64, exportID: UInt32, caller: CallerIdentity,
    name: [UInt8], table: Int = 0
  ) {
    self.table = table
    search = AccessKey(
      object: directory, device: device, exportID: exportID, caller: caller, mode: X_OK)
    self.name = name
  }

  package func hash(into hasher: inout Hasher) {
    hasher.combine(search)
    name.withUnsafeBytes { hasher.combine(bytes: $0) }
  }
}

extension FileStatus {
  /// ctime in nanoseconds since 1970.
  package var changed: Int64 { ctime.seconds &* 1_000_000_000 &+ Int64(ctime.nanoseconds) }
}
