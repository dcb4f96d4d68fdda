import Dispatch
import Support
import Synchronization
import Telemetry

/// Keeps track of whether a server's keytab is usable, and reports why it is not. Thread-safe.
///
/// The file is read every few seconds. A key is tested at the KDC when it is new or faulty, after a
/// ticket was refused, and once an hour. A refused ticket alone does not make the keytab unusable,
/// because any host can send one.
public final class KeytabMonitor: Sendable {
  private static let interval = Duration.seconds(3)
  /// The minimum time between two queries to the KDC about the same key, unless a clock is wrong.
  private static let queryInterval = Duration.seconds(60)
  /// How often a key is tested without a reason. Each test is a login in the KDC's audit log.
  private static let testInterval = Duration.seconds(3600)
  /// How often the KDC's availability, a peer's known name and a wrong clock are checked again.
  private static let watchInterval = Duration.seconds(15)
  /// How long the KDC may take. The library tries a further KDC of the realm every second.
  private static let replyTimeout = Duration.seconds(5)

  /// What is known about the newest key.
  private struct Test {
    let key: Keytab.Entry
    /// The fault that the KDC has revealed.
    var fault: Problem?
    /// Whether the KDC accepted the key in the last test.
    var isAccepted = false
    /// Why a ticket suggests that the key is stale. Only the KDC can refute that.
    var suspicion: String?
    var due = Instant.zero
    /// The earliest time at which a refused ticket causes a test.
    var nextRetest = Instant.zero
    var retestInterval = KeytabMonitor.queryInterval

    mutating func record(_ verdict: Keytab.KeyStatus, now: Instant) {
      isAccepted = false
      due = now + KeytabMonitor.testInterval
      switch verdict {
      case .current: self = Test(key: key, isAccepted: true, due: due, nextRetest: nextRetest)
      case .unreachable: due = now + KeytabMonitor.queryInterval
      case .unknown: break
      case .faulty(let problem) where problem.isCaused(by: .kerberosClockSkew):
        fault = problem
        due = now + KeytabMonitor.watchInterval
      case .faulty(let problem):
        // The fault ends by itself when the key reaches a replica of the KDC. But frequent logins
        // with a stale key could make the KDC lock the principal.
        fault = problem
        due = now + retestInterval
        nextRetest = due
        retestInterval = min(retestInterval * 2, .seconds(1800))
      }
    }
  }

  private struct State {
    var isRequired = false
    /// The result of the last check; nil before the first.
    var outcome: Result<Void, Problem>?
    var isChecking = false
    var checked: Instant?
    var host: (address: String, name: String?, at: Instant)?
    var test: Test?
    var needsRetest = false
    /// The principal that the KDC last accepted, and when the KDC last replied.
    var kdc: (account: String, replied: Instant)?
    /// When the first query after its last reply was sent.
    var unanswered: Instant?
    var isWatching = false
  }

  public let keytab: Keytab
  private let problems: ProblemTracker
  private let state = Mutex(State())
  private let queue = DispatchQueue(label: "p2pnfs.Keytab")

  public init(_ keytab: Keytab, problems: ProblemTracker) {
    self.keytab = keytab
    self.problems = problems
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
  public func scheduleRetest(after error: GSSError) {
    let isSuspect =
      error.cause?.name == Problem.Kind.kerberosKeyStale.name && !error.isTicketOutdated
    state.withLock { state in
      state.needsRetest = true
      if isSuspect { state.test?.suspicion = error.description }
    }
  }

  /// Reports a KDC that stops replying. Call it about once a second.
  /// - Returns: whether the KDC is down. It is false if the KDC has never accepted the key, because
  ///   a server does not need to reach it.
  public func watchKDC() -> Bool {
    let now = MonotonicClock.now()
    let principal = state.withLock { state -> String? in
      state.isWatching = true
      guard state.isRequired, let since = state.unanswered,
        now - since >= Self.replyTimeout
      else { return nil }
      return state.kdc?.account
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
      state.isChecking = true
      state.checked = now
      return true
    }
    guard isDue else {
      // A check can wait for the KDC for longer than a problem stays listed.
      if state.withLock({ $0.isChecking }) { report() }
      return
    }
    queue.async { [self, address = address()] in
      probeKDC(now: now)
      do throws(Problem) {
        try check(address: address, now: now)
      } catch {
        state.withLock { $0.outcome = .failure(error) }
      }
      report()
      state.withLock { $0.isChecking = false }
    }
  }

  private func report() {
    let suspicion = state.withLock { $0.test?.isAccepted == false ? $0.test?.suspicion : nil }
    let subject = keytab.path ?? "the default keytab"
    let problem =
      fault ?? suspicion.map { Problem(.kerberosKeyStale, subject: subject, detail: $0) }
    if let problem, isRequired { problems.report(problem, for: Problem.recurrence) }
  }

  private func probeKDC(now: Instant) {
    let account = state.withLock { state -> String? in
      guard state.isWatching, let kdc = state.kdc,
        state.unanswered != nil || now - kdc.replied >= Self.watchInterval
      else { return nil }
      state.unanswered = state.unanswered ?? now
      return kdc.account
    }
    guard let account, keytab.reachesKDC(as: account) else { return }
    state.withLock { state in
      state.kdc?.replied = now
      state.unanswered = nil
    }
  }

  private func check(address: String?, now: Instant) throws(Problem) {
    let address = state.withLock { $0.isRequired ? address ?? $0.host?.address : nil }
    let host = address.flatMap { name(of: $0, now) }
    let key = try keytab.serviceKey(host: host)
    if let address, host == nil { throw Problem(.kerberosNoReverseDNS, subject: address) }
    let needsTest = state.withLock { state in
      // A new key is usable until it is tested, because the test is slow while the KDC is down.
      if state.test?.key != key {
        state.test = Test(key: key)
        state.outcome = .success(())
      }
      guard state.isRequired, let test = state.test else { return false }
      guard state.needsRetest, now >= test.nextRetest else { return now >= test.due }
      state.needsRetest = false
      state.test?.nextRetest = now + Self.queryInterval
      return true
    }
    if needsTest {
      state.withLock { $0.unanswered = $0.unanswered ?? now }
      let verdict = keytab.verify(key)
      let account = keytab.account(of: key)
      state.withLock { state in
        state.test?.record(verdict, now: now)
        if case .unreachable = verdict { return }
        state.unanswered = nil
        if case .current = verdict { state.kdc = (account, now) }
      }
    }
    if let fault = state.withLock({ $0.test?.fault }) { throw fault }
    state.withLock { $0.outcome = .success(()) }
  }

  /// Returns the name under which clients ask for this peer's ticket.
  private func name(of address: String, _ now: Instant) -> String? {
    let known = state.withLock { $0.host?.address == address ? $0.host : nil }
    if let known, let name = known.name, now - known.at < Self.watchInterval { return name }
    let name = Keytab.hostName(of: address, duringOutage: known?.name)
    state.withLock { $0.host = (address, name, now) }
    return name
  }
}
