import Logging
import Support
import Synchronization
import Telemetry
import Testing

private final class Environment: Sendable {
  let now = Mutex(Instant.zero)
  let lines = Mutex<[String]>([])
}

private struct Recorder: LogHandler {
  let environment: Environment
  var logLevel = Logger.Level.notice
  var metadata: Logger.Metadata = [:]

  subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  func log(event: LogEvent) { environment.lines.withLock { $0.append("\(event.message)") } }
}

extension Problem.Kind {
  fileprivate static let full = Self("full", summary: "the disk is full", remedy: "free space")
  fileprivate static let down = Self("down", summary: "the link is down", remedy: "check it")
}

@Suite struct ProblemTrackerTests {
  private let environment = Environment()
  private let tracker: ProblemTracker
  private var lines: [String] { environment.lines.withLock { $0 } }

  init() {
    tracker = ProblemTracker(
      logger: Logger(label: "test") { [environment] _ in Recorder(environment: environment) },
      now: { [environment] in environment.now.withLock { $0 } })
  }

  @Test("resolving one cause leaves another that has the same name and subject")
  func sharedCode() {
    let jobs = Problem.Kind(.stateNotSaved, summary: "jobs")
    let locks = Problem.Kind(.stateNotSaved, summary: "locks")
    for kind in [jobs, locks] { tracker.report(Problem(kind, subject: "/a")) }
    #expect(tracker.active.map(\.summary) == ["jobs", "locks"])
    #expect(tracker.counts == ["state_not_saved": 2])
    tracker.resolve(locks, subject: "/a")
    tracker.resolve(locks)
    #expect(tracker.active.map(\.summary) == ["jobs"])
  }

  @Test("a repeated problem is counted every time but listed and logged once")
  func repeated() {
    for number in 1...3 { tracker.report(Problem(.full, subject: "/a", detail: "try \(number)")) }
    #expect(tracker.active.map(\.description) == ["the disk is full (/a: try 3); free space"])
    #expect(tracker.counts == ["full": 3])
    #expect(lines == ["the disk is full; free space"])
  }

  @Test("a problem leaves the list when it expires or is resolved")
  func ending() {
    tracker.report(Problem(.full, subject: "/a"), for: .seconds(10))
    tracker.report(Problem(.full, subject: "/b"), for: .seconds(20))
    environment.now.withLock { $0 = .seconds(10) }
    #expect(tracker.active.map(\.subject) == ["/b"])
    tracker.resolve(.full, subject: "/b")
    #expect(tracker.active.isEmpty && lines.last == "problem resolved")
  }

  @Test("a flood of one kind is bounded and does not hide another kind")
  func flood() {
    tracker.report(Problem(.down, subject: "eth0"))
    for number in 0..<10_000 { tracker.report(Problem(.full, subject: "/\(number)")) }
    #expect(tracker.active.count == 1 + ProblemTracker.subjectLimit)
    #expect(tracker.active.first?.kind == "down" && lines.count == 11)
  }

  @Test("text from the network cannot add lines or grow without bound")
  func hostileText() {
    let problem = Problem(.full, subject: "a\nb", detail: String(repeating: "x", count: 9999))
    #expect(problem.subject == "a?b" && problem.detail.count == Problem.textLimitBytes)
  }
}
