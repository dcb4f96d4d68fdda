import Lab

/// Checks the output of `p2pnfs-exercise versions` from several machines for close-to-open
/// consistency. A reader must see no version older than the last one closed before its open, and
/// none whose write had not begun.
struct VersionJudge {
  private struct Written {
    var version: Int
    var removes: Bool
    var start: Double
    /// When the write ended, or infinity if it did not complete.
    var end: Double
  }

  /// The maximum difference between two machines' clocks, in seconds, after subtracting their
  /// offsets.
  private static let clockError = 0.1
  private static let recordCount = 20_000

  private var written: [Int: [Written]] = [:]
  private(set) var errors: [String] = []
  private(set) var readCount = 0
  private(set) var versionCount = 0

  /// - Parameters:
  ///   - log: the writer's output.
  ///   - lead: how many seconds the writer's clock is ahead.
  init(writer log: String, lead: Double) throws {
    for line in log.split(separator: "\n") {
      let words = line.split(separator: " ")
      guard words.count == 7, words[0] == "w", let name = Int(words[1]),
        let version = Int(words[2]), let start = Double(words[4]), let end = Double(words[5])
      else { throw LabError("unexpected line: \(line)") }
      let removes = ["removed", "replaced"].contains(words[3])
      // A killed server loses its reply cache, so a retransmitted removal may find the name already
      // gone.
      let isDoneTwice = words[6] == "2" && removes
      if words[6] != "0", !isDoneTwice { errors.append(String(line)) }
      written[name, default: []].append(
        Written(
          version: version, removes: removes, start: start - lead,
          end: words[6] == "0" ? end - lead : .infinity))
      versionCount += 1
    }
  }

  /// - Parameters:
  ///   - log: a reader's output.
  ///   - lead: how many seconds the reader's clock is ahead.
  mutating func judge(reader log: String, lead: Double) throws {
    for line in log.split(separator: "\n") {
      let words = line.split(separator: " ")
      guard words.count == 8, words[0] == "r", let name = Int(words[1]),
        var start = Double(words[2]), var end = Double(words[3]), let status = Int32(words[4]),
        let count = Int(words[5]), let lowest = Int(words[6]), let highest = Int(words[7])
      else { throw LabError("unexpected line: \(line)") }
      readCount += 1
      start -= lead
      end -= lead
      let all = written[name] ?? []
      let closed = all.last { $0.end < start - Self.clockError }?.version ?? 0
      let begun = all.last { $0.start <= end + Self.clockError }
      let isQuiet = begun?.version == closed
      let isRight =
        if status != 0 {
          // ENOENT and ESTALE are allowed for a file that was being removed.
          [2, 116].contains(status) && !isQuiet
            && all.contains { $0.removes && $0.version > closed }
        } else if isQuiet {
          count == Self.recordCount && lowest == closed && highest == closed
        } else {
          // During a write, the file may be shorter or have holes, but must contain no stale data.
          (lowest >= closed || lowest == -1) && highest <= begun?.version ?? 0
        }
      if !isRight { errors.append("closed \(closed), begun \(begun?.version ?? 0): \(line)") }
    }
  }
}
