import AdminServer
import ArgumentParser
import CLinux
import CMemoryLock
import CSocketCloser
import CStaticRuntime
import Dispatch
import Glibc
import Logging
import MetadataServer
import NIOCore
import NodeIdentity
import ONCRPC
import PeerCache
import PeerServer
import ServiceLifecycle
import Settings
import StateStorage
import Supervision
import Support
import Synchronization
import Telemetry

/// The daemon. Each process runs one role, which the configuration file selects.
@main
struct P2pnfsd: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "p2pnfsd",
    abstract: "Run a p2pnfs metadata server (MDS) or peer.",
    discussion: """
      The configuration file selects the role and contains all settings. Configs/ has a \
      documented example for each role. The daemon runs in the foreground. When it is ready, it \
      prints `ready role=ROLE nfs=HOST:PORT admin=HOST:PORT` and notifies the service manager \
      through $NOTIFY_SOCKET. A peer that cannot register notifies the service manager after 10 \
      seconds, because the MDS may be unavailable for a long time. A registered peer is ready \
      once the MDS has probed it and answered its first report. If that fails or takes 10 seconds, \
      the line ends with `missing=STEP`.

      A peer runs as a child process under a supervisor. If the peer hangs, the supervisor kills \
      and restarts it, so that its clients fail over instead of waiting. The state of its mounts \
      outlasts that in runtime_dir, or in $RUNTIME_DIRECTORY if the service manager sets it.

      An MDS with a failover section also runs as a child process. It prints `ready role=standby \
      admin=HOST:PORT`, and the usual line when it is elected. When its leadership ends, the child \
      is replaced by a new standby.

      SIGTERM drains the node and exits with status 0. A peer first keeps serving until its node \
      has unmounted it, for at most 100 seconds. SIGINT does the same without that wait; use it \
      for a restart. SIGUSR2 replaces a peer by the installed version, with a shorter pause than a \
      restart. SIGHUP reloads the configuration and the \
      cluster keys, and logs any changes that require a restart. If the configuration is invalid, \
      the daemon prints one line per problem and exits with status 78, unless its systemd unit has \
      kept an earlier one that mounts need. Any other failure exits with status 1.
      """,
    version: versionText(glibcMinor: p2pnfs_required_glibc_minor()))

  @Option(
    name: .long, help: ArgumentHelp("The configuration file (YAML).", valueName: "file"),
    completion: .file())
  var config: String

  @Flag(name: .long, help: "Validate the configuration and exit.")
  var check = false

  @Flag(name: .long, help: "Reload when the configuration, a key, token or certificate changes.")
  var autoReload = false

  @Flag(name: .long, help: "Run a peer in this process, without the supervisor.")
  var noWatchdog = false

  private static let exConfig: Int32 = 78
  /// The environment variable in which the supervisor of an MDS passes its ID to each child.
  private static let serverVariable = "P2PNFSD_SERVER"
  /// The variable in which it passes the `failover.cluster` that it started with.
  private static let clusterVariable = "P2PNFSD_CLUSTER"

  func run() async throws {
    let isSupervised = Heartbeat.inherited != nil
    if isSupervised { Self.restoreProcessName() }
    let watch = autoReload ? ConfigurationWatch(file: config) : nil
    let settings: NodeSettings
    let keys: [[UInt8]]
    let adminAccess: AdminAccess
    do {
      if !check { try RuntimeDirectory.prepare(for: config) }
      (settings, keys, adminAccess) =
        try check
        ? Self.loadFiles(of: NodeSettings.load(file: config))
        : LastConfiguration.load(file: config, prepare: Self.loadFiles)
      if let failover = settings.failover, !isSupervised { try FailoverRole.validate(failover) }
    } catch {
      Self.say("\(error)")
      throw ExitCode(Self.exConfig)
    }
    if check {
      print("\(config): \(settings.summary)")
      return
    }
    let events = EventLog()
    let format = settings.logFormat
    LoggingSystem.bootstrap { label in
      MultiplexLogHandler([
        format == .json ? JSONLogHandler() : StreamLogHandler.standardError(label: label),
        EventLogHandler(events: events),
      ])
    }
    // A process that left its cluster's election would serve at the same time as the new leader.
    let cluster = getenv(Self.clusterVariable).map { String(cString: $0) }
    if isSupervised, cluster != settings.failover?.cluster {
      Self.say("\(config): changing or removing failover.cluster requires a restart of the daemon")
      throw ExitCode(Self.exConfig)
    }
    do {
      if case .peer = settings, !noWatchdog, !isSupervised {
        throw ExitCode(try supervise(settings))
      }
      if let failover = settings.failover, !isSupervised {
        throw ExitCode(try supervise(failover, logger: Self.logger(settings)))
      }
      try await serve(
        settings, keys: KeyRing(keys), adminAccess: adminAccess, events: events, watch: watch)
    } catch let status as ExitCode {
      throw status
    } catch {
      Self.say("p2pnfsd: \(error)")
      LastConfiguration.recordFailure(error)
      throw ExitCode.failure
    }
  }

  /// Reads the keys, tokens and certificates that a configuration names.
  private static func loadFiles(of settings: NodeSettings) throws
    -> (NodeSettings, keys: [[UInt8]], AdminAccess)
  {
    try NodeCredentials().load(settings.tls.files, role: settings.role)
    let keys = try settings.keyFile.map { try KeyFile.load(file: $0).keys } ?? []
    let adminAccess = AdminAccess()
    try adminAccess.load(settings.admin)
    return (settings, keys, adminAccess)
  }

  private func serve(
    _ settings: NodeSettings, keys: KeyRing, adminAccess: AdminAccess, events: EventLog,
    watch: ConfigurationWatch?
  ) async throws {
    signal(SIGPIPE, SIG_IGN)
    // Only a peer's supervisor upgrades in place, but pkill signals every process.
    signal(SIGUSR2, SIG_IGN)
    // Blocks and RPC records are below these thresholds and are allocated and freed constantly.
    switch settings {
    case .mds:
      clinux_keep_freed_memory(2100 << 10, 4 << 20)
      // All threads add to the same tables. Each arena keeps its own gaps between their entries.
      cmemory_limit_arenas(Int32(System.coreCount))
      BufferPool.setLimit(bytes: MetadataRole.blockMemoryBytes)
    case .peer(let peer):
      clinux_keep_freed_memory(4 << 20, 16 << 20)
      BufferPool.setLimit(
        bytes: BlockMemory.Budget(configuredBytes: peer.cache.memoryBytes).poolBytes)
    }
    let logger = Self.logger(settings)
    if settings.role == .peer, !noWatchdog,
      case let error = csocket_closer_start(), error != 0
    {
      logger.warning(
        "cannot start a process, so a crash on a hung disk would block mounts; raise TasksMax=",
        metadata: ["errno": "\(error)"])
    }
    let live = LiveSettings(settings)
    let problems = ProblemTracker(logger: logger)
    let reload = Reload(
      file: config, admin: (adminAccess, settings.admin), settings: live, keys: keys,
      problems: problems, logger: logger)
    reload.reportFallback()
    let hangUps = reload.onHangUp()
    defer { hangUps.cancel() }
    // A role that is still starting would miss a reload.
    let (starts, started) = AsyncStream.makeStream(
      of: Bool.self, bufferingPolicy: .bufferingNewest(1))
    let watching = Task {
      guard let watch, await starts.contains(true) else { return }
      await Reload.onChange(of: watch)
    }
    defer { watching.cancel() }
    let auditIntervals = Task {
      while (try? await Task.sleep(for: AuditLog.interval)) != nil {
        AuditLog.shared.endInterval(logger: logger)
      }
    }
    defer {
      auditIntervals.cancel()
      AuditLog.shared.endInterval(logger: logger)
    }
    let onReady: @Sendable (String) -> Void = { line in
      started.yield(true)
      LastConfiguration.save()
      print(line)
      fflush(nil)
      let state = line.hasPrefix("ready role=standby") ? "Standby" : "Serving"
      let missing = line.split(separator: " ").first { $0.hasPrefix("missing=") }
      ServiceManager.notify(
        "READY=1\nSTATUS=\(state)" + (missing.map { " (started with \($0))" } ?? ""))
    }
    let role: any Service =
      switch settings {
      case .mds(let settings):
        if let failover = settings.failover {
          try FailoverRole(
            settings: settings, failover: failover,
            server: getenv(Self.serverVariable).map { String(cString: $0) } ?? Self.newServerID(),
            live: live, keys: keys, adminAccess: adminAccess, events: events, problems: problems,
            logger: logger,
            onBeat: { Heartbeat.inherited?.beat() }, onReady: onReady)
        } else {
          MetadataRole(
            settings: settings, live: live, keys: keys,
            secretsDirectory: "\(config.dropLast(config.hasSuffix(".yml") ? 4 : 0)).secrets",
            adminAccess: adminAccess, events: events,
            problems: problems, logger: logger, onBeat: { ServiceManager.beat() }, onReady: onReady)
        }
      case .peer(let settings):
        PeerRole(
          settings: settings, live: live, keys: keys, adminAccess: adminAccess, events: events,
          problems: problems, logger: logger,
          onListening: {
            started.yield(true)
            ServiceManager.waitForRegistration()
          },
          onReady: onReady)
      }
    // ServiceLifecycle's debug output would print the whole configuration.
    var quiet = logger
    quiet.logLevel = max(logger.logLevel, .notice)
    let group = ServiceGroup(
      configuration: ServiceGroupConfiguration(
        services: [
          .init(
            service: role, successTerminationBehavior: .gracefullyShutdownGroup,
            failureTerminationBehavior: .gracefullyShutdownGroup)
        ],
        gracefulShutdownSignals: role is PeerRole ? [.sigint] : [.sigterm, .sigint], logger: quiet))
    let terminations = (role as? PeerRole).map { Self.onTermination(of: $0, in: group) }
    defer { terminations?.cancel() }
    try await group.run()
  }

  /// Shuts a peer down after SIGTERM, once its mounts are gone.
  private static func onTermination(
    of peer: PeerRole, in group: ServiceGroup
  ) -> any DispatchSourceSignal {
    signal(SIGTERM, SIG_IGN)
    let source = DispatchSource.makeSignalSource(signal: SIGTERM, queue: .global())
    // systemd signals both processes, so the child gets the signal twice.
    let isFirst = Atomic(true)
    source.setEventHandler {
      guard isFirst.exchange(false, ordering: .relaxed) else { return }
      Task {
        await peer.waitForUnmounts()
        await group.triggerGracefulShutdown()
      }
    }
    source.resume()
    return source
  }

  private static func logger(_ settings: NodeSettings) -> Logger {
    var logger = Logger(label: "p2pnfsd")
    logger.logLevel = settings.logLevel
    return logger
  }

  /// Runs this program as a child process under the supervisor.
  /// - Returns: the exit status.
  private func supervise(_ settings: NodeSettings) throws -> Int32 {
    ResidentCode.allow()
    // The service manager's watchdog would kill a supervisor that waits for its own code. The child
    // has the same limit, and reports a failure.
    try? ResidentCode.lock()
    IOFlusher.enable()
    ServiceManager.notify("STATUS=Starting")
    var arguments = CommandLine.arguments
    if !config.hasPrefix("/"), let directory = getcwd(nil, 0) {
      arguments += ["--config", String(cString: directory) + "/" + config]
      free(directory)
    }
    // A working directory in one of the peer's own mounts would keep that mount busy.
    chdir("/")
    return try Supervisor(
      arguments: arguments, logger: Self.logger(settings),
      keptSockets: ServiceManager.storedSockets(), onKeep: { ServiceManager.store($0) },
      onCheck: { ServiceManager.beat() }
    ).run()
  }

  /// Runs one MDS process after another, and withdraws from the election after each.
  /// - Returns: the exit status.
  private func supervise(_ failover: FailoverSettings, logger: Logger) throws -> Int32 {
    let server = Self.newServerID()
    setenv(Self.serverVariable, server, 1)
    setenv(Self.clusterVariable, failover.cluster, 1)
    signal(SIGPIPE, SIG_IGN)
    let resignation = try Resignation(failover)
    return try Supervisor(
      arguments: CommandLine.arguments, logger: logger, onCheck: { ServiceManager.beat() }
    ).run(role: "MDS", restartStatus: FailoverRole.restartStatus) {
      resignation.submit(server: server, logger: logger)
    }
  }

  /// The supervisor starts its child as /proc/self/exe, which ps and top would show as "exe".
  private static func restoreProcessName() {
    for path in ["/proc/self/comm", "/proc/thread-self/comm"] {
      guard let file = fopen(path, "we") else { continue }
      fputs("p2pnfsd", file)
      fclose(file)
    }
  }

  private static func newServerID() -> String {
    String(UInt64.random(in: 0...UInt64.max), radix: 16)
  }

  private static func say(_ text: String) {
    let line = text + "\n"
    _ = line.withCString { write(STDERR_FILENO, $0, strlen($0)) }
  }
}

extension NodeSettings {
  /// The configured log level.
  fileprivate var logLevel: Logger.Level {
    let level =
      switch self {
      case .mds(let settings): settings.logLevel
      case .peer(let settings): settings.logLevel
      }
    return Logger.Level(rawValue: level.rawValue) ?? .notice
  }

  /// The configured log format.
  fileprivate var logFormat: LogFormat {
    switch self {
    case .mds(let settings): settings.logFormat
    case .peer(let settings): settings.logFormat
    }
  }
}
