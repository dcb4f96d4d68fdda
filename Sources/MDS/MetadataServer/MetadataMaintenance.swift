import ClusterControl
import Dispatch
import Exports
import Linux
import LocalDisk
import Logging
import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOPosix
import Origin
import RPC
import Settings
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let exportUnresponsive = Self(
    "export_unresponsive", summary: "the file system of an export does not respond",
    remedy: "check its disk or the server it is mounted from; do not restart the MDS")
  static let filerUnresponsive = Self(
    exportUnresponsive.name,
    summary: "the filer of an export does not respond; cached files are served for up to "
      + "revalidate_seconds, and other calls wait",
    remedy: "check the filer and the network to it; do not restart the MDS")
  static let exportSlow = Self(
    "export_slow", summary: "most requests to the file system of an export take over half a second",
    remedy: "check the load and health of its disk, or of the server it is mounted from")
}

/// The metadata server's periodic work, and the work that follows a reload of the exports.
///
/// `tick` runs on an event loop. It hands everything that may block to a queue of its own, so that
/// a hung disk or export does not keep leases from expiring.
final class MetadataMaintenance: Sendable {
  /// A gap between ticks longer than this means that the process or its host was suspended.
  private static let stallThreshold = Duration.seconds(4)
  private let isStopping = Atomic<Bool>(false)
  private let lastTick: Mutex<Instant>
  private let lastMaintenanceSeconds = Atomic<Int>(0)
  private let isInMaintenance = Atomic<Bool>(false)
  /// The count of directory renames when the `serve` rules were last applied.
  private let appliedMoves = Atomic<Int>(0)
  private let walks = DispatchQueue(label: "p2pnfs.RuleScanner", qos: .utility)
  /// Separate from the maintenance queue, because opening an export's path can block on its file
  /// system.
  private let pathChecks = DispatchQueue(label: "p2pnfs.ExportPaths", qos: .utility)
  /// When each unresponsive export stopped replying to the checks of its path.
  private let stallStarts = Mutex<[UInt32: Instant]>([:])
  private let isCheckingPaths = Atomic<Bool>(false)
  private let queue = DispatchQueue(label: "p2pnfs.Maintenance")
  private let isExpiring = Atomic<Bool>(false)
  private let reviews = DispatchQueue(label: "p2pnfs.NamedClients")
  private let isReviewing = Atomic<Bool>(false)
  let namedClients: NamedClients
  private let sessions: SessionService
  private let operations: MetadataOperations<ExportTree>
  private let origin: BlockOrigin
  private let blocks: BlockExport
  private let peers: PeerDirectory
  private let recovery: RecoveryMaintenance
  private let threads: ExportThreads
  private let pool: NIOThreadPool
  private let connections: Connections
  private let clients: DispatchQueue
  private let prober: DataServerProber
  private let diagnostics: ClientDiagnostics
  private let descriptors: DescriptorBudget
  private let clock: MonotonicClock
  private let problems: ProblemTracker
  private let logger: Logger

  /// - Parameter clients: the serial queue on which clients are created and removed.
  init(
    operations: MetadataOperations<ExportTree>, origin: BlockOrigin,
    blocks: BlockExport, peers: PeerDirectory, recovery: RecoveryMaintenance,
    threads: ExportThreads, pool: NIOThreadPool, connections: Connections, clients: DispatchQueue,
    prober: DataServerProber, diagnostics: ClientDiagnostics, namedClients: NamedClients,
    descriptors: DescriptorBudget, clock: MonotonicClock, problems: ProblemTracker, logger: Logger
  ) {
    sessions = operations.sessions
    self.operations = operations
    self.origin = origin
    self.blocks = blocks
    self.peers = peers
    self.recovery = recovery
    self.threads = threads
    self.pool = pool
    self.connections = connections
    self.clients = clients
    self.prober = prober
    self.diagnostics = diagnostics
    self.namedClients = namedClients
    self.descriptors = descriptors
    self.clock = clock
    self.problems = problems
    self.logger = logger
    lastTick = Mutex(clock.now)
  }

