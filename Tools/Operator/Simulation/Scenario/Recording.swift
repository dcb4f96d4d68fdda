import Settings

/// The output of `p2pnfs-tune record`: a scenario as one line of JSON, followed by one line per
/// read.
///
///     {"recorded": {"reads": 2}, "topology": {"nodes": […]}, "files": {…}, …}
///     {"time": 0.25, "peer": 3, "file": "file-1", "offset": 0, "length": 131072, …}
///     …
struct Recording {
  /// The lines after the first.
  var lines: ArraySlice<UInt8>
  /// The number of reads that the first line declares, if any.
  var readCount: Int?

  static let keys = ["reads", "seconds", "lost", "at"]

  /// Splits a recording into its first line and the rest. Returns nil if it is not a recording.
  static func split(_ bytes: [UInt8]) -> (first: ArraySlice<UInt8>, lines: ArraySlice<UInt8>)? {
    guard let end = endOfObject(bytes),
      String(decoding: bytes[..<end], as: UTF8.self).contains("\"recorded\"")
    else { return nil }
    return (bytes[..<end], bytes[(end + 1)...])
  }

  /// Returns whether a file starts like JSON Lines. Used for files that are not recordings.
  static func isForeign(_ bytes: [UInt8]) -> Bool {
    guard let end = endOfObject(bytes), bytes.count > end + 1 else { return false }
    return bytes[end + 1] == UInt8(ascii: "{")
  }

  /// Returns the end of the first line if that line looks like a JSON object.
  private static func endOfObject(_ bytes: [UInt8]) -> Int? {
    guard bytes.first == UInt8(ascii: "{"), let end = bytes.firstIndex(of: UInt8(ascii: "\n")),
      bytes[end - 1] == UInt8(ascii: "}")
    else { return nil }
    return end
  }

  init(_ section: Section, _ lines: ArraySlice<UInt8>) {
    self.lines = lines
    readCount = section.required("reads", .number("the number of reads that follow", 1...1 << 40))
  }

  /// Returns the readers' reads, and logs a problem if the file is truncated.
  func reads(file: String, peerCount: Int, _ traceLog: TraceLog) -> [RecordedRead] {
    let log = ProblemLog(file: file)
    let reads = RecordedRead.read(lines, peerCount: peerCount, before: 1, log)
    if log.problems.isEmpty, let readCount, reads.count != readCount {
      log.add(
        line: reads.count + 1, key: nil, found: "the end after \(reads.count) reads",
        expected: "\(readCount) reads, as the first line says: is the file cut off?")
    }
    traceLog.problems += log.problems
    return reads.filter { !$0.isForOthers }
  }
}

extension Scenario {
  /// The simulated time of a recording, divided by the real one, within which the simulation
  /// counts as reproducing it. A smaller gain than this error is no reason to change anything.
  public static let tolerance = 0.8...1.25

  /// The real time from the start of a recording's first read to the end of its last; nil for any
  /// other scenario.
  public var recordedSeconds: Double? {
    let spans = files.reads.compactMap(\.span)
    guard let first = spans.map(\.lowerBound).min(), let last = spans.map(\.upperBound).max(),
      last > first
    else { return nil }
    return last - first
  }

  /// The time that the last reader of a recording would have needed if it had never waited.
  public var applicationSeconds: Double { Double(files.reads.map(\.nanoseconds).max() ?? 0) / 1e9 }
}
