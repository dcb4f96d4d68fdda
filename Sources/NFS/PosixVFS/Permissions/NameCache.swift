import Dispatch
import NFSv4
import NIOPosix
import Support
import Synchronization
import Telemetry

/// The cached results of one kind of lookup in this host's name service.
///
/// A name service such as LDAP can be slow or hang, so lookups run on threads of their own. Event
/// loops never wait for one. Other threads wait briefly; after that the client is told to retry.
final class NameCache<Key: Hashable & Sendable, Value: Sendable>: Sendable {
  /// Returns nil if the lookup failed. May block.
  typealias Lookup = @Sendable (Key) -> Value?

  struct Limits: Sendable {
    /// The maximum number of cached results. The least recently used one is evicted.
    var entries = 16_384
    /// The maximum number of lookups that are queued or running.
    var pending = 1024
    /// How long a result is used. A shorter time applies changes of membership sooner and puts more
    /// load on the name service. A result that is used in the second half is refreshed early.
    var lifetime = Duration.seconds(60)
    /// How long a failure is cached.
    var failureLifetime = Duration.seconds(5)
    /// How long after the start of a lookup a request may still block its thread.
    var wait = Duration.seconds(1)
    /// How long requests fail with NFS4ERR_DELAY. After that the lookup counts as failed.
    var timeout = Duration.seconds(10)
  }

  private struct Entry {
    var value: Value?
    var refresh: Instant
    var expiry: Instant
  }

  private struct Pending {
    let start: Instant
    let queue: Int
    /// When the oldest lookup on the same queue started. If it hangs, requests do not wait.
    let queueStart: Instant
    let completion = DispatchGroup()
  }

  private struct State {
    var entries: BoundedCache<Key, Entry>
    var pending: [Key: Pending] = [:]
  }

  private let state: Mutex<State>
  private let queues = (0..<4).map { _ in DispatchQueue(label: "p2pnfs.NameCache") }
  private let limits: Limits
  private let failure: Problem.Kind
  private let subject: @Sendable (Key) -> String
  private let problems: ProblemTracker
  private let lookup: Lookup
  private let now: @Sendable () -> Instant

  /// - Parameters:
  ///   - failure: the problem that a failed lookup is reported as.
  ///   - subject: describes a key in that problem.
  init(
    limits: Limits = Limits(), problems: ProblemTracker, failure: Problem.Kind,
    now: @escaping @Sendable () -> Instant = MonotonicClock.now,
    subject: @escaping @Sendable (Key) -> String, lookup: @escaping Lookup
  ) {
    state = Mutex(State(entries: BoundedCache(capacity: limits.entries)))
    self.limits = limits
    self.problems = problems
    self.failure = failure
    self.now = now
    self.subject = subject
    self.lookup = lookup
  }

  /// The number of cached results.
  var count: Int { state.withLock { $0.entries.count } }
  var pendingCount: Int { state.withLock { $0.pending.count } }

  func invalidate() { state.withLock { $0.entries.removeAll() } }

  /// - Returns: nil if the name service fails.
  /// - Throws: NFS4ERR_DELAY while the lookup is in progress.
  func value(for key: Key) throws(Nfsstat4) -> Value? {
    let now = now()
    let (cached, pending) = state.withLock { state -> (Entry?, Pending?) in
      let entry = state.entries.use(key).flatMap { now < $0.expiry ? $0 : nil }
      if let entry, now < entry.refresh { return (entry, nil) }
      return (entry, state.pending[key] ?? startLookup(of: key, at: now, &state))
    }
    if let cached { return cached.value }
    guard let pending, now - pending.start < limits.timeout else {
      report(key, "the name service does not respond")
      return nil
    }
    guard MultiThreadedEventLoopGroup.currentEventLoop == nil else { throw .NFS4ERR_DELAY }
    let wait = max(.zero, pending.queueStart + limits.wait - now)
    guard pending.completion.wait(timeout: .now() + wait / .seconds(1)) == .success,
      let entry = state.withLock({ $0.entries[key] })
    else { throw .NFS4ERR_DELAY }
    return entry.value
  }

  /// - Returns: nil if too many lookups are pending.
  private func startLookup(of key: Key, at start: Instant, _ state: inout State) -> Pending? {
    guard state.pending.count < limits.pending else { return nil }
    let queue = Int(key.hashValue.magnitude % UInt(queues.count))
    let oldest = state.pending.values.lazy.filter { $0.queue == queue }.map(\.start).min()
    let pending = Pending(start: start, queue: queue, queueStart: oldest ?? start)
    state.pending[key] = pending
    queues[queue].async(group: pending.completion) { self.finishLookup(of: key, self.lookup(key)) }
    return pending
  }

  private func finishLookup(of key: Key, _ value: Value?) {
    let now = now()
    if value == nil {
      report(key, "the name service returned an error")
    } else {
      problems.resolve(failure, subject: subject(key))
    }
    state.withLock { state in
      state.pending[key] = nil
      let retry = now + limits.failureLifetime
      if let value {
        state.entries[key] = Entry(
          value: value, refresh: now + limits.lifetime / 2, expiry: now + limits.lifetime)
      } else if let previous = state.entries[key], now < previous.expiry {
        state.entries[key]?.refresh = retry
      } else {
        state.entries[key] = Entry(value: nil, refresh: retry, expiry: retry)
      }
    }
  }

  private func report(_ key: Key, _ detail: String) {
    problems.report(Problem(failure, subject: subject(key), detail: detail))
  }
}
