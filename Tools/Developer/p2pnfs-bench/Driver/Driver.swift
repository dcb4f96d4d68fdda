import Foundation
import Terminal

/// Runs the series of a benchmark in rounds, shows their progress, and collects their results.
///
/// A series is a value that describes what runs between the start of a server with empty caches
/// and its end. Its description is its title. The test beds know how to start servers and to count.
final class Driver<Entry: Encodable & Sendable> {
  /// The results so far, in the order in which they were recorded.
  private(set) var entries: [Entry] = []
  private let rounds: Int
  private let checkpoint: String?
  private let showsElapsedTime: Bool
  private let progress: ProgressLine
  /// The beginning of each line of progress.
  private var prefix: String

  /// - Parameters:
  ///   - prefix: the beginning of each line of progress, if there is only one round.
  ///   - checkpoint: a file that always has the results so far, because a later series can fail.
  ///   - showsElapsedTime: false if a series updates the status line itself.
  init(
    rounds: Int = 1, prefix: String = "", checkpoint: String? = nil, showsElapsedTime: Bool = true,
    progress: ProgressLine
  ) {
    self.rounds = rounds
    self.prefix = prefix
    self.checkpoint = checkpoint
    self.showsElapsedTime = showsElapsedTime
    self.progress = progress
  }

  /// Measures every series in every round.
  /// - Parameters:
  ///   - groups: the series that are compared with each other. What one has left in the file system
  ///     can slow the next, so each round starts a group one place later.
  ///   - measure: runs one series, and passes its results to ``record(_:summary:)``.
  /// - Throws: the error of `measure`.
  func run<Series: CustomStringConvertible>(
    _ groups: [[Series]], measure: (Series) async throws -> Void
  ) async throws {
    var order: [[Series]] = groups
    for round in 1...rounds {
      if rounds > 1 { prefix = "Round \(round) of \(rounds): " }
      for series in order.joined() {
        let ticker: Task<Void, Never>? = announce(prefix + series.description)
        defer { ticker?.cancel() }
        try await measure(series)
      }
      for index in order.indices where !order[index].isEmpty {
        let first: Series = order[index].removeFirst()
        order[index].append(first)
      }
    }
  }

  /// Adds a result.
  /// - Parameter summary: its line of progress, if it has one.
  /// - Throws: if the checkpoint cannot be written.
  func record(_ entry: Entry, summary: String? = nil) throws {
    entries.append(entry)
    if let summary { progress.note(prefix + summary) }
    if let checkpoint { try entries.jsonLine().write(to: URL(filePath: checkpoint)) }
  }

  /// Shows the title of a series, and returns the task that repeats it with the elapsed time.
  private func announce(_ title: String) -> Task<Void, Never>? {
    guard showsElapsedTime else {
      progress.note(title)
      return nil
    }
    return Task { [progress, start = ContinuousClock.now] in
      while (try? await Task.sleep(for: .seconds(progress.isTerminal ? 1 : 30))) != nil {
        progress.show("\(title): \((.now - start).components.seconds) s so far")
      }
    }
  }
}
