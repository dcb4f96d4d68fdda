import AdminAPI
import Support

/// The MDS's buffer of the reads that peers report while a trace is being recorded.
///
///     off ── poll ─▶ on: peers include reads in reports ── no poll for `memory` ─▶ off
///
/// The table keeps the last `limit` runs. A recorder that polls too slowly gets the number of runs
/// that it missed.
struct ReadTable: Sendable {
  /// The maximum number of runs that are kept, about 15 MB.
  static let limit = 200_000
  /// The maximum number of runs in one response.
  static let replyLimit = 10_000
  /// The maximum number of distinct files in one recording.
  static let fileLimit = 100_000
  /// How long recording continues after the last poll.
  static let memory = Duration.seconds(20)

  private struct Run: Sendable {
    var time: Double
    var seconds: Float
    var peer: MemberID
    var file: Int32
    var use: ReadReport.Use
    var offset: Int
    var length: Int
    var from: Source
  }

  private enum Source: Hashable, Sendable {
    case here, mds
    case peer(MemberID)

    init?(_ text: String) {
      switch text {
      case "here": self = .here
      case "mds": self = .mds
      default:
        guard let number = UInt64(text) else { return nil }
        self = .peer(MemberID(number))
      }
    }

    var text: String {
      switch self {
      case .here: "here"
      case .mds: "mds"
      case .peer(let member): "\(member.rawValue)"
      }
    }
  }

  private var runs: [Run] = []
  /// The sequence number of the first element of `runs`.
  private var firstNumber = 0
  private var files: [ReadReport.File] = []
  private var fileNumbers: [String: Int] = [:]
  private var lost = 0
  private var left: [MemberID: Int] = [:]
  private var blockBytes = 256 << 10
  private var askedAt: Instant?

  /// Creates a table that is not recording.
  init() {}

  /// Whether a recording is active, so that peers should report their reads.
  func isWanted(now: Instant) -> Bool {
    askedAt.map { now - $0 < Self.memory } ?? false
  }

  /// Discards the data of an expired recording. Call it about once per second.
  mutating func tick(now: Instant) {
    guard askedAt != nil, !isWanted(now: now) else { return }
    let next = firstNumber + runs.count
    self = ReadTable()
    firstNumber = next
  }

  /// Records the reads that a peer reported.
  /// - Parameter time: the current time in seconds since 1970.
  mutating func reported(
    _ report: ReadReport, by peer: MemberID, time: Double, now: Instant
  ) {
    guard isWanted(now: now), (1...1 << 30).contains(report.blockBytes) else { return }
    blockBytes = report.blockBytes
    lost = lost.addingReportingOverflow(min(1 << 40, max(0, report.lost))).partialValue
    left[peer] = min(1 << 40, max(0, report.left))
    let sources = report.sources.map(Source.init)
    let numbers = report.files.map { number(of: $0) }
    for run in report.runs {
      // The report is untrusted, so skip invalid runs.
      guard sources.indices.contains(run.source), let source = sources[run.source],
        numbers.indices.contains(run.file), let file = numbers[run.file],
        (0...Int(UInt32.max)).contains(run.first), (1...1 << 20).contains(run.count)
      else { continue }
      let unit = report.files[run.file].blockBytes ?? report.blockBytes
      guard (1...1 << 30).contains(unit) else { continue }
      let offset = run.first * unit
      let end = min(offset + run.count * unit, Int(clamping: report.files[run.file].size))
      guard end > offset else { continue }
      runs.append(
        Run(
          time: time - Double(min(max(0, run.agoMicroseconds), 1 << 40)) / 1e6,
          seconds: Float(min(max(0, run.tookMicroseconds), 1 << 40)) / 1e6, peer: peer,
          file: Int32(file), use: run.use, offset: offset, length: end - offset, from: source))
    }
    if runs.count > Self.limit {
      // Remove runs in bulk, because each removal moves all remaining elements.
      let count = runs.count - Self.limit + Self.limit / 8
      runs.removeFirst(count)
      firstNumber += count
    }
  }

  private mutating func number(of file: ReadReport.File) -> Int? {
    if let known = fileNumbers[file.handle] {
      files[known].size = max(files[known].size, file.size)
      return known
    }
    guard files.count < Self.fileLimit else { return nil }
    fileNumbers[file.handle] = files.count
    files.append(file)
    return files.count - 1
  }

  /// Returns the reads from sequence number `number` on. Passing nil starts a recording.
  /// - Parameter path: returns the path of a file, given its filehandle in base64.
  mutating func reads(
    after number: Int?, now: Instant, path: (String) -> String?
  ) -> ReadsDocument {
    askedAt = now
    let end = firstNumber + runs.count
    let start = min(end, max(firstNumber, number ?? end))
    let part = runs[(start - firstNumber)...].prefix(Self.replyLimit)
    let missed = number.map { max(0, firstNumber - $0) } ?? 0
    return ReadsDocument(
      next: start + part.count, lost: lost + missed,
      left: left.values.reduce(0, +) + end - start - part.count, peers: left.count,
      blockBytes: blockBytes,
      files: Set(part.map(\.file)).sorted().map { number in
        let file = files[Int(number)]
        return ReadsDocument.File(id: Int(number), path: path(file.handle), size: file.size)
      },
      reads: part.map { run in
        ReadsDocument.Read(
          time: run.time, seconds: Double(run.seconds), peer: "\(run.peer.rawValue)",
          file: Int(run.file),
          offset: run.offset, length: run.length, from: run.from.text,
          use: ReadsDocument.Use(run.use))
      })
  }
}

extension ReadsDocument.Use {
  init(_ use: ReadReport.Use) {
    switch use {
    case .others: self = .others
    case .ahead: self = .ahead
    case .waited: self = .waited
    }
  }
}

extension ReadTable {
  /// The table sizes, for the gauges described in docs/internals/code.md.
  var tableSizes: [TableSize] {
    [
      TableSize("recorded_reads", runs.count),
      TableSize("recorded_files", files.count),
    ]
  }
}
