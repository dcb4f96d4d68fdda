import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab

extension AsyncParsableCommand {
  /// Runs a benchmark, which Ctrl-C cancels.
  /// - Parameter publish: receives the results, even partial ones that follow Ctrl-C.
  /// - Throws: exit status 130 after Ctrl-C, and otherwise the benchmark's error.
  @discardableResult
  func interruptible<Results: Sendable>(
    _ measure: @escaping @Sendable () async throws -> Results,
    publish: (Results) throws -> Void = { _ in }
  ) async throws -> Results {
    await Network.removeLeftovers()
    let work = Task(operation: measure)
    let interrupt = Interrupt { work.cancel() }
    let result = await work.result
    if case .success(let results) = result { try publish(results) }
    if interrupt.hasFired { throw ExitCode(130) }
    return try result.get()
  }

  /// Runs a benchmark and prints its results as a table.
  /// - Parameter json: a file to which the results are also written.
  @discardableResult
  func report(
    json: String?, _ measure: @escaping @Sendable () async throws -> [Metric]
  ) async throws -> [Metric] {
    try OutputFile.check(json)
    return try await interruptible(measure) { metrics in
      print(Metric.table(metrics).joined(separator: "\n"))
      try writeJSON(metrics, to: json)
    }
  }

  /// - Throws: `ValidationError` unless the value of `--other-daemon` is nil or a program.
  func checkOtherDaemon(_ path: String?) throws {
    guard let path, !FileManager.default.isExecutableFile(atPath: path) else { return }
    throw ValidationError("--other-daemon: \(path) is not a program")
  }

  /// Writes results to a file as one line of JSON. Does nothing if `path` is nil.
  func writeJSON(_ results: some Encodable, to path: String?) throws {
    guard let path else { return }
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    try (encoder.encode(results) + Data("\n".utf8)).write(to: URL(filePath: path))
  }
}
