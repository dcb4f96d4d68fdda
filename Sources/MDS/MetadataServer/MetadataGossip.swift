import Availability
import ClusterNode
import ClusterRPC
import GossipCipher
import Logging
import Membership
import NFSServer
import NFSv4
import NIOCore
import Origin
import RPC
import Settings
import Support
import Swarm
import Synchronization
import Telemetry

/// The MDS's participation in gossip, from which it learns the peers' block availability and load.
///
/// It starts to gossip when the first peer registers, and joins through every peer that registers.
/// It announces the `advertise` address, or else the local address of that first connection.
final class MetadataGossip: Sendable {
  private let settings: MetadataServerSettings
  private let member: MemberID
  private let locality: Locality
  let gossip: ClusterGossip
  /// Finds the TCP address of the registered peer that has a gossip address.
  private let route: @Sendable (Netaddr4) -> GossipRoute?
  let links: BlockLinks
  private let listening: SocketAddress?
  private let boot = UInt64.random(in: 1...(.max))
  private let bound = Mutex<UInt16>(0)
  private let announced = Mutex<String?>(nil)
  /// The task that starts gossip. It is shared, because many peers may register at the same time.
  private let starting = Mutex<Task<Void, any Error>?>(nil)
  private let logger: Logger

  init(
    settings: MetadataServerSettings, member: MemberID, locality: Locality,
    security: any ConnectionSecurity,
    service: MetadataService, listening: SocketAddress?, group: any EventLoopGroup, logger: Logger
  ) {
    self.settings = settings
    self.member = member
    self.locality = locality
    self.listening = listening
    self.logger = logger
    route = { [weak service] address in
      let server = service?.operations.withState { state in
        state.devices.servers.values.first { $0.gossip == address }
      }
      guard let server, let first = server.addresses.first.flatMap({ Uaddr($0) }),
        let endpoint = GossipEndpoint(address: first.bytes, port: first.port)
      else { return nil }
      return GossipRoute(member: server.member, service: endpoint)
    }
    links = BlockLinks(
      local: member, security: security, group: group, logger: logger)
    gossip = ClusterGossip(
      view: service.origin, links: links, host: settings.gossip.listen.host,
      port: settings.gossip.listen.port, keys: service.authority.gossipKeys,
      settings: settings.gossip.preset.settings,
      control: ControlLoop(group.next()), logger: logger, problems: service.problems
    ) { [weak service] event in
      service?.happened(event)
    }
  }

  /// The UDP port on which this server gossips; 0 if none is assigned yet.
  var port: UInt16 {
    let port = bound.withLock { $0 }
    return port != 0 ? port : UInt16(clamping: settings.gossip.listen.port)
  }

  /// The NFS address in this server's member record; nil before the gossip has started.
  var announcedAddress: String? { announced.withLock { $0 } }

  /// The known members other than this one.
  var members: [Member] { gossip.members }

  /// The metrics of gossip and of its connections.
  var metrics: [MetricFamily] { gossip.metrics + gossip.connectionMetrics }

  /// Joins gossip through a peer that registered on `connection` with the gossip address `peer`.
  func registered(from connection: RPCConnection?, _ peer: Netaddr4) {
    guard let local = connection?.localAddress?.hostAddress, let address = Uaddr(peer),
      let seed = GossipEndpoint(address: address.bytes, port: address.port)
    else { return }
    Task {
      do {
        try await announce(at: local)
        if let route = route(peer) { gossip.setRoute(route, for: seed) }
        gossip.join([seed])
      } catch {
        logger.warning(
          "cannot gossip with the peers: set gossip.listen to a free address of this machine",
          metadata: ["listen": "\(settings.gossip.listen)", "error": "\(error)"])
      }
    }
  }

  private func announce(at local: HostAddress) async throws {
    let task = starting.withLock { starting in
      let task = starting ?? Task { try await start(at: local) }
      starting = task
      return task
    }
    do {
      try await task.value
    } catch {
      // The next registration retries the start.
      starting.withLock { $0 = nil }
      throw error
    }
  }

  private func start(at local: HostAddress) async throws {
    let listen = try? SocketAddress(
      ipAddress: settings.gossip.listen.host, port: settings.gossip.listen.port)
    let fixed = listen?.hostAddress ?? .unknown
    // With failover, `advertise` is the service address, which may still be on another host.
    let advertise = settings.failover == nil ? settings.advertise : nil
    let advertised = advertise?.address.host
    let gossipHost = advertised ?? (fixed.isUnspecified ? local : fixed)
    let servicePort = advertise?.port ?? listening?.port ?? settings.listen.port
    guard
      let endpoint = GossipEndpoint(
        address: gossipHost, port: UInt16(clamping: settings.gossip.listen.port)),
      let service = GossipEndpoint(
        address: advertised ?? local, port: UInt16(clamping: servicePort))
    else { return }
    let record = MemberRecord(
      id: member, name: "mds", role: .mds, gossip: endpoint, service: service,
      zone: locality.zone, rack: locality.rack, node: locality.node, boot: boot)
    let port = try await gossip.announce(record).port
    bound.withLock { $0 = port }
    let host = IPAddress(bytes: advertised ?? local)
    announced.withLock { $0 = host.map { Endpoint(host: "\($0)", port: servicePort).description } }
  }

  /// Closes the idle connections to peers.
  func closeIdleLinks() { links.expire() }

  func stop() async {
    await gossip.leave()
    links.close()
  }
}

extension BlockOrigin: ClusterView {
  package var now: Instant { clock() }

  package func insert(_ member: Neighbor) { withExchange { $0.neighborhood.insert(member) } }

  package func remove(_ id: MemberID) {
    forgetReports(about: id)
    apply(withExchange { $0.remove(id) })
  }

  package func setOrigin(_ id: MemberID, locality: Locality) {}

  package func setLoad(_ load: MemberLoad, of id: MemberID) {
    withExchange { $0.neighborhood.setLoad(load, of: id) }
  }

  package func withAvailability<Value: Sendable>(_ body: (inout AvailabilityView) -> Value) -> Value
  {
    withExchange { body(&$0.availability) }
  }

  package func takeDelta(limitBytes: Int) -> [UInt8]? { nil }

  package func announcement() -> [UInt8]? { nil }

  /// The MDS tracks every member's availability, because it is the last resort for locating a
  /// block.
  package func wantsAvailability(of member: MemberID) -> Bool { true }

  package func load() -> MemberLoad {
    let now = now
    let (directives, slowDownloader) = withExchange {
      ($0.tick(now: now), $0.slowDownloader)
    }
    apply(directives)
    return MemberLoad(slowDownloader: slowDownloader)
  }
}

extension MetadataGossip {
  var tableSizes: [TableSize] { gossip.tableSizes }
}
