/// The highest epoch that a peer has seen. Each elected MDS has a higher epoch than its
/// predecessors, and an MDS without failover has epoch 0.
package struct LeaderEpoch: Sendable {
  package enum ServerStatus: Sendable {
    /// The server has been replaced, and the peer must accept nothing from it.
    case outdated
    case current
    /// The server has taken over, so the peer's session no longer exists.
    case newer
  }

  package private(set) var highest: UInt64 = 0

  package init() {}

  /// Judges the epoch of an authenticated MDS, and remembers it if it is the highest so far.
  package mutating func admit(_ epoch: UInt64) -> ServerStatus {
    defer { highest = max(highest, epoch) }
    return epoch < highest ? .outdated : epoch == highest ? .current : .newer
  }
}
