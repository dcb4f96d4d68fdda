import AdminAPI
import ClusterControl
import ClusterNode
import ClusterRPC
import ClusterWire
import Dispatch
import Exports
import Kerberos
import Linux
import Logging
import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import Origin
import Placement
import RPC
import Settings
import StateStorage
import Support
import Synchronization
import Telemetry
import VFS

/// Assembles the metadata server, routes incoming RPC calls to its parts, and passes the NFS
/// server's events on to the parts that act on them.
final class MetadataService: RPCService, ServerParts {
  typealias Tree = ExportTree

  /// A closure stored directly in a `Mutex` gains a wrapper on each access; a struct field does
  /// not.
  private struct Hooks {
    weak var cluster: MetadataCluster?
    var followed: FollowedFilers?
    var onLeave: (@Sendable (_ member: MemberID) -> Void)?
  }

  let sessions: SessionService
  let operations: MetadataOperations<Tree>
  let storage: StorageAssembly
  let serveRules: ServeRules
  let blocks: BlockExport
  let origin: BlockOrigin
  let runner: CompoundRunner
  let maintenance: MetadataMaintenance
  let prober: DataServerProber
  let diagnostics: ClientDiagnostics
  let authority: NodeAuthority
  let kerberos: GSSServer
  let clientConnections: ConnectionHandover
  private let members: BlockCalls
  private let peers: PeerDirectory
  private let callbacks: CallbackSender
  private let threads: ExportThreads
  let connections: Connections
  private let clock: MonotonicClock
  private let hooks = Mutex(Hooks())
  private let admitRequests: Counter
  let problems: ProblemTracker
  let logger: Logger

