import AdminAPI
import AdminServer
import BlockStore
import ClusterNode
import Coherence
import Glibc
import NFSSessions
import NodeIdentity
import PeerCache
import PeerNFS
import RPC
import Settings
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let cacheDiskFailing = Self(
    "cache_disk_failing", summary: "the cache disk is full or failing, so nothing is cached on it",
    remedy: "check the free space and I/O errors of the disk that holds cache.path")
  static let notRegistered = Self(
    "not_registered", summary: "the peer is not registered with the MDS",
    remedy: "run p2pnfs doctor on this node to check the connection and the cluster key")
}

/// The peer's implementation of the admin API.
struct PeerStatus: AdminSource {
  let settings: PeerSettings
  let requestedName: String
  var name: String { credentials.local?.name ?? requestedName }
  let nfs: String
  let counters: PeerCounters
  let grants: GrantStore
  let client: MetadataClient
  let sessions: SessionService
  let server: PeerNFSService
  let reader: BlockReader
  let store: BlockStore
  let exchange: BlockExchange
  let gossip: ClusterGossip
  let service: ServiceSwitch
  let events: EventLog
  let problemTracker: ProblemTracker
  let credentials: NodeCredentials
  let kerberos: GSSServer
  let live: LiveSettings
  let ready: ReadyLine
  let monitor: BottleneckMonitor
  /// The address of the admin API, once it is listening.
  let adminAddress: AdminAddress

  func status() -> StatusDocument {
    let disk = store.statistics
    let memory = reader.memory.usage
    let counts = exchange.counts
    let clients = sessions.withTable { $0.clientCount }
    var document = StatusDocument(
      role: "peer", name: name, version: programVersion, nfs: nfs,
      uptimeSeconds: Int(MonotonicClock.now().sinceOrigin / .seconds(1)),
      bytesBySource: bytesBySource,
      readLatencies: Dictionary(counters.latencies) { first, _ in first }
        .mapValues(ClusterDocument.LatencySummary.init),
      counters: [
        "reads": load(counters.readCount), "read_bytes": load(counters.readBytes),
        "fetched_bytes": load(counters.fetchedBytes), "fetch_errors": load(counters.fetchErrors),
        "refused_no_layout": load(counters.refusedNoLayout),
        "refused_stale": load(counters.refusedStale),
        "refused_access": load(counters.refusedAccess),
        "refused_other": load(counters.refusedOther),
        "reads_timed_out": load(counters.timedOut),
        "mount_forwarded_calls": server.mounts.forwarder.relayed.total,
        "spared_calls": load(counters.sparedCalls),
        "proxy_opens": load(counters.proxyOpens),
        "signed_grants": load(counters.signedGrants),
        "revocation_callbacks": grants.revokeCallbackCount,
        "received_block_bytes": load(counters.downloadedBytes) + load(counters.fetchedBytes),
        "downloaded_block_bytes": load(counters.downloadedBytes),
        "far_block_bytes": load(counters.farBytes),
        "duplicate_block_bytes": load(counters.duplicateBytes),
        "sent_block_bytes": load(counters.sentBytes),
        "corruption_reports": load(counters.corruptionReports),
        "sources_abandoned": counts.abandonedSources,
        "tracker_timeouts": counts.trackerTimeouts,
        "origin_fallbacks": counts.originFallbacks,
        "connection_failures": gossip.connectionFailureCount,
        "members": gossip.members.count,
      ],
      detail: [
        "name": .string(name), "registered": .bool(client.isRegistered),
        "draining": .bool(client.isDraining), "service": .string(service.reported.rawValue),
        "mds": .string(client.address.description), "mds_epoch": .int(Int(clamping: client.epoch)),
        "mds_round_trip_seconds": exchange.distance.mdsRoundTrip.map { .double($0.inSeconds) }
          ?? .null,
        "process": ["pid": .int(Int(getpid()))],
        "reads": [
          "count": .int(load(counters.readCount)), "bytes": .int(load(counters.readBytes)),
        ],
        "sources": [
          "memory_bytes": .int(load(counters.memoryBytes)),
          "disk_bytes": .int(load(counters.diskBytes)),
          "peer_bytes": .int(load(counters.peerBytes)),
          "mds_bytes": .int(load(counters.mdsBytes)),
        ],
        "grants": .int(grants.count), "clients": .int(clients),
        "serves_mounts": .bool(server.mounts.lease.exports?.isEmpty == false),
        "has_remote_mounts": .bool(server.mounts.registry.hasRemoteClients),
        "memory": [
          "blocks": .int(memory.blocks), "bytes": .int(memory.bytes),
          "limit_bytes": .int(settings.cache.memoryBytes),
        ],
        "cache": [
          "blocks": .int(disk.blocks), "bytes": .int(disk.bytes),
          "quota_bytes": .int(settings.cache.bytes), "live_bytes": .int(disk.liveBytes),
          "saved_bytes": .int(disk.savedBytes), "home_bytes": .int(disk.homeBytes),
          "waiting_bytes": .int(disk.waitingBytes), "hits": JSONValue(disk.hits),
          "misses": JSONValue(disk.misses), "writes": JSONValue(disk.writes),
          "drops": JSONValue(disk.drops), "corrupt": JSONValue(disk.corrupt),
          "evicted": JSONValue(disk.evicted), "pass_through": .bool(disk.passThrough),
        ],
        "gossip": JSONValue(gossip.metrics, without: "p2pnfs_gossip_"),
        "exchange": exchange.account, "policy": JSONValue(exchange.policy),
      ])
    document.protocolVersion = exchange.links.version
    document.bottlenecks = monitor.listed(for: name, uptimeSeconds: document.uptimeSeconds)
    let descriptors = MetricFamily.process.first { $0.name == "process_open_fds" }?.samples.first
    document.hostShares =
      HostShare.ofProcess + [
        HostShare(
          "descriptors", used: Int(descriptors?.value ?? 0), limit: sysconf(Int32(_SC_OPEN_MAX))),
        HostShare("disk_bytes", used: disk.bytes, limit: settings.cache.bytes),
      ]
    return document
  }

