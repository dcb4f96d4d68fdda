import Terminal

/// What peers would have saved the server during a capture.
///
/// Loads with peers are those of an MDS that answers the nodes in place of the server. They are a
/// model's, and assume that all caches are empty at first.
public struct Prediction: Encodable, Sendable {
  /// Whether p2pnfs is worth installing for this traffic.
  public enum Verdict: String, Encodable, Sendable {
    /// Peers save at least half of the bytes or of the requests.
    case worthwhile
    case marginal
    /// Peers save less than a fifth of the bytes and of the requests.
    case notWorthwhile
    /// The capture shows too little.
    case unknown

    init(saved: Load) {
      self = saved.larger >= 0.5 ? .worthwhile : saved.larger >= 0.2 ? .marginal : .notWorthwhile
    }
  }

  /// A file, or a directory with all that is below it.
  public struct Place: Encodable, Sendable {
    /// The path from the mount. It begins with an inode number if a name was not captured.
    public var path: String
    /// Whether parts of it are places of their own, which the loads leave out.
    public var isRemainder: Bool
    public var withoutPeers: Load
    public var withPeers: Load
  }

  /// The load that remains at the server for one reason.
  public struct Remainder: Encodable, Sendable {
    public var reason: Reason
    public var load: Load
  }

  /// The values of `cache.bytes` with which the prediction holds.
  public struct Cache: Encodable, Sendable {
    /// With this size, the busiest node keeps all that it has read.
    public var nodeBytes: Int
    /// With this size on every node, the caches together keep everything.
    public var leastNodeBytes: Int
  }

  /// The savings in a larger cluster whose other nodes behave like those in the capture.
  public struct Projection: Encodable, Sendable {
    public var nodeCount: Int
    public var saved: Load
  }

  /// With fewer requests, the cost of mounting decides the result.
  private static let leastRequests = 200.0
  /// The share of a cache that holds data which the cluster keeps only once.
  private static let usableCacheShare = 0.8
  /// A place is listed if it has this share of the bytes or of the requests.
  private static let leastPlaceShare = 0.04
  private static let placeLimit = 8

  public let verdict: Verdict
  /// Whether the capture is complete, so that ``doubts`` is empty.
  public let isConfident: Bool
  /// Sentences that say what the capture lacks, and what to do about it.
  public let doubts: [String]
  /// The shares of the readable traffic that the server is spared, at most 1. They are negative if
  /// peers add load, and nil if the verdict is unknown.
  public let saved: Load?
  /// The shares of all traffic if none of the rest gains, and if all of it does.
  public let savedAtLeast: Load
  public let savedAtMost: Load
  /// The share of the load that is saved only with `serve.private`, as far as modes show that.
  public let savedOnPrivateFiles: Load
  public let projection: Projection?
  public let nodeCount: Int
  /// The readable traffic of each server, by its address.
  public let servers: [String: Load]
  /// The readable traffic, and what it would have been.
  public let withoutPeers: Load
  public let withPeers: Load
  /// The highest rates per second within an interval of the timeline.
  public let peakWithoutPeers: Load
  public let peakWithPeers: Load
  public let cache: Cache
  /// The places that gain most, and those that leave most load at the server.
  public let gaining: [Place]
  public let notGaining: [Place]
  /// The parts of ``withPeers``, the largest first.
  public let remaining: [Remainder]
  public let coverage: Coverage
  public let timeline: Timeline

