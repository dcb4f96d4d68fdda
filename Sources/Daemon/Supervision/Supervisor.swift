import CLinux
import FoundationEssentials
import Glibc
import Logging
import Synchronization

/// Runs this program as a child process, and kills and restarts it if it hangs.
///
/// The Linux client waits indefinitely for a data server that is connected but unresponsive. A
/// stopped or deadlocked process cannot close its own connections, so another process has to kill
/// it. `SupervisorState` makes the decisions.
///
/// The child inherits the supervisor's descriptors, working directory, environment and process
/// group. Termination and reload signals are forwarded to it, and it dies with the supervisor. The
/// listening sockets that it hands over (see `SocketKeeper`) are passed to the next child.
///
/// SIGUSR2 upgrades a peer in place. The supervisor executes the installed program while the old
/// child still serves, and then replaces that child, so mounts wait for only one process to start.
public struct Supervisor {
  /// The environment variable that carries the child's PID, its heartbeat pipe and the sockets
  /// through an upgrade.
  private static let upgradeVariable = "P2PNFSD_UPGRADE"

  /// It is resolved at the start, because /proc/self/exe keeps naming a file that was replaced.
  private let installedProgram = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
    .path
  private let program: String
  private let arguments: [String]
  private let checkMilliseconds: Int32
  private let logger: Logger
  private let onCheck: @Sendable () -> Void
  private let keptSockets: [Int32]
  private let onKeep: @Sendable (Int32?) -> Void

  /// Creates a supervisor.
  /// - Parameters:
  ///   - program: the path of the executable.
  ///   - arguments: the argument vector, starting with the program name.
  ///   - keptSockets: the sockets that `onKeep` was given before the service was restarted.
  ///   - onKeep: called with each socket that the child hands over, or nil when it withdraws all.
  ///   - onCheck: called about once per second, for a watchdog that monitors the supervisor itself.
  public init(
    program: String = "/proc/self/exe", arguments: [String], logger: Logger,
    keptSockets: [Int32] = [], onKeep: @escaping @Sendable (Int32?) -> Void = { _ in },
    onCheck: @escaping @Sendable () -> Void = {}
  ) {
    self.init(
      program: program, arguments: arguments, checkMilliseconds: 1000, logger: logger,
      keptSockets: keptSockets, onKeep: onKeep, onCheck: onCheck)
  }

  init(
    program: String, arguments: [String], checkMilliseconds: Int32, logger: Logger,
    keptSockets: [Int32] = [], onKeep: @escaping @Sendable (Int32?) -> Void = { _ in },
    onCheck: @escaping @Sendable () -> Void = {}
  ) {
    self.keptSockets = keptSockets
    self.onKeep = onKeep
    self.onCheck = onCheck
    self.program = program
    self.arguments = arguments
    self.checkMilliseconds = checkMilliseconds
    self.logger = logger
  }