  var bytesBySource: [String: Int] {
    [
      "ram": load(counters.memoryBytes), "disk": load(counters.diskBytes),
      "peer": load(counters.peerBytes), "mds": load(counters.mdsBytes),
    ]
  }

  /// The number of READs that did not return data.
  var refusedCount: Int {
    load(counters.refusedNoLayout) + load(counters.refusedStale) + load(counters.refusedAccess)
      + load(counters.refusedOther)
  }

  func perform(_ action: AdminAction) async -> AdminOutcome {
    guard action == .recheck else { return service.perform(action) }
    server.mounts.lease.recordConsistencyPoint()
    return .done([:])
  }

  /// A running peer is always healthy. Anything that prevents it from serving is external.
  func health() -> Health { .healthy }

  func readiness() -> Health {
    switch service.reported {
    case .serving:
      ready.reason(after: client.state.withLock { $0.registeredAt })
        .map { .unhealthy(reason: "starting: \($0)") } ?? .healthy
    case .draining: .unhealthy(reason: "draining: clients are directed to other nodes")
    case .off:
      .unhealthy(
        reason: "not serving: drained persistently (run 'p2pnfs undrain'), or 'serve: false'")
    case .unregistered:
      .unhealthy(reason: "not registered with the metadata server \(settings.mdsText)")
    }
  }

  func problems() -> [Problem] {
    var problems = problemTracker.active
    if store.statistics.passThrough {
      problems.append(Problem(.cacheDiskFailing, subject: settings.cache.path))
    }
    if service.reported == .unregistered {
      problems.append(Problem(.notRegistered, subject: settings.mdsText))
    }
    for index in problems.indices { problems[index].node = name }
    return problems
  }

  func configuration() -> [String: String] { live.valuesInUse }

  func load(_ count: borrowing Atomic<Int>) -> Int { count.load(ordering: .relaxed) }
}

/// The address of the admin API. It is empty until the API is listening.
final class AdminAddress: Sendable {
  private let text = Mutex("")

  var value: String {
    get { text.withLock { $0 } }
    set { text.withLock { $0 = newValue } }
  }
}
