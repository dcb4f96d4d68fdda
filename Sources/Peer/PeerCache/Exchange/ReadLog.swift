import AdminAPI
import FoundationEssentials
import Support
import Synchronization

/// Records the blocks that this peer obtains and their sources while the MDS is recording a trace
/// (see `ReadTable`). When it is off, it costs one atomic load per block that is not in RAM.
///
/// Consecutive blocks with the same source and use are merged into a run. At most `limit` runs are
/// queued for reporting.
package final class ReadLog: Sendable {
  /// Where a block came from.
  enum Source: Hashable, Sendable {
    /// The block was in the local cache.
    case here
    case mds
    case peer(MemberID)
  }

  /// A block that the peer obtained.
  struct Arrival: Sendable {
    var key: BlockKey
    /// The MDS filehandle.
    var handle: [UInt8]
    /// The size of the file.
    var size: UInt64
    var blockBytes: Int
    var source: Source
    var use: ReadReport.Use
    var wantedAt: Instant
  }

  private struct Run: Sendable {
    var version: FileVersion
    var first: UInt32
    var count: UInt32
    var source: Source
    var use: ReadReport.Use
    var wantedAt: Instant
    var endedAt: Instant
  }

  private struct State: Sendable {
    var runs: [Run] = []
    /// The files that the queued runs refer to.
    var files: [FileVersion: ReadReport.File] = [:]
    var lost = 0
  }

  static let limit = 32_768
  /// Blocks that were requested within this interval can be merged into one run.
  private static let together = Duration.milliseconds(20)
  /// The number of recent runs that a block may be merged into, one per file read concurrently.
  private static let openRuns = 8
  /// The maximum encoded size of a run, and of a file entry without its filehandle, in bytes.
  private static let (runBytes, fileBytes) = (56, 72)

  private let isWanted = Atomic<Bool>(false)
  private let state = Mutex(State())

  /// Whether a trace is being recorded.
  package var isOn: Bool { isWanted.load(ordering: .relaxed) }

  /// Starts or stops recording as the MDS requests. Stopping discards the queued runs.
  package func turn(on: Bool) {
    guard isWanted.exchange(on, ordering: .relaxed), !on else { return }
    state.withLock { $0 = State() }
  }

  func add(_ block: Arrival, now: Instant) {
    guard isOn else { return }
    state.withLock { state in
      let isNext = { (run: Run) in
        run.version == block.key.version && run.first &+ run.count == block.key.index
          && run.source == block.source && run.use == block.use
          && block.wantedAt - run.wantedAt < Self.together
      }
      if let index = state.runs.suffix(Self.openRuns).lastIndex(where: isNext) {
        state.runs[index].count += 1
        state.runs[index].endedAt = max(state.runs[index].endedAt, now)
        return
      }
      guard state.runs.count < Self.limit else {
        state.lost += 1
        return
      }
      if state.files[block.key.version] == nil {
        state.files[block.key.version] = ReadReport.File(
          handle: Data(block.handle).base64EncodedString(), size: block.size,
          blockBytes: block.blockBytes)
      }
      state.runs.append(
        Run(
          version: block.key.version, first: block.key.index, count: 1, source: block.source,
          use: block.use, wantedAt: block.wantedAt, endedAt: now))
    }
  }

  /// Removes and returns the oldest runs that fit in `limitBytes`. Returns nil if not recording.
  package func take(limitBytes: Int, blockBytes: Int, now: Instant) -> ReadReport? {
    guard isOn else { return nil }
    return state.withLock { state in
      var report = ReadReport(blockBytes: blockBytes)
      var files: [FileVersion: Int] = [:]
      var sources: [Source: Int] = [:]
      var remainingBytes = limitBytes
      for run in state.runs {
        remainingBytes -= Self.runBytes
        if files[run.version] == nil, let file = state.files[run.version] {
          remainingBytes -= file.handle.utf8.count + Self.fileBytes
        }
        guard remainingBytes >= 0 else { break }
        report.runs.append(
          ReadReport.Run(
            file: Self.intern(of: run.version, in: &files) {
              report.files.append(state.files[run.version] ?? ReadReport.File(handle: "", size: 0))
            },
            first: Int(run.first), count: Int(run.count),
            source: Self.intern(of: run.source, in: &sources) {
              report.sources.append(run.source.text)
            }, use: run.use, agoMicroseconds: Int((now - run.wantedAt) / .microseconds(1)),
            tookMicroseconds: Int((run.endedAt - run.wantedAt) / .microseconds(1))))
      }
      state.runs.removeFirst(report.runs.count)
      let remaining = Set(state.runs.map(\.version))
      state.files = state.files.filter { remaining.contains($0.key) }
      report.lost = state.lost
      report.left = state.runs.count
      state.lost = 0
      return report
    }
  }

  /// Counts the runs of a report that could not be delivered as lost.
  package func lost(_ report: ReadReport) {
    state.withLock { $0.lost += report.runs.count + report.lost }
  }

  private static func intern<Value: Hashable>(
    of value: Value, in indices: inout [Value: Int], isNew: () -> Void
  ) -> Int {
    if let known = indices[value] { return known }
    isNew()
    indices[value] = indices.count
    return indices.count - 1
  }
}

extension ReadLog.Source {
  /// The name of the source in a `ReadReport`.
  var text: String {
    switch self {
    case .here: "here"
    case .mds: "mds"
    case .peer(let member): "\(member.rawValue)"
    }
  }
}

extension ReadLog {
  var tableSizes: [TableSize] {
    state.withLock { state -> [TableSize] in
      [
        TableSize("recorded_reads", state.runs.count),
        TableSize("recorded_files", state.files.count),
      ]
    }
  }
}
