import Accounts
import AdminServer
import ClusterControl
import ClusterRPC
import Exports
import Glibc
import Kerberos
import Linux
import LocalDisk
import Logging
import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import NIOPosix
import NodeIdentity
import Origin
import RPC
import ServiceLifecycle
import Settings
import StateStorage
import Support
import Synchronization
import Telemetry

/// The metadata server (MDS) as a service. It exports directories over NFSv4.1 and 4.2 and tells
/// clients which peers to read from.
public struct MetadataRole: Service {
  /// The memory for the blocks that are prepared for peers or being sent, in bytes.
  public static let blockMemoryBytes = OriginBudget.machine.memoryBytes

  private let settings: MetadataServerSettings
  private let live: LiveSettings
  private let keys: KeyRing
  private let secretsDirectory: String?
  private let adminAccess: AdminAccess
  private let events: EventLog
  private let problems: ProblemTracker
  private let logger: Logger
  private let onBeat: @Sendable () -> Void
  private let onReady: @Sendable (String) -> Void
  /// Set if this server was elected among several.
  var leadership: Leadership?

  /// - Parameters:
  ///   - live: the reloadable settings. Changes to `exports` and `localities` are applied while
  ///     serving.
  ///   - keys: the cluster keys. Without one, no peer can register.
  ///   - secretsDirectory: if it exists, it keeps a copy of the CA and the filehandle key.
  ///   - adminAccess: the tokens and the certificate of the admin API.
  ///   - events: collects log messages and peer events.
  ///   - onBeat: called once a second while the server is healthy, for a watchdog.
  ///   - onReady: called once with a line that lists the server's addresses.
  public init(
    settings: MetadataServerSettings, live: LiveSettings? = nil, keys: KeyRing,
    secretsDirectory: String? = nil, adminAccess: AdminAccess = AdminAccess(),
    events: EventLog = EventLog(),
    problems: ProblemTracker? = nil, logger: Logger,
    onBeat: @escaping @Sendable () -> Void = {},
    onReady: @escaping @Sendable (String) -> Void
  ) {
    self.settings = settings
    self.live = live ?? LiveSettings(.mds(settings))
    self.keys = keys
    self.secretsDirectory = secretsDirectory
    self.adminAccess = adminAccess
    self.events = events
    self.problems = problems ?? ProblemTracker(logger: logger)
    self.logger = logger
    self.onBeat = onBeat
    self.onReady = onReady
  }