  /// - Parameters:
  ///   - pool: for blocking work that does not access exported files.
  ///   - threads: for work that accesses exported files.
  init(
    tree: Tree, storage: StorageAssembly, namedClients: NamedClients, policy: MetadataPolicy,
    identity: ServerIdentity, reclaims: any RecoveryStore,
    intents: (any IntentStore)? = nil, sessionLimits: SessionLimits = SessionLimits(),
    security: any ConnectionSecurity, kerberos: GSSServer, authority: NodeAuthority,
    cluster: (member: MemberID, locality: Locality), placement: Policy, pool: NIOThreadPool,
    threads: ExportThreads, clock: MonotonicClock, loop: any EventLoop,
    manifests: ManifestStore? = nil, metrics: MetricRegistry, problems: ProblemTracker,
    logger: Logger
  ) {
    let connections = Connections()
    var policy = policy
    policy.probesAddresses = true
    policy.delegatedFiles = storage.descriptors.delegatedFiles
    admitRequests = metrics.counter(
      "admit_requests", "Requests from peers for a user's rights to a permission class.")
    serveRules = ServeRules(tree)
    blocks = BlockExport(
      serveRules: serveRules, signer: tree.blockSigner, manifests: manifests, metrics: metrics)
    origin = BlockOrigin(
      local: cluster.member, locality: cluster.locality, policy: placement, export: blocks,
      exports: { tree.exportIDs(forPeerAt: $0) },
      secureExports: { tree.secureExports },
      pool: pool, threads: threads,
      metrics: metrics, logger: logger, clock: { clock.now })
    let peers = PeerDirectory(
      member: cluster.member, signingKey: tree.blockSigner.publicKey,
      origin: origin, connections: connections, authority: authority)
    self.peers = peers
    let store = TimedRecoveryStore(reclaims, logger: logger)
    operations = MetadataOperations(
      fileSystem: tree, servePolicy: serveRules, policy: policy, identity: identity,
      sessionLimits: sessionLimits,
      recovery: Recovery(
        ledger: ReclaimLedger(
          history: reclaims.history, leaseSeconds: identity.leaseSeconds, now: clock.now,
          clock: RecoveryMaintenance.settledChange),
        now: { clock.now },
        store: store),
      intents: intents, cluster: peers,
      scheduler: ExportThreadScheduler(threads: threads, loop: loop),
      now: { clock.now })
    let directories = DirectoryExport(
      operations: operations, serveRules: serveRules, metrics: metrics, problems: problems
    ) { export, work in
      threads.submit(UInt64(export)) { turn in
        if case .now = turn { work(true) } else { work(false) }
      }
    }
    blocks.directories = directories
    directories.watcher.startNotifications()
    origin.access = BlockAccess(
      operations: operations, serveRules: serveRules, directories: blocks.directories,
      logger: logger)
    sessions = operations.sessions
    sessions.withTable { $0.secureExports = tree.secureExports }
    let diagnostics = ClientDiagnostics(sessions: sessions, problems: problems, clock: clock)
    self.diagnostics = diagnostics
    callbacks = CallbackSender(
      sessions: sessions, layoutType: policy.layoutDriver.type, loop: loop, logger: logger,
      connection: { connections[$0] },
      settle: { [recalls = operations.recalls] in recalls.callbackCompleted($0, $1) })
    members = BlockCalls(
      handler: GossipCalls(gossip: { peers.gossip?.gossip }, next: origin),
      identity: IDENTIFY1res(member: cluster.member, boot: 0))
    prober = DataServerProber(
      operations: operations, security: security, loop: loop, problems: problems, logger: logger)
    let recovery = RecoveryMaintenance(
      operations: operations,
      rounds: ExportMaintenance(operations: operations, sessions: sessions, threads: threads),
      revalidator: Revalidator(
        operations: operations, serveRules: serveRules, directories: directories, threads: threads),
      store: store, leaseSeconds: identity.leaseSeconds, logger: logger)
    // The queue on which clients are created and destroyed. A client may have a hundred thousand
    // opens, and releasing them must not block an event loop.
    let clients = DispatchQueue(label: "p2pnfs.Clients")
    runner = CompoundRunner(
      operations: operations,
      sharing: SharingMonitor(operations: operations, serveRules: serveRules, origin: origin),
      threads: threads,
      connections: connections, clients: clients,
      callbacks: callbacks, prober: prober, diagnostics: diagnostics,
      directories: blocks.directories, loop: loop, clock: clock)
    maintenance = MetadataMaintenance(
      operations: operations, origin: origin, blocks: blocks, peers: peers, recovery: recovery,
      threads: threads, pool: pool, connections: connections, clients: clients, prober: prober,
      diagnostics: diagnostics, namedClients: namedClients, descriptors: storage.descriptors,
      clock: clock, problems: problems, logger: logger)
    self.storage = storage
    self.authority = authority
    self.kerberos = kerberos
    self.connections = connections
    clientConnections = ConnectionHandover(connections, metrics: metrics, logger: logger)
    self.threads = threads
    self.clock = clock
    self.problems = problems
    self.logger = logger
    operations.serverState.events = self
    observeLeaseBreaks()
  }

  /// Adds the back ends that a reload of these exports needs. It blocks.
  func addBackends(for exports: [ExportDefinition]) throws(StorageError) {
    try storage.addBackends(for: exports, to: operations.fileSystem)
    observeLeaseBreaks()
  }

  private func observeLeaseBreaks() {
    for local in operations.fileSystem.localStorage {
      // A local writer will create a version that differs from every delegated one.
      local.reportLeaseBreaks { [state = operations.serverState] in state.observe(.max, of: $0) }
    }
  }

  /// The gossip metrics; empty until gossip is set up.
  var gossipMetrics: [MetricFamily] { peers.gossip?.metrics ?? [] }

  var announcedAddress: String? { peers.gossip?.announcedAddress }

  /// Sets the gossip service that registering peers are told to join.
  func setGossip(_ gossip: MetadataGossip) {
    peers.gossip = gossip
    authority.start(with: self)
  }

  /// Sets the source of the replies to EXPLAIN.
  func setFollowedFilers(_ filers: FollowedFilers) { hooks.withLock { $0.followed = filers } }

  func setCluster(_ cluster: MetadataCluster) { hooks.withLock { $0.cluster = cluster } }

  func setProtocolVersion(_ version: UInt32) { peers.gossip?.links.version = version }

