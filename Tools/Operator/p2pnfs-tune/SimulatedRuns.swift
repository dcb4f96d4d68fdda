import Foundation
import Synchronization
import Terminal

/// Runs simulations in parallel, one per CPU, and shows their progress and estimated time
/// remaining.
final class SimulatedRuns: Sendable {
  private struct State {
    var doneCount = 0
    /// The completed fraction of each run in progress.
    var parts: [Int: Double] = [:]
    var nextNumber = 0
    /// The last time, in seconds, at which no read had completed. Setup before that, such as
    /// creating thousands of nodes, is excluded from the time estimate.
    var readingSince = 0.0

    /// The number of completed runs, plus the completed fractions of runs in progress.
    var done: Double { Double(doneCount) + parts.values.reduce(0, +) }
  }

  private let state = Mutex(State())
  let progress: ProgressLine
  private let startedAt = ContinuousClock.now

  init(_ progress: ProgressLine) {
    self.progress = progress
  }

  /// The seconds since this object was created.
  var seconds: Double { (ContinuousClock.now - startedAt) / .seconds(1) }

  /// Performs one run per item.
  /// - Parameters:
  ///   - ahead: the approximate number of runs that will follow these.
  ///   - title: the label of the progress line.
  ///   - run: performs a run and periodically reports its completed fraction.
  /// - Returns: the results, in the order of the items.
  func callAsFunction<Item: Sendable, Result: Sendable>(
    _ items: [Item], ahead: Int = 0, title: String,
    _ run: @escaping @Sendable (Item, _ part: (Double) -> Void) -> Result
  ) async -> [Result] {
    let total = state.withLock { $0.doneCount } + items.count + ahead
    // The timer needs its own queue: the runs occupy every thread of the cooperative pool, and some
    // report no progress for a long time.
    let queue = DispatchQueue(label: "progress")
    let timer = DispatchSource.makeTimerSource(queue: queue)
    timer.schedule(deadline: .now(), repeating: .milliseconds(500))
    timer.setEventHandler { [self] in progress.show(line(title, total)) }
    timer.resume()
    defer {
      timer.cancel()
      // Drain the queue, so that no progress line follows the caller's next output.
      queue.sync {}
    }
    return await withTaskGroup(of: (Int, Result).self) { tasks in
      var results = [Result?](repeating: nil, count: items.count)
      for (index, item) in items.enumerated() {
        if index >= ProcessInfo.processInfo.activeProcessorCount, let done = await tasks.next() {
          results[done.0] = done.1
        }
        tasks.addTask { [self] in
          let number = begin()
          let result = run(item) { part in
            state.withLock { state in
              state.parts[number] = part
              if state.done == 0 { state.readingSince = seconds }
            }
          }
          end(number)
          return (index, result)
        }
      }
      for await (index, result) in tasks { results[index] = result }
      return results.compactMap { $0 }
    }
  }

  private func begin() -> Int {
    state.withLock { state in
      state.nextNumber += 1
      return state.nextNumber
    }
  }

  private func end(_ number: Int) {
    state.withLock { state in
      state.parts[number] = nil
      state.doneCount += 1
    }
  }

  private func line(_ title: String, _ total: Int) -> String {
    let (whole, done, since) = state.withLock { ($0.doneCount, $0.done, $0.readingSince) }
    let runs = "\(title): \(whole) of \(total) runs"
    guard done > 0 else { return runs + ", preparing for \(Self.time(seconds))" }
    let left = (seconds - since) * (Double(total) - done) / done
    let percent = String(format: "%.1f", 100 * done / Double(total))
    return runs + ", \(percent) % done, about \(Self.time(left)) left"
  }

  private static func time(_ seconds: Double) -> String {
    seconds < 90 ? "\(Int(seconds.rounded(.up))) s" : "\(Int((seconds / 60).rounded(.up))) min"
  }
}