  /// Runs the program until it exits or this process is asked to terminate. It blocks the calling
  /// thread, because the child dies when that thread ends.
  /// - Parameters:
  ///   - role: what the log calls the child.
  ///   - restartStatus: the exit status with which the child asks to be replaced. If it is set, a
  ///     child that dies is also replaced without backoff.
  ///   - onReaped: called after each child has ended, before the next one starts.
  /// - Returns: the child's exit status, or 128 plus the number of the signal that killed it.
  /// - Throws: `SupervisorError` if a pipe cannot be created or the program cannot be started.
  public func run(
    role: String = "peer", restartStatus: Int32? = nil, onReaped: () -> Void = {}
  ) throws -> Int32 {
    let signals = try SignalPipe()
    defer { signals.end() }
    var supervision = SupervisorState(restartStatus: restartStatus)
    let inherited = Self.takeInheritance()
    let sockets = try Sockets(kept: keptSockets + inherited.sockets)
    _ = supervision.handle(.keepsSocket(!sockets.kept.isEmpty))
    var child = try inherited.child ?? start(sockets)
    defer { child.heartbeat.close() }
    var firstEvents: [SupervisorState.Event]? = inherited.child == nil ? nil : [.adopted]
    var clock: ProgressClock?
    var abandoned: [pid_t] = []
    while true {
      onCheck()
      abandoned.removeAll { waitpid($0, nil, WNOHANG) != 0 }
      for var event in firstEvents.take() ?? wait(for: child, signals, sockets) {
        // The mounts of a peer cannot wait for its disk. An MDS must end before another one serves.
        if event == .check, restartStatus == nil, child.isStuckInExit,
          case let isExpected = supervision.isStopping || supervision.isReplacing,
          isExpected || RuntimeDirectory.hasMounts
        {
          event = .ended(isExpected ? .code(0) : .signal(SIGKILL))
          abandoned.append(child.pid)
          child.isAbandoned = true
        }
        // Only progress between two consecutive checks counts.
        clock = event == .check ? clock ?? ProgressClock(process: child.pid) : nil
        if clock?.isSlow() == true { event = .slowCheck }
        if case .ended = event { onReaped() }
        for directive in supervision.handle(event) {
          switch directive {
          case .start: child = try start(sockets)
          case .execute: execute(keeping: child, sockets)
          case .forward(let signal): kill(child.pid, signal)
          case .kill:
            logger.error(
              "the \(role) process stopped sending heartbeats; killing it",
              metadata: ["pid": "\(child.pid)"])
            kill(child.pid, SIGKILL)
          case .restarting(.code, _): child.heartbeat.close()
          case .restarting(let ending, let checks):
            child.heartbeat.close()
            logger.error(
              "the \(role) process died; restarting it",
              metadata: [
                "pid": "\(child.pid)", "ending": "\(ending)", "delay_seconds": "\(checks)",
              ])
          case .finish(let status): return status
          }
        }
      }
    }
  }

  /// Replaces this process's program. It returns only if that fails.
  private func execute(keeping child: Child, _ sockets: Sockets) {
    logger.notice("upgrading in place", metadata: ["program": "\(installedProgram)"])
    let descriptors = [child.heartbeat.descriptor] + sockets.kept
    let numbers = ([child.pid] + descriptors).map(String.init)
    setenv(Self.upgradeVariable, numbers.joined(separator: " "), 1)
    for descriptor in descriptors { _ = fcntl(descriptor, F_SETFD, 0) }
    // The new program inherits this thread's signal mask, and has no handlers at first.
    var none = sigset_t()
    pthread_sigmask(SIG_SETMASK, &none, nil)
    let handlers = [SIGHUP, SIGUSR2].map { ($0, signal($0, SIG_IGN)) }
    let argv = arguments.map { strdup($0) } + [nil]
    execv(installedProgram, argv)
    let reason = String(cString: strerror(errno))
    logger.error(
      "cannot start the installed program, so the previous one continues; reinstall it",
      metadata: ["error": "\(reason)"])
    for pointer in argv { free(pointer) }
    for (number, handler) in handlers { signal(number, handler) }
    unsetenv(Self.upgradeVariable)
  }

