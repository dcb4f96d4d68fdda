import AdminServer
import BlockStore
import Glibc
import Logging
import NIOCore
import NIOPosix
import NodeIdentity
import PeerCache
import RPC
import ServiceLifecycle
import Settings
import Supervision
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let memoryLimited = Self(
    "memory_limited",
    summary: "cache.memory_bytes exceeds half of the memory that the peer may use",
    remedy: "lower it, or raise MemoryMax= of the service or the container's memory limit")
}

/// The peer role: a caching client of the MDS that acts as a pNFS data server for NFS clients.
///
/// On graceful shutdown the peer unregisters before closing its sockets, gives its clients up to
/// two seconds to move to another server, and then ends its session with the MDS. Mounts of
/// the peer stay, and wait until it is started again; see ``waitForUnmounts()``.
public struct PeerRole: Service {
  private let settings: PeerSettings
  private let live: LiveSettings
  private let keys: KeyRing
  private let adminAccess: AdminAccess
  private let events: EventLog
  private let problems: ProblemTracker
  private let logger: Logger
  private let onListening: @Sendable () -> Void
  private let onReady: @Sendable (String) -> Void
  private let unmounts = UnmountWait()

  /// How long a shutdown waits for clients to leave.
  static let drainLimit = Duration.seconds(2)
  /// How long a shutdown waits for the cache disk. The next start scans what has no checkpoint.
  static let closeLimit = Duration.seconds(10)

  /// Creates a peer. Call `run()` to start it.
  /// - Parameters:
  ///   - live: the reloadable settings. Certificates are read again on each reload.
  ///   - keys: the cluster keys, which may be replaced while the peer runs.
  ///   - adminAccess: the tokens and the certificate of the admin API.
  ///   - events: the log of recent events that the admin API exposes.
  ///   - onListening: called once, when the ports are open. The peer is healthy from then on, even
  ///     if the MDS is unavailable.
  ///   - onReady: called once, when the MDS has registered and probed the peer and answered its
  ///     first report, or when the ports are open if the peer does not serve clients. Its argument
  ///     is the line to print: `ready role=peer nfs=HOST:PORT admin=HOST:PORT`. If a step after the
  ///     registration fails or takes over ten seconds, the line ends with `missing=STEP,…`.
  public init(
    settings: PeerSettings, live: LiveSettings? = nil, keys: KeyRing,
    adminAccess: AdminAccess = AdminAccess(),
    events: EventLog = EventLog(), problems: ProblemTracker? = nil,
    logger: Logger, onListening: @escaping @Sendable () -> Void = {},
    onReady: @escaping @Sendable (String) -> Void
  ) {
    self.settings = settings
    self.live = live ?? LiveSettings(.peer(settings))
    self.keys = keys
    self.adminAccess = adminAccess
    self.events = events
    self.problems = problems ?? ProblemTracker(logger: logger)
    self.logger = logger
    self.onListening = onListening
    self.onReady = onReady
  }

  /// Waits until the node has no mounts of this peer, for at most 100 seconds. Call it before a
  /// graceful shutdown after which the peer may not be started again.
  public func waitForUnmounts() async { await unmounts.wait(logger: logger) }

  /// Serves until graceful shutdown or cancellation.
  /// - Throws: `BlockStoreError`, `AdminError`, `PeerListenError` if the listen address cannot be
  ///   bound, or `MetadataClientError` if the MDS permanently rejects this peer.
  public func run() async throws {
    // Each event loop takes three descriptors, and NIO aborts if it cannot get them.
    let wanted = settings.limits.threads ?? MachineProcessors.count
    let threadCount = min(wanted, max(1, DescriptorLimit.raise() / 24))
    if threadCount < wanted {
      logger.warning(
        "using fewer threads than limits.threads; raise LimitNOFILE= of the service",
        metadata: ["threads": "\(threadCount)"])
    }
    // These threads mostly wait for the disk, which needs several requests to reach its speed.
    let threads = NIOThreadPool(numberOfThreads: max(6, threadCount))
    threads.start()
    let group = MultiThreadedEventLoopGroup(numberOfThreads: threadCount)
    // Blocks are verified on the loop that receives them, where they must not delay READs.
    let downloads = MultiThreadedEventLoopGroup(numberOfThreads: threadCount)
    let controlGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let control = ControlLoop(controlGroup.next())
    let result: Result<Void, any Error>
    do {
      let settings = settings
      let logger = logger
      let credentials = NodeCredentials(problems: problems, logger: logger)
      try credentials.load(settings.tls.files, role: .peer)
      live.onReload(of: ["tls"]) { next, _ in try credentials.load(next.tls.files, role: .peer) }
      let budget = BlockMemory.Budget(configuredBytes: settings.cache.memoryBytes)
      let isDefault = settings.cache.memoryBytes == PeerSettings.Cache.defaultMemoryBytes
      if budget.cacheBytes < settings.cache.memoryBytes, !isDefault {
        let detail = "using \(ByteSize(bytes: budget.cacheBytes))"
        problems.report(
          Problem(.memoryLimited, subject: "cache.memory_bytes", detail: detail),
          for: .seconds(Int32.max))
      }
      let store = try BlockStore(
        directory: settings.cache.path, quotaBytes: settings.cache.bytes,
        freeSpaceFloorBytes: settings.cache.freeSpaceFloorBytes,
        queueBytes: budget.writeQueueBytes, logger: logger)
      let savedIn = try await threads.runIfActive {
        try CacheOpening.open(store, at: settings.cache.path, problems: problems)
      }
      do {
        try await PeerProcess(
          settings: settings, keys: keys, adminAccess: adminAccess, events: events, store: store,
          savedIn: savedIn, threads: threads, group: group, downloads: downloads, control: control,
          problems: problems, credentials: credentials,
          live: live, logger: logger,
          onListening: onListening, onReady: onReady
        ).run(unmounts: unmounts)
        result = .success(())
      } catch {
        result = .failure(error)
      }
      _ = try? await threads.runIfActive { within(Self.closeLimit) { store.close() } }
    } catch {
      result = .failure(error)
    }
    control.stop()
    for group in [downloads, group, controlGroup] { try? await group.shutdownGracefully() }
    try? await threads.shutdownGracefully()
    try result.get()
  }
}
