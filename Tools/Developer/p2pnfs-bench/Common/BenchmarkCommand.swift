import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import Terminal

/// A command that measures, prints its results, and can also write them as JSON.
protocol BenchmarkCommand: AsyncParsableCommand, Sendable {
  associatedtype Results: Sendable

  var output: OutputOptions { get }
  /// Ctrl-C cancels the measurement. Results that it returns after that are still printed.
  func measure(_ progress: ProgressLine) async throws -> Results
  /// Returns the lines for standard output.
  func lines(of results: Results) -> [String]
  /// Returns what `--json` writes. By default, it is the encoding of the results.
  func json(of results: Results) throws -> Data
  /// Whether the command exits with status 0. By default, it does.
  func passes(_ results: Results) -> Bool
}

extension BenchmarkCommand {
  func passes(_ results: Results) -> Bool { true }

  func run() async throws { try await measureAndPublish() }

  /// - Throws: the error of the measurement, or an exit status other than 0.
  func measureAndPublish() async throws {
    try OutputFile.check(output.file)
    let progress: ProgressLine = ProgressLine()
    let results: Results = try await interruptible {
      try await measure(progress)
    } publish: { results in
      progress.clear()
      try publish(results)
    }
    guard passes(results) else { throw ExitCode(1) }
  }

  /// Prints the results, and writes them as JSON if the options say so.
  /// - Throws: if they cannot be encoded or written.
  func publish(_ results: Results) throws {
    if output.json == "-" {
      return try FileHandle.standardOutput.write(contentsOf: json(of: results))
    }
    print(lines(of: results).joined(separator: "\n"))
    // With `storm --keep`, the program does not end soon.
    fflush(nil)
    if let file = output.file { try json(of: results).write(to: URL(filePath: file)) }
  }
}

extension BenchmarkCommand where Results: Encodable {
  func json(of results: Results) throws -> Data { try results.jsonLine() }
}

extension BenchmarkCommand where Results == [Metric] {
  func lines(of metrics: [Metric]) -> [String] { Metric.table(metrics) }
}

/// The options that every ``BenchmarkCommand`` has.
struct OutputOptions: ParsableArguments, Sendable {
  @Option(help: "Write the results as JSON to this file; - is standard output.")
  var json: String?

  /// The value of `--json`, if it names a file.
  var file: String? { json == "-" ? nil : json }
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
}

extension Encodable {
  /// Returns the value as one line of JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  func jsonLine() throws -> Data {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    return try encoder.encode(self) + Data("\n".utf8)
  }
}