  /// Serves until graceful shutdown.
  /// - Throws: `StartError` if an address cannot be bound or `state_dir` is unusable.
  public func run() async throws {
    let problems = leadership?.problems ?? problems
    let store: any StateStore =
      leadership?.store ?? DirectoryStateStore(directory: settings.stateDirectory)
    try StateFormat.check(directory: settings.stateDirectory)
    if !store.isShared { try EtcdStorage.requireCurrent(stateDirectory: settings.stateDirectory) }
    let secrets = ServerSecrets(
      directory: store.isShared ? nil : secretsDirectory, stateDirectory: settings.stateDirectory,
      problems: problems)
    try secrets?.restore()
    let epoch = leadership?.epoch ?? 0
    var options = DiskOptions()
    options.isTrial = settings.isTrial
    options.hasLocalLocks = settings.failover?.hasLocalLocks ?? false
    let descriptors = DescriptorBudget(limit: DescriptorLimit.raise())
    options.descriptors = descriptors
    options.cachedObjectLimit = min(options.cachedObjectLimit, descriptors.cachedObjects)
    options.cachedStreamLimit = min(options.cachedStreamLimit, descriptors.cachedStreams)
    let metrics = MetricRegistry()
    let named = NamedClients(
      names: HostNames(problems: problems, metrics: metrics, now: MonotonicClock.now),
      now: MonotonicClock.now)
    let followed = try FollowedFilers(store: store, stateDirectory: settings.stateDirectory)
    let exports = ExportLoader(settings, store: store, named: named, followed: followed)
    let storage: StorageAssembly
    do throws(StorageError) {
      let accounts = NameService(problems: problems, keytab: settings.kerberos.keytab)
      let catalog = try ExportCatalog(
        stateDirectory: settings.stateDirectory, store: store, problems: problems)
      storage = try StorageAssembly(
        exports: exports.initial, catalog: catalog, accounts: accounts, options: options,
        logger: logger)
    } catch {
      throw StartError(error.description)
    }
    let lock = try leadership?.lock ?? StateDirectoryLock(settings.stateDirectory)
    defer { withExtendedLifetime(lock) {} }
    // This follows the lock, or a second MDS would disturb the first one's state at a filer.
    let tree = storage.makeTree()
    // Without the document, the format is 1, so a full disk need not keep the server from starting.
    if !store.isShared, (try? store.read(StateFormat.documentName)) == nil {
      try? store.replace(StateFormat.documentName, with: StateFormat.document)
    }
    let certificate = try ServerCertificate(
      settings: settings, live: live, memberID: tree.memberID, store: store, problems: problems,
      logger: logger)
    let backup = secrets?.save()
    let credentials = certificate.credentials
    let memberID = certificate.memberID
    let documents = try ClusterDocuments(store: store, logger: logger)
    let authority = try NodeAuthority(
      store: store, backup: backup, ca: certificate.authority, credentials: credentials,
      keys: keys, live: live, epoch: epoch, problems: problems, logger: logger)
    let group = MultiThreadedEventLoopGroup(numberOfThreads: MachineProcessors.count)
    let pool = NIOThreadPool(numberOfThreads: 4)
    pool.start()
    let clock = MonotonicClock()
    // With failover, a change waits on its thread until its intent is stored with those of others.
    let threadCount = max(leadership == nil ? 4 : 32, min(64, MachineProcessors.count * 4))
    let threads = ExportThreads(threadCount: threadCount) { clock.now }
    let reclaims: any RecoveryStore =
      leadership?.reclaims
      ?? SQLiteRecoveryStore(
        stateDirectory: settings.stateDirectory, leaseSeconds: UInt32(settings.leaseSeconds),
        logger: logger)
    let manifests = ManifestStore(
      stateDirectory: settings.stateDirectory, signingKey: tree.blockSigner.publicKey,
      logger: logger)
    let localities = TableLock(settings.localities)
    let kerberos = GSSServer(
      program: NFS4.program, keytab: settings.kerberos.keytab, problems: problems)
    applyFlavors(of: exports.current, to: kerberos)
    let service = MetadataService(
      tree: tree, storage: storage, namedClients: named, policy: policy(localities),
      identity: identity(tree), reclaims: reclaims,
      intents: try leadership?.intents ?? IntentDocument(store: store, logger: logger),
      sessionLimits: SessionLimits(clients: settings.limits.clients),
      security: credentials, kerberos: kerberos, authority: authority,
      cluster: (memberID, nodeLocality),
      placement: settings.placement.policy, pool: pool, threads: threads,
      clock: clock, loop: group.next(), manifests: manifests, metrics: metrics, problems: problems,
      logger: logger)
    let listener: RPCListener
    do {
      listener = try await RPCListener.bind(
        host: settings.listen.host, port: settings.listen.port, secondPort: settings.secondPort,
        group: group, service: service,
        limits: RPCConnectionLimits(), connectionLimit: settings.limits.connections,
        budget: service.runner.budget, problems: problems, security: credentials,
        kerberos: kerberos, logger: logger)
    } catch {
      throw StartError.listen(settings.listen, or: settings.secondPort, error)
    }
    if store.isShared {
      try await listener.sharePort()
      service.clientConnections.start(with: store)
    }
    let gossip = MetadataGossip(
      settings: settings, member: memberID, locality: nodeLocality,
      security: credentials, service: service, listening: listener.localAddress,
      group: group,
      logger: logger)
    service.setGossip(gossip)
    service.setFollowedFilers(followed)
    live.onChange(of: ["localities"]) { settings in
      guard case .mds(let settings) = settings else { return }
      localities.withLock { $0 = settings.localities }
      service.operations.selector.localitiesChanged()
      service.diagnostics.localitiesChanged(
        isOutside: service.operations.selector.isOutsideLocalities)
    }
    live.onReload(of: ["exports"]) { settings, _ in
      guard case .mds(let settings) = settings else { return }
      guard settings.isTrial == self.settings.isTrial else {
        throw StartError("a change of 'trial' needs a restart; run 'p2pnfs init'")
      }
      try exports.reload(settings.exports, in: service)
      applyFlavors(of: exports.current, to: kerberos)
    }
    let port = listener.localAddress?.port ?? settings.listen.port
    let nfs = Endpoint(host: settings.listen.host, port: port).description
    let cluster = MetadataCluster(
      service: service, documents: documents, events: events, nfs: nfs)
    service.setCluster(cluster)
    let status = MetadataStatus(
      service: service, metrics: metrics, events: events, cluster: cluster, live: live,
      credentials: credentials, name: settings.locality.node ?? localHostName, nfs: nfs)
    let ticks = group.next().scheduleRepeatedTask(
      initialDelay: .seconds(1), delay: .seconds(1)
    ) { [onBeat] _ in
      service.maintenance.tick()
      cluster.tick()
      followed.tick(exports, in: service, group: group)
      certificate.tick()
      authority.tick()
      kerberos.keys.tick()
      kerberos.expire()
      service.operations.kerberosReaders.isKDCDown.store(
        kerberos.keys.watchKDC(), ordering: .relaxed)
      if status.health() == .healthy { onBeat() }
    }
    let loop = group.next()
    let kernelChecks = loop.scheduleRepeatedAsyncTask(
      initialDelay: .zero, delay: .seconds(settings.isTrial ? 1 : KernelServer.checkSeconds)
    ) { [live] _ in
      pool.runIfActive(eventLoop: loop) {
        guard case .mds(let now) = live.settings else { return }
        KernelServer.check(against: now, problems) { try exports.follow($0, in: service) }
      }
    }
    let announcer = PortAnnouncer(
      listening: listener.localAddress, secondPort: settings.secondPort, loop: loop, pool: pool,
      problems: problems)
    func following(every seconds: Int64, _ body: @escaping @Sendable () -> Void) -> RepeatedTask {
      loop.scheduleRepeatedAsyncTask(initialDelay: .zero, delay: .seconds(seconds)) { [live] _ in
        guard case .mds(let now) = live.settings,
          now.exports.contains(where: { $0.clientsFile != nil })
        else { return loop.makeSucceededVoidFuture() }
        return pool.runIfActive(eventLoop: loop, body)
      }
    }
    let clientChecks = [
      following(every: 1) {
        guard exports.followFiles(in: service, problems) else { return }
        applyFlavors(of: exports.current, to: kerberos)
      },
      following(every: 10) { [group] in exports.followFilers(in: service, group: group, problems) },
    ]
    // Stores what the next leader would otherwise lack. It runs before a planned handover.
    let flush: @Sendable () -> Void = {
      service.maintenance.flush()
      service.clientConnections.flush()
      documents.flush(cluster)
      service.maintenance.saveLocks()
      tree.disconnect()
    }
    let admin = AdminServer(
      settings: settings.admin, source: status, access: adminAccess, logger: logger
    ) { [logger, onReady] host, port in
      let address = Endpoint(host: host, port: port)
      logger.notice("serving", metadata: ["nfs": "\(nfs)", "admin": "\(address)"])
      onReady("ready role=mds nfs=\(nfs) admin=\(address)")
    }
    if let leadership {
      try await leadership.serve(status, Array(group.makeIterator()), flush)
    } else {
      try await admin.run()
    }
    logger.notice("stopping")
    service.maintenance.stop()
    authority.stop()
    await announcer?.stop()
    await gossip.stop()
    await listener.close()
    service.clientConnections.resetStrandedWhenClosed()
    ticks.cancel()
    for task in clientChecks + [kernelChecks] { task.cancel() }
    followed.stop()
    documents.flush(cluster)
    tree.disconnect()
    // Stop the worker threads first, because they send their replies on the event loops.
    await threads.stop()
    service.maintenance.saveLocks()
    manifests?.close()
    try? await pool.shutdownGracefully()
    try? await group.shutdownGracefully()
  }

