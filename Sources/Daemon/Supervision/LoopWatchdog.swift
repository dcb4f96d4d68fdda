import Glibc
import Logging
import NIOCore
import Support
import Synchronization

/// Kills the process if an event loop stalls, so that its connections are reset and clients fail
/// over. The Linux client waits indefinitely for a data server that is connected but unresponsive.
///
/// A dedicated thread asks the loops for a sign of life about once per second. While the peer is
/// idle it asks each at every 32nd check only, so that they can sleep. The thread counts checks
/// instead of elapsed time, so pausing the whole process does not trigger it. While all loops
/// respond, it sends heartbeats to the supervisor, if any, which does detect a pause.
package final class LoopWatchdog: Sendable {
  /// The number of consecutive checks without a response after which the process is killed.
  static let checkLimit = SupervisorState.checkLimit
  /// The number of checks without a response after which heartbeats stop. It tolerates a late one.
  static let quietAfter = 2
  /// Just under a second, so that a heartbeat arrives before the supervisor's timer wakes it.
  private static let checkMicroseconds: UInt32 = 950_000

  private let loops: [any EventLoop]
  private let control: ControlLoop
  /// For each loop that has yet to respond, the number of checks since it was asked.
  private let missed = Mutex<[Int: Int]>([:])
  private let heartbeat: Heartbeat?
  private let logger: Logger
  private let isStopped = Mutex(false)

  private init(loops: [any EventLoop], control: ControlLoop, heartbeat: Heartbeat?, logger: Logger)
  {
    self.loops = loops + [control.loop]
    self.control = control
    self.heartbeat = heartbeat
    self.logger = logger
  }

  /// Starts watching `loops` and `control` until `stop` is called or the process exits.
  /// - Parameter heartbeat: the channel to the supervisor, if there is one.
  package static func start(
    loops: [any EventLoop], control: ControlLoop, heartbeat: Heartbeat? = .inherited, logger: Logger
  ) -> LoopWatchdog {
    let watchdog = LoopWatchdog(
      loops: loops, control: control, heartbeat: heartbeat, logger: logger)
    var thread = pthread_t()
    let context = Unmanaged.passRetained(watchdog)
    let result = pthread_create(
      &thread, nil,
      { context in
        guard let context else { return nil }
        Unmanaged<LoopWatchdog>.fromOpaque(context).takeRetainedValue().watch()
        return nil
      }, context.toOpaque())
    if result == 0 {
      pthread_detach(thread)
    } else {
      context.release()
      logger.warning("cannot start the watchdog thread", metadata: ["errno": "\(result)"])
    }
    return watchdog
  }

  /// Also tells the supervisor of the shutdown, because a hung disk can keep the process from
  /// ending.
  package func stop() {
    isStopped.withLock { $0 = true }
    heartbeat?.end()
  }

  private func watch() {
    var number = 0
    // The lock keeps the loops from shutting down during a check.
    while isStopped.withLock({ !$0 && check(number) }) {
      number += 1
      usleep(Self.checkMicroseconds)
    }
  }

  /// - Returns: false if the process is being killed.
  private func check(_ number: Int) -> Bool {
    let late = missed.withLock { missed in
      missed = missed.mapValues { $0 + 1 }
      return missed
    }
    if let (index, _) = late.first(where: { $0.value >= Self.checkLimit }) {
      logger.critical(
        "an event loop is stalled; killing the process", metadata: ["loop": "\(index)"])
      // Use SIGKILL, because connections would stay open while a core dump is written.
      kill(getpid(), SIGKILL)
      return false
    }
    if late.values.allSatisfy({ $0 < Self.quietAfter }) { heartbeat?.beat() }
    let isIdle = control.isIdle
    for (index, loop) in loops.enumerated()
    where late[index] == nil && (!isIdle || number % 32 == index % 32) {
      missed.withLock { $0[index] = 0 }
      loop.execute { self.missed.withLock { $0[index] = nil } }
    }
    return true
  }
}
