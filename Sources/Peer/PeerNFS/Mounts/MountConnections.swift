import NFSSessions
import NFSv4
import NIOCore
import RPC
import Supervision
import Support
import VFS

/// The rules for the connections of mounts: how many calls each may have in flight, and which are
/// turned away while the MDS is unreachable.
final class MountConnections: Sendable {
  private struct State: Sendable {
    /// The connections from ordinary ports that are exempt from the listener's memory budget.
    var exempt: Set<ConnectionID> = []
    /// The node's addresses and kinds of port whose mounts have been cut off in this outage.
    var cutOff: Set<Caller> = []
    /// The listening sockets on port 2049.
    var listeners: [Int32] = []
  }

  /// The maximum number of connections in `State.exempt`. It is the highest `nconnect` that
  /// Linux allows.
  private static let exemptLimit = 16
  /// How long port 2049 ignores connections after one was cut off. It must outlast the client's
  /// immediate attempt, and end well before TCP repeats that after a second.
  private static let pause = TimeAmount.milliseconds(250)

  private let registry: MountRegistry
  private let client: MetadataClient
  private let state = TableLock(State())

  init(registry: MountRegistry, client: MetadataClient) {
    self.registry = registry
    self.client = client
  }

  /// Returns the session of a call on a relay's connection.
  func session(_ id: Sessionid4, on relay: Relay) -> MountSession? {
    if relay.session?.id != id { relay.session = registry.session(id) }
    if !relay.isExempt, relay.session?.isAdmitted == true { exempt(relay) }
    return relay.session
  }

  /// Lets a session's slots bound a connection's memory. The listener's budget would stop reading
  /// after some 30 stalled calls, and so block the cached reads behind them.
  private func exempt(_ relay: Relay) {
    let connection = relay.connection
    relay.isExempt =
      connection.identity.hasReservedPort
      || state.withLock { $0.exempt.count < Self.exemptLimit && $0.exempt.insert(connection.id).0 }
    guard relay.isExempt else { return }
    let slotCount = min(relay.session?.peerSlot ?? 0, SessionLimits.farSlots)
    connection.setCallsInFlight(max(RPCConnectionLimits().callsInFlight, Int(slotCount) * 3 / 2))
  }

  /// Ends a relay, because the client's connection has closed.
  func close(_ relay: Relay) {
    state.withLock { state in
      state.exempt.remove(relay.connection.id)
      if relay.isCutOff { state.cutOff.insert(origin(of: relay.connection)) }
    }
    relay.close()
  }

  /// Whether to close a new connection at once, because the MDS is still unreachable. Linux 6.1 to
  /// 7.2 start a soft call's timeout again if it expires while they are connected, however briefly.
  func isCutOff(_ connection: RPCConnection) -> Bool {
    state.withLock { $0.cutOff.contains(origin(of: connection)) } && client.isUnreachable
  }

  /// Forgets which mounts were cut off, because the MDS is reachable.
  func endOutage() { state.withLock { $0.cutOff = [] } }

  /// Closes a connection for which `isCutOff` holds, and delays the next one. Linux would connect
  /// again without a pause, and so be connected for most of the time.
  func turnAway(_ connection: RPCConnection) {
    setPaused(true)
    connection.eventLoop.scheduleTask(in: Self.pause) { [self] in setPaused(false) }
    connection.close()
  }

  /// Sets the sockets on which mounts connect. An earlier process may have left them paused.
  func setListeners(_ sockets: [Int32]) {
    if state.withLock({ exchange(&$0.listeners, with: sockets) }) != sockets { setPaused(false) }
  }

  private func setPaused(_ isPaused: Bool) {
    for socket in state.withLock({ $0.listeners }) { MountSocket.setPaused(isPaused, socket) }
  }

  private func origin(of connection: RPCConnection) -> Caller {
    Caller(
      principal: .none, address: connection.remoteHost,
      isPrivileged: connection.identity.hasReservedPort, member: connection.identity.member?.id)
  }
}
