import AdminAPI
import AdminServer
import Placement
import Support

/// Support for the tuning tools: policy overrides, decision samples and link capacity.
extension BlockExchange {
  /// Applies `policy` on top of the configuration file. Passing nil removes the override.
  package func run(_ policy: Policy?) {
    var settings = fileSettings
    policy?.apply(to: &settings)
    state.withLock { state in
      state.exchange.settings = settings
      state.policy = policy
    }
  }

  /// The policy that overrides the configuration file, if any.
  package var policy: Policy? { state.withLock { $0.policy } }

  /// Returns the periods since the last call in which uploads were slow.
  package func takeSlowUploads() -> [SlowUpload] {
    state.withLock { $0.exchange.takeSlowUploads() }
  }

  /// Returns the latest tracker decisions that this peer has made since the last call.
  package func takeDecisions() -> [DecisionDocument] {
    let now = MonotonicClock.now()
    return state.withLock { state in
      state.exchange.takeDecisions().suffix(DecisionDocument.reportLimit).map {
        DecisionDocument($0, now: now)
      }
    }
  }

  /// The highest measured throughput of this peer's link, or nil if not measured yet.
  package var capacityBytesPerSecond: Int? {
    let capacity = state.withLock { state in
      let neighborhood = state.exchange.neighborhood
      return neighborhood.members[neighborhood.local]?.capacityBytesPerSecond ?? 0
    }
    return capacity >= 1 && capacity < 1e15 ? Int(capacity) : nil
  }
}