  init(_ model: LoadModel, _ captured: Coverage, clusterSize: Int? = nil) {
    let before = model.withoutPeers
    let after = model.remaining.values.reduce(Load(), +)
    withoutPeers = before
    withPeers = after
    nodeCount = model.nodeCount
    servers = Dictionary(model.servers.map { ("\($0.key)", $0.value) }, uniquingKeysWith: +)
    timeline = model.timeline
    peakWithoutPeers = timeline.peak(of: \.withoutPeers)
    peakWithPeers = timeline.peak(of: \.withPeers)

    var coverage = captured
    coverage.earlierMounts = model.earlierMountCount
    coverage.forgotten = model.files.forgottenCount + model.cache.forgottenCount
    self.coverage = coverage
    doubts = Self.doubts(coverage, nodeCount: nodeCount, requests: before.requests)
    isConfident = doubts.isEmpty

    // Bytes outside any message stand for as many requests as the others do.
    var hidden = coverage.encrypted + coverage.unreadable
    hidden.requests = max(hidden.requests, hidden.bytes * before.requests / max(1, before.bytes))
    savedAtLeast = (before - after).share(of: before + hidden)
    savedAtMost = (before - after + hidden).share(of: before + hidden)
    let shares = (before - after).share(of: before)
    let bounds = Set([savedAtLeast, savedAtMost].map(Verdict.init))
    let isKnown =
      before.requests >= Self.leastRequests && hidden.bytes <= before.bytes
      && !bounds.isSuperset(of: [.worthwhile, .notWorthwhile])
      && (nodeCount > 1 || Verdict(saved: shares) == .worthwhile)
    verdict = isKnown ? Verdict(saved: shares) : .unknown
    saved = isKnown ? shares : nil
    savedOnPrivateFiles = model.files.privateSavings.share(of: before)

    let clusterSize = max(clusterSize ?? 0, nodeCount, 1)
    let factor = Double(clusterSize) / Double(max(1, nodeCount))
    let shared = model.cache.shared
    let projected = (before * factor - (after - shared) * factor - shared)
    projection =
      isKnown && nodeCount > 1 && clusterSize > nodeCount
      ? Projection(nodeCount: clusterSize, saved: projected.share(of: before * factor)) : nil
    func quota(_ bytes: Double) -> Int { Int(min(bytes / Self.usableCacheShare, 1e18)) }
    cache = Cache(
      nodeBytes: quota(model.cache.largestNodeBytes),
      leastNodeBytes: quota(model.cache.fetched.bytes / Double(max(1, nodeCount))))

    remaining = Reason.allCases.compactMap { reason in
      model.remaining[reason].flatMap {
        $0.requests >= 0.5 ? Remainder(reason: reason, load: $0) : nil
      }
    }.sorted { $0.load.share(of: before).larger > $1.load.share(of: before).larger }
    func places(_ weighed: @escaping (Load, Load) -> Load) -> [Place] {
      model.files.heaviest(least: Self.leastPlaceShare) { weighed($0, $1).share(of: before).larger }
        .prefix(Self.placeLimit).map {
          Place(
            path: $0.path, isRemainder: $0.isRemainder, withoutPeers: $0.withoutPeers,
            withPeers: $0.withPeers)
        }
    }
    gaining = places { $0 - $1 }
    notGaining = places { Verdict(saved: ($0 - $1).share(of: $0)) == .notWorthwhile ? $0 : .zero }
  }

  private static func doubts(_ coverage: Coverage, nodeCount: Int, requests: Double) -> [String] {
    var doubts: [String] = []
    func add(if condition: Bool, _ sentences: @autoclosure () -> String) {
      if condition { doubts.append(sentences()) }
    }
    let reported = coverage.droppedPackets > 0 ? "\(coverage.droppedPackets) " : ""
    add(
      if: coverage.gaps + coverage.droppedPackets > 0,
      "The capture has dropped \(reported)packets (gaps in TCP streams: \(coverage.gaps)). "
        + "Use a larger capture buffer, or capture on a few nodes.")
    add(
      if: coverage.truncatedPackets > 0,
      "The capture has truncated \(coverage.truncatedPackets) of \(coverage.packets) packets. "
        + "Capture whole packets (-s 0).")
    add(
      if: coverage.earlierMounts > 0,
      "The capture starts after the mount on \(coverage.earlierMounts) of \(nodeCount) nodes. It "
        + "lacks what they had cached, and some names and sizes. Capture on nodes that mount anew.")
    add(
      if: coverage.encrypted != .zero,
      "Some traffic is encrypted: \(Quantity.bytes(coverage.encrypted)) (TLS connections: "
        + "\(coverage.tlsConnections); requests with krb5p: \(Int(coverage.encrypted.requests))). "
        + "Capture a few nodes without encryption.")
    add(
      if: coverage.unreadable != .zero,
      "Some traffic cannot be decoded, because it is incomplete or is not NFSv3 or NFSv4: "
        + "\(Quantity.bytes(coverage.unreadable)), with at least "
        + "\(Int(coverage.unreadable.requests)) requests.")
    add(
      if: coverage.forgotten > 0,
      "The traffic has too many files and blocks, so \(coverage.forgotten) were forgotten and may "
        + "count as new again. The savings may be higher. Assess a shorter capture.")
    add(
      if: coverage.earlyEnd != nil,
      "The capture was not read to its end: \(coverage.earlyEnd ?? "")")
    add(
      if: nodeCount == 1,
      "The capture has only one node, so it cannot show what nodes share. Capture on the server, "
        + "or on at least two nodes.")
    add(
      if: requests < leastRequests,
      "The capture has only \(Int(requests)) readable requests. Capture while a job runs.")
    return doubts
  }
}

extension Quantity {
  static func bytes(_ load: Load) -> String { bytes(Int(max(0, min(load.bytes, 1e18)))) }
}
