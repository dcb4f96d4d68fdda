import Support

/// Decides whether the MDS serves a large file itself, as a plain NFS server would.
///
/// Compressing, hashing and caching a file take longer than sending it over a fast link, and pay
/// off only if it is read again. One fast reader of an uncached file therefore reads *directly*
/// while the MDS has little else to send. That costs at most one more copy of the file, because a
/// version that has gone to the peers once stays with them.
public struct LoneReaders: Sendable {
  /// Whether a file is read directly, or why not.
  public enum ReadPath: Hashable, Sendable {
    case direct
    /// The file is too small, or direct reads are switched off.
    case ineligible
    /// Another client has asked for the file, or peers have blocks of it.
    case shared
    /// The client has read as many bytes as the file has.
    case repeated
    /// The client or its link is so slow that a peer can keep up.
    case slow
    /// The MDS is sending more than `loadLimit` to other hosts.
    case busy
    /// The client's peer is fetching another large file, so this one is likely to be shared too.
    case fetching
    /// A client bypasses its page cache. Each of its processes would read the file again, and each
    /// refused layout would send a whole read(2) of any size to the MDS.
    case unbuffered
    /// The client is far, so the link is the limit and must carry one copy.
    case far
    /// The file is at a filer, which would have to send it again, because the MDS keeps no copy.
    case filer
  }

  /// A version of a file, with its size in bytes.
  public struct File: Hashable, Sendable {
    let version: FileVersion
    let size: UInt64

    public init(_ id: FileID, change: UInt64, size: UInt64) {
      version = FileVersion(file: id, change: change)
      self.size = size
    }
  }

  private struct Stream: Sendable {
    var verdict: ReadPath
    var client: UInt64 = 0
    var byteCount = 0
    /// The READs that began near the end of the previous one, and the others. With layouts, every
    /// short READ counts as one of the first kind.
    var sequentialCount = 0
    var seekCount = 0
    var end: UInt64 = 0
    var since = Instant.zero
  }

  /// The bytes that were sent in one `period`.
  private struct Traffic: Sendable {
    var total = 0
    var byHost: [HostAddress: Int] = [:]
  }

  /// The size of the smallest file that is read directly. A peer delays a smaller one by less than
  /// a quarter of a second.
  public static let fileBytes: UInt64 = 64 << 20
  /// The rate in bytes per second below which a reader gains nothing. It is half of what a cold
  /// peer delivers on a slow processor.
  private static let leastRate = 50e6
  /// The time that a cold peer adds to a READ which it could not prefetch. A reader that takes
  /// longer than this for each seek loses little by going to its peer.
  private static let seekTime = Duration.milliseconds(2)
  /// A READ is a seek if it begins further than this from the end of the previous one. The
  /// concurrent READs of a sequential reader arrive in any order.
  private static let seekBytes: UInt64 = 4 << 20
  /// How far a reader may fall behind those rates. A longer time tolerates longer pauses, and
  /// leaves more of a slow reader's file uncached.
  private static let tolerance = Duration.milliseconds(250)
  /// The rate is measured after this many bytes, because programs pause after a file's header.
  private static let headerBytes = 1 << 20
  /// After this time, a client that has read only a header no longer counts as a reader.
  private static let headerMemory = Duration.seconds(60)
  /// Beyond `smallReadLimit` sequential READs, their mean size must reach this, because a peer
  /// would prefetch for them, and a client with layouts asks for one before each.
  private static let leastReadBytes = 64 << 10
  private static let smallReadLimit = 16
  /// The load is measured over one to two such periods.
  private static let period = Duration.milliseconds(500)
  /// How long `ReadPath.fetching` lasts. It has to cover a reader's use of its read-ahead window.
  private static let fetchMemory = Duration.seconds(5)

  /// The MDS's traffic to other hosts, in MB/s, up to which it serves a lone reader.
  public var loadLimit = Policy.fields.directLoad.default
  /// The IDs of the exports of filers.
  public var filerExports: Set<UInt32> = []
  private var farHosts = BoundedCache<HostAddress, Bool>(capacity: 8192)
  private var streams = BoundedCache<File, Stream>(capacity: 65_536)
  private var lastFetches = BoundedCache<HostAddress, Instant>(capacity: 8192)
  private var traffic = (previous: Traffic(), current: Traffic(), since: Instant.zero)

  /// Creates the state of an idle MDS.
  public init() {}

  /// Records whether a host is far from the MDS.
  public mutating func setFar(_ isFar: Bool, host: HostAddress) {
    farHosts[host] = isFar ? true : nil
  }

