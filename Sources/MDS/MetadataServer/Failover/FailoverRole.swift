import AdminServer
import ClusterControl
import Etcd
import Exports
import Glibc
import LocalDisk
import Logging
import NFSState
import NIOCore
import NIOPosix
import ServiceLifecycle
import Settings
import StateStorage
import Support
import Telemetry

/// What an elected MDS uses in place of its state directory and its own admin server.
struct Leadership: Sendable {
  let store: any StateStore
  let reclaims: any RecoveryStore
  let intents: any IntentStore
  let epoch: UInt64
  let lock: StateDirectoryLock
  let problems: ProblemTracker
  /// Announces that the server is ready, and watches it until the process ends.
  let serve:
    @Sendable (MetadataStatus, _ loops: [any EventLoop], _ flush: @escaping @Sendable () -> Void)
      async throws -> Void
}

/// An MDS with a `failover` section, as a service. It waits as a standby, and runs a
/// ``MetadataRole`` once it is elected.
///
/// A process leads at most once. When its leadership ends, it exits with ``restartStatus`` or is
/// killed, and its supervisor must start another.
public struct FailoverRole: Service {
  /// The exit status that asks for a new process.
  public static let restartStatus: Int32 = FailoverNode.restartStatus
  /// How often a standby checks that it could serve the exports.
  private static let checkInterval = Duration.seconds(10)
  /// How long a leader's event loops or tables may be blocked before it steps down.
  private static let hangLimit = Duration.seconds(10)

  private let settings: MetadataServerSettings
  private let node: FailoverNode
  private let live: LiveSettings
  private let keys: KeyRing
  private let adminAccess: AdminAccess
  private let logger: Logger
  private let onBeat: @Sendable () -> Void
  private let onReady: @Sendable (String) -> Void

  /// Creates a standby. The parameters are those of ``MetadataRole``, except that `onReady` is
  /// called a second time when it leads.
  ///
  /// `server` is a random string that only the successive processes of one supervisor share. A
  /// process that finds it in the leader's record concludes that the leader has exited.
  /// - Throws: if the TLS files for etcd are unusable.
  public init(
    settings: MetadataServerSettings, failover: FailoverSettings, server: String,
    live: LiveSettings, keys: KeyRing, adminAccess: AdminAccess, events: EventLog,
    problems: ProblemTracker? = nil, logger: Logger,
    onBeat: @escaping @Sendable () -> Void, onReady: @escaping @Sendable (String) -> Void
  ) throws {
    node = try FailoverNode(
      settings: failover, name: settings.locality.node ?? localHostName,
      server: server, live: live, events: events, problems: problems, logger: logger)
    self.settings = settings
    self.live = live
    self.keys = keys
    self.adminAccess = adminAccess
    self.logger = logger
    self.onBeat = onBeat
    self.onReady = onReady
    live.onChange(of: ["exports", "localities", "tls"]) { _ in }
  }

  /// Loads the TLS files for etcd without contacting it.
  /// - Throws: `EtcdError` if the files or the endpoints are unusable.
  public static func validate(_ settings: FailoverSettings) throws {
    try EtcdClient.make(settings).close()
  }

