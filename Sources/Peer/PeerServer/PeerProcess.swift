import AdminServer
import BlockStore
import ClusterNode
import ClusterRPC
import ClusterWire
import Coherence
import Logging
import NFSSessions
import NFSv4
import NIOCore
import NIOPosix
import NodeIdentity
import ONCRPC
import PeerCache
import PeerNFS
import RPC
import ServiceLifecycle
import Settings
import Supervision
import Support
import Swarm
import Synchronization
import Telemetry

/// Creates the components of a peer, connects them and runs them.
struct PeerProcess {
  /// The lease of the peer's clients, which is at least the maximum MDS lease. Linux clients renew
  /// at the MDS's rate, so the peer never expires a client before the MDS does.
  static let clientLeaseSeconds: UInt32 = 3600

  /// The maximum number of connections from other members. A tracker hears from a whole zone.
  static let memberConnectionLimit = 512

  private let settings: PeerSettings
  private let live: LiveSettings
  private let adminAccess: AdminAccess
  private let credentials: NodeCredentials
  private let problems: ProblemTracker
  private let kerberos: GSSServer
  private let logger: Logger
  private let group: MultiThreadedEventLoopGroup
  private let downloads: MultiThreadedEventLoopGroup
  private let control: ControlLoop
  private let identity: PeerIdentity
  private let serverOwner: ServerOwner4
  private let verifier: Verifier4
  private let ring: KeyRing
  private let boot = UInt64.random(in: 1...(.max))
  private let counters = PeerCounters()
  private let grants: GrantStore
  private let store: BlockStore
  /// The directory that has the identity and the serving state of the previous process.
  private let savedIn: String
  private let threads: NIOThreadPool
  private let ready: ReadyLine
  private let keeper = SocketKeeper()
  private let events: EventLog

  init(
    settings: PeerSettings, keys: KeyRing, adminAccess: AdminAccess, events: EventLog,
    store: BlockStore, savedIn: String, threads: NIOThreadPool, group: MultiThreadedEventLoopGroup,
    downloads: MultiThreadedEventLoopGroup, control: ControlLoop, problems: ProblemTracker,
    credentials: NodeCredentials, live: LiveSettings, logger: Logger,
    onListening: @escaping @Sendable () -> Void, onReady: @escaping @Sendable (String) -> Void
  ) {
    self.settings = settings
    self.live = live
    self.adminAccess = adminAccess
    ring = keys
    self.store = store
    self.savedIn = savedIn
    self.threads = threads
    self.group = group
    self.downloads = downloads
    self.control = control
    self.credentials = credentials
    self.problems = problems
    kerberos = GSSServer(
      program: NFS4.program, keytab: settings.kerberos.keytab, problems: problems)
    // Clients may arrive before the MDS says that it uses Kerberos.
    kerberos.enable()
    kerberos.keys.tick()
    self.logger = logger
    identity = PeerIdentity(
      node: settings.locality.node, cacheDirectory: settings.cache.path, savedIn: savedIn,
      credentials: credentials,
      logger: logger)
    // Clients treat servers with the same server_owner4 as one server, and a mount expects it to
    // stay the same across restarts.
    serverOwner = ServerOwner4(minorId: 0, majorId: Array(identity.member.description.utf8))
    verifier = .random(in: 1...(.max))
    grants = GrantStore(lease: LeaseClock())
    ready = ReadyLine(logger: logger, onReady, onListening: onListening)
    self.events = events
  }

