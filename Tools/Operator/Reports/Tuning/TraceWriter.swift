import AdminAPI
import Placement
import Telemetry
import Terminal

/// Converts a recording of a live cluster into a scenario for `p2pnfs-tune simulate`. The first
/// line describes the machines and their links, and each following line is one read.
///
/// A read's timestamp is in application time, which excludes time spent waiting for blocks. A
/// simulated application that gets its blocks sooner therefore also continues sooner. Each line
/// also has the real start time, for plots.
public struct TraceWriter: Sendable {
  /// Link bandwidths in bytes per second that the operator supplies. Nil uses the measured value.
  public struct Links: Hashable, Sendable {
    public var peer: Int?
    public var mds: Int?
    public var rack: Int?

    /// Creates the bandwidth overrides.
    public init(peer: Int? = nil, mds: Int? = nil, rack: Int? = nil) {
      self.peer = peer
      self.mds = mds
      self.rack = rack
    }
  }

  /// The maximum size of a trace file that can be loaded.
  public static let limitBytes = 256 << 20

  /// A longer time without any read separates two periods.
  private static let pauseSeconds = 3.0

  private let includesFileNames: Bool
  private let links: Links
  private var paths: [Int: String] = [:]
  private var reads: [ReadsDocument.Read] = []
  private var blockBytes = 256 << 10
  /// The uncompressed bytes that peers downloaded.
  private var downloadedBytes = 0
  /// The nodes and racks that get the links at which they were measured. All others get the usual
  /// one.
  public var culprits: [Bottleneck] = []
  /// The number of reads that were dropped because a trace buffer was full.
  public private(set) var lost = 0

  /// Creates an empty trace.
  /// - Parameter includesFileNames: whether the trace contains real file paths.
  public init(includesFileNames: Bool, links: Links = Links()) {
    self.includesFileNames = includesFileNames
    self.links = links
  }

  /// The number of reads made for clients. The trace also contains fetches on behalf of other
  /// peers, but only for totals and plots, because the simulator generates those itself.
  public private(set) var readCount = 0

  /// Adds a batch of reads from the MDS.
  public mutating func add(_ document: ReadsDocument) {
    blockBytes = document.blockBytes
    lost = max(lost, document.lost)
    if includesFileNames {
      for file in document.files where file.path != nil { paths[file.id] = file.path }
    }
    reads += document.reads
    downloadedBytes += document.reads.reduce(0) { $0 + ($1.from == "here" ? 0 : $1.length) }
    readCount += document.reads.count { $0.use != .others }
  }

  /// Keeps only the busiest period without a pause, because idle time would hide any gain. It also
  /// drops the blocks that a peer had cached beforehand, which a simulated peer would download.
  public mutating func keepBusiestPeriod() {
    let downloaded = Set(reads.lazy.filter { $0.from != "here" }.flatMap(blocks).map(\.block))
    var periods: [[ReadsDocument.Read]] = []
    var end = -Double.infinity
    for read in reads.sorted(by: { $0.time < $1.time })
    where blocks(of: read).contains(where: { downloaded.contains($0.block) }) {
      if read.time > end + Self.pauseSeconds { periods.append([]) }
      periods[periods.count - 1].append(read)
      end = max(end, read.time + read.seconds)
    }
    let sizes = periods.map { $0.reduce(0) { $0 + $1.length } }
    reads = zip(periods, sizes).max { $0.1 < $1.1 }?.0 ?? []
    readCount = reads.count { $0.use != .others }
  }

  // MARK: Measurements

  private struct Block: Hashable {
    var peer: String
    var file: Int
    var offset: Int
  }

  private func blocks(of read: ReadsDocument.Read) -> [(block: Block, bytes: Int)] {
    let end = read.offset + read.length
    return stride(from: read.offset, to: end, by: max(1, blockBytes)).map {
      (Block(peer: read.peer, file: read.file, offset: $0), min(blockBytes, end - $0))
    }
  }

  /// Returns the compressed size of the distinct blocks that each peer obtained, by its ID.
  public func workingSets(before: CountsDocument, after: CountsDocument) -> [String: Int] {
    let sizes = Dictionary(reads.lazy.flatMap(blocks).map { ($0.block, $0.bytes) }) { max($0, $1) }
    let ratio = compression(before, after) ?? 1
    return Dictionary(sizes.map { ($0.key.peer, $0.value) }, uniquingKeysWith: +)
      .mapValues { Int(Double($0) / ratio) }
  }