  /// Returns what `execute` passed on in an upgrade. The child is nil unless it still runs.
  private static func takeInheritance() -> (child: Child?, sockets: [Int32]) {
    let numbers = (ProcessInfo.processInfo.environment[upgradeVariable] ?? "")
      .split(separator: " ").compactMap { Int32($0) }
    unsetenv(upgradeVariable)
    guard numbers.count >= 2 else { return (nil, []) }
    for descriptor in numbers[1...] { _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC) }
    let child = Child(pid: numbers[0], heartbeat: PipeEnd(numbers[1]))
    let isRunning = child.pid > 0 && waitpid(child.pid, nil, WNOHANG) == 0
    if !isRunning { child.heartbeat.close() }
    return (isRunning ? child : nil, Array(numbers[2...]))
  }

  // MARK: The child

  /// One end of a pipe, which is closed at most once.
  private final class PipeEnd {
    private(set) var descriptor: Int32
    init(_ descriptor: Int32) { self.descriptor = descriptor }
    func close() {
      if descriptor >= 0 { Glibc.close(descriptor) }
      descriptor = -1
    }
  }

  private struct Child {
    let pid: pid_t
    let heartbeat: PipeEnd
    /// Whether its end has been handled before it could be reaped.
    var isAbandoned = false

    /// Whether it has exited or died, but cannot be reaped because a thread waits for a disk.
    var isStuckInExit: Bool {
      guard !isAbandoned else { return false }
      let status = (try? String(contentsOfFile: "/proc/\(pid)/status", encoding: .utf8)) ?? ""
      let lines = status.split(separator: "\n")
      return lines.contains("State:\tZ (zombie)") && !lines.contains("Threads:\t1")
    }
  }

  /// The channel to the child's `SocketKeeper`, and the sockets that it has handed over.
  private final class Sockets {
    let local: Int32
    let child: Int32
    var kept: [Int32]

    init(kept: [Int32]) throws {
      var ends: [Int32] = [-1, -1]
      let type = SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue
      guard socketpair(AF_UNIX, Int32(type), 0, &ends) == 0 else {
        throw SupervisorError(
          description: "cannot create a socket pair: \(String(cString: strerror(errno)))")
      }
      local = ends[0]
      child = ends[1]
      self.kept = kept
    }

    deinit { for descriptor in [local, child] + kept { close(descriptor) } }
  }

  private func start(_ sockets: Sockets) throws -> Child {
    let (reading, writing) = try makePipe(O_CLOEXEC | O_NONBLOCK)
    defer { close(writing) }
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    // Duplicating a descriptor onto itself clears close-on-exec, so that the child inherits it.
    for descriptor in [writing, sockets.child] + sockets.kept {
      posix_spawn_file_actions_adddup2(&actions, descriptor, descriptor)
    }
    var attributes = posix_spawnattr_t()
    posix_spawnattr_init(&attributes)
    defer { posix_spawnattr_destroy(&attributes) }
    var signals = sigset_t()
    sigemptyset(&signals)
    posix_spawnattr_setsigmask(&attributes, &signals)
    // Also reset the signals that this process may have inherited as ignored.
    for signal in SignalPipe.signals + [SIGPIPE, SIGQUIT, SIGALRM, SIGUSR1] {
      sigaddset(&signals, signal)
    }
    posix_spawnattr_setsigdefault(&attributes, &signals)
    posix_spawnattr_setflags(
      &attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))
    var environment = ProcessInfo.processInfo.environment
    environment[Heartbeat.variable] = "\(writing) \(getpid())"
    environment[SocketKeeper.variable] = ([sockets.child] + sockets.kept).map(String.init).joined(
      separator: " ")
    let argv = arguments.map { strdup($0) } + [nil]
    let envp = environment.map { strdup("\($0.key)=\($0.value)") } + [nil]
    defer { for pointer in argv + envp { free(pointer) } }
    var pid: pid_t = 0
    let status = posix_spawn(&pid, program, &actions, &attributes, argv, envp)
    guard status == 0 else {
      close(reading)
      throw SupervisorError(
        description: "cannot start \(program): \(String(cString: strerror(status)))")
    }
    return Child(pid: pid, heartbeat: PipeEnd(reading))
  }

  // MARK: Waiting

  /// Waits for events. Returns `.check` if the interval passes without any.
  private func wait(for child: Child, _ signals: SignalPipe, _ sockets: Sockets) -> [SupervisorState
    .Event]
  {
    var descriptors = [
      pollfd(fd: signals.reading, events: Int16(POLLIN), revents: 0),
      // poll(2) ignores a negative descriptor.
      pollfd(fd: child.heartbeat.descriptor, events: Int16(POLLIN), revents: 0),
      pollfd(fd: sockets.local, events: Int16(POLLIN), revents: 0),
    ]
    let count = poll(&descriptors, nfds_t(descriptors.count), checkMilliseconds)
    guard count != 0 else { return [.check] }
    var events: [SupervisorState.Event] = []
    if descriptors[1].revents != 0 {
      let bytes = readAll(child.heartbeat.descriptor)
      if bytes.count > 0 { events.append(.beat) }
      if bytes.hasEnded {
        child.heartbeat.close()
        events.append(.shuttingDown)
      }
    }
    while let socket = DescriptorMessage.receive(on: sockets.local) {
      if socket < 0 { for kept in sockets.kept { close(kept) } }
      sockets.kept = socket < 0 ? [] : sockets.kept + [socket]
      onKeep(socket >= 0 ? socket : nil)
      events.append(.keepsSocket(socket >= 0))
    }
    for signal in signals.take() where signal != SIGCHLD { events.append(.signal(signal)) }
    var status: Int32 = 0
    // In a container, this process inherits the socket closer of a child that has died.
    while case let pid = waitpid(getpid() == 1 ? -1 : child.pid, &status, WNOHANG), pid > 0 {
      guard pid == child.pid, !child.isAbandoned else { continue }
      // The socket closer holds the child's ports, cache lock and end of this pipe until it exits.
      var pipe = pollfd(fd: child.heartbeat.descriptor, events: 0, revents: 0)
      while pipe.fd >= 0, poll(&pipe, 1, 3 * checkMilliseconds) < 0, errno == EINTR {}
      let signal = status & 0x7f
      events.append(.ended(signal == 0 ? .code((status >> 8) & 0xff) : .signal(signal)))
    }
    return events
  }
}