  func run(unmounts: UnmountWait) async throws {
    let listening = Mutex<SocketAddress?>(nil)
    let listeningAddress = { @Sendable in listening.withLock { $0 } }
    let links = BlockLinks(
      local: member, security: credentials, group: downloads, control: control,
      logger: logger)
    links.setAddress(BlockExchange.originLink, (settings.mds[0].host, settings.mds[0].port))
    let exchange = makeExchange(links)
    let gossip = ClusterGossip(
      view: exchange, links: links, host: await LastAddresses.local(settings.gossip.listen).host,
      port: settings.gossip.listen.port, keys: [], settings: settings.gossip.preset.settings,
      control: control, logger: logger, problems: problems)
    let registration = ClusterRegistration(
      settings: settings, member: member, name: identity.name, boot: boot,
      serverOwner: serverOwner, gossip: gossip, exchange: exchange, listening: listeningAddress)
    let client = makeClient(registration)
    let reader = BlockReader(exchange: exchange)
    let server = PeerNFSService(
      mounts: makeMountServer(client, ObjectReader(blocks: reader, exchange: exchange)),
      grants: grants,
      broker: GrantBroker(
        store: grants, client: client, counters: counters, geometry: settings.cache.geometry),
      members: memberCalls(GossipCalls(gossip: { gossip }, next: exchange)),
      counters: counters, problems: problems, logger: logger)
    await server.mounts.loadPins()
    unmounts.watch { [weak server] in server?.mounts.registry.hasMounts == true }
    let main = try await listenOnConfiguredPort(server)
    let listener = main.listener
    listening.withLock { $0 = listener.localAddress }
    let watchdog = LoopWatchdog.start(
      loops: [group, downloads].flatMap { $0.makeIterator() }, control: control, logger: logger)
    defer { watchdog.stop() }
    let nfs = Endpoint(
      host: listener.localAddress?.ipAddress ?? settings.listen.host,
      port: listener.localAddress?.port ?? settings.listen.port)
    ready.set(nfs: "\(nfs)")
    let service = ServiceSwitch(
      mayServe: settings.serve, cacheDirectory: settings.cache.path, savedIn: savedIn,
      client: client,
      exchange: exchange, gossip: gossip)
    if !settings.serve || service.isOff { ready.isOff() }
    let adminAddress = AdminAddress()
    let status = PeerStatus(
      settings: settings, requestedName: identity.name, nfs: "\(nfs)", counters: counters,
      grants: grants,
      client: client, sessions: server.sessions, server: server, reader: reader, store: store,
      exchange: exchange,
      gossip: gossip, service: service, events: events, problemTracker: problems,
      credentials: credentials, kerberos: kerberos, live: live, ready: ready,
      monitor: BottleneckMonitor(counters: counters, group: group), adminAddress: adminAddress)
    var adminSettings = settings.admin
    adminSettings.listen = await LastAddresses.local(adminSettings.listen)
    if let metrics = adminSettings.metricsListen {
      adminSettings.metricsListen = await LastAddresses.local(metrics)
    }
    let admin = AdminServer(
      settings: adminSettings, source: status, access: adminAccess, logger: logger,
      onServing: { host, port in
        adminAddress.value = "\(Endpoint(host: host, port: port))"
        problems.resolve(.configurationRejected, subject: "admin")
        ready.set(admin: adminAddress.value)
      })
    var worker = JobWorker(
      reader: reader, exchange: exchange, store: store, threads: threads,
      quotaBytes: settings.cache.bytes)
    worker.warmDirectory = { await server.mounts.directories.warm($0, until: $1) }
    worker.bundledExports = { server.mounts.lease.exports ?? [] }
    worker.registrationAge = {
      guard client.session.connection != nil else { return nil }
      return MonotonicClock.now() - client.state.withLock { $0.registeredAt }
    }
    let reporter = PeerReporter(
      status: status, links: links,
      jobs: JobRunner(
        worker: worker, perform: service.perform, geometry: settings.cache.geometry,
        logger: logger),
      registration: registration, mdsCheck: MDSAddressCheck(client: client, problems: problems),
      boot: boot, logger: logger)
    try await serve(client, exchange, gossip, admin, reporter, main)
  }

  private var member: MemberID { identity.member }

  private func memberCalls(_ handler: some MemberCallHandler) -> BlockCalls {
    BlockCalls(
      handler: handler, identity: IDENTIFY1res(member: member, boot: boot),
      connectionLimit: Self.memberConnectionLimit)
  }

  private func makeExchange(_ links: BlockLinks) -> BlockExchange {
    let grants = grants
    let local = Neighbor(
      id: member,
      locality: Locality(
        zone: settings.locality.zone, rack: settings.locality.rack, node: settings.locality.node),
      isServing: settings.serve)
    return BlockExchange(
      local: local, links: links, geometry: settings.cache.geometry,
      egressBytesPerSecond: settings.limits.egressBytesPerSecond,
      policy: settings.placement.policy, store: store,
      memory: BlockMemory(limitBytes: settings.cache.memoryBytes), threads: threads,
      control: control, counters: counters, logger: logger,
      onVersionGone: { file in grants.revoke([.version(file.id, file.version.change)]) })
  }

  private func makeMountServer(_ client: MetadataClient, _ reader: ObjectReader) -> MountServer {
    let sessions = SessionService(
      identity: ServerIdentity(
        owner: serverOwner, scope: Array("p2pnfs".utf8), roles: [.USE_PNFS_DS, .USE_NON_PNFS],
        implementation: nil, instance: .random(in: 1..<(.max)),
        leaseSeconds: Self.clientLeaseSeconds),
      now: MonotonicClock.now, hasState: { _ in false },
      onUnprivileged: { [problems] in
        problems.reportUnprivileged($0, using: "another client's session")
      },
      onDropped: { [grants] in grants.drop(localClients: $0.map(\.clientid)) })
    return MountServer(
      member: member, sessions: sessions, client: client, reader: reader,
      directory: settings.cache.path, threads: threads, problems: problems, logger: logger)
  }