  /// Applies a gossip event about a member.
  func happened(_ event: GossipEvent) {
    let now = clock.now
    if case .load(let id, let load) = event {
      let queueSeconds = Double(load.queueMilliseconds) / 1000
      operations.withState { $0.devices.setLoad(member: id, queueSeconds: queueSeconds, now: now) }
    }
    let directives: [MetadataDirective] =
      switch event {
      case .joined(let record), .updated(let record):
        operations.withState {
          $0.setDraining(
            record.flags.contains(.draining) || !record.flags.contains(.serving),
            member: record.id, now: now)
        }
      case .failed(let id, let boot), .left(let id, let boot):
        operations.withState { $0.memberIsGone(id, boot: boot, now: now) }
      case .load, .suspected, .delivered, .conflict: []
      }
    callbacks.issue(directives)
    if case .left(let id, _) = event { hooks.withLock { $0.onLeave }?(id) }
  }

  func onLeave(_ body: @escaping @Sendable (_ member: MemberID) -> Void) {
    hooks.withLock { $0.onLeave = body }
  }

  /// The addresses of a registered member that are known to be its own.
  func verifiedAddresses(of member: MemberID) -> [HostAddress] {
    let servers = operations.withState { $0.devices.servers.values.filter { $0.member == member } }
    var seen = Set<HostAddress>()
    return servers.flatMap(\.confirmedHosts).filter { seen.insert($0).inserted }
  }

  var sharing: SharingMonitor { runner.sharing }
  var connectionCount: Int { connections.count }

  // MARK: Connections

  func opened(_ connection: RPCConnection) {
    connections.insert(connection)
    clientConnections.opened(connection)
    members.opened(connection)
    maintenance.namedClients.prepare(for: connection.remoteHost)
    // Detect the failure of a peer's host quickly, to redirect its clients.
    if connection.identity.member != nil {
      connection.closeWhenHostIsUnresponsive()
      Task { await measureDistance(of: connection) }
    }
    logger.debug("connection opened", metadata: ["connection": "\(connection.id)"])
    authority.opened(connection)
  }

  /// Records whether a member's host is far. The kernel has timed the handshakes.
  private func measureDistance(of connection: RPCConnection) async {
    guard let roundTrip = await connection.shortestRoundTrip() else { return }
    let isFar = roundTrip >= .farRoundTrip
    let host = connection.remoteHost
    sessions.withTable { $0.setFar(isFar, host: host) }
    operations.loneReaders.withLock { $0.setFar(isFar, host: host) }
  }

  func closed(_ connection: RPCConnection) {
    connections.remove(connection.id)
    members.closed(connection)
    authority.closed(connection)
    maintenance.connectionClosed(of: sessions.connectionClosed(connection.id))
    logger.debug("connection closed", metadata: ["connection": "\(connection.id)"])
  }

  // MARK: Calls

  func received(_ call: RPCCall, on connection: RPCConnection) {
    if connection.identity.member != nil,
      call.prog != NFS4.program || connections.relayedClient(on: connection.id) == nil
    {
      sharing.overheadCalls.wrappingAdd(1, ordering: .relaxed)
    }
    switch call.prog {
    case NFS4.program: receivedNFS(call, on: connection)
    case BlockProtocol.program
    where call.vers == BlockProtocol.baseVersion
      && call.proc == BlockProtocol.Procedure.CLIENT_STATUS.rawValue:
      replyWithClientStatus(to: call, on: connection)
    case BlockProtocol.program
    where call.vers == BlockProtocol.baseVersion
      && call.proc == BlockProtocol.Procedure.RELAY.rawValue:
      relay(call, on: connection)
    case BlockProtocol.program
    where call.vers == BlockProtocol.baseVersion
      && call.proc == BlockProtocol.Procedure.ADMIT.rawValue:
      admit(call, on: connection)
    case BlockProtocol.program
    where call.vers == BlockProtocol.baseVersion
      && call.proc == BlockProtocol.Procedure.REVALIDATE.rawValue:
      revalidate(call, on: connection)
    case BlockProtocol.program
    where call.vers == BlockProtocol.baseVersion
      && call.proc == BlockProtocol.Procedure.FILER_RIGHTS.rawValue:
      guard let followed = hooks.withLock({ $0.followed }) else { return connection.close() }
      followed.reply(to: call, on: connection, in: self)
    case BlockProtocol.program
    where BlockProtocol.versions.contains(call.vers)
      && call.proc == BlockProtocol.Procedure.EXPLAIN.rawValue:
      explain(call, on: connection)
    case BlockProtocol.program:
      if !authority.received(call, on: connection) { members.received(call, on: connection) }
    default:
      runner.checkVersion(of: call, from: connection.remoteHost)
      connection.reply(xid: call.xid, .progUnavail)
    }
  }