  /// Enables Kerberos only if it is configured. Linux uses it whenever a server accepts it, which
  /// would make mounts with `sec=sys` depend on the KDC.
  private func applyFlavors(of exports: [ExportSettings], to kerberos: GSSServer) {
    let usesKerberos = exports.contains(where: \.usesKerberos)
    if usesKerberos || settings.kerberos.keytab != nil { kerberos.enable() }
    kerberos.keys.isRequired = usesKerberos
    kerberos.keys.tick()
    if usesKerberos { IDMap.loadInBackground() }
    for export in exports where export.serve.metadata && export.requiresKerberos {
      logger.notice(
        "serve.metadata has no effect on an export that requires Kerberos",
        metadata: ["export": "\(export.pseudo)"])
    }
  }

  private var nodeLocality: Locality {
    let configured = settings.locality
    return Locality(zone: configured.zone, rack: configured.rack, node: configured.node)
  }

  private func policy(_ localities: TableLock<[MetadataServerSettings.Locality]>) -> MetadataPolicy
  {
    var policy = MetadataPolicy(leaseSeconds: UInt32(settings.leaseSeconds)) { address in
      let configured = localities.withLock { $0 }.locality(of: address)
      return Locality(zone: configured?.zone, rack: configured?.rack, node: configured?.node)
    }
    policy.hasLocalities = { localities.withLock { !$0.isEmpty } }
    policy.unassignedLabels = { declared in
      let assigned = localities.withLock { $0 }.map(\.locality)
      return Locality(
        zone: assigned.contains { $0.zone == declared.zone } ? nil : declared.zone,
        rack: assigned.contains { $0.rack == declared.rack } ? nil : declared.rack,
        node: assigned.contains { $0.node == declared.node } ? nil : declared.node)
    }
    policy.mayAdvertise = { [ranges = settings.peerAddresses] address in
      ranges.contains { $0.contains(addressBytes: address) }
    }
    policy.maxDistance = settings.placement.maxDistance.distance
    policy.grantsLayouts = grantsLayouts
    policy.thresholds.adopt(settings.placement.policy)
    policy.rememberedLimit = Self.rememberedLimit
    policy.delegationsPerClient = settings.limits.delegationsPerClient
    return policy
  }

