import DequeModule
import NFSClient
import RPC
import Support
import Synchronization

/// Sends a session's large READs and WRITEs on a second connection and in at most half of its
/// slots, so that small calls do not queue behind them.
final class NFSv4BulkLane: Sendable {
  private struct State {
    var connection: RPCConnection?
    var runningCount = 0
    /// Each waiting thread adds at most one window of requests.
    var waiting = Deque<ClientSession.Request>()
  }

  /// How long the first connection carries everything after the second one could not be made.
  private static let retryInterval = Duration.seconds(30)

  private let state = Mutex(State())
  /// It is locked during an attempt to connect.
  private let nextAttempt = Mutex(Instant.zero)

  var connection: RPCConnection? { state.withLock { $0.connection } }

  func close() { state.withLock { $0.connection.take() }?.close() }

  /// Sends a request, whose completion must call `finish`. It may block in order to connect.
  func submit(_ request: ClientSession.Request, in session: NFSv4Session) {
    nextAttempt.withLock { next in
      guard connection?.channel.isActive != true, MonotonicClock.now() >= next else { return }
      let new = try? session.openBeside()
      state.withLock { $0.connection = new }
      if new == nil { next = MonotonicClock.now() + Self.retryInterval }
      if session.isShutDown { close() }
    }
    state.withLock { $0.waiting.append(request) }
    sendWaiting(in: session)
  }

  func finish(in session: NFSv4Session) {
    let hasMore = state.withLock { state in
      state.runningCount -= 1
      return !state.waiting.isEmpty
    }
    // Without a session, a request completes within `submit`, which must not nest without bound.
    if hasMore { session.options.group.any().execute { self.sendWaiting(in: session) } }
  }

  private func sendWaiting(in session: NFSv4Session) {
    let limit = max(1, session.slots.slotLimit / 2)
    func next() -> ClientSession.Request? {
      state.withLock { state in
        guard state.runningCount < limit, var request = state.waiting.popFirst() else { return nil }
        state.runningCount += 1
        request.carrier = state.connection
        return request
      }
    }
    while let request = next() { session.slots.submit(request) }
  }
}