  private func listenOnConfiguredPort(_ server: PeerNFSService) async throws -> MountPort.Listening
  {
    do {
      return try await listen(server, port: settings.listen.port)
    } catch let error as PeerListenError where error.isPortInUse {
      let isReserved = settings.listen.port == MountPort.number && MountSocket.reservation != nil
      // An advertised port would still lead to the other server.
      if settings.hasDefaultListen || isReserved, settings.advertise.allSatisfy({ $0.port == nil }),
        let fallback = try? await listen(server, port: MountPort.fallbackNumber)
      {
        logger.warning(
          "port 2049 is in use, so this peer uses another; set 'listen' to it and check firewalls",
          metadata: ["port": "\(MountPort.fallbackNumber)"])
        return fallback
      }
      guard mustStart(server) else { throw error }
      let free = try await listen(server, port: 0)
      let detail = "using TCP port \(free.listener.localAddress?.port ?? 0)"
      problems.report(
        Problem(.portTaken, subject: "listen", detail: detail), for: .seconds(Int32.max))
      return free
    }
  }

  /// Whether mounts wait for this process, which then runs without the ports that they do not
  /// need. Any user can take those during a restart.
  private func mustStart(_ server: PeerNFSService) -> Bool {
    (RuntimeDirectory.hasWaitingMounts || server.mounts.registry.mayBeInUse)
      && !LastConfiguration.hasAlternative
  }

  private func listen(
    _ server: PeerNFSService, host: String? = nil, port: Int
  ) async throws -> MountPort.Listening {
    let endpoint = Endpoint(host: host ?? settings.listen.host, port: port)
    let host = await LastAddresses.local(endpoint).host
    do {
      var socket = Int32?.none
      var isWildcard = false
      if port == MountPort.number {
        let address = try SocketAddress.makeAddressResolvingHost(host, port: port)
        isWildcard = address.hostAddress?.isUnspecified == true
        socket = try await keeper.socket(boundTo: address)
      } else if port == 0, endpoint.address?.host.isMountAddress == true {
        socket = try MountSocket.spare(on: host)
      }
      // A wildcard also gets the mounts of another cluster while its peer is away. They keep trying
      // if the connection is closed, whereas a reply would make their filehandles stale.
      let listener = try await RPCListener.bind(
        host: host, port: port, socket: socket, group: group, service: server,
        limits: RPCConnectionLimits(), connectionLimit: settings.limits.connections,
        problems: problems, security: credentials, kerberos: kerberos, logger: logger,
        servesAddress: { [isWildcard] in !isWildcard || $0?.isMountAddress != true })
      return (listener, socket)
    } catch {
      throw PeerListenError(Endpoint(host: host, port: port), error)
    }
  }

