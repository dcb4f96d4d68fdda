import ClusterRPC
import GossipCipher
import Logging
import Membership
import NIOCore
import NIOPosix
import Support
import Synchronization

/// Runs a `Swim` state machine and its `DatagramCipher` on a real network. It supplies the UDP
/// socket, the clock and the timers, and makes no protocol decisions.
///
/// All state is confined to one event loop. Every method may be called from any thread, and calls
/// take effect in order. A failed socket is reopened until ``close()`` or ``leave()`` is called.
public final class GossipNode: Sendable {
  /// The endpoint that receives datagrams: the record's address with the bound port.
  public let localEndpoint: GossipEndpoint
  private let core: NIOLoopBound<GossipCore>
  private let eventLoop: any EventLoop
  private let shared: GossipSnapshot

  private init(
    core: NIOLoopBound<GossipCore>, eventLoop: any EventLoop, shared: GossipSnapshot,
    localEndpoint: GossipEndpoint
  ) {
    self.core = core
    self.eventLoop = eventLoop
    self.shared = shared
    self.localEndpoint = localEndpoint
  }

  /// Binds the socket. The node knows no members until ``join(_:)``, but others can join through it
  /// immediately.
  /// - Parameters:
  ///   - port: the UDP port, or 0 for any free port.
  ///   - record: the record to announce. Port 0 in its gossip endpoint is replaced by the bound
  ///     port.
  ///   - keys: the gossip keys, 32 bytes each. The first is used for sending, and all are
  ///     accepted.
  ///   - tunnel: carries datagrams over TCP where UDP is blocked; nil for UDP only.
  ///   - onEvent: called on the event loop, in order. It must not block.
  /// - Throws: `GossipNodeError`, `DatagramCipherError`, or `IOError` if the address cannot be
  ///   bound.
  public static func start(
    host: String, port: Int, record: MemberRecord, keys: [[UInt8]],
    settings: SwimSettings = .lan, tunnel: (any GossipTunnel)? = nil, control: ControlLoop,
    logger: Logger,
    onEvent: @escaping @Sendable (GossipEvent) -> Void
  ) async throws -> GossipNode {
    var random = SystemRandomNumberGenerator()
    let cipher = try DatagramCipher(keys: keys, random: &random)
    let address = try SocketAddress.makeAddressResolvingHost(host, port: port)
    let eventLoop = control.loop
    let shared = GossipSnapshot()
    let (core, endpoint) = try await eventLoop.flatSubmit {
      do {
        let socket = try UDPSocket(address, receiveBytes: GossipCore.receiveBytes)
        let record = try completed(record, port: socket.port)
        var bound = address
        bound.port = socket.port
        let core = GossipCore(
          record: record, cipher: cipher, settings: settings, address: bound, control: control,
          tunnel: tunnel, shared: shared, logger: logger, onEvent: onEvent)
        let isolated = NIOLoopBound(core, eventLoop: eventLoop)
        return core.open(socket).map { (isolated, record.gossip) }
      } catch {
        return eventLoop.makeFailedFuture(error)
      }
    }.get()
    logger.notice("gossip started", metadata: ["endpoint": "\(endpoint)"])
    return GossipNode(
      core: core, eventLoop: eventLoop, shared: shared, localEndpoint: endpoint)
  }

  /// Fills in the bound port if the record's gossip port is 0, and validates the record.
  private static func completed(_ record: MemberRecord, port: Int) throws -> MemberRecord {
    var record = record
    if record.gossip.port == 0, let port = UInt16(exactly: port),
      let endpoint = GossipEndpoint(address: record.gossip.address, port: port)
    {
      record.gossip = endpoint
    }
    guard record.isAcceptable else { throw GossipNodeError.unacceptableRecord }
    return record
  }

  // MARK: State

  /// The other alive and suspect members as of the last event, in no particular order.
  public var members: [Member] { shared.state.withLock { Array($0.members.values) } }

  /// The number of other alive and suspect members.
  public var memberCount: Int { shared.state.withLock { $0.members.count } }

  /// Another member, if it is alive or suspect.
  public func member(_ id: MemberID) -> Member? { shared.state.withLock { $0.members[id] } }

