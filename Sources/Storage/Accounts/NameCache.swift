import DequeModule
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
    /// The maximum number of running lookups. Fewer than that can hang without delaying others.
    var threads = 4
    /// The age at which the use of a result has it looked up again. A shorter time applies changes
    /// of membership sooner and puts more load on the name service.
    var refresh = Duration.seconds(30)
    /// How long a result is used.
    var lifetime = Duration.seconds(60)
    /// The time between a failure and the next attempt.
    var retry = Duration.seconds(5)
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
    let era: Int
  }

  private struct Pending {
    let start: Instant
    /// When the oldest queued lookup started. If all threads hang, requests do not wait.
    let queueStart: Instant
    let completion = DispatchGroup()
    var era: Int
  }

  private struct State {
    var entries: BoundedCache<Key, Entry>
    var pending: [Key: Pending] = [:]
    /// The pending lookups that wait for a thread.
    var queued = Deque<Key>()
    /// Counts the invalidations. The result of a lookup from an earlier era is not kept.
    var era = 0
  }

  private let state: Mutex<State>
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

  /// Forgets all results.
  /// - Parameter grace: how long to block while they are looked up again. Until then requests get
  ///   the previous results, so that they need not wait.
  func invalidate(after grace: Duration = .zero) {
    let now = now()
    let (era, lookups) = state.withLock { state in
      state.era += 1
      let keys = grace > .zero ? state.entries.map(\.key) : []
      return (
        state.era, keys.compactMap { state.pending[$0] ?? startLookup(of: $0, at: now, &state) }
      )
    }
    let deadline = DispatchTime.now() + grace / .seconds(1)
    for lookup in lookups { _ = lookup.completion.wait(timeout: deadline) }
    state.withLock { $0.entries.removeAll { $0.value.era < era } }
  }

  func expire(unusedFor age: Duration) {
    let now = now()
    state.withLock { $0.entries.expire(unusedFor: age, now: now) }
  }

  /// - Returns: nil if the name service fails.
  /// - Throws: NFS4ERR_DELAY while the lookup is in progress.
  func value(for key: Key) throws(Nfsstat4) -> Value? {
    let now = now()
    let (cached, pending) = state.withLock { state -> (Entry?, Pending?) in
      let entry = state.entries.use(key).flatMap { now < $0.expiry ? $0 : nil }
      if let entry, now < entry.refresh { return (entry, nil) }
      return (entry, state.pending[key] ?? startLookup(of: key, at: now, &state))
    }
    let isOverdue = pending.map { now - $0.start >= limits.timeout } ?? (cached == nil)
    if isOverdue { report(key, "the name service does not respond") }
    guard cached == nil, !isOverdue, let pending else { return cached?.value }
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
    let oldest = state.queued.first.flatMap { state.pending[$0]?.start }
    let pending = Pending(start: start, queueStart: oldest ?? start, era: state.era)
    pending.completion.enter()
    state.pending[key] = pending
    guard state.pending.count <= limits.threads else {
      state.queued.append(key)
      return pending
    }
    DispatchQueue(label: "p2pnfs.NameCache").async {
      var next: Key? = key
      while let key = next { next = self.finishLookup(of: key, self.lookup(key)) }
    }
    return pending
  }

  /// - Returns: the next key for this thread to look up.
  private func finishLookup(of key: Key, _ value: Value?) -> Key? {
    let now = now()
    if value == nil {
      report(key, "the name service returned an error")
    } else {
      problems.resolve(failure, subject: subject(key))
    }
    return state.withLock { state in
      let era = state.era
      guard state.pending[key]?.era == era else {
        state.pending[key]?.era = era
        return key
      }
      state.pending.removeValue(forKey: key)?.completion.leave()
      let retry = now + limits.retry
      if let value {
        state.entries[key] = Entry(
          value: value, refresh: now + limits.refresh, expiry: now + limits.lifetime, era: era)
      } else if let previous = state.entries[key], previous.value != nil, now < previous.expiry,
        previous.era == era
      {
        state.entries[key]?.refresh = retry
      } else {
        state.entries[key] = Entry(
          value: nil, refresh: retry, expiry: now + limits.failureLifetime, era: era)
      }
      return state.queued.popFirst()
    }
  }

  private func report(_ key: Key, _ detail: String) {
    problems.report(Problem(failure, subject: subject(key), detail: detail), for: .seconds(60))
  }
}
