import AdminAPI
import Telemetry

/// Compares the traffic of a live cluster over an interval with the ideal minimum.
public struct Observation: Codable, Hashable, Sendable {
  /// Measures how often data was transferred when once would have been enough.
  public struct Repeats: Codable, Hashable, Sendable {
    /// The bytes of file data transferred.
    public var bytes = 0
    /// The distinct bytes among them.
    public var differentBytes = 0

    /// The average number of transfers per byte; 1 is ideal. It is nil if nothing was transferred.
    public var ratio: Double? {
      differentBytes > 0 ? Double(bytes) / Double(differentBytes) : nil
    }
  }

  /// The throughput of one peer in compressed bytes per second.
  public struct Peer: Codable, Hashable, Sendable {
    public var name: String
    public var rack: String
    public var sentBytesPerSecond: Double
    public var receivedBytesPerSecond: Double
    /// The peer's upload volume divided by the mean of all serving peers.
    public var share: Double
  }

  public var seconds: Double
  /// The bytes of file data that clients read.
  public var readBytes: Int
  /// The origin egress.
  public var egressBytes: Int
  /// The blocks that the MDS sent. Ideally it sends each block once.
  public var fromServer: Repeats
  /// The blocks that entered a rack from outside. Ideally each enters each rack once.
  public var intoRacks: Repeats
  /// The bytes that peers received for blocks that they already had. Ideally this is 0.
  public var duplicateBytes: Int
  /// The total bytes that peers received.
  public var receivedBytes: Int
  /// The upload volume of the busiest peer divided by the mean; 1 is ideal.
  public var imbalance: Double?
  /// The peers that upload more than 1.5 times the mean, busiest first.
  public var overloaded: [Peer]
  /// The serving peers that upload less than a fifth of the mean.
  public var idle: [Peer]
  public var files: [ClusterDocument.File]
  /// A sample of tracker decisions, newest first.
  public var decisions: [DecisionDocument]
  /// The number of reads that are missing from the results because a trace buffer was full.
  public var lost: Int
  /// The nodes and racks that have delayed others in the last ten minutes, the worst first.
  public var culprits: [Bottleneck]?

  /// Computes the observation from two counter snapshots and the reads recorded between them.
  public init(
    from before: CountsDocument, to after: CountsDocument, reads: [ReadsDocument],
    files: [ClusterDocument.File] = [], decisions: [DecisionDocument] = []
  ) {
    let span = ClusterSpan(from: before, to: after)
    seconds = span.seconds
    readBytes = span.readBytes
    egressBytes = span.egressBytes
    duplicateBytes = span.peers.reduce(0) { $0 &+ $1.duplicateBytes }
    receivedBytes = span.peers.reduce(0) { $0 &+ $1.receivedBytes }
    imbalance = span.imbalance
    (overloaded, idle) = Self.outliers(span)
    (fromServer, intoRacks) = Self.repeats(reads, after)
    lost = reads.reduce(0) { max($0, $1.lost) }
    self.files = files
    self.decisions = decisions
  }

  /// Encodes the observation as indented JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self, isPretty: true) }

  // MARK: Calculations

  private static func outliers(_ span: ClusterSpan) -> (overloaded: [Peer], idle: [Peer]) {
    let serving = span.peers.filter(\.isServing)
    let sum = serving.reduce(0.0) { $0 + Double($1.sentBytes) }
    guard sum >= Double(ClusterSpan.noticeableBytes), serving.count > 1 else { return ([], []) }
    let mean = sum / Double(serving.count)
    let peers = serving.map { peer in
      Peer(
        name: peer.name, rack: peer.rack,
        sentBytesPerSecond: Double(peer.sentBytes) / span.seconds,
        receivedBytesPerSecond: Double(peer.receivedBytes) / span.seconds,
        share: Double(peer.sentBytes) / mean)
    }.sorted { ($1.share, $0.name) < ($0.share, $1.name) }
    return (peers.filter { $0.share > 1.5 }, peers.filter { $0.share < 0.2 }.reversed())
  }

  /// Identifies the transfer of one block.
  private struct Arrival: Hashable {
    /// The destination rack, or nil when counting transfers from the MDS to any destination.
    var rack: String?
    var file: Int
    var offset: Int
  }

  private static func repeats(
    _ documents: [ReadsDocument], _ counts: CountsDocument
  ) -> (fromServer: Repeats, intoRacks: Repeats) {
    var racks = Dictionary(counts.peers.map { ($0.id, $0.rackName) }) { first, _ in first }
    racks["mds"] = PeerReport.rackName(zone: counts.mds.zone, rack: counts.mds.rack)
    var seen: Set<Arrival> = []
    var (server, crossing) = (Repeats(), Repeats())
    for document in documents {
      for read in document.reads where read.from != "here" {
        let end = read.offset + read.length
        for offset in stride(from: read.offset, to: end, by: max(1, document.blockBytes)) {
          let bytes = min(document.blockBytes, end - offset)
          if read.from == "mds" {
            server.bytes += bytes
            let isNew = seen.insert(Arrival(file: read.file, offset: offset)).inserted
            if isNew { server.differentBytes += bytes }
          }
          guard let rack = racks[read.peer], let from = racks[read.from], rack != from else {
            continue
          }
          crossing.bytes += bytes
          let isNew = seen.insert(Arrival(rack: rack, file: read.file, offset: offset)).inserted
          if isNew { crossing.differentBytes += bytes }
        }
      }
    }
    return (server, crossing)
  }
}
