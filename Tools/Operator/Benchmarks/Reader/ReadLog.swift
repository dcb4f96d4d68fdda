import NIOCore
import Synchronization

/// Statistics of a reader's READs, updated as they complete.
final class ReadLog: Sendable {
  struct State: Sendable {
    var byteCount = 0
    var fileCount = 0
    var latency = LatencyHistogram()
    var longestSilence = TimeAmount.zero
    var readsInFlight = 0
    /// The time of the last reply, or of the request that ended an idle period.
    var lastEvent = NIODeadline.uptimeNanoseconds(0)
    var fileSeconds: [Double] = []
  }

  private let state: Mutex<State>

  init(fileCount: Int) {
    var first = State()
    first.fileSeconds = Array(repeating: 0, count: fileCount)
    state = Mutex(first)
  }

  /// A snapshot of the statistics.
  var current: State { state.withLock { $0 } }

  func began(at now: NIODeadline) {
    state.withLock { state in
      if state.readsInFlight == 0 { state.lastEvent = now }
      state.readsInFlight += 1
    }
  }

  /// Records a short reply to a READ that is not complete yet.
  func recordPartialReply(at now: NIODeadline) {
    state.withLock { $0.recordReply(now) }
  }

  func ended(byteCount: Int, began: NIODeadline, at now: NIODeadline) {
    state.withLock { state in
      state.recordReply(now)
      state.readsInFlight -= 1
      state.byteCount += byteCount
      state.latency.record(.nanoseconds((now - began).nanoseconds))
    }
  }

  func closed(file: Int, seconds: Double) {
    state.withLock { state in
      state.fileCount += 1
      if state.fileSeconds.indices.contains(file) { state.fileSeconds[file] = seconds }
    }
  }
}

extension ReadLog.State {
  fileprivate mutating func recordReply(_ now: NIODeadline) {
    longestSilence = max(longestSilence, now - lastEvent)
    lastEvent = now
  }
}
