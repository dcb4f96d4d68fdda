import AdminAPI
import Foundation
import Synchronization

/// Describes this program's daemons after a failure: their problems, their counters and the
/// warnings in their logs.
public enum Postmortem {
  private struct State {
    var isEnabled = false
    /// The latest daemon with each log, until its network is closed.
    var daemons: [String: Daemon] = [:]
    var kept = ""
  }

  private static let state = Mutex(State())

  /// How long a daemon may take to respond. One that was stopped on purpose never does.
  private static let timeoutSeconds = 3.0
  /// How many of its latest warnings are shown for each daemon.
  private static let warningCount = 8
  /// Words in the names of the metrics that count failures and detours.
  private static let troubleWords = [
    "abandoned", "corrupt", "declined", "delay", "drops", "duplicate", "error", "fail", "fallback",
    "limit_hits", "mismatch", "problems", "refused", "relayed", "timeout",
  ]

  /// Retains the daemons that start from now on, so that they outlive an error that unwinds their
  /// owner. Without this call, there is nothing to describe.
  public static func enable() { state.withLock { $0.isEnabled = true } }

  static func watch(_ daemon: Daemon) {
    state.withLock { state in
      if state.isEnabled { state.daemons[daemon.logPath] = daemon }
      state.kept = ""
    }
  }

  static func forget(_ network: Network) {
    state.withLock { $0.daemons = $0.daemons.filter { $0.value.node.network !== network } }
  }

  /// Describes the daemons for the next ``take()``, unless another daemon starts first. Call it
  /// before an error closes their network. It blocks for up to three seconds.
  public static func keep() {
    let text = describeAll()
    state.withLock { if !text.isEmpty { $0.kept = text } }
  }

  /// Returns what ``keep()`` has stored, or else describes the daemons now, which blocks for up to
  /// three seconds. The text is empty if there are no daemons.
  public static func take() -> String {
    let kept = state.withLock { exchange(&$0.kept, with: "") }
    return kept.isEmpty ? describeAll() : kept
  }

  /// Runs tasks outside Swift's cooperative pool, whose only thread may be the one that waits.
  private final class DispatchExecutor: TaskExecutor {
    static let shared = DispatchExecutor()

    func enqueue(_ job: consuming ExecutorJob) {
      let job = UnownedJob(job)
      DispatchQueue.global().async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
  }

  private static func describeAll() -> String {
    let daemons = state.withLock { $0.daemons }.sorted { $0.key < $1.key }.map(\.value)
    let pending = DispatchGroup()
    let reports = daemons.map { daemon in
      let report = Eventual<[String]>()
      pending.enter()
      Task.detached(executorPreference: DispatchExecutor.shared) {
        report.resolve(await ask(daemon))
        pending.leave()
      }
      return report
    }
    _ = pending.wait(timeout: .now() + timeoutSeconds)
    var lines: [String] = []
    for (daemon, report) in zip(daemons, reports) {
      let facts = report.current ?? ["it does not respond"]
      lines.append("--- \(daemon.name) on \(daemon.node.address):")
      lines += (facts + warnings(of: daemon)).map { "  " + $0 }
    }
    return lines.joined(separator: "\n")
  }

  private static func ask(_ daemon: Daemon) async -> [String] {
    if let exit = await daemon.exit(within: .zero) { return ["it has ended: \(exit)"] }
    guard let status = try? await daemon.status() else { return ["it has no status"] }
    let problems = status.problems.map { "problem \($0.kind): \($0.headline)" }
    let series = (try? await daemon.series()) ?? [:]
    let trouble = series.filter { name, _ in
      name.contains("_total") && troubleWords.contains { name.contains($0) }
    }
    return (problems.isEmpty ? ["no problems"] : problems)
      + line("counters", status.counters) + line("bytes by source", status.bytesBySource)
      + line("failures and detours", trouble.compactMapValues { Int(exactly: $0) })
  }

  /// Returns a line with the values other than zero, or none.
  private static func line(_ title: String, _ values: [String: Int]) -> [String] {
    let words = values.filter { $0.value != 0 }.map { "\($0.trimmingPrefix("p2pnfs_"))=\($1)" }
    return words.isEmpty ? [] : [title + ": " + words.sorted().joined(separator: " ")]
  }

  private static func warnings(of daemon: Daemon) -> [String] {
    Log.lines(of: daemon.logPath, from: 0)
      .filter { line in [" warning ", " error ", " critical "].contains { line.contains($0) } }
      .suffix(warningCount).map { "log: " + $0.prefix(400) }
  }
}
