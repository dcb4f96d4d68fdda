import Exports
import Linux
import NFSv4
import Support

/// Caches recent name lookups per caller.
///
/// An entry is valid while its directory is unchanged and the kernel has allowed the same caller to
/// search that directory within the last second. The kernel is therefore asked once a second per
/// directory rather than per name. Mounting over a name does not change its directory, so any mount
/// or unmount clears the cache.
package struct LookupCache: Sendable {
  /// In nanoseconds.
  private static var visitLifetime: Int64 { 1_000_000_000 }
  private static var resultLifetime: Int64 { 3600 * 1_000_000_000 }

  private var visits: AccessCache<AccessKey, Void>
  private var results: AccessCache<LookupKey, NfsFh4>
  /// Counts mount changes, so that the result of a lookup that raced with one is not cached.
  private var generation = 0

  package init(limit: Int) {
    visits = AccessCache(capacity: limit)
    results = AccessCache(capacity: limit)
  }

  /// The cached result, if the ctime of the directory is still `changed`.
  package func value(for key: LookupKey, changed: Int64, now: Int64) -> NfsFh4? {
    guard
      visits.value(for: key.search, stamp: changed, now: now, lifetime: Self.visitLifetime) != nil
    else { return nil }
    return results.value(for: key, stamp: changed, now: now, lifetime: Self.resultLifetime)
  }

  /// See `BoundedCache.expire`.
  package mutating func expire(now: Instant) {
    visits.expire(now: now)
    results.expire(now: now)
  }

  /// Must be called before the lookup in the kernel.
  /// - Returns: the value to pass to `insert`.
  package mutating func begin(mountsHaveChanged: Bool) -> Int {
    if mountsHaveChanged {
      results.removeAll()
      generation += 1
    }
    return generation
  }

  package mutating func insert(
    _ handle: NfsFh4, for key: LookupKey, changed: Int64, now: Int64, since began: Int
  ) {
    guard began == generation else { return }
    visits.record((), for: key.search, changed: changed, now: now)
    results.record(handle, for: key, changed: changed, now: now)
  }
}

extension LookupCache {
  package var tableSizes: [TableSize] {
    [
      TableSize("lookups", results.count),
      TableSize("searched_directories", visits.count),
    ]
  }
}
