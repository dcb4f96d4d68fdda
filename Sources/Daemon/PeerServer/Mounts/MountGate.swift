import Support

/// Restricts the peer's mount server to clients on the peer's own node.
///
/// Only the MDS knows which addresses belong to a node (`localities`). The gate asks it about each
/// address and remembers the reply, so that a refused call needs neither a thread nor the MDS.
final class MountGate: Sendable {
  private struct State: Sendable {
    var verdicts = BoundedCache<HostAddress, (isOnNode: Bool, until: Instant)>(capacity: 4096)
    /// The addresses about which the MDS is being asked.
    var pending = Set<HostAddress>()
  }

  /// How long an allowed address is cached. A shorter time applies a change of `localities` sooner,
  /// but costs the MDS more calls.
  private static let admissionLifetime = Duration.seconds(30)
  /// How long a refused address is cached. The time is short because a refusal may end as soon as
  /// the peer has registered with the MDS again.
  private static let refusalLifetime = Duration.seconds(1)
  /// The maximum number of concurrent queries. They share session slots with forwarded calls.
  private static let pendingLimit = 4

  private let state = TableLock(State())
  private let forwarder: CallForwarder

  init(forwarder: CallForwarder) { self.forwarder = forwarder }

  var count: Int { state.withLock { $0.verdicts.count } }

  /// Returns whether an address is on this node; nil if the caller must use `ask`. An address stays
  /// allowed until the MDS refuses it, so that mounts keep working during an MDS outage.
  func admits(_ address: HostAddress) -> Bool? {
    if forwarder.isLocal(address) { return true }
    guard let known = state.withLock({ $0.verdicts.use(address) }) else { return nil }
    if MonotonicClock.now() < known.until { return known.isOnNode }
    guard known.isOnNode else { return nil }
    ask(about: address) { _ in }
    return true
  }

  /// Asks the MDS without blocking.
  /// - Parameter completion: called on any thread, with nil if the MDS cannot be asked now.
  func ask(about address: HostAddress, completion: @escaping @Sendable (Bool?) -> Void) {
    let mayAsk = state.withLock {
      $0.pending.count < Self.pendingLimit && $0.pending.insert(address).inserted
    }
    guard mayAsk else { return completion(nil) }
    forwarder.isOnNode(address) { isOnNode in
      let until =
        MonotonicClock.now() + (isOnNode == true ? Self.admissionLifetime : Self.refusalLifetime)
      self.state.withLock { state in
        state.pending.remove(address)
        if let isOnNode { state.verdicts[address] = (isOnNode, until) }
      }
      completion(isOnNode)
    }
  }
}
