import NFSv4
import NIOCore

/// The proxy stateids that a data server must not accept in a `SignedGrant`. A client can present
/// such a grant at any time, also for the first time after its revocation.
///
/// One run of the MDS (`StateidOther.low`) numbers its grants in ascending order (`high`). When a
/// revocation is forgotten, every grant up to its number counts as revoked. That is safe, because a
/// READ whose signed grant is refused gets a PROXY_OPEN instead.
struct RevokedGrants: Sendable {
  private let limit: Int
  private var named: Set<StateidOther> = []
  private var order = CircularBuffer<StateidOther>()
  /// For each run of the MDS, the number up to which all grants count as revoked.
  private var floors: [UInt32: UInt64] = [:]

  init(limit: Int) { self.limit = limit }

  func contains(_ stateid: StateidOther) -> Bool {
    stateid.high <= floors[stateid.low, default: 0] || named.contains(stateid)
  }

  mutating func insert(_ stateid: StateidOther) {
    guard named.insert(stateid).inserted else { return }
    order.append(stateid)
    guard order.count > limit, let oldest = order.popFirst() else { return }
    named.remove(oldest)
    insert(upTo: oldest)
  }

  mutating func insert(upTo stateid: StateidOther) {
    floors[stateid.low] = max(floors[stateid.low, default: 0], stateid.high)
  }

  /// Discards the `floors` of other runs of the MDS. The floor of the current run is kept, because
  /// a revocation can arrive before the reply to REGISTER_DS.
  mutating func keepOnly(instance: UInt32) { floors = floors.filter { $0.key == instance } }
}
