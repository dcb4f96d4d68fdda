import Foundation
import Settings

/// One read of a recorded trace: a line of JSON such as
/// `{"time": 0.25, "peer": 3, "file": "lib/libc.so.6", "offset": 0, "length": 131072}`.
struct RecordedRead: Hashable {
  /// The time since the reader's start.
  var nanoseconds: Int64
  /// The peer's number, or nil if every peer performs the read.
  var peer: Int?
  var file: String
  /// The offset in bytes.
  var offset: Int
  var length: Int
  /// Whether the peer fetched the data only for other peers. Simulated readers skip such reads.
  var isForOthers = false
  /// When the read really began and ended, in seconds; nil unless `record` wrote it.
  var span: ClosedRange<Double>?
  /// Whether the application waited for it, so that the wait is missing from later times.
  var isAwaited = false

  /// The maximum size of a trace file.
  static let fileByteLimit = 256 << 20
  /// The maximum offset in a trace.
  static let offsetLimit = 1 << 40

  private static let expected =
    #"{"time": SECONDS, "peer": NUMBER, "file": NAME, "offset": BYTES, "length": BYTES}"#

  private struct Line: Decodable {
    var time: Double
    var peer: Int?
    var file: String
    var offset: Int
    var length: Int
    var others: Bool?
    var ahead: Bool?
    var began: Double?
    var seconds: Double?
  }

  /// Parses a trace and logs malformed lines with their line numbers.
  /// - Parameter before: the number of lines in the file that precede `bytes`.
  static func read(
    _ bytes: some Collection<UInt8>, peerCount: Int, before: Int = 0, _ log: ProblemLog
  ) -> [RecordedRead] {
    let decoder = JSONDecoder()
    var reads: [RecordedRead] = []
    let lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
    for (index, text) in lines.enumerated() where !text.allSatisfy({ $0 == 32 || $0 == 13 }) {
      let number = before + index + 1
      guard let line = try? decoder.decode(Line.self, from: Data(text)) else {
        log.add(line: number, key: nil, found: "another line", expected: expected)
        continue
      }
      guard let read = RecordedRead(line, number, peerCount: peerCount, log) else { continue }
      reads.append(read)
    }
    return reads
  }

  private init?(_ line: Line, _ number: Int, peerCount: Int, _ log: ProblemLog) {
    func refuse(_ key: String, _ found: String, _ expected: String) {
      log.add(line: number, key: key, found: found, expected: expected)
    }
    var isRight = true
    if !(0...1e8).contains(line.time) {
      refuse("time", "\(line.time)", "seconds from 0 to 100000000")
      isRight = false
    }
    if let peer = line.peer, !(1...max(1, peerCount)).contains(peer) {
      refuse("peer", "\(peer)", "the number of a peer, 1 to \(peerCount)")
      isRight = false
    }
    if !(0...Self.offsetLimit).contains(line.offset) {
      refuse("offset", "\(line.offset)", "bytes from 0 to 1TiB")
      isRight = false
    }
    if !(1...Self.offsetLimit).contains(line.length) {
      refuse("length", "\(line.length)", "bytes from 1 to 1TiB")
      isRight = false
    }
    guard isRight else { return nil }
    nanoseconds = Int64(line.time * 1e9)
    peer = line.peer
    file = line.file
    offset = line.offset
    length = line.length
    isForOthers = line.others ?? false
    guard let began = line.began, let seconds = line.seconds, seconds >= 0 else { return }
    span = began...began + seconds
    isAwaited = line.ahead != true
  }

  /// Returns one peer's reads in the order in which its application consumes them. A client sends
  /// the READs of a sequential reader together, and the peer handles them in any order.
  static func inOrderOfUse(_ reads: [RecordedRead]) -> [RecordedRead] {
    var ordered: [RecordedRead] = []
    for var read in reads {
      let index = ordered.indices.suffix(32).first { index in
        guard let earlier = ordered[index].span, let began = read.span?.lowerBound else {
          return false
        }
        return ordered[index].file == read.file && ordered[index].offset > read.offset
          && began < min(earlier.upperBound, earlier.lowerBound + 0.1)
      }
      if let index { read.nanoseconds = ordered[index].nanoseconds }
      ordered.insert(read, at: index ?? ordered.endIndex)
    }
    return ordered
  }
}
