import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import Terminal

/// A command that measures, prints its results, and can also write them as JSON.
protocol BenchmarkCommand: AsyncParsableCommand, Sendable {
  associatedtype Results: Encodable & Sendable

  var output: OutputOptions { get }
  /// Ctrl-C cancels the measurement. Results that it returns after that are still printed.
  func measure(_ progress: ProgressLine) async throws -> Results
  /// Returns the lines for standard output.
  func lines(of results: Results) -> [String]
  /// Whether the command exits with status 0. By default, it does.
  func passes(_ results: Results) -> Bool
}

extension BenchmarkCommand {
  func passes(_ results: Results) -> Bool { true }

  func run() async throws {
    try OutputFile.check(output.json)
    let progress: ProgressLine = ProgressLine()
    let results: Results = try await interruptible {
      try await measure(progress)
    } publish: { results in
      progress.clear()
      print(lines(of: results).joined(separator: "\n"))
      try writeJSON(results, to: output.json)
    }
    guard passes(results) else { throw ExitCode(1) }
  }
}

extension BenchmarkCommand where Results == [Metric] {
  func lines(of metrics: [Metric]) -> [String] { Metric.table(metrics) }
}

/// The options that every ``BenchmarkCommand`` has.
struct OutputOptions: ParsableArguments, Sendable {
  @Option(help: "Write the results as JSON to this file.")
  var json: String?
}

extension AsyncParsableCommand {
  /// Runs a benchmark, which Ctrl-C cancels.
  /// - Parameter publish: receives the results, even partial ones that follow Ctrl-C.
  /// - Throws: exit status 130 after Ctrl-C, and otherwise the benchmark's error.
  @discardableResult
  func interruptible<Value: Sendable>(
    _ measure: @escaping @Sendable () async throws -> Value,
    publish: (Value) throws -> Void = { _ in }
  ) async throws -> Value {
    await Network.removeLeftovers()
    let work = Task(operation: measure)
    let interrupt = Interrupt { work.cancel() }
    let result = await work.result
    if case .success(let results) = result { try publish(results) }
    if interrupt.hasFired { throw ExitCode(130) }
    return try result.get()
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