/// An error that prevents the supervisor from starting its child.
public struct SupervisorError: Error, Hashable, Sendable, CustomStringConvertible {
  public let description: String
}

private func makePipe(_ flags: Int32) throws -> (reading: Int32, writing: Int32) {
  var ends: [Int32] = [-1, -1]
  let result = clinux_pipe2(&ends, flags)
  guard result == 0 else {
    throw SupervisorError(
      description: "cannot create a pipe: \(String(cString: strerror(Int32(-result))))")
  }
  return (ends[0], ends[1])
}

/// Reads all data that is available without blocking.
private func readAll(_ descriptor: Int32) -> (bytes: [UInt8], count: Int, hasEnded: Bool) {
  var bytes: [UInt8] = []
  var buffer = [UInt8](repeating: 0, count: 256)
  while true {
    let count = read(descriptor, &buffer, buffer.count)
    if count > 0 { bytes += buffer[..<count] }
    if count < 0, errno == EINTR { continue }
    if count <= 0 { return (bytes, bytes.count, count == 0) }
  }
}

/// The descriptor that the signal handler writes to. It is global because a handler has no context.
private let signalDescriptor = Atomic<Int32>(-1)

/// Delivers signals as bytes on a pipe, so that poll(2) can wait for them. Only one instance may
/// exist at a time.
private struct SignalPipe {
  static let signals = [SIGTERM, SIGINT, SIGHUP, SIGUSR2, SIGCHLD]

  let reading: Int32
  private let writing: Int32

  init() throws {
    (reading, writing) = try makePipe(O_CLOEXEC | O_NONBLOCK)
    signalDescriptor.store(writing, ordering: .sequentiallyConsistent)
    for number in Self.signals {
      signal(number) { number in
        let saved = errno
        var byte = UInt8(truncatingIfNeeded: number)
        _ = write(signalDescriptor.load(ordering: .relaxed), &byte, 1)
        errno = saved
      }
    }
  }

  func take() -> [Int32] { readAll(reading).bytes.map(Int32.init) }

  /// Restores the default handlers. The pipe stays open, because a handler on another thread may be
  /// about to write to it and the process is exiting anyway.
  func end() {
    for number in Self.signals { signal(number, SIG_DFL) }
    signalDescriptor.store(-1, ordering: .sequentiallyConsistent)
  }
}
