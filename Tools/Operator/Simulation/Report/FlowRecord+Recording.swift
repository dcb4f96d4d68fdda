import Foundation
import Settings

extension FlowRecord {
  /// The fields of a recorded read that are needed to chart traffic.
  private struct Line: Decodable {
    /// The application's time, excluding the time that it waited for reads.
    var time: Double
    /// The elapsed time since the recording began, or nil if it was not recorded.
    var began: Double?
    var seconds: Double?
    var peer: Int
    var length: Int
    /// `here`, `mds` or `peer-3`.
    var from: String?
    var ahead: Bool?
    /// Whether the peer fetched the data only on behalf of other peers.
    var others: Bool?
  }

  /// Returns the traffic in a recording of a live cluster, or nil if the file is not a recording.
  /// - Throws: the errors of `Scenario.load(file:)`.
  public static func recorded(file: String) throws(ConfigurationError) -> FlowRecord? {
    let scenario = try Scenario.load(file: file)
    guard let bytes = try? FileContents.read(file, limit: RecordedRead.fileByteLimit).bytes,
      let lines = Recording.split(bytes)?.lines
    else { return nil }
    let decoder = JSONDecoder()
    let reads = lines.split(separator: UInt8(ascii: "\n")).compactMap {
      try? decoder.decode(Line.self, from: Data($0))
    }
    return FlowRecord(
      title: scenario.title, peers: scenario.peers.map { scenario.topology.nodes[$0].name }, reads,
      compressionRatio: scenario.files.list.first?.compressionRatio ?? 1)
  }

  /// - Parameter compressionRatio: recorded (uncompressed) bytes per byte sent.
  private init(title: String, peers: [String], _ reads: [Line], compressionRatio: Double) {
    self.init(title: title, peers: peers)
    /// Per peer: the application time of its latest reads, their wait, and all earlier waits.
    var waits = peers.map { _ in (time: 0.0, seconds: 0.0, before: 0.0) }
    var moved: [Move] = []
    var ends: [Int: Double] = [:]
    for read in reads where peers.indices.contains(read.peer - 1) {
      let downloader = read.peer - 1
      let seconds = Self.bounded(read.seconds ?? 0)
      if read.time > waits[downloader].time {
        waits[downloader] = (read.time, 0, waits[downloader].before + waits[downloader].seconds)
      }
      let began = Self.bounded(read.began ?? read.time + waits[downloader].before)
      let end = began + seconds
      if read.others != true {
        // Reads with the same application time wait concurrently.
        if read.ahead != true {
          waits[downloader].seconds = max(waits[downloader].seconds, seconds)
        }
        ends[downloader] = max(ends[downloader] ?? 0, end)
      }
      let from = read.from ?? "here"
      guard from != "here" else { continue }
      let bytes = Int(Double(read.length) / compressionRatio)
      moved.append(Move(began: began, ended: end, bytes: bytes, isMDS: from == "mds"))
      if from == "mds" {
        sentByMDS[downloader] += bytes
      } else if let uploader = Int(from.dropFirst(5)), from.hasPrefix("peer-"),
        peers.indices.contains(uploader - 1)
      {
        given[uploader - 1][downloader] += bytes
      }
    }
    finishSeconds = ends.sorted { $0.key < $1.key }.map(\.value)
    samples = Self.samples(moved, until: ends.values.max() ?? 0)
  }

  /// Clamps a time from an untrusted file to about 30 years.
  private static func bounded(_ seconds: Double) -> Double { min(1e9, max(0, seconds)) }

  /// One transfer, with times in seconds since the recording began.
  private struct Move {
    var began: Double
    var ended: Double
    var bytes: Int
    var isMDS: Bool
  }

  /// Returns the cumulative bytes sent. Each transfer is spread over its duration, because counting
  /// it at its end would show peaks that no link can carry.
  private static func samples(_ moves: [Move], until end: Double) -> [Sample] {
    let end = moves.reduce(end) { max($0, $1.ended) }
    let step = max(0.1, end / 200)
    var sent = [(mds: Double, peers: Double)](repeating: (0, 0), count: Int(end / step) + 1)
    for move in moves {
      let seconds = move.ended - move.began
      for index in Int(move.began / step)...Int(move.ended / step) {
        let from = max(move.began, Double(index) * step)
        let to = min(move.ended, Double(index + 1) * step)
        let bytes = Double(move.bytes) * (seconds > 0 ? max(0, to - from) / seconds : 1)
        if move.isMDS { sent[index].mds += bytes } else { sent[index].peers += bytes }
      }
    }
    var (mds, peers) = (0.0, 0.0)
    return [Sample(seconds: 0, mdsBytes: 0, peerBytes: 0)]
      + sent.enumerated().map { index, bytes in
        mds = mds + bytes.mds
        peers = peers + bytes.peers
        return Sample(
          seconds: Double(index + 1) * step, mdsBytes: Int(mds.rounded()),
          peerBytes: Int(peers.rounded()))
      }
  }
}
