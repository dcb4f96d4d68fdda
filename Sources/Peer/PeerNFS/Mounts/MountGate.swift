import ClusterWire
import NFSv4
import RPC
import Support

/// Restricts the peer's mounts to clients on the peer's own node.
///
/// Only the MDS knows which addresses belong to a node (`localities`). The gate asks it about each
/// address and remembers the reply, so that a host elsewhere cannot make the peer open relays.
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
  /// The maximum number of concurrent queries.
  private static let pendingLimit = 4

  private let state = TableLock(State())
  private let client: MetadataClient

  init(client: MetadataClient) { self.client = client }

  var count: Int { state.withLock { $0.verdicts.count } }

  /// Finds out whether a connection comes from this node. An address stays allowed until the MDS
  /// refuses it, so that mounts keep working during an MDS outage.
  /// - Parameter completion: called on any thread, with nil if the MDS cannot be asked now.
  func check(_ connection: RPCConnection, completion: @escaping @Sendable (Bool?) -> Void) {
    if connection.isFromThisHost { return completion(true) }
    let address = connection.remoteHost
    let known = state.withLock { $0.verdicts.use(address) }
    if let known, MonotonicClock.now() < known.until { return completion(known.isOnNode) }
    let fallback: Bool? = known?.isOnNode == true ? true : nil
    // The MDS may need the registration to know that another address is on this node.
    guard let mds = client.session.connection, !client.isRegistering,
      state.withLock({ $0.pending.count < Self.pendingLimit && $0.pending.insert(address).inserted }
      )
    else { return completion(fallback) }
    mds.relay(RELAY1args(address: address, isQuery: true)).whenComplete { result in
      let isOnNode = (try? result.get()).map { $0 == .NFS4_OK }
      let until =
        MonotonicClock.now() + (isOnNode == true ? Self.admissionLifetime : Self.refusalLifetime)
      self.state.withLock { state in
        state.pending.remove(address)
        if let isOnNode { state.verdicts[address] = (isOnNode, until) }
      }
      completion(isOnNode ?? fallback)
    }
  }
}
