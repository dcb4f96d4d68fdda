import AdminAPI
import AdminServer
import ClusterControl
import Exports
import Linux
import NFSServer
import NFSState
import NodeIdentity
import Placement
import Settings
import StateStorage
import Support
import Telemetry

extension Problem.Kind {
  static let recoveryStoreFailing = Self(
    .stateNotSaved, summary: "clients' recovery state cannot be recorded")
  static let gracePeriod = Self(
    "grace_period", summary: "the MDS is in the grace period after a restart",
    remedy: "wait: it ends when all clients have reclaimed their state")
}

/// The MDS's status, health and problems for the admin API.
struct MetadataStatus: ServingLeader {
  /// How long maintenance may stall before the server reports itself unhealthy.
  private static let timeLimit = Duration.seconds(60)

  let service: MetadataService
  let registry: MetricRegistry
  let events: EventLog
  let credentials: NodeCredentials
  let cluster: (any ClusterSource)?
  var identities: (any IdentitySource)? { service.authority }
  private let localPolicy: @Sendable () -> Policy?
  private let peerProblems: @Sendable () -> [Problem]
  private let versions: @Sendable () -> (protocol: UInt32, peers: [String: Int])
  private let bottlenecks: @Sendable () -> [Bottleneck]
  let culprits: @Sendable () -> [Bottleneck]
  private let spared: @Sendable () -> Savings?
  let tableSizes: @Sendable () -> [TableSize]
  private let live: LiveSettings
  private let name: String
  let nfs: String
  private let start = ContinuousClock.now

  init(
    service: MetadataService, metrics: MetricRegistry, events: EventLog, cluster: MetadataCluster,
    live: LiveSettings, credentials: NodeCredentials, name: String, nfs: String
  ) {
    self.service = service
    self.registry = metrics
    self.events = events
    self.cluster = cluster
    localPolicy = { cluster.localPolicy }
    peerProblems = {
      let now = cluster.now
      return cluster.state.withLock { $0.reports.problems(now: now) }
    }
    versions = { cluster.state.withLock { ($0.reports.protocolVersion, $0.reports.versions) } }
    bottlenecks = { cluster.state.withLock { $0.reports }.bottlenecks(now: cluster.now) }
    culprits = {
      let now = cluster.now
      return cluster.state.withLock { $0.reports.listedCulprits(now: now) }
    }
    spared = { cluster.state.withLock { $0.reports.spared } }
    tableSizes = { service.tableSizes + cluster.tableSizes }
    self.live = live
    self.credentials = credentials
    self.name = name
    self.nfs = nfs
  }