  private func serve(
    _ client: MetadataClient, _ exchange: BlockExchange, _ gossip: ClusterGossip,
    _ admin: AdminServer<PeerStatus>, _ reporter: PeerReporter, _ main: MountPort.Listening
  ) async throws {
    let server = reporter.status.server
    let sessions = reporter.status.sessions
    // Behind a port mapping, port 2049 of an advertised address may belong to another server.
    let isMapped = settings.advertise.contains { address in
      address.port.map { $0 != settings.listen.port && $0 != MountPort.number } ?? false
    }
    let mountPort = MountPort(
      mounts: server.mounts, keeper: keeper, problems: problems,
      listenHost: settings.listen.host, mayServe: settings.serve && !isMapped,
      needsRules: !settings.isPortProtected,
      isDrained: { [.draining, .off].contains(reporter.status.service.reported) },
      listen: { try await listen(server, host: $0, port: $1) })
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask(executorPreference: control) { [ready, group] in
        await mountPort.run(
          main: main.socket, loop: group.next(),
          mds: { client.session.connection?.remoteAddress?.ipAddress },
          onSettled: { ready.isMountPortSettled() })
      }
      tasks.addTask { try await client.run() }
      tasks.addTask(executorPreference: control) {
        await client.directories.run(in: client.session)
      }
      if settings.serve { tasks.addTask(executorPreference: control) { try await reporter.run() } }
      tasks.addTask(executorPreference: control) { try await reporter.mdsCheck.run() }
      tasks.addTask { [problems, ready, mayRetry = mustStart(server)] in
        while !Task.isShuttingDownGracefully {
          do {
            return try await admin.run()
          } catch  where mayRetry && !Task.isCancelled {
            let problem = Problem(.configurationRejected, subject: "admin", detail: "\(error)")
            problems.report(problem, for: .seconds(Int32.max))
            ready.set(admin: "none")
          }
          try await Task.sleep(for: .seconds(2))
        }
      }
      tasks.addTask { [threads] in
        // Delay the scan of a large cache, which would take CPU from clients waiting for this
        // start.
        try await Task.sleep(for: .seconds(1))
        try await threads.runIfActive { exchange.held.loadHoldings() }
      }
      let rules = CacheRules(
        exchange: exchange, threads: threads, logger: logger, inbox: reporter.rules,
        onSecureExports: { [sessions] secure in sessions.withTable { $0.secureExports = secure } })
      tasks.addTask(executorPreference: control) { try await rules.run() }
      let cacheDirectory = CacheDirectoryMonitor(
        path: settings.cache.path, exchange: exchange, identity: identity,
        service: reporter.status.service, problems: problems)
      let memory = MemoryMonitor(exchange: exchange, threads: threads, problems: problems)
      let maintenance = control.repeating(every: .seconds(1)) {
        server.mounts.expire(now: MonotonicClock.now())
        exchange.maintainLinks()
        exchange.expire(now: MonotonicClock.now())
        server.reader.expire(now: MonotonicClock.now())
        memory.tick(hasMounts: server.mounts.registry.hasMounts)
        cacheDirectory.tick()
        reporter.status.monitor.tick()
        mountPort.tick()
        ready.tick(now: MonotonicClock.now())
        credentials.tick()
        // While the MDS is away, the peer may know only its wildcard address.
        kerberos.keys.tick(
          address: Endpoint(reporter.status.reachableAddress).flatMap {
            $0.isEverywhere ? nil : $0.host
          })
        kerberos.expire()
      }
      let backlog = control.repeating(every: .milliseconds(500)) {
        guard !control.isIdle || counters.backlogBytes.load(ordering: .relaxed) > 0 else { return }
        for loop in group.makeIterator() { loop.execute { server.measureBacklog() } }
      }
      tasks.addTask { [grants] in
        try await gracefulShutdown()
        exchange.setDraining(true)
        // Mounts stall once the session has ended, so all slow steps come before that.
        if server.mounts.registry.hasMounts {
          _ = try? await threads.runIfActive { [store] in
            within(PeerRole.closeLimit) { store.checkpoint() }
          }
        }
        await server.mounts.endDelegations()
        if client.isRegistered { await reporter.sendLast() }
        await client.stop { wasRegistered in
          // The MDS now recalls layouts and makes clients disconnect. Keep serving them until then.
          // Mounts stay, and wait for the next process.
          let end = MonotonicClock.now() + PeerRole.drainLimit
          while wasRegistered, grants.count > 0 || server.mounts.registry.hasLayoutClients,
            MonotonicClock.now() < end
          {
            try? await Task.sleep(for: .milliseconds(50))
          }
          await gossip.leave()
        }
        await main.listener.close()
        _ = try? await threads.runIfActive {
          within(PeerRole.closeLimit) { server.mounts.handOver() }
        }
        throw CancellationError()
      }
      defer {
        for timer in [maintenance, backlog] { timer.cancel() }
        tasks.cancelAll()
        exchange.stop()
      }
      do {
        // The admin server returns on graceful shutdown, which must not end the peer. Only an error
        // or the completed shutdown task does.
        while try await tasks.next() != nil {}
      } catch is CancellationError {}
    }
  }

  private func makeClient(_ cluster: ClusterRegistration) -> MetadataClient {
    let machine = Array(identity.name.utf8.prefix(AuthsysParms.machinenameLimitBytes))
    var configuration = MetadataClient.Configuration(
      addresses: settings.mds, owner: identity.owner(verifier: verifier),
      credential: AuthsysParms(machinename: machine, uid: 0, gid: 0).credential,
      security: credentials, problems: problems)
    configuration.formerAddresses = LastConfiguration.awaitMDS().filter {
      !settings.mds.contains($0)
    }
    configuration.onConnected = { [links = cluster.exchange.links] leader, isNew in
      links.setAddress(BlockExchange.originLink, (leader.host, leader.port))
      if isNew { links.drop(BlockExchange.originLink) }
    }
    configuration.enrollment = Enrollment(
      settings: settings, identity: identity, credentials: credentials, keys: ring,
      gossip: cluster.gossip, control: control, problems: problems, logger: logger)
    if settings.serve {
      configuration.registration = { connection in try await cluster.arguments(on: connection) }
    }
    return MetadataClient(
      configuration: configuration,
      grants: grants, group: group, control: control, logger: logger,
      onRegistered: { [ready] resok, connection, time in
        await cluster.registered(resok, on: connection)
        ready.isRegistered(at: time)
      })
  }
}