  /// Handles RELAY, after which a peer's connection stands for that of a client on its node.
  private func relay(_ call: RPCCall, on connection: RPCConnection) {
    guard let member = connection.identity.member?.id else {
      return connection.reply(xid: call.xid, .authError(.AUTH_TOOWEAK))
    }
    guard let arguments = try? RELAY1args(xdr: call.arguments) else {
      return connection.reply(xid: call.xid, .garbageArgs)
    }
    let peer = connection.remoteHost
    var client = Caller(
      principal: .none, address: arguments.address.isEmpty ? peer : arguments.address.unmapped,
      isPrivileged: arguments.isPrivileged, transport: arguments.transport)
    client.relay = Caller.RelayingPeer(
      member: member, address: peer, mounted: arguments.mounted.unmapped)
    var status = Nfsstat4.NFS4_OK
    if ![4, 16].contains(client.address.count)
      || connections.relayedClient(on: connection.id) != nil
    {
      status = .NFS4ERR_INVAL
    } else if !operations.selector.isOnNode(client.address, of: member, at: peer) {
      status = .NFS4ERR_ACCESS
    } else if !arguments.isQuery {
      connections.setRelayedClient(client, on: connection.id)
      connection.setCallsInFlight(RPCConnectionLimits().callsInFlight)
    }
    connection.reply(xid: call.xid, .success, results: [status.xdr])
  }

  private func admit(_ call: RPCCall, on connection: RPCConnection) {
    guard connection.identity.member != nil,
      var caller = connections.relayedClient(on: connection.id),
      let principal = try? call.principal()
    else { return connection.reply(xid: call.xid, .authError(.AUTH_TOOWEAK)) }
    guard let arguments = try? ADMIT1args(xdr: call.arguments), let access = origin.access else {
      return connection.reply(xid: call.xid, .garbageArgs)
    }
    caller.principal = principal
    admitRequests.add(1)
    let export = operations.fileSystem.exportID(of: arguments.object)
    threads.submit(UInt64(export), for: caller.relay?.member.rawValue) {
      [caller, xid = call.xid] turn in
      let result =
        if case .now = turn { access.admit(arguments, for: caller) } else { ADMIT1res(.undecided) }
      connection.reply(xid: xid, .success, results: [result.xdr])
    }
  }

  private func revalidate(_ call: RPCCall, on connection: RPCConnection) {
    guard let member = connection.identity.member?.id else {
      return connection.reply(xid: call.xid, .authError(.AUTH_TOOWEAK))
    }
    guard let arguments = try? REVALIDATE1args(xdr: call.arguments),
      let directories = blocks.directories,
      case let export = operations.fileSystem.exportID(of: arguments.directory),
      operations.fileSystem.metadataExports(forPeerAt: connection.remoteHost).contains(export)
    else { return connection.reply(xid: call.xid, .garbageArgs) }
    threads.submit(UInt64(export), for: member.rawValue) {
      [xid = call.xid, arrival = operations.currentTime] turn in
      guard case .now = turn else {
        return connection.reply(xid: xid, .success, results: [REVALIDATE1res.outdated.xdr])
      }
      connection.reply(
        xid: xid, .success,
        results: [directories.remoteChecks.revalidate(arguments, arrival: arrival).xdr])
    }
  }

