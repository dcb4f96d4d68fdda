import Dispatch
import Support
import Synchronization
import Telemetry

/// Keeps track of whether a server's keytab is usable, and reports why it is not. Thread-safe.
///
/// The file is read every few seconds. The KDC is asked only about a new or faulty key, for
/// ``watchKDC()``, and after a ticket was refused. A refused ticket alone proves nothing, because
/// any host can send one.
public final class KeytabMonitor: Sendable {
  private static let interval = Duration.seconds(3)
  /// The minimum time between two queries to DNS, or to the KDC about the same key.
  private static let queryInterval = Duration.seconds(60)
  /// How often ``watchKDC()`` asks the KDC. Each query is a login in its log.
  private static let watchInterval = Duration.seconds(15)
  /// How long the KDC may take. The library tries a further KDC of the realm every second.
  private static let replyTimeout = Duration.seconds(5)

  private struct State {
    var isRequired = false
    /// The result of the last check; nil before the first.
    var outcome: Result<Void, Problem>?
    var isChecking = false
    var checked: Instant?
    var host: (address: String, name: String?, at: Instant)?
    /// The key that the KDC was last asked about, and the fault that it revealed.
    var tested: (key: Keytab.Entry, fault: Problem?)?
    var needsRetest = false
    var nextRetest = Instant.zero
    var retestInterval = KeytabMonitor.queryInterval
    /// When the KDC last replied, if it accepted the key then.
    var accepted: Instant?
    /// When the first query after its last reply was sent.
    var unanswered: Instant?
    var isWatching = false
  }

  public let keytab: Keytab
  private let problems: ProblemTracker
  private let state = Mutex(State())
  private let queue = DispatchQueue(label: "p2pnfs.Keytab")

  public init(_ keytab: Keytab, problems: ProblemTracker) {
    (self.keytab, self.problems) = (keytab, problems)
  }

  /// Whether an export uses Kerberos. Until then, the keytab is read once and nothing is reported.
  public var isRequired: Bool {
    get { state.withLock { $0.isRequired } }
    set { state.withLock { $0.isRequired = newValue } }
  }

  /// Whether the last check found a key for this server, and no fault with it.
  public var isUsable: Bool { state.withLock { (try? $0.outcome?.get()) != nil } }

  /// Why the keytab is not usable.
  public var fault: Problem? {
    if case .failure(let fault) = state.withLock({ $0.outcome }) { fault } else { nil }
  }

  /// Schedules a test of the key at the KDC, because a ticket was refused.
  public func scheduleRetest() { state.withLock { $0.needsRetest = true } }

  /// Keeps testing the key, and reports a KDC that stops replying. Call it about once a second.
  /// - Returns: whether the KDC is down. It is false if the KDC has never accepted the key, because
  ///   a server does not need to reach it.
  public func watchKDC() -> Bool {
    let now = MonotonicClock.now()
    let principal = state.withLock { state -> String? in
      state.isWatching = true
      guard state.isRequired, state.accepted != nil, let since = state.unanswered,
        now - since >= Self.replyTimeout
      else { return nil }
      return state.tested?.key.principal
    }
    guard let realm = principal?.split(separator: "@").last else { return false }
    problems.report(Problem(.kerberosKDCUnreachable, subject: String(realm)), for: Self.interval)
    return true
  }

  /// Starts a check in the background if one is due. Call it about once a second.
  /// - Parameter address: the address by which clients find a peer; nil keeps the previous one. An
  ///   MDS has none, because its clients use the name in their mount command.
  public func tick(address: @autoclosure () -> String? = nil) {
    let now = MonotonicClock.now()
    let isDue = state.withLock { state in
      guard !state.isChecking,
        state.checked.map({ state.isRequired && now - $0 >= Self.interval }) ?? true
      else { return false }
      (state.isChecking, state.checked) = (true, now)
      return true
    }
    guard isDue else { return }
    queue.async { [self, address = address()] in
      do throws(Problem) {
        try check(address: address, now: now)
      } catch {
        state.withLock { ($0.outcome, $0.unanswered) = (.failure(error), nil) }
        if isRequired { problems.report(error, for: Problem.recurrence) }
      }
      state.withLock { $0.isChecking = false }
    }
  }

  private func check(address: String?, now: Instant) throws(Problem) {
    let address = address ?? state.withLock { $0.host?.address }
    let key = try keytab.serviceKey(host: address.flatMap { isRequired ? name(of: $0, now) : nil })
    let needsTest = state.withLock { state in
      // A new key is usable until it is tested, because the test is slow while the KDC is down.
      if state.tested?.key != key { (state.tested, state.outcome) = (nil, .success(())) }
      guard let tested = state.tested else { return state.isRequired }
      if state.isWatching, let last = state.accepted, now - last >= Self.watchInterval {
        return true
      }
      // A fault can end by itself: the clock is corrected, or the key reaches a replica of the KDC.
      guard state.needsRetest || tested.fault != nil, now >= state.nextRetest else { return false }
      (state.needsRetest, state.nextRetest) = (false, now + Self.queryInterval)
      return true
    }
    if needsTest {
      state.withLock { $0.unanswered = $0.unanswered ?? now }
      let verdict = keytab.verify(key)
      state.withLock { state in
        switch verdict {
        case .current:
          (state.tested, state.retestInterval) = ((key, nil), Self.queryInterval)
          (state.accepted, state.unanswered) = (now, nil)
        case .unreachable: state.tested = (key, state.tested?.fault)
        case .unknown: (state.tested, state.accepted) = ((key, state.tested?.fault), nil)
        case .faulty(let fault):
          state.accepted = nil
          // Frequent logins with a stale key could make the KDC lock the principal.
          (state.tested, state.nextRetest) = ((key, fault), now + state.retestInterval)
          state.retestInterval = min(state.retestInterval * 2, .seconds(1800))
        }
      }
    }
    if let fault = state.withLock({ $0.tested?.fault }) { throw fault }
    state.withLock { $0.outcome = .success(()) }
  }

  /// A missing name does not make the keytab unusable, because clients may use another resolver.
  private func name(of address: String, _ now: Instant) -> String? {
    var host = state.withLock { $0.host }
    if host.map({ $0.address != address || now - $0.at >= Self.queryInterval }) ?? true {
      host = (address, Keytab.hostName(of: address), now)
      state.withLock { $0.host = host }
    }
    if host?.name == nil {
      problems.report(Problem(.kerberosNoReverseDNS, subject: address), for: Problem.recurrence)
    }
    return host?.name
  }
}