  /// When the once-a-second maintenance last completed.
  var lastMaintenance: Instant { .seconds(lastMaintenanceSeconds.load(ordering: .relaxed)) }

  /// Begins shutdown. Connections that close from now on do not trigger recalls.
  func stop() {
    isStopping.store(true, ordering: .relaxed)
    prober.stop()
    queue.async { self.recovery.stop() }
  }

  /// Stores the recovery data that is otherwise written lazily. It blocks.
  func flush() { queue.sync { recovery.stop() } }

  /// See `LocalStorage.saveLocks`. It blocks.
  func saveLocks() {
    for local in operations.fileSystem.localStorage {
      local.saveLocks(mayReclaim: operations.admission.mayReclaimLocks)
    }
  }

  /// Handles expired leases, overdue recalls and lost data servers. Call it about once a second.
  func tick() {
    let now = clock.now
    let last = lastTick.withLock { lastTick in
      defer { lastTick = now }
      return lastTick
    }
    if now - last > Self.stallThreshold {
      logger.warning("the MDS process was stalled for several seconds; renewing all leases")
      sessions.withTable { $0.renewAll(now: now) }
    }
    if !isExpiring.exchange(true, ordering: .acquiringAndReleasing) {
      clients.async {
        if !self.isStopping.load(ordering: .relaxed) { self.operations.advanceTime() }
        self.checkLocksOfSilentClients()
        self.checkStateLimits()
        self.isExpiring.store(false, ordering: .releasing)
      }
    }
    checkConnections()
    prober.tick()
    diagnostics.tick()
    WriterWatch.remind()
    threads.setFilers(
      operations.fileSystem.exports.reduce(into: [:]) { filers, export in
        guard let host = export.definition.filer?.host else { return }
        filers[export.id] = .init(
          host: host, isOutOfReach: export.filerTraffic?.meter.isOutOfReach == true)
      })
    threads.tick()
    checkExports()
    reviewNamedClients()
    operations.fileSystem.startWaitingExports { self.exportsChanged(rulesOf: []) }
    // Do this only every five seconds, because every peer then has to request its grants again.
    if Int(now.sinceOrigin / .seconds(1)) % 5 == 0 {
      let moves = blocks.serveRules.movedDirectories.load(ordering: .acquiring)
      if appliedMoves.exchange(moves, ordering: .relaxed) != moves {
        applyRules(of: [])
      }
    }
    origin.ruleScanner.withdrawNewlyExcluded(blocks.serveRules)
    let needsEarlyWalk = blocks.serveRules.excludedNames.withLock { $0.needsWalk }
    if origin.ruleScanner.isDue() || needsEarlyWalk && origin.ruleScanner.isDue(after: .seconds(10))
    {
      findExcludedFiles()
    }
    expireCaches(now: now)
    guard !isInMaintenance.exchange(true, ordering: .acquiringAndReleasing) else { return }
    queue.async {
      defer { self.isInMaintenance.store(false, ordering: .releasing) }
      guard !self.isStopping.load(ordering: .relaxed) else { return }
      for local in self.operations.fileSystem.localStorage {
        if local.settleSilentChanges() { self.operations.directories.logging { $0.renewEpoch() } }
        self.checkFileSystems(of: local)
      }
      self.origin.access?.expire(now: now)
      self.recovery.tick()
      self.lastMaintenanceSeconds.store(
        Int(self.clock.now.sinceOrigin / .seconds(1)), ordering: .relaxed)
    }
  }

  /// Stops offering the data servers among these clients if they have lost their backchannel.
  func connectionClosed(of clients: [Clientid4]) {
    guard !clients.isEmpty, !isStopping.load(ordering: .relaxed) else { return }
    checkConnections(
      of: operations.withState { state in
        clients.compactMap { state.devices.dataServer(of: $0, in: state.index.clients) }
      })
  }

