import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Terminal

extension AsyncParsableCommand {
  /// Runs a benchmark and prints its results or its error. Ctrl-C cancels it.
  /// - Parameter json: a file to which the results are also written.
  /// - Throws: exit status 130 after Ctrl-C, even if the benchmark has delivered partial results.
  @discardableResult
  func report(
    _ name: String, json: String?, _ progress: ProgressLine,
    _ measure: @escaping @Sendable () async throws -> [Figure]
  ) async throws -> [Figure] {
    try OutputFile.check(json)
    let work = Task(operation: measure)
    let interrupt = Interrupt { work.cancel() }
    let result = await work.result
    if interrupt.hasFired, case .failure = result { throw ExitCode(130) }
    let figures: [Figure]
    do {
      figures = try result.get()
      print(Figure.table(figures).joined(separator: "\n"))
      if let json { try JSONEncoder().encode(figures).write(to: URL(filePath: json)) }
    } catch {
      progress.note("\(name): \(error)")
      throw ExitCode(1)
    }
    if interrupt.hasFired { throw ExitCode(130) }
    return figures
  }
}