  /// The number of client state entries that fit in a quarter of the machine's memory, at 1.3 KB
  /// each.
  private static var rememberedLimit: Int {
    MachineMemory.bytes.map { max(100_000, $0 / 4 / 1300) } ?? 4_000_000
  }

  /// Whether layouts are granted. Without a cluster key or a site CA no peer can register, so
  /// clients need not ask.
  private var grantsLayouts: Bool {
    settings.layouts == .files && (!keys.keys.isEmpty || settings.tls.hasSiteCertificate)
  }

  /// Returns the server's identity. The instance is new for each run, so that old client IDs and
  /// stateids are recognised as stale. The name is the same as before, so that clients reclaim.
  private func identity(_ tree: ExportTree) -> ServerIdentity {
    let instance = UInt32.random(in: 1..<(.max))
    let major = tree.serverName
    return ServerIdentity(
      owner: ServerOwner4(minorId: 0, majorId: major), scope: Array("p2pnfs".utf8) + major,
      roles: grantsLayouts ? .USE_PNFS_MDS : .USE_NON_PNFS,
      implementation: nil, instance: instance, leaseSeconds: UInt32(settings.leaseSeconds))
  }
}

extension StartError {
  static func listen(_ first: Endpoint, or port: Int? = nil, _ error: any Error) -> StartError {
    let endpoint = first.description + (port.map { " or second_port \($0)" } ?? "")
    let reason = (error as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(error)"
    let problem =
      switch (error as? IOError)?.errnoCode {
      case EADDRNOTAVAIL: "no interface of this host has this address"
      case EACCES: "\(reason). For a port below 1024, give the program CAP_NET_BIND_SERVICE"
      case EADDRINUSE where first.port == 2049 && KernelServer() != nil:
        "the kernel's NFS server is running. Run 'p2pnfs init --take-over' to replace it, or "
          + "choose another 'listen'"
      default: "\(reason). Is another NFS server running there? Stop it, or choose another 'listen'"
      }
    return StartError("listen \(endpoint): \(problem)")
  }
}

extension ExportDefinition {
  /// - Parameter named: without it, the entries that need the name service admit no host.
  /// - Parameter grants: without it, an export of a followed filer admits no host.
  init(_ export: ExportSettings, named: NamedClients? = nil, grants: NodeGrants? = nil) {
    let serve = export.serve
    var seen = Set<ClientOptions>()
    self.init(
      path: export.path, pseudo: export.pseudo,
      clients: export.clients.map(\.options).filter { seen.insert($0).inserted },
      mayServe: { path, bytes in
        guard let path else {
          return serve.include.isEmpty && serve.exclude.isEmpty && serve.allows("", bytes: bytes)
        }
        return serve.allows(path, bytes: bytes)
      })
    func matching(_ list: ClientList, in id: UInt32)
      -> @Sendable (HostAddress) -> NamedClients.Match
    {
      let matcher = list.hasNames ? named?.matcher(for: list, export: id) : nil
      return { matcher?.match($0) ?? list.options(of: $0) }
    }
    let list = ClientList(export.clients)
    var own = matching(list, in: exportID)
    if export.hasNodeRights {
      own = { [pseudo] in grants?.options(of: $0, in: pseudo) ?? .failed }
      onRemoteObject = { [pseudo] in grants?.saw($0, in: pseudo) }
    }
    let filerList = export.listedHosts?.map { ClientEntry(host: $0, options: ClientOptions()) }
    let listed = filerList.map { [exportID] in matching(ClientList($0), in: exportID) }
    isSuspended = export.isSuspended
    let match: @Sendable (HostAddress) -> NamedClients.Match = { [isSuspended, own] in
      if isSuspended { return .failed }
      if let found = listed?($0), found.value?.isEmpty != false { return found }
      return own($0)
    }
    self.match = match
    // A peer may fetch all public files, which a host that needs Kerberos could not read.
    let suitsPeer: @Sendable ([ClientOptions]) -> Bool = { [requiresKerberos] options in
      options.contains { requiresKerberos || $0.flavors.contains(.sys) }
    }
    let peerRanges =
      !isSuspended && listed == nil && !export.hasNodeRights
        && list.hosts.allSatisfy { suitsPeer($0.options) }
      ? export.clients.flatMap(\.host.ranges) : []
    if serve.peers != CIDR.everyone || peerRanges != CIDR.everyone || list.hasNames {
      isPeerAllowed = { suitsPeer(match($0).value ?? []) && serve.admits(peer: $0) }
    }
    mountPoint = export.mountPoint
    filer = export.filer.map {
      FilerAddress(
        host: $0.host, path: $0.path,
        version: $0.version.flatMap { FilerAddress.Version(rawValue: $0.rawValue) }, port: $0.port)
    }
    filer?.tls = export.filer?.caFile.map {
      .init(ca: $0, certificate: export.filer?.certificateFile, key: export.filer?.keyFile)
    }
    hasLocalLocks = export.filer?.hasLocalLocks == true
    filerMayDelegate = export.filer?.mayDelegate != false
    servesMetadata = serve.metadata && !requiresKerberos
    servesPrivateFiles = serve.privateFiles
    crossesMounts = export.crossesMounts
    nesting =
      switch export.nesting {
      case .exclusive: .exclusive
      case .innerFirst: .innerFirst
      case .outerFirst: .outerFirst
      }
    checksEachFile = serve.checksEachFile
    revalidateTime = .seconds(export.revalidateSeconds)
    peerPrefixBits = { address in
      func widest(_ ranges: [CIDR]) -> Int {
        ranges.filter { $0.contains(addressBytes: address) }.map(\.prefixLength).min() ?? 128
      }
      return max(widest(peerRanges), widest(serve.peers))
    }
    managesGroups = export.managesGroups
    updatesAccessTimes = export.accessTimes != .noatime
    requiresAccessTimes = export.accessTimes == .relatime
    if !serve.exclude.isEmpty { isExcluded = { serve.excludes($0) } }
    hasServeRules = !serve.include.isEmpty || !serve.exclude.isEmpty || serve.maxBytes != nil
  }
}