  /// This member's record, as announced.
  public var record: MemberRecord? { shared.state.withLock { $0.record } }

  /// Lifeguard's local health score: 0 is healthy.
  public var localHealth: Int { shared.state.withLock { $0.localHealth } }

  public var statistics: GossipStatistics { shared.state.withLock { $0.statistics } }

  /// The live members that reply over TCP but not by UDP, in no particular order.
  public var membersWithoutUDP: [MemberRecord] { shared.state.withLock { $0.membersWithoutUDP } }

  /// The number of entries in the tables of the TCP fallback.
  public var fallbackTableSizes: (paths: Int, routes: Int) {
    shared.state.withLock { ($0.pathCount, $0.routeCount) }
  }

  /// Whether the node has been closed, and ignores datagrams.
  public var isClosed: Bool { shared.state.withLock { $0.isClosed } }

  // MARK: Commands

  /// Sets the TCP destination for a seed, whose record is not known yet.
  public func setRoute(_ route: GossipRoute, for seed: GossipEndpoint) {
    run { $0.setRoute(route, for: seed) }
  }

  /// Handles a datagram that arrived over TCP.
  /// - Parameters:
  ///   - source: the sender's gossip address.
  ///   - route: where replies over TCP go.
  public func receive(_ datagram: [UInt8], from source: GossipEndpoint, route: GossipRoute) {
    run { $0.receivedOverTCP(datagram, from: source, route: route) }
  }

  /// Requests the member list from the seeds until one replies. Afterwards, seeds that are not
  /// members are contacted occasionally.
  public func join(_ seeds: [GossipEndpoint]) { run { $0.join(seeds) } }

  /// Sends a payload to all members; some may miss it.
  /// - Parameter payload: at most `Swim.broadcastLimitBytes`.
  public func broadcast(_ payload: [UInt8]) { run { $0.broadcast(payload) } }

  /// Reports this member's load. It may be called often, because only significant changes are sent.
  /// - Parameter summary: see `Swim.setSummary`.
  public func update(load: MemberLoad, summary: [UInt8]? = nil) {
    run { $0.update(load: load, summary: summary) }
  }

  /// Announces a change to this member's record.
  /// - Throws: `GossipNodeError` if the record is invalid or belongs to another member.
  public func update(record: MemberRecord) throws {
    guard record.isAcceptable else { throw GossipNodeError.unacceptableRecord }
    if let local = self.record, local.id != record.id || local.boot != record.boot {
      throw GossipNodeError.otherIdentity
    }
    run { $0.update(record: record) }
  }

  /// Replaces the keys; see `DatagramCipher.rotate(keys:)`.
  /// - Returns: a future that fails with `DatagramCipherError` if the keys are unchanged.
  public func rotate(keys: [[UInt8]]) -> EventLoopFuture<Void> {
    eventLoop.submit { try self.core.value.rotate(keys: keys) }
  }

  /// Replaces the set of members that are kept out of the member list.
  public func exclude(_ members: Set<MemberID>) { run { $0.exclude(members) } }

  /// Announces the departure to some members and then closes the socket. Takes a few gossip
  /// intervals, and at most two seconds.
  public func leave() async {
    let promise = eventLoop.makePromise(of: Void.self)
    run { $0.leave(promise) }
    try? await promise.futureResult.get()
  }

  /// Closes the socket without notice. Other members detect this as a failure.
  public func close() async {
    try? await eventLoop.flatSubmit { self.core.value.close() }.get()
  }

  /// Always defers `body`, even on the event loop, so that an `onEvent` handler that calls back
  /// does not re-enter the core.
  private func run(_ body: @escaping @Sendable (GossipCore) -> Void) {
    eventLoop.execute { body(self.core.value) }
  }
}

/// The part of a node's state that other threads may read.
final class GossipSnapshot: Sendable {
  struct State {
    var members: [MemberID: Member] = [:]
    var record: MemberRecord?
    var localHealth = 0
    var statistics = GossipStatistics()
    var membersWithoutUDP: [MemberRecord] = []
    var pathCount = 0
    var routeCount = 0
    var isClosed = false
  }

  let state = Mutex(State())
}