  private func explain(_ call: RPCCall, on connection: RPCConnection) {
    if operations.fileSystem.isLookingUp(connection.remoteHost), connection.channel.isActive {
      connection.eventLoop.scheduleTask(in: .milliseconds(20)) {
        self.explain(call, on: connection)
      }
      return
    }
    guard let principal = try? call.principal(), case .sys = principal,
      !operations.fileSystem.exports(for: connection.remoteHost).isEmpty
    else { return connection.reply(xid: call.xid, .authError(.AUTH_TOOWEAK)) }
    guard let question: ChoiceDocument.Question = REPORT1.decode(call.arguments),
      question.path.utf8.count <= 4096, let cluster = hooks.withLock({ $0.cluster })
    else { return connection.reply(xid: call.xid, .garbageArgs) }
    let caller = Caller(
      principal: principal, address: connection.remoteHost,
      isPrivileged: connection.identity.hasReservedPort, transport: connection.identity.transport)
    let explainer = ClientExplainer(question, from: caller, cluster: cluster)
    // All these calls together get the threads of one client.
    threads.submit(UInt64(explainer.exports.last ?? 0), for: UInt64.max) { [xid = call.xid] turn in
      let reply =
        turn == .now ? explainer.reply() : .refused(reason: "its file system does not respond")
      connection.reply(xid: xid, .success, results: [REPORT1(encoding: reply).xdr])
    }
  }

  private func receivedNFS(_ call: RPCCall, on connection: RPCConnection) {
    guard call.vers == NFS4.version || ProbeResponder.isProbe(call) else {
      runner.checkVersion(of: call, from: connection.remoteHost)
      return connection.reply(to: call, .progMismatch(low: NFS4.version, high: NFS4.version))
    }
    switch call.proc {
    case NFS4.PROC_NULL:
      connection.reply(to: call, .success)
    case NFS4.PROC_COMPOUND,
      RelayStatement1.procedure where connections.relayedClient(on: connection.id) != nil:
      let principal: RPCPrincipal
      do throws(AuthStat) {
        principal = try call.principal()
      } catch {
        return connection.reply(xid: call.xid, .authError(error))
      }
      if connection.identity.member != nil,
        var client = connections.relayedClient(on: connection.id)
      {
        client.principal = principal
        return runner.start(call, client, on: connection)
      }
      var caller = Caller(
        principal: principal, address: connection.remoteHost,
        isPrivileged: members.isPrivileged(connection), member: connection.identity.member?.id,
        transport: connection.identity.transport)
      caller.contextNumber = call.protection?.contextNumber ?? 0
      runner.start(call, caller, on: connection)
    default:
      connection.reply(to: call, .procUnavail)
    }
  }
}

extension MetadataService: NodeAuthorityDelegate {
  var mountAddress: HostAddress { operations.referrer.mountAddress }

  func keyWasRefused(on connection: RPCConnection) { diagnostics.keyWasRefused(on: connection) }

  func identityEnded(_ member: MemberID) {
    for client in sessions.withTable({ $0.confirmedClients.filter { $0.member == member } }) {
      sessions.cutOff(client.clientid)
    }
    hooks.withLock { $0.onLeave }?(member)
  }

  func trustChanged(gossipKeys: [[UInt8]], excluded: Set<MemberID>) {
    peers.gossip?.gossip.setTrust(keys: gossipKeys, excluded: excluded)
    for client in sessions.withTable({ Array($0.confirmedClients) }) {
      guard let member = client.member, excluded.contains(member) else { continue }
      sessions.cutOff(client.clientid)
      hooks.withLock { $0.onLeave }?(member)
    }
  }
}

extension MetadataService: MetadataEvents {
  func send(_ directives: [MetadataDirective]) { callbacks.issue(directives) }

  func filesCleared(_ files: [NfsFh4]) { runner.resume(files) }

  func logLocalChanges(onThreadOf export: UInt32) {
    blocks.directories?.watcher.logReported(on: export)
  }

  func clientsDropped(_ clients: [ClientRecord]) {
    for client in clients { diagnostics.dropped(client) { connections[$0] } }
    callbacks.forget(clients.map(\.clientid))
    for client in clients where client.isCourtesy {
      logger.notice(
        "released the opens and locks of a client whose lease had ended",
        metadata: ["client": "\(ClientDiagnostics.text(client.address))"])
    }
  }

