/// The byte ranges of one file that a client has most recently read in sequence.
///
/// A jump starts another run and leaves the earlier ones intact, and runs merge when they meet.
/// This covers concurrent READs that arrive out of order, several threads in one file, and memcpy
/// from a mapping, which can touch the end of a large range before its start.
struct SequentialRuns: Sendable {
  /// Consecutive bytes that were read. All fields are byte offsets in the file.
  struct Run: Sendable {
    var start: Int
    var end: Int
    /// The end of what was prefetched for this run.
    var prefetchEnd = 0
  }

  /// The maximum number of runs, which is the most READs that a Linux client has in flight.
  static let limit = 64

  /// From the least to the most recently extended.
  private var runs: [Run] = []

  /// What has been prefetched for the runs and not been reached.
  var ahead: WindowBudget.Use {
    runs.reduce(into: WindowBudget.Use()) { use, run in
      guard run.prefetchEnd > run.end else { return }
      use.runCount += 1
      use.bytes += run.prefetchEnd - run.end
    }
  }

  /// Removes the runs that a READ extends at either end, and returns their union with it. A READ
  /// inside a run starts a new one, because the client is reading the file again.
  /// - Parameter gapLimit: the most bytes that a run may skip, such as pages that the client has
  ///   cached. A gap must also be small in relation to the run.
  mutating func take(extendedBy bytes: Range<Int>, gapLimit: Int) -> Run {
    var union = Run(start: bytes.lowerBound, end: bytes.upperBound)
    runs.removeAll { run in
      let gap = min(gapLimit, (run.end - run.start) / 16)
      let follows = bytes.lowerBound <= run.end + gap && bytes.upperBound > run.end
      let precedes = bytes.lowerBound < run.start && bytes.upperBound >= run.start
      guard follows || precedes else { return false }
      union = Run(
        start: min(union.start, run.start), end: max(union.end, run.end),
        prefetchEnd: max(union.prefetchEnd, run.prefetchEnd))
      return true
    }
    return union
  }

  /// Adds a run, and forgets the least recently extended one if there are too many.
  mutating func add(_ run: Run) {
    if runs.count == Self.limit { runs.removeFirst() }
    runs.append(run)
  }
}
