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
/// instead of elapsed time, so pausing the whole process does not trigger it. It sends heartbeats
/// to the supervisor, if any, which does detect a pause. `Stall` has the time limits.
package final class LoopWatchdog: Sendable {
  private struct Watched {
    /// Nil unless the loop has been asked and has yet to respond.
    var stall: Stall?
    /// Nil until the loop's first response.
    var clock: ProgressClock?

    /// Returns whether the loop hangs.
    mutating func check() -> Bool {
      guard stall != nil else { return false }
      let isSlow = clock?.isSlow() ?? true
      return stall?.check(isSlow: isSlow) == true
    }
  }

  /// Just under a second, so that a heartbeat arrives before the supervisor's timer wakes it.
  private static let checkMicroseconds: UInt32 = 950_000

  private let loops: [any EventLoop]
  private let control: ControlLoop
  /// The state of each of `loops`.
  private let watched: Mutex<[Watched]>
  private let heartbeat: Heartbeat?
  private let logger: Logger
  private let isStopped = Mutex(false)

  private init(loops: [any EventLoop], control: ControlLoop, heartbeat: Heartbeat?, logger: Logger)
  {
    self.loops = loops + [control.loop]
    watched = Mutex(Array(repeating: Watched(), count: loops.count + 1))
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
    let hung = watched.withLock { watched in watched.indices.first { watched[$0].check() } }
    if let hung {
      // A blocked log may be what has stalled the loop.
      within(.seconds(1)) { [logger] in
        logger.critical(
          "an event loop is stalled; killing the process", metadata: ["loop": "\(hung)"])
      }
      // Use SIGKILL, because connections would stay open while a core dump is written.
      kill(getpid(), SIGKILL)
      return false
    }
    heartbeat?.beat()
    let isIdle = control.isIdle
    for (index, loop) in loops.enumerated() where !isIdle || number % 32 == index % 32 {
      guard watched.withLock({ $0[index].stall == nil }) else { continue }
      watched.withLock { $0[index].stall = Stall() }
      loop.execute { self.watched.withLock { $0[index] = Watched(clock: ProgressClock()) } }
    }
    return true
  }
}
