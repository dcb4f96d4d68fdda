import ArgumentParser
import Foundation
import Terminal

/// The results of a ``LocalPlan``.
struct Report: Encodable, Sendable {
  /// The operating system and release of the clients, unless they run in user space.
  var client: String?
  /// The same for the ``KernelServer``, if it ran.
  var kernelServer: String?
  /// The round-trip time that ping measured for each pair of machines, if the links are delayed.
  var pingMilliseconds: [Double]?
  let hasSHAInstructions: Bool? = (try? String(contentsOfFile: "/proc/cpuinfo", encoding: .utf8))?
    .split(whereSeparator: \.isWhitespace).contains { $0 == "sha_ni" || $0 == "sha2" }
  var runs: [Run] = []
  /// The servers at which a workload did not run or gave wrong output.
  var failures: [String] = []
  /// The packets of the last series, if they were captured. The next capture replaces the file.
  var capturePath: String?

  /// The conditions of the runs, and the failures.
  var notes: [String] {
    var notes: [String] = [
      "Clients: \(client ?? "in user space"). "
        + "SHA instructions: \(hasSHAInstructions.map { $0 ? "yes" : "no" } ?? "unknown")."
    ]
    if let times = pingMilliseconds?.map({ Text.fixed($0, digits: 3) }) {
      notes.append("Ping between each pair of machines: \(times.joined(separator: ", ")) ms.")
    }
    if let kernelServer { notes.append(KernelServer.note(on: kernelServer)) }
    return notes + failures.map { "FAILED: " + $0 }
  }
}

/// A command that gives workloads to a ``LocalPlan``, and prints tables of the runs.
protocol Preset: BenchmarkCommand where Results == Report {
  /// Returns the lines of each table for the runs of one job.
  func tables(of runs: [Run]) -> [[String]]
}

extension Preset {
  func lines(of report: Report) -> [String] {
    report.runs.grouped(by: \.job).flatMap(tables).flatMap { $0 + [""] } + report.notes
  }

  func passes(_ report: Report) -> Bool { report.failures.isEmpty }

  /// - Throws: `ValidationError` unless all values of `--modes` are allowed.
  func checkModes(_ modes: [Mode], among allowed: [Mode]) throws {
    guard !modes.allSatisfy(allowed.contains) else { return }
    throw ValidationError("--modes: choose from \(allowed.map(\.rawValue).joined(separator: ", "))")
  }

  /// - Throws: `ValidationError` if a stage would not find the caches that its name promises.
  func checkStages(_ stages: [Stage]) throws {
    guard stages.contains(.first) || !stages.contains(.again) && !stages.contains(.cold),
      stages.contains(.cold) || !stages.contains(.warm)
    else { throw ValidationError("--stages: again and cold need first, and warm needs cold") }
  }
}