  /// Decides where a client reads a file from now on.
  /// - Parameter isCached: whether any peer has a block of it. It is asked only for a new version.
  public mutating func decide(
    _ file: File, client: UInt64, host: HostAddress, now: Instant, isCached: () -> Bool
  ) -> ReadPath {
    let verdict = predict(file, client: client, host: host, now: now, isCached: isCached)
    guard verdict != .ineligible else { return verdict }
    var stream = streams[file] ?? Stream(verdict: verdict)
    if stream.client != client { stream.since = now }
    stream.client = client
    stream.verdict = verdict
    streams[file] = stream
    return verdict
  }

  /// Returns what `decide` would, without any effect.
  public func predict(
    _ file: File, client: UInt64, host: HostAddress, now: Instant, isCached: () -> Bool
  ) -> ReadPath {
    guard file.size >= Self.fileBytes, loadLimit > 0 else { return .ineligible }
    if filerExports.contains(file.version.file.export) { return .filer }
    if farHosts[host] != nil { return .far }
    if let stream = streams[file] {
      guard stream.verdict == .direct else { return stream.verdict }
      let hasLeft = stream.byteCount <= Self.headerBytes && now - stream.since > Self.headerMemory
      guard stream.client == client || hasLeft else { return .shared }
      guard stream.byteCount < file.size else { return .repeated }
      let allowed =
        Self.tolerance + .seconds(Double(stream.byteCount) / Self.leastRate)
        + Self.seekTime * stream.seekCount
      if stream.byteCount > Self.headerBytes, now - stream.since > allowed { return .slow }
      // Some random READs fall near the previous one.
      let allowedCount =
        Self.smallReadLimit + stream.byteCount / Self.leastReadBytes + stream.seekCount
      if stream.sequentialCount > allowedCount { return .slow }
    } else if isCached() {
      return .shared
    } else if let last = lastFetches[host], now - last < Self.fetchMemory {
      return .fetching
    }
    return load(besides: host, now: now) > loadLimit ? .busy : .direct
  }

  /// Records a READ that the MDS has served.
  /// - Parameter hasLayouts: whether the client asks for a layout before each READ. A short READ
  ///   then counts towards `smallReadLimit` even if it is a seek.
  public mutating func recordRead(
    _ byteCount: Int, at offset: UInt64, of file: File, host: HostAddress, now: Instant,
    hasLayouts: Bool = false
  ) {
    count(byteCount, to: host, now: now)
    streams.update(file) { stream in
      if stream.byteCount <= Self.headerBytes { stream.since = now }
      stream.byteCount += byteCount
      let isSeek = max(offset, stream.end) - min(offset, stream.end) > Self.seekBytes
      let isCostly: Bool = hasLayouts && byteCount < Self.leastReadBytes
      if isSeek, !isCostly { stream.seekCount += 1 } else { stream.sequentialCount += 1 }
      stream.end = offset + UInt64(byteCount)
    }
  }

  /// Records that a peer has requested blocks from the MDS.
  public mutating func recordFetch(_ byteCount: Int, of file: File, host: HostAddress, now: Instant)
  {
    count(byteCount, to: host, now: now)
    guard file.size >= Self.fileBytes else { return }
    lastFetches[host] = now
    if streams[file]?.verdict ?? .direct == .direct { streams[file] = Stream(verdict: .shared) }
  }

  /// Records that a client has opened a file with O_DIRECT.
  public mutating func recordUnbufferedOpen(of file: File) {
    guard file.size >= Self.fileBytes, streams[file]?.verdict ?? .direct == .direct else { return }
    streams[file] = Stream(verdict: .unbuffered)
  }

  /// Returns the recent rate of file data to all other hosts, in MB/s.
  public func load(besides host: HostAddress, now: Instant) -> Double {
    let age = max(.zero, now - traffic.since)
    guard age < Self.period * 2 else { return 0 }
    func others(_ sent: Traffic) -> Double { Double(sent.total - sent.byHost[host, default: 0]) }
    return (others(traffic.previous) + others(traffic.current)) / (Self.period + age).inSeconds
      / 1e6
  }

  private mutating func count(_ byteCount: Int, to host: HostAddress, now: Instant) {
    if case let age = now - traffic.since, age >= Self.period {
      traffic = (age < Self.period * 2 ? traffic.current : Traffic(), Traffic(), now)
    }
    traffic.current.total += byteCount
    traffic.current.byHost[host, default: 0] += byteCount
  }

  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    [TableSize("lone_readers", streams.count + lastFetches.count + farHosts.count)]
  }
}