  /// Returns the usual bandwidth of a link in bytes per second, or nil if nothing was downloaded.
  ///
  /// It is the best rate of any peer from its first request on, over the time in which it had
  /// requests outstanding. Unlike a peak, this rate never exceeds the link's, and the first peer of
  /// a chain comes close to it.
  public func usualRate(before: CountsDocument, after: CountsDocument) -> Int? {
    if let rate = links.peer { return rate }
    let transfers = reads.filter { $0.from != "here" && $0.use != .others && $0.seconds > 0 }
    var samples: [(bytes: Double, seconds: Double)] = []
    for own in Dictionary(grouping: transfers, by: \.peer).values {
      let events = own.flatMap { [($0.time, 0), ($0.time + $0.seconds, $0.length)] }.sorted(by: <)
      var sample = (bytes: 0.0, seconds: 0.0)
      var outstanding = 0
      var last = 0.0
      for (time, bytes) in events {
        if outstanding > 0 { sample.seconds += time - last }
        last = time
        outstanding += bytes == 0 ? 1 : -1
        sample.bytes += Double(bytes)
        if bytes > 0, sample.seconds > 0 { samples.append(sample) }
      }
    }
    // The times of different reports are only approximately comparable.
    let least = min(0.5, (samples.map(\.seconds).max() ?? 0) / 2)
    let best = samples.filter { $0.seconds >= least }.map { $0.bytes / $0.seconds }.max()
    return best.map { Self.onTheWire($0 / (compression(before, after) ?? 1)) }
  }

  /// Adds the headers of full Ethernet packets to a rate.
  private static func onTheWire(_ bytesPerSecond: Double) -> Int {
    Int(min(1e15, bytesPerSecond * 1514 / 1448))
  }

  /// Returns the measured rate of a culprit that has one of these names.
  private func rate(
    of kind: Bottleneck.Culprit.Kind, _ names: [String]?, unless spared: String = ""
  ) -> Int? {
    culprits.filter {
      $0.culprit?.kind == kind && names?.contains($0.node) != false && $0.limit != spared
        && $0.bytesPerSecond > 0
    }.map { Self.onTheWire(Double($0.bytesPerSecond)) }.min()
  }

  // MARK: Text

  /// Returns the contents of the trace file.
  /// - Parameters:
  ///   - before: the counters at the start of the recording.
  ///   - after: the counters at the end, which also define the machines.
  /// - Throws: `EncodingError` if the header or a read cannot be encoded as JSON.
  public func text(before: CountsDocument, after: CountsDocument) throws -> [UInt8] {
    let peers = Dictionary(after.peers.enumerated().map { ($1.id, $0 + 1) }) { first, _ in first }
    let known = reads.filter { peers[$0.peer] != nil }
    var text = try JSONText.line(header(before, after, readCount: known.count)) + "\n"
    let reads = Self.ownTimes(known)
    let start = reads.first?.read.time ?? 0
    for (read, time) in reads {
      var line: [String: JSONValue] = [
        "time": .double(Self.rounded(time)), "began": .double(Self.rounded(read.time - start)),
        "seconds": .double(Self.rounded(read.seconds)),
        "file": .string(name(read.file)), "offset": .int(read.offset), "length": .int(read.length),
        "from": .string(peers[read.from].map { "peer-\($0)" } ?? read.from),
      ]
      line["peer"] = peers[read.peer].map(JSONValue.int)
      if read.use == .ahead { line["ahead"] = true }
      if read.use == .others { line["others"] = true }
      text += try JSONText.line(line) + "\n"
    }
    return Array(text.utf8)
  }

  private func name(_ file: Int) -> String { paths[file] ?? "file-\(file + 1)" }

  private static func rounded(_ seconds: Double) -> Double { (seconds * 1e6).rounded() / 1e6 }