  /// Runs until the process exits, which it does with status 0 on graceful shutdown.
  /// - Throws: if an address cannot be bound or an export cannot be served.
  public func run() async throws {
    guard mkdir(settings.stateDirectory, 0o700) == 0 || errno == EEXIST else {
      let reason = String(cString: strerror(errno))
      throw StartError("state_dir \(settings.stateDirectory): cannot create it: \(reason)")
    }
    try StateFormat.check(directory: settings.stateDirectory)
    let lock = try StateDirectoryLock(settings.stateDirectory)
    let (terms, elected) = AsyncStream.makeStream(of: (epoch: UInt64, revision: Int64).self)
    let elector = try Elector(node: node) { elected.yield((epoch: $0, revision: $1)) }
    elector.start(onBeat: onBeat)
    let (addresses, bound) = AsyncStream.makeStream(of: Endpoint.self)
    let admin = AdminServer(
      settings: settings.admin, source: node, access: adminAccess, logger: logger
    ) { host, port in bound.yield(Endpoint(host: host, port: port)) }
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask {
        // A detached task ignores graceful shutdown, so the handover decides when /readyz fails.
        let task = Task.detached { try await admin.run() }
        try await withTaskCancellationHandler {
          try await task.value
        } onCancel: {
          task.cancel()
        }
      }
      tasks.addTask { try await node.watchAlarms() }
      tasks.addTask {
        try await gracefulShutdown()
        node.handOver("the daemon is stopping", status: 0)
      }
      tasks.addTask {
        guard let address = await addresses.first(where: { _ in true }) else { return }
        try await checkListenAddress()
        try await checkExports()
        logger.notice("waiting as a standby", metadata: ["admin": "\(address)"])
        onReady("ready role=standby admin=\(address)")
        let checks = Task { await keepCheckingExports() }
        let term = await terms.first(where: { _ in true })
        checks.cancel()
        guard let term else { return }
        try await lead(epoch: term.epoch, revision: term.revision, lock: lock, admin: address)
      }
      while try await tasks.next() != nil {}
    }
  }

  /// The settings at startup, with the changes that a reload applies.
  private var reloadedSettings: MetadataServerSettings {
    guard case .mds(let latest) = live.settings else { return settings }
    var result = settings
    result.exports = latest.exports
    result.localities = latest.localities
    result.tls = latest.tls
    return result
  }

  // MARK: As a standby

  /// Checks that the listen address can be bound. It does not test the port, which a leader on the
  /// same host may be using.
  private func checkListenAddress() async throws {
    do {
      let bootstrap = DatagramBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      let channel: any Channel = try await bootstrap.bind(host: settings.listen.host, port: 0).get()
      channel.close(promise: nil)
    } catch {
      throw StartError.listen(settings.listen, error)
    }
  }

  private func checkExports() async throws {
    try await NIOThreadPool.singleton.runIfActive {
      let store = EtcdStateStore(client: node.client, prefix: node.settings.keyPrefix)
      let exports = reloadedSettings.exports.filter { $0.filer?.isFollowed != true }
        .map { ExportDefinition($0) }
      try EtcdStorage.checkStandby(store, stateDirectory: settings.stateDirectory)
      try EtcdStorage.checkNewCluster(store)
      try StorageAssembly.checkPortability(of: exports, store: store)
    }
    // The result expires, because the next check never returns if a mount hangs.
    node.state.withLock { $0.eligibleUntil = KillTimer.now + Self.checkInterval * 3 }
  }

  private func keepCheckingExports() async {
    var checked = settings.exports
    var due = KillTimer.now + Self.checkInterval
    while (try? await Task.sleep(for: .milliseconds(250))) != nil {
      let exports = reloadedSettings.exports
      guard exports != checked || KillTimer.now >= due else { continue }
      checked = exports
      due = KillTimer.now + Self.checkInterval
      do {
        try await checkExports()
        node.state.withLock { $0.exportError = nil }
      } catch {
        let text = "\(error)"
        node.state.withLock {
          $0.eligibleUntil = .zero
          $0.exportError = text
        }
      }
    }
  }

  // MARK: As the leader

  private func lead(
    epoch: UInt64, revision: Int64, lock: StateDirectoryLock, admin: Endpoint
  ) async throws {
    do {
      // The last check may have run while etcd was unreachable.
      try await checkExports()
      let storage = try await NIOThreadPool.singleton.runIfActive {
        try EtcdStorage(
          client: node.client, prefix: node.settings.keyPrefix, leaderKey: node.keys.leader,
          leaderRevision: revision, stateDirectory: settings.stateDirectory,
          leaseSeconds: UInt32(settings.leaseSeconds),
          otherDocuments: { local throws(StateStoreError) in
            var documents = try ClusterDocuments.all(in: local)
            documents[FollowedFilers.document] = try local.read(FollowedFilers.document)
            return documents
          },
          logger: logger)
      }
      let loaded = reloadedSettings
      let store: any StateStore = storage.store
      var role = MetadataRole(
        settings: loaded, live: live, keys: keys, events: node.events, logger: logger,
        onReady: onReady)
      role.leadership = Leadership(
        store: store, reclaims: storage.reclaims, intents: storage.intents, epoch: epoch,
        lock: lock,
        problems: node.tracker
      ) { status, loops, flush in
        // The server applies only the reloads that follow its start.
        if reloadedSettings != loaded { node.abort("the configuration changed during the start") }
        node.state.withLock { $0.phase = .serving(status, flush: flush) }
        logger.notice("serving", metadata: ["nfs": "\(status.nfs)", "admin": "\(admin)"])
        onReady("ready role=mds nfs=\(status.nfs) admin=\(admin)")
        let waiting = Task { await awaitFirstClient(of: status.service, store: store) }
        let searching = Task { await reportOtherClusters(than: storage.store) }
        defer { for task in [waiting, searching] { task.cancel() } }
        try await watch(status, loops: loops)
      }
      try await role.run()
    } catch {
      // If etcd is the cause, the daemon must keep running to recover without an operator.
      let read = EtcdCall<EtcdEntry?>.get(node.keys.leader)
      let key = try? await node.client.send(read, timeout: .seconds(1))
      guard key?.createRevision == revision else { node.abort("cannot load the state: \(error)") }
      throw error
    }
  }

  /// Finds a second cluster without consent, which two servers can create at the same moment.
  private func reportOtherClusters(than store: EtcdStateStore) async {
    while (try? await Task.sleep(for: .seconds(5))) != nil {
      let found = try? await NIOThreadPool.singleton.runIfActive {
        try EtcdStorage.otherCluster(than: store)
      }
      guard let found else { continue }
      let detail = "if both are intended, run '\(found.consentCommand)'"
      node.tracker.report(
        Problem(.clusterDuplicated, subject: found.name, detail: detail), for: Problem.recurrence)
    }
  }

  /// Hands over shortly before the grace period ends if no client has arrived, because clients that
  /// cannot reach this host would lose their locks. Peers do not count: they do not use the service
  /// address. Because the clients may no longer exist, the number of consecutive handovers for this
  /// reason is limited to the number of standbys.
  private func awaitFirstClient(of service: MetadataService, store: any StateStore) async {
    let name = "handovers-without-clients"
    let reserve = Duration.seconds(max(2, settings.leaseSeconds / 5))
    while (try? await Task.sleep(for: .milliseconds(250))) != nil {
      let standing = service.operations.recovery.standing
      let clients = service.sessions.withTable { $0.confirmedClients }
      let isAwaited = standing.pending > 0 && !clients.contains { $0.member == nil }
      if isAwaited, standing.graceLeft > reserve { continue }
      let limit: Int = isAwaited ? node.state.withLock { $0.snapshot.standbys.count } : 0
      do {
        let handsOver = try await NIOThreadPool.singleton.runIfActive { () throws -> Bool in
          let count = Int(try store.read(name)?.first ?? 0)
          if count < limit {
            try store.replace(name, with: [UInt8(clamping: count + 1)])
          } else if count > 0 {
            try store.remove(name)
          }
          return count < limit
        }
        if handsOver { node.handOver("no client has reached this MDS; check the service address") }
      } catch {
        logger.warning("cannot count handovers in etcd", metadata: ["error": "\(error)"])
      }
      return
    }
  }

  /// Confirms that the server makes progress, and hands over if its clients cannot reach it.
  private func watch(_ status: MetadataStatus, loops: [any EventLoop]) async throws {
    let service = status.service
    var isolation = Isolation(lease: .seconds(settings.leaseSeconds))
    while true {
      for loop in loops { try await loop.submit {}.get() }
      let hasClients = service.sessions.withTable { $0.clientCount > 0 }
      if status.health() == .healthy {
        node.state.withLock { $0.progressDue = KillTimer.now + Self.hangLimit }
      }
      let contact = await Isolation.contact(over: service.connections.all)
      let isIsolated = isolation.update(contact, now: KillTimer.now) && hasClients
      node.set(.leaderIsolated, isIsolated)
      if isIsolated, node.state.withLock({ !$0.snapshot.standbys.isEmpty }) {
        node.handOver("no client or peer responds")
      }
      try await Task.sleep(for: .milliseconds(250))
    }
  }
}

extension Problem.Kind {
  static let clusterDuplicated = Self(
    "cluster_duplicated", summary: "a second cluster was created in the same etcd without consent",
    remedy: "correct failover.cluster and delete the wrong cluster; see cluster_duplicated in "
      + "docs/reference/problems.md")
}