  func status() -> StatusDocument {
    let operations = service.operations
    let clients = service.sessions.withTable { $0.clientCount }
    let state = operations.withState { state in
      (
        servers: state.devices.servers.values.sorted { $0.id < $1.id }, opens: state.opens.count,
        delegations: state.delegations.count, layouts: state.layouts.count,
        grants: state.grants.count,
        granted: state.layouts.totalGranted, recalled: state.layouts.totalRecalled,
        layoutsOf: state.layouts.countsByDataServer,
        grantsOf: state.devices.servers.mapValues { state.index.clients.grantCount(of: $0) }
      )
    }
    let now = operations.currentTime
    let counters = operations.counters
    let blocks = service.blocks
    let recovery = operations.recovery.standing
    var document = StatusDocument(
      role: "mds", name: name, version: programVersion, nfs: nfs,
      uptimeSeconds: Int((ContinuousClock.now - start).components.seconds),
      bytesBySource: [
        "reads": Int(counters.readByteCount), "blocks": Int(blocks.uncompressedBytes.value),
      ],
      counters: [
        "clients": clients, "opens": state.opens, "delegations": state.delegations,
        "grants": state.grants, "reads": Int(counters.readCount),
        "read_bytes": Int(counters.readByteCount), "opens_served": Int(counters.openCount),
        "blocks": Int(blocks.blocks.value),
        "blocks_plain_bytes": Int(blocks.uncompressedBytes.value),
        "blocks_stored_bytes": Int(blocks.storedBytes.value), "layouts": state.layouts,
        "layouts_granted": state.granted, "layouts_recalled": state.recalled,
        "grace_seconds_left": Int(recovery.graceSecondsLeft.rounded(.up)),
        "clients_reclaimed": recovery.reclaimed, "clients_to_reclaim": recovery.pending,
        "clients_recorded": recovery.recorded, "opens_reclaimed": recovery.reclaimedOpens,
      ],
      peers: state.servers.map { server in
        StatusDocument.Peer(
          address: server.addressText,
          state: Self.state(of: server),
          zone: server.locality.zone,
          rack: server.locality.rack, node: server.locality.node,
          registeredSeconds: Int((now - server.registered).components.seconds),
          grants: state.grantsOf[server.id] ?? 0, layouts: state.layoutsOf[server.id] ?? 0,
          unreachableAddresses: server.unreachableAddresses.compactMap {
            Endpoint($0.address)?.description
          })
      },
      detail: [
        "gossip": JSONValue(service.gossipMetrics, without: "p2pnfs_gossip_"),
        "policy": JSONValue(localPolicy()),
        "trial": .bool(isTrial),
      ])
    let versions = versions()
    document.protocolVersion = versions.protocol
    document.peerVersions = versions.peers
    document.sharing = service.sharing.documents
    document.filers = service.sharing.filers
    document.bottlenecks = bottlenecks()
    document.spared = spared() ?? Savings()
    document.hostShares = hostShares
    return document
  }

  private var isTrial: Bool {
    if case .mds(let settings) = live.settings { settings.isTrial } else { false }
  }

  private var hostShares: [HostShare] {
    let budget = service.storage.descriptors
    let watches = InodeWatch.share
    let limits = [
      "directory_watches": watches, "file_watches": watches,
      "name_watches": InodeWatch.shareForNames, "kernel_leases": budget.delegatedFiles,
    ]
    let tables = service.operations.fileSystem.tableSizes + service.origin.tableSizes
    return HostShare.ofProcess + [HostShare("descriptors", used: budget.used, limit: budget.limit)]
      + tables.compactMap { table in
        limits[table.name].map { HostShare(table.name, used: table.entries, limit: $0) }
      }
  }

  private static func state(of server: RegisteredDataServer) -> String {
    guard server.isReachable else { return "unreachable" }
    if server.usableAddressIndex != nil { return "registered" }
    return server.addressStates.contains(.unprobed) ? "probing" : "unreachable"
  }

  /// Returns the server's health. An unresponsive export is only a warning: other exports are still
  /// served, and its requests continue when it recovers. A restarted server would block on it too,
  /// and would have lost its clients' opens.
  func health() -> Health {
    let silence = service.operations.currentTime - service.maintenance.lastMaintenance
    guard silence > Self.timeLimit else { return .healthy }
    return .unhealthy(
      reason: """
        maintenance has been stalled for \(Int(silence / .seconds(1))) seconds, so local changes \
        are no longer detected; restart the MDS
        """)
  }

  func problems() -> [Problem] {
    var problems: [Problem] = []
    let recovery = service.operations.recovery.standing
    if recovery.isFailing { problems.append(Problem(.recoveryStoreFailing, subject: "state_dir")) }
    if recovery.graceSecondsLeft > 0 {
      let seconds = Int(recovery.graceSecondsLeft.rounded(.up))
      problems.append(Problem(.gracePeriod, subject: nfs, detail: "\(seconds) seconds left"))
    }
    problems += service.sharing.summary.compactMap(\.problem)
    return problems + service.problems.active + peerProblems()
  }

  func perform(_ action: AdminAction) async -> AdminOutcome {
    action == .failover
      ? .refused("this MDS has no failover section; see docs/deploy/failover.md") : .unknown
  }

  func drain() async { await service.runner.drain() }

  func waitUntilAddressLeaves() async { await service.clientConnections.waitUntilAddressLeaves() }

  func configuration() -> [String: String] { live.valuesInUse }
}