  /// Updates and logs which data servers have a backchannel. Layouts name only those that do.
  private func checkConnections(of servers: [RegisteredDataServer]? = nil) {
    for server in operations.selector.checkConnections(of: servers) {
      logger.notice(
        server.isReachable ? "data server is back" : "data server lost its connection",
        metadata: ["peer": "\(server.name)"])
    }
  }

  /// Treats a host that the name service has moved to another entry like a change of the rules.
  private func reviewNamedClients() {
    namedClients.names.expire()
    guard !namedClients.isUnused, !isReviewing.exchange(true, ordering: .acquiringAndReleasing)
    else { return }
    reviews.async { [self] in
      let start = clock.now
      let hosts = sessions.withTable { Set($0.confirmedClients.map(\.address)) }
      let changed = namedClients.review(keeping: hosts)
      if !changed.isEmpty, !isStopping.load(ordering: .relaxed) {
        logger.notice("the name service has changed the entry of a client")
        exportsChanged(rulesOf: changed)
      }
      if namedClients.takeNewHosts() { operations.withState { $0.devices.invalidateRankings() } }
      // With thousands of hosts, pause so that this takes about 2% of a core.
      reviews.asyncAfter(deadline: .now() + min(10, (clock.now - start) * 50 / .seconds(1))) {
        self.isReviewing.store(false, ordering: .releasing)
      }
    }
  }

  private func checkFileSystems(of local: any LocalStorage) {
    if !isCheckingPaths.exchange(true, ordering: .acquiringAndReleasing) {
      pathChecks.async {
        local.checkExportPaths()
        self.isCheckingPaths.store(false, ordering: .releasing)
      }
    }
    let (moved, hasRetired) = local.checkFileSystems()
    if !moved.isEmpty { exportsChanged(rulesOf: moved) }
    guard hasRetired else { return }
    operations.directories.logging { $0.renewEpoch() }
    // This blocks if an export has just stalled, so it must not run on the maintenance queue.
    walks.async { self.operations.revoker.endWithdrawn(stalled: self.stalled) }
  }

  private func checkLocksOfSilentClients() {
    guard sessions.withTable({ $0.courtesyCount }) > 0,
      operations.withState({ $0.locks.count }) > 0
    else { return }
    for lost in operations.courtesy.expireLocks(where: { $0.hasOverdueLocks(after: $1) }) {
      let holder = IPAddress(bytes: lost.holder).map { "\($0)" } ?? "a client"
      let detail = "its holder, \(holder), has not renewed its lease"
      guard !lost.file.reportLostLock(because: detail) else { continue }
      // Finding the path may block on the disk.
      walks.async { [self, handle = lost.handle] in
        let path = operations.fileSystem.paths.path(of: handle) ?? "a removed file"
        problems.report(Problem(.filerLockLost, subject: path, detail: detail))
      }
    }
    if let waiters = LocalLockWaiters() {
      operations.courtesy.yieldLocks(where: waiters.wait(for:))
    }
  }

  /// Refreshes the count of descriptors and reports the limits on client state that were reached.
  /// Call about once a second, after the round of recalls that reacts to an exhaustion.
  private func checkStateLimits() {
    let wasExhausted = descriptors.update(connections: connections.count)
    let limitText = "limit \(descriptors.limit)"
    if wasExhausted {
      problems.report(
        Problem(.descriptorsExhausted, subject: limitText, detail: "no free descriptor"),
        for: Problem.recurrence)
    }
    for (limit, clientid) in operations.withState({ $0.index.clients.takeReachedLimits() }) {
      guard let kind = limit.problem else { continue }
      let host = sessions.withTable { $0.client(clientid)?.address }
      let client = "client " + (host.flatMap { IPAddress(bytes: $0) }.map { "\($0)" } ?? "unknown")
      let isServerWide = limit == .descriptors || limit == .delegatedFiles
      problems.report(
        isServerWide
          ? Problem(kind, subject: limitText, detail: "most recently hit by \(client)")
          : Problem(kind, subject: client), for: Problem.recurrence)
    }
    if let limit = sessions.withTable({ $0.reachedLimit.take() }) {
      problems.report(
        Problem(.limitReached, subject: "limits.clients", detail: limit), for: Problem.recurrence)
    }
    if operations.withState({ $0.devices.servers.count >= $0.index.limits.dataServers }) {
      problems.report(Problem(.clusterTooLarge, subject: "data servers"), for: Problem.recurrence)
    }
  }

