import Logging
import Support
import Synchronization

/// Logs, counts and lists the problems of one daemon. Safe to call from any thread.
///
/// A problem stays listed until it is resolved or has not been reported again within its lifetime.
/// Remote hosts can cause reports at any rate, so both the list and the log output are bounded for
/// each kind. A flood of one kind therefore never hides another.
public final class ProblemTracker: Sendable {
  /// The maximum number of subjects listed for one kind. The most recently reported are kept.
  public static let subjectLimit = 32
  /// The interval at which a persistent problem is logged again.
  static let repeatInterval = Duration.seconds(300)
  /// The maximum number of log lines for one kind in a minute.
  static let linesPerMinute = 10

  private struct Entry {
    var problem: Problem
    var expiry: Instant
    var logged: Instant?
  }

  private struct KindState {
    var entries = BoundedCache<String, Entry>(capacity: ProblemTracker.subjectLimit)
    var count = 0
    var minuteStart = Instant.zero
    var linesInMinute = 0

    /// Uses up one of this minute's log lines, if any is left.
    mutating func takeLine(now: Instant) -> Bool {
      if now - minuteStart >= .seconds(60) {
        minuteStart = now
        linesInMinute = 0
      }
      guard linesInMinute < ProblemTracker.linesPerMinute else { return false }
      linesInMinute += 1
      return true
    }
  }

  private let kinds = Mutex<[Problem.Kind: KindState]>([:])
  /// The daemon's logger.
  public let logger: Logger
  private let now: @Sendable () -> Instant

  /// Creates a tracker without problems.
  /// - Parameter now: a monotonic clock; by default the system's.
  public init(logger: Logger, now: (@Sendable () -> Instant)? = nil) {
    let clock = MonotonicClock()
    self.logger = logger
    self.now = now ?? { clock.now }
  }

  /// Counts an occurrence, lists it, and logs it unless it was logged recently.
  /// - Parameter lifetime: how long the problem stays listed if it is not reported again.
  public func report(_ problem: Problem, for lifetime: Duration = .seconds(300)) {
    let now = now()
    let key = Problem.Kind(problem.kind, summary: problem.summary, remedy: problem.remedy)
    let loggedCount: Int? = kinds.withLock { kinds in
      var kind = kinds.removeValue(forKey: key) ?? KindState()
      defer { kinds[key] = kind }
      kind.count += 1
      let logged = kind.entries[problem.subject].flatMap { $0.expiry > now ? $0.logged : nil }
      let isDue = logged.map { now - $0 >= Self.repeatInterval } ?? true
      let logs = isDue && kind.takeLine(now: now)
      kind.entries[problem.subject] = Entry(
        problem: problem, expiry: now + lifetime, logged: logs ? now : logged)
      return logs ? kind.count : nil
    }
    guard let loggedCount else { return }
    var metadata: Logger.Metadata = [
      "problem": "\(problem.kind)", "subject": "\(problem.subject)", "count": "\(loggedCount)",
    ]
    if !problem.detail.isEmpty { metadata["detail"] = "\(problem.detail)" }
    logger.warning("\(problem.summary); \(problem.remedy)", metadata: metadata)
  }

  /// Removes a problem from the list, and logs that if the problem itself was logged.
  public func resolve(_ kind: Problem.Kind, subject: String) {
    let subject = Problem(kind, subject: subject).subject
    let entry = kinds.withLock { $0[kind]?.entries.removeValue(forKey: subject) }
    guard let entry, entry.logged != nil, entry.expiry > now() else { return }
    logger.notice(
      "problem resolved", metadata: ["problem": "\(kind.name)", "subject": "\(subject)"])
  }

  /// Removes all problems of a kind from the list, because their cause may have been removed.
  public func resolve(_ kind: Problem.Kind) {
    for problem in active where problem.isCaused(by: kind) {
      resolve(kind, subject: problem.subject)
    }
  }

  /// The current problems, ordered by kind and subject.
  public var active: [Problem] {
    let now = now()
    return kinds.withLock { kinds in
      kinds.values.flatMap { $0.entries.filter { $0.value.expiry > now }.map(\.value.problem) }
    }.sorted { ($0.kind, $0.subject, $0.summary) < ($1.kind, $1.subject, $1.summary) }
  }

  /// The number of reports since the start, by the name of their kind.
  public var counts: [String: Int] {
    kinds.withLock { Dictionary($0.map { ($0.key.name, $0.value.count) }, uniquingKeysWith: +) }
  }
}
