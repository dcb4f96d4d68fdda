import Settings
import Terminal

/// What peers would have saved the server during a capture.
///
/// ``outlooks`` has a range for each way of deploying. The other loads with peers are those of an
/// MDS that replaces the server and has `serve.private`. All are a model's, and assume that the
/// caches are empty at first.
public struct Prediction: Encodable, Sendable {
  /// Whether p2pnfs is worth installing for this traffic.
  public enum Benefit: String, Encodable, Sendable {
    /// Peers serve and save at least 40% of the bytes or of the requests. Two nodes that read the
    /// same files reach that.
    case worthwhile
    case marginal
    /// Peers serve or save less than 20% of the bytes and of the requests.
    case notWorthwhile
    /// The capture shows too little.
    case unknown

    init(_ share: Load) {
      self = share.larger >= 0.4 ? .worthwhile : share.larger >= 0.2 ? .marginal : .notWorthwhile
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

  /// A larger cluster whose other nodes behave like those in the capture.
  public struct Projection: Encodable, Sendable {
    public var nodeCount: Int
    /// The shares that peers serve if what only one captured node has read is read by no other.
    public var servedAtLeast: Load
    /// The shares by which the server's load then falls.
    public var savedAtLeast: Load
  }

  /// With fewer requests, the cost of mounting decides the result.
  private static let leastRequests = 200.0
  /// The share of a cache that holds data which the cluster keeps only once.
  private static let usableCacheShare = 0.8
  /// A place is listed if it has this share of the bytes or of the requests.
  private static let leastPlaceShare = 0.04
  private static let placeLimit = 8

  public let verdict: Benefit
  /// Whether the capture is complete, so that ``doubts`` is empty.
  public let isConfident: Bool
  /// Sentences that say what the capture lacks, and what to do about it.
  public let doubts: [String]
  /// The shares of the decoded traffic that peers serve from what a node has used before. This and
  /// the other optional results are nil if the verdict is unknown.
  public let served: Load?
  /// The bounds on the served shares, if peers serve none or all of the undecoded traffic.
  public let servedAtLeast: Load
  public let servedAtMost: Load
  /// The likeliest shares by which the load falls with an MDS as the server and `serve.private`.
  /// They include compression, the peers' larger requests and their own traffic, and are negative
  /// if the load rises.
  public let saved: Load?
  /// The share of the load that is saved only with `serve.private`, as far as modes show that.
  public let savedOnPrivateFiles: Load
  /// The range of the savings for each deployment, with and without `serve.private`. It is empty if
  /// the verdict is unknown.
  public let outlooks: [Outlook]
  public let projection: Projection?
  /// The nodes that have run a job.
  public let nodeCount: Int
  /// The decoded traffic, by server address.
  public let servers: [String: Load]
  /// The decoded traffic, and what it would have been.
  public let withoutPeers: Load
  public let withPeers: Load?
  /// The highest rates per second within an interval of the timeline.
  public let peakWithoutPeers: Load
  public let peakWithPeers: Load?
  public let cache: Cache?
  /// The places that gain most, and those that leave most load at the server.
  public let gaining: [Place]
  public let notGaining: [Place]
  /// The parts of ``withPeers``, the largest first.
  public let remaining: [Remainder]
  public let coverage: Coverage
  public let timeline: Timeline

  init(_ model: LoadModel, _ captured: Coverage, clusterSize: Int? = nil) {
    let before = model.withoutPeers
    let after = model.withPeers
    withoutPeers = before
    nodeCount = model.nodeCount
    servers = Dictionary(model.servers.map { ("\($0.key)", $0.value) }, uniquingKeysWith: +)
    timeline = model.timeline
    peakWithoutPeers = timeline.peak(of: \.withoutPeers)
    savedOnPrivateFiles = model.files.privateSavings.share(of: before)

    // Estimate the requests in undecoded bytes from the average size of the decoded ones.
    var hidden = captured.encrypted + captured.unreadable
    hidden.requests = max(hidden.requests, hidden.bytes * before.requests / max(1, before.bytes))
    servedAtLeast = model.served.share(of: before + hidden)
    servedAtMost = (model.served + hidden).share(of: before + hidden)
    let (served, saved) = (model.served.share(of: before), (before - after).share(of: before))
    let projection = clusterSize.flatMap { Self.projection(of: model, to: $0) }
    let expected = Benefit(
      (projection?.servedAtLeast ?? served).limited(to: projection?.savedAtLeast ?? saved))
    let bounds = Set([servedAtLeast, servedAtMost].map(Benefit.init))
    // A few nodes of many hardly overlap in a shuffled data set.
    let readOnce = (model.remaining[.readOnce] ?? .zero).share(of: after)
    let mayShareMore = projection != nil && expected != .worthwhile && readOnce.bytes >= 0.2
    // Each of these can hide what nodes share, but cannot feign it.
    let mayMissSharing =
      nodeCount < 2 || captured.layouts > 0
      || model.files.forgottenCount + model.cache.forgottenCount > 0
    let isKnown =
      before.requests >= Self.leastRequests && hidden.bytes <= before.bytes && !mayShareMore
      && !bounds.isSuperset(of: [.worthwhile, .notWorthwhile])
      && (!mayMissSharing || expected == .worthwhile)
    verdict = isKnown ? expected : .unknown
    self.served = isKnown ? served : nil
    self.saved = isKnown ? saved : nil
    outlooks = isKnown ? Outlook.all(of: model, hidden: hidden) : []
    self.projection = isKnown ? projection : nil
    withPeers = isKnown ? after : nil
    peakWithPeers = isKnown ? timeline.peak(of: \.withPeers) : nil

    var coverage = captured
    coverage.earlierMounts = model.earlierMountCount
    coverage.forgotten += model.files.forgottenCount + model.cache.forgottenCount
    self.coverage = coverage
    var doubts = coverage.doubts(nodeCount: nodeCount)
    if before.requests < Self.leastRequests, hidden.bytes <= before.bytes {
      doubts.append("The capture has too few requests. Capture while a job runs.")
    } else if nodeCount == 1 {
      doubts.append(
        "Only one node runs a job, so the capture cannot show what nodes share. Capture on the "
          + "server, or on at least two nodes.")
    } else if mayShareMore {
      doubts.append(
        "Other nodes may read what only one of these has read, as with a shuffled data set. "
          + "Capture on the server to see that.")
    }
    if model.files.savingsOnLockedFormats.share(of: before).larger >= 0.1 {
      doubts.append(
        "HDF5, netCDF, SQLite and DuckDB lock their files. A capture hides the locks of NFSv3 and "
          + "those under a delegation, but peers send each to the server, so they may save far "
          + "less. Set HDF5_USE_FILE_LOCKING=FALSE, and open databases read-only.")
    }
    self.doubts = doubts
    isConfident = doubts.isEmpty

    func quota(_ bytes: Double) -> Int {
      max(PeerSettings.Cache.minimumBytes, Int(min(bytes / Self.usableCacheShare, 1e18)))
    }
    let cache = Cache(
      nodeBytes: quota(model.cache.largestNodeBytes),
      leastNodeBytes: quota(model.cache.fetched.bytes / Double(max(1, nodeCount))))
    self.cache = isKnown ? cache : nil
    remaining = Reason.allCases.map { Remainder(reason: $0, load: model.remaining[$0] ?? .zero) }
      .filter { isKnown && $0.load.requests >= 0.5 }
      .sorted { $0.load.share(of: before).larger > $1.load.share(of: before).larger }
    func places(_ weighed: @escaping (Load, Load) -> Load) -> [Place] {
      guard isKnown else { return [] }
      return model.files.heaviest(least: Self.leastPlaceShare) {
        weighed($0, $1).share(of: before).larger
      }
      .prefix(Self.placeLimit).map {
        Place(
          path: $0.path, isRemainder: $0.isRemainder, withoutPeers: $0.withoutPeers,
          withPeers: $0.withPeers)
      }
    }
    gaining = expected == .notWorthwhile ? [] : places { $0 - $1 }
    notGaining = places { Benefit(($0 - $1).share(of: $0)) == .notWorthwhile ? $0 : .zero }
  }

  private static func projection(of model: LoadModel, to clusterSize: Int) -> Projection? {
    guard model.nodeCount > 1, clusterSize > model.nodeCount else { return nil }
    // Shared data is fetched once, however many nodes there are.
    let others = 1 - Double(model.nodeCount) / Double(clusterSize)
    let before = model.withoutPeers
    let after = model.withPeers - model.cache.fetchedForSeveral * others
    return Projection(
      nodeCount: clusterSize,
      servedAtLeast: (model.served + model.shared * others).share(of: before),
      savedAtLeast: (before - after).share(of: before))
  }
}

extension Quantity {
  static func bytes(_ load: Load) -> String { bytes(Int(max(0, min(load.bytes, 1e18)))) }
}