  func courtesyBegan(_ client: ClientRecord) {
    diagnostics.dropped(client) { connections[$0] }
    logger.notice(
      "a client's lease has ended; it keeps its opens and locks until they are needed",
      metadata: ["client": "\(ClientDiagnostics.text(client.address))"])
  }

  func mounted(export id: UInt32, named name: [UInt8]?, by caller: Caller) {
    // A caller may pass through the root export without being admitted to it.
    guard let path = operations.fileSystem.pseudoPath(ofExport: id, admitting: caller) else {
      return
    }
    diagnostics.mounted(by: caller.address)
    if caller.usesKerberos {
      problems.resolve(.kerberosNotUsed, subject: "client \(caller.addressText)")
    }
    logger.audit(.mount, by: caller, object: "export \(path)")
  }

  func unreferredMountBegan(_ mount: UnreferredMount) { diagnostics.began(mount) }

  func unreferredMountEnded(_ mount: UnreferredMount) { diagnostics.ended(mount) }

  func refusedOpen(of handle: NfsFh4, name: [UInt8]?, by caller: Caller) {
    let path = operations.fileSystem.paths.path(of: handle)
    logger.audit(.openRefused, by: caller, handle: handle, path: path, name: name)
  }

  func refusedUnprivileged(_ caller: Caller) {
    problems.reportUnprivileged(caller, using: "another client's session")
  }

  func lacksKerberos(_ caller: Caller) {
    // A correctly configured client also falls back to AUTH_SYS if this server lacks the key for
    // its ticket. That is reported as another problem, so do not blame the client.
    let subject = "client \(caller.addressText)"
    let refusals = [Problem.Kind.kerberosKeyStale, .kerberosPrincipalMissing].map(\.name)
    guard kerberos.keys.isUsable,
      !problems.active.contains(where: { $0.subject == subject && refusals.contains($0.kind) })
    else { return }
    problems.report(Problem(.kerberosNotUsed, subject: subject))
  }

  func refusedFlavor(of caller: Caller, export id: UInt32) {
    let path = operations.fileSystem.export(id: id)?.definition.pseudo ?? "?"
    let (subject, detail) = ("client \(caller.addressText)", "\(path), sec=\(caller.flavor)")
    problems.report(
      Problem(.kerberosFlavorRefused, subject: subject, detail: detail), for: .seconds(120))
  }

  func dataServerRegistered(on connection: ConnectionID, gossip: Netaddr4) {
    peers.gossip?.registered(from: connections[connection], gossip)
    audit(.registration, on: connection)
  }

  func registrationRefused(on connection: ConnectionID, _ status: Nfsstat4) {
    audit(.registrationRefused, on: connection, details: ["reason": "\(status)"])
  }

  private func audit(_ event: AuditEvent, on id: ConnectionID, details: Logger.Metadata = [:]) {
    guard let connection = connections[id] else { return }
    logger.audit(
      event, caller: IPAddress(bytes: connection.remoteHost)?.description ?? "unknown",
      object: connection.identity.member?.name ?? "no member", details: details)
  }

  func layoutUsageChanged(_ event: LayoutUsageEvent, of clientid: Clientid4) {
    diagnostics.observed(event, of: clientid)
  }
}

extension MetadataService {
  var tableSizes: [TableSize] {
    let local: [TableSize] = [
      TableSize("connections", connections.count),
      TableSize("inherited_connections", clientConnections.inheritedCount),
      TableSize("waiting_requests", runner.waitingCount),
      TableSize("probed_addresses", prober.addressCount),
      TableSize("replaced_clients", diagnostics.replacedCount),
      TableSize("grant_keys", peers.grantKeys.withLock { $0.count }),
    ]
    let parts: [[TableSize]] = [
      sessions.withTable { $0.tableSizes }, operations.tableSizes, operations.fileSystem.tableSizes,
      origin.tableSizes, authority.tableSizes, callbacks.tableSizes, threads.tableSizes,
      peers.gossip?.tableSizes ?? [], sessions.traffic.tableSizes, kerberos.tableSizes,
      serveRules.tableSizes, maintenance.namedClients.tableSizes,
    ]
    return local + parts.joined()
  }
}
