import Glibc
import Logging
import NIOCore
import Synchronization

/// Kills the process if an event loop stalls, so that its connections are reset and clients fail
/// over. The Linux client waits indefinitely for a data server that is connected but unresponsive.
///
/// Every loop ticks once per second, and a dedicated thread checks the ticks once per second. The
/// thread counts checks instead of elapsed time, so pausing the whole process does not trigger it.
/// While all loops tick, it sends heartbeats to the supervisor, if any, which does detect a pause.
final class LoopWatchdog: Sendable {
  /// The number of consecutive checks without a tick after which the process is killed.
  static let checkLimit = Supervision.checkLimit
  /// The number of checks without a tick after which heartbeats stop. It tolerates a late tick.
  static let quietAfter = 2

  private let ticks: [Atomic64]
  private let heartbeat: Heartbeat?
  private let logger: Logger
  private let isStopped = Atomic<Bool>(false)

  private final class Atomic64: Sendable {
    let value = Atomic<UInt64>(0)
  }

  private init(loopCount: Int, heartbeat: Heartbeat?, logger: Logger) {
    ticks = (0..<loopCount).map { _ in Atomic64() }
    self.heartbeat = heartbeat
    self.logger = logger
  }

  /// Starts watching `loops` until `stop` is called or the process exits.
  /// - Parameter heartbeat: the channel to the supervisor, if there is one.
  static func start(
    loops: [any EventLoop], heartbeat: Heartbeat? = .inherited, logger: Logger
  ) -> LoopWatchdog {
    let watchdog = LoopWatchdog(loopCount: loops.count, heartbeat: heartbeat, logger: logger)
    for (loop, tick) in zip(loops, watchdog.ticks) {
      loop.scheduleRepeatedTask(initialDelay: .zero, delay: .seconds(1)) { task in
        tick.value.wrappingAdd(1, ordering: .relaxed)
        if watchdog.isStopped.load(ordering: .relaxed) { task.cancel() }
      }
    }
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

  func stop() { isStopped.store(true, ordering: .relaxed) }

  private func watch() {
    var seen = ticks.map { _ in UInt64(0) }
    var missed = ticks.map { _ in 0 }
    // The process is shutting down, so the supervisor must stop expecting heartbeats.
    defer { heartbeat?.end() }
    while !isStopped.load(ordering: .relaxed) {
      if missed.allSatisfy({ $0 < Self.quietAfter }) { heartbeat?.beat() }
      sleep(1)
      for index in ticks.indices {
        let now = ticks[index].value.load(ordering: .relaxed)
        missed[index] = now == seen[index] ? missed[index] + 1 : 0
        seen[index] = now
        if missed[index] >= Self.checkLimit, !isStopped.load(ordering: .relaxed) {
          logger.critical(
            "an event loop is stalled; killing the process", metadata: ["loop": "\(index)"])
          // Use SIGKILL, because connections would stay open while a core dump is written.
          kill(getpid(), SIGKILL)
        }
      }
    }
  }
}