  private func header(
    _ before: CountsDocument, _ after: CountsDocument, readCount: Int
  ) throws -> JSONValue {
    let seconds = max(0, after.time - before.time)
    let usual = usualRate(before: before, after: after)
    let distinct = DistinctNames(after.peers.lazy.map(\.name))
    let ratio = compression(before, after)
    let nodes = after.peers.map {
      node($0, names: [$0.name, distinct($0.name, at: $0.address)], compression: ratio ?? 1)
    }
    var topology: [String: JSONValue] = ["nodes": .array(nodes)]
    if let usual { topology["link"] = Self.link(usual) }
    if let rate = links.rack { topology["rack_link"] = Self.link(rate) }
    var mds: [String: JSONValue] = ["rack": .string(rackOfServer(after))]
    if let rate = rate(of: .mds, nil) ?? links.mds { mds["link"] = Self.link(rate) }
    var files: [String: JSONValue] = ["block_bytes": .int(blockBytes)]
    if let ratio { files["trace_compresses"] = .double(ratio) }
    return [
      "title": .string(
        "\(after.peers.count) peers of \(after.mds.address) for \(Int(seconds.rounded())) s"),
      "recorded": [
        "reads": .int(readCount), "lost": .int(lost), "seconds": .int(Int(seconds.rounded())),
        "at": .int(Int(before.time)),
      ],
      "topology": .object(topology), "mds": .object(mds), "files": .object(files),
      "placement": JSONValue(after.policy),
      // The exchange's own window is the limit.
      "readers": ["read_ahead": "256MiB", "across_files": true, "in_flight": 1024],
      "limit": .string("\(3600 + 4 * Int(seconds))s"),
    ]
  }

  private func node(
    _ peer: CountsDocument.Peer, names: [String], compression: Double
  ) -> JSONValue {
    var node: [String: JSONValue] = [
      "name": .string(peer.name), "zone": .string(peer.zone ?? "-"),
      "rack": .string(peer.rack ?? "-"),
    ]
    node["egress_limit"] = peer.egressLimitBytesPerSecond.map {
      Self.rate(Int(min(1e15, max(0, Double($0) / compression))))
    }
    // An egress limit looks like a slow uplink, and is simulated already.
    let isLimited = peer.egressLimitBytesPerSecond != nil
    node["up"] = isLimited ? nil : rate(of: .peer, names, unless: "downlink").map(Self.rate)
    node["down"] = rate(of: .peer, names, unless: "uplink").map(Self.rate)
    node["rack_link"] = rate(of: .rack, [peer.rackName]).map(Self.link)
    if let bytes = peer.cache?.quotaBytes, bytes >= 1 << 20 { node["cache"] = .int(bytes) }
    return .object(node)
  }

  /// Returns the rack of the MDS. Racks are numbered in the order of their first peers.
  private func rackOfServer(_ counts: CountsDocument) -> String {
    var racks: [String] = []
    for peer in counts.peers where !racks.contains(peer.rackName) { racks.append(peer.rackName) }
    let local = PeerReport.rackName(zone: counts.mds.zone, rack: counts.mds.rack)
    return racks.firstIndex(of: local).map { "rack-\($0 + 1)" } ?? "own"
  }

  private static func link(_ bytesPerSecond: Int) -> JSONValue {
    ["up": rate(bytesPerSecond), "down": rate(bytesPerSecond)]
  }

  private static func rate(_ bytesPerSecond: Int) -> JSONValue {
    .string("\(min(max(1, bytesPerSecond), LinkRate.bitsLimit / 8) * 8)bit")
  }

  /// Returns the compression ratio of the blocks transferred during the recording.
  private func compression(_ before: CountsDocument, _ after: CountsDocument) -> Double? {
    let packed = ClusterSpan(from: before, to: after).peers.reduce(0) { $0 &+ $1.receivedBytes }
    let plain = downloadedBytes
    guard packed > 0, plain > packed else { return nil }
    return min(1000, (Double(plain) / Double(packed) * 100).rounded() / 100)
  }

  // MARK: Times

  /// Returns the reads in order of their start, each with its timestamp in application time.
  static func ownTimes(
    _ reads: [ReadsDocument.Read]
  ) -> [(read: ReadsDocument.Read, time: Double)] {
    let sorted = reads.sorted { ($0.time, $0.peer, $0.offset) < ($1.time, $1.peer, $1.offset) }
    guard let start = sorted.first?.time else { return [] }
    /// For each peer, its reader's current wait interval and its total earlier waiting time.
    var waits: [String: (from: Double, to: Double, before: Double)] = [:]
    return sorted.map { read in
      let time = read.time - start
      var wait = waits[read.peer] ?? (0, 0, 0)
      if time >= wait.to {
        wait = (time, time, wait.before + wait.to - wait.from)
      }
      let local = wait.from - wait.before
      if read.use == .waited { wait.to = max(wait.to, time + max(0, read.seconds)) }
      waits[read.peer] = wait
      return (read, max(0, local))
    }
  }
}