  /// Releases cache entries and connections that are no longer used.
  private func expireCaches(now: Instant) {
    let times = operations.fileSystem.definitions.map(\.revalidateTime)
    operations.expireCaches(longestRevalidateTime: times.max() ?? .zero, now: now)
    for local in operations.fileSystem.localStorage { local.expireCaches(now: now) }
    origin.withExchange { $0.expire(now: now) }
    blocks.expire(now: now)
    peers.grantKeys.withLock { $0.expire(now: now) }
    peers.gossip?.closeIdleLinks()
  }

  private var stalled: Set<UInt32> { operations.fileSystem.unresponsiveIDs }

  private func checkExports() {
    let silent = threads.silent(for: .seconds(10))
    let slow = threads.slowExports
    let now = clock.now
    let stalled = stalled
    let starts = stallStarts.withLock { starts in
      // The check that found the stall had waited for two seconds.
      starts = Dictionary(
        uniqueKeysWithValues: stalled.map { ($0, starts[$0] ?? now - .seconds(2)) })
      return starts
    }
    for export in operations.fileSystem.exports {
      let subject = export.definition.pseudo
      let blocked = silent.first { UInt32(truncatingIfNeeded: $0.export) == export.id }?.since
      let meter = export.filerTraffic?.meter
      let kind: Problem.Kind = meter == nil ? .exportUnresponsive : .filerUnresponsive
      if let since = meter?.outageTime ?? blocked ?? starts[export.id].map({ now - $0 }),
        since >= .seconds(10)
      {
        let detail = "no response for \(Int(since / .seconds(1))) seconds"
        problems.report(Problem(kind, subject: subject, detail: detail), for: Problem.recurrence)
      } else {
        problems.resolve(kind, subject: subject)
      }
      if slow.contains(UInt64(export.id)) {
        problems.report(Problem(.exportSlow, subject: subject), for: Problem.recurrence)
      } else {
        problems.resolve(.exportSlow, subject: subject)
      }
    }
  }

  /// Switches to a new set of exports or rules, and revokes the state that they no longer allow.
  /// - Parameter changed: the exports whose rules changed.
  /// - Throws: the errors of `ExportTree.reload`, in which case nothing has changed.
  func reload(_ exports: [ExportDefinition], changed: Set<UInt32>) throws(StorageError) {
    let (added, withdrawn) = try operations.fileSystem.reload(exports)
    let secureExports = operations.fileSystem.secureExports
    sessions.withTable { $0.secureExports = secureExports }
    if withdrawn > 0 { operations.revoker.endWithdrawn(stalled: stalled) }
    logger.notice(
      "reloaded the exports",
      metadata: ["new": "\(added)", "withdrawn": "\(withdrawn)"])
    for kind in [
      Problem.Kind.unprivilegedPort, .transportRefused, .nestedMountRefused, .kerberosFlavorRefused,
    ] {
      problems.resolve(kind)
    }
    exportsChanged(rulesOf: changed)
  }

  func exportsChanged(rulesOf changed: Set<UInt32>) {
    origin.ruleScanner.rulesChanged()
    operations.directories.logging { $0.renewEpoch() }
    applyRules(of: changed)
  }

  /// Revokes the state that the exports' current rules do not allow.
  /// - Parameter changed: the exports whose rules changed.
  private func applyRules(of changed: Set<UInt32>) {
    pool.submit { status in
      guard case .active = status else { return }
      self.operations.revoker.rulesChanged(in: changed, stalled: self.stalled)
      self.findExcludedFiles()
    }
  }

  /// Starts a background walk of the exports to find the files that peers must purge.
  private func findExcludedFiles() {
    walks.async { self.origin.ruleScanner.walk(self.blocks.serveRules) }
  }
}
