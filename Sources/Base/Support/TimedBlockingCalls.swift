import Dispatch
import Synchronization

/// Runs blocking calls to a disk that may hang, with a timeout. After one call times out, all
/// further calls fail immediately until the disk recovers.
///
/// Each call occupies its own thread until it returns, which can take minutes on a failing disk.
/// The number of threads equals the peak number of concurrent calls.
public final class TimedBlockingCalls: Sendable {
  private struct State: Sendable {
    var idle: [DispatchQueue] = []
    /// The number of calls that timed out and are still running.
    var abandoned = 0
    /// The end of the backoff after a slow call.
    var backoffEnd: ContinuousClock.Instant?

    var areOff: Bool { abandoned > 0 || backoffEnd.map { ContinuousClock.now < $0 } ?? false }
  }

  private final class Call<Outcome: Sendable>: Sendable {
    enum Reply: Sendable {
      case awaited
      case given(Outcome)
      case abandoned
    }

    let reply = Mutex(Reply.awaited)
    let end = DispatchSemaphore(value: 0)
  }

  /// The maximum backoff.
  private static let maxBackoff = Duration.seconds(60)

  private let timeLimit: Duration
  private let rest: Int
  private let onChange: @Sendable (_ isSilent: Bool) -> Void
  private let state = Mutex(State())

  /// - Parameters:
  ///   - timeLimit: the timeout of a call.
  ///   - rest: the backoff after a late call, as a multiple of how late it was, up to one minute.
  ///     It exists because the next call may block as well.
  ///   - onChange: called with true when the first call times out, and with false when all such
  ///     calls have returned.
  public init(
    timeLimit: Duration, rest: Int = 0, onChange: @escaping @Sendable (_ isSilent: Bool) -> Void
  ) {
    self.timeLimit = timeLimit
    self.rest = rest
    self.onChange = onChange
  }

  /// Whether calls currently fail immediately because an earlier one timed out.
  public var areOff: Bool { state.withLock { $0.areOff } }

  /// Runs `body`, which may block indefinitely, and returns its result.
  /// - Returns: nil if this call or a recent one timed out. `body` may then still be running, or
  ///   may never have started.
  public func run<Outcome: Sendable>(_ body: @escaping @Sendable () -> Outcome) -> Outcome? {
    let thread = state.withLock { state -> DispatchQueue? in
      guard !state.areOff else { return nil }
      return state.idle.popLast() ?? DispatchQueue(label: "p2pnfs.TimedBlockingCalls")
    }
    guard let thread else { return nil }
    let call = Call<Outcome>()
    let began = ContinuousClock.now
    thread.async {
      let outcome = body()
      let isAwaited = call.reply.withLock { reply in
        guard case .awaited = reply else { return false }
        reply = .given(outcome)
        return true
      }
      call.end.signal()
      self.ended(on: thread, late: isAwaited ? nil : ContinuousClock.now - began - self.timeLimit)
    }
    _ = call.end.wait(timeout: .now() + timeLimit / .seconds(1))
    return call.reply.withLock { reply in
      if case .given(let outcome) = reply { return outcome }
      reply = .abandoned
      abandoned()
      return nil
    }
  }

  private func abandoned() {
    let isFirst = state.withLock { state in
      state.abandoned += 1
      return state.abandoned == 1
    }
    if isFirst { onChange(true) }
  }

  private func ended(on thread: DispatchQueue, late: Duration?) {
    let isBack = state.withLock { state in
      state.idle.append(thread)
      guard let late else { return false }
      state.abandoned -= 1
      state.backoffEnd = ContinuousClock.now + min(late * rest, Self.maxBackoff)
      return state.abandoned == 0
    }
    if isBack { onChange(false) }
  }
}
