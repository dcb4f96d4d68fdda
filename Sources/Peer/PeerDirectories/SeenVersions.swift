import NFSv4
import Support

/// The change attributes that a peer's clients may have seen, where another source may be older.
///
/// A change on the server reaches the directory log late, so a client can learn of it first from a
/// relayed call or another directory object. If it then got the previous contents, it would cache
/// them under the new change attribute and keep them indefinitely.
package struct SeenVersions: Sendable {
  /// How long an object may still be in use after a change on the server.
  package var horizon = Duration.seconds(120)

  /// The latest change attribute of each file, and when it was recorded.
  private var changes: BoundedCache<FileID, (change: Changeid4, since: Instant)>
  /// By a hash of the file, the second until which an evicted entry may be newer than an object.
  /// The MDS must be asked about those files. It is empty until an entry has been evicted early.
  private var forgottenUntil: [UInt32] = []

  init(capacity: Int) { changes = BoundedCache(capacity: capacity) }

  var count: Int { changes.count }

  /// Records a change attribute that the MDS has just reported.
  /// - Parameter sentAt: when the request was sent. If requests have overlapped, their replies may
  ///   be out of order, so the higher change attribute is kept.
  package mutating func record(_ change: Changeid4, of id: FileID, sentAt: Instant, now: Instant) {
    if let known = changes.use(id) {
      guard known.change != change, known.change < change || known.since <= sentAt else { return }
    }
    store(change, of: id, now: now)
  }

  /// Whether the peer may serve a change attribute from its cache. It may if clients last saw the
  /// same value, or none is known. Otherwise the peer must ask the MDS.
  /// - Parameters:
  ///   - remembers: whether an older value may still be in use elsewhere.
  ///   - currentAt: a time at which the MDS found this value, so that it replaces earlier ones.
  package mutating func accepts(
    _ change: Changeid4, of id: FileID, remembers: Bool, currentAt: Instant? = nil, now: Instant
  ) -> Bool {
    if let latest = changes.use(id) {
      guard latest.change != change else { return true }
      guard let currentAt, latest.since < currentAt else { return false }
      store(change, of: id, now: now)
      return true
    }
    guard forgottenUntil.isEmpty || now >= .seconds(forgottenUntil[slot(of: id)]) else {
      return false
    }
    if remembers { store(change, of: id, now: now) }
    return true
  }

  private mutating func store(_ change: Changeid4, of id: FileID, now: Instant) {
    guard let evicted = changes.insert((change, now), forKey: id),
      case let end = evicted.value.since + horizon, now < end
    else { return }
    if forgottenUntil.isEmpty { forgottenUntil = Array(repeating: 0, count: 32 * changes.capacity) }
    let (slot, second) = (slot(of: evicted.key), end.sinceOrigin.components.seconds + 1)
    forgottenUntil[slot] = max(forgottenUntil[slot], UInt32(clamping: second))
  }

  private func slot(of id: FileID) -> Int { Int(id.high % UInt64(forgottenUntil.count)) }
}
