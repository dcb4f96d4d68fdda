import NFSv4
import Support

/// A change in how a client uses pNFS that an operator should know about.
public enum LayoutUsageEvent: Hashable, Sendable {
  /// The client opens and reads files, but has never asked for a layout.
  case readsWithoutLayouts
  /// The client has asked for its first layout.
  case requestsLayouts
  /// The client was refused a layout because no entry of `localities` covers it.
  case outsideLocalities
  /// The client tried to use the data server at this address and did not reach it.
  case missedDataServer(Netaddr4)
  /// One Kerberos user did not reach that data server, and gets no layouts during the backoff.
  case userMissedDataServer(Netaddr4, principal: String, backoff: Duration)
  /// The client has reached a remote data server for the first time, or one that it failed to reach
  /// before.
  case reachedDataServer
}

/// Whether one client asks for layouts, and whether it arrives at the data servers they name.
///
/// An unused layout proves nothing: Linux asks for one with most OPENs, even if the program reads
/// nothing or is served from the page cache. An *attempt* therefore starts only when the client
/// has data to fetch. It then resolves the device with GETDEVICEINFO, or it falls back to the MDS
/// for a file whose layout it never used. The attempt succeeds when the data server sends a
/// PROXY_OPEN for the client.
///
///     unrestricted ── attempt times out ──▶ restricted to its own host
///          ▲                                        │
///          └──── late arrival, or backoff ends ─────┘
public struct LayoutUsage: Sendable {
  /// How long an attempt may take. It is longer than the MDS needs to notice a faulty data server,
  /// so that the client is not blamed for one.
  public static let arrivalTimeout = Duration.seconds(15)
  /// The first backoff of a client that fell back to the MDS promptly. Linux avoids a failed
  /// device for the same time.
  public static let shortBackoff = Duration.seconds(120)
  /// The first backoff of a client that stalled, because each retry may stall a read for minutes.
  public static let longBackoff = Duration.seconds(600)
  /// The backoff doubles with each consecutive failure, at most this many times.
  public static let doublingLimit = 5
  /// The maximum number of pending attempts, and of remembered arrivals.
  public static let serverLimit = 16
  /// How often a lasting condition is reported again.
  public static let reportInterval = Duration.seconds(60)
  /// The number of small reads that count as much as one that surely needed a layout. Before 4.18,
  /// Linux asks for no layout at all for a file that `mdsthreshold` keeps at the MDS.
  public static let smallReadLimit = 64

  /// Why and for how long a client gets no layouts for other hosts.
  public struct Restriction: Sendable {
    /// The address of the data server that the client did not reach.
    public let address: Netaddr4
    /// When the client is given another try.
    public let until: Instant
    /// The data servers that it was trying to reach.
    public let missed: [UInt64]
    /// Whether all of them are on its own host.
    public let isLocal: Bool
  }

  struct Attempt: Sendable {
    let server: UInt64
    let isRemote: Bool
    let start: Instant
    var hasFallenBack = false
  }

  /// Whether the client has ever sent LAYOUTGET.
  public private(set) var hasRequestedLayout = false
  /// The current restriction, if there is one.
  public private(set) var restriction: Restriction?
  /// Changes the client's device IDs after each failure. Linux then resolves the device again at
  /// the next try, instead of using a cached one that it has marked unavailable.
  public private(set) var deviceEpoch: UInt32 = 0
  private(set) var attempts: [Attempt] = []
  /// The data servers that the client has reached, most recent last.
  private var reached: [UInt64] = []
  /// The data servers in `reached` that the client may no longer be able to reach.
  private var doubted: Set<UInt64> = []
  private var hasReachedRemote = false
  /// The data servers of the last restriction, also after it has ended.
  private var lastMissed: [UInt64] = []
  private var consecutiveFailures = 0
  private var readsBeforeLayout = 0
  private var lastReport: Instant?

  /// Creates the record of a client that has not yet asked for a layout.
  public init() {}

  /// Whether the client has read enough without asking for a layout to show that it cannot.
  public var lacksLayoutSupport: Bool {
    !hasRequestedLayout && readsBeforeLayout >= Self.smallReadLimit
  }

  /// Whether a lasting condition is due to be reported. If so, it counts as reported now.
  public mutating func takeReport(now: Instant) -> Bool {
    if let lastReport, now - lastReport < Self.reportInterval { return false }
    lastReport = now
    return true
  }

  /// Records a LAYOUTGET, and returns an event if it is the client's first.
  public mutating func requestedLayout() -> LayoutUsageEvent? {
    guard !hasRequestedLayout else { return nil }
    hasRequestedLayout = true
    lastReport = nil
    return .requestsLayouts
  }

  /// Records a READ at the MDS by a client that has not asked for any layout.
  /// - Parameter isSmall: whether `mdsthreshold` may have kept the file at the MDS.
  public mutating func readWithoutLayout(isSmall: Bool, now: Instant) -> LayoutUsageEvent? {
    readsBeforeLayout =
      isSmall ? min(readsBeforeLayout + 1, Self.smallReadLimit) : Self.smallReadLimit
    return lacksLayoutSupport && takeReport(now: now) ? .readsWithoutLayouts : nil
  }

  /// Records a GETDEVICEINFO. It starts no attempt at a data server that the client has reached
  /// before, which may serve it from cached grants without telling the MDS.
  public mutating func resolvedDevice(of server: UInt64, isRemote: Bool, now: Instant) {
    if !reached.contains(server) { begin(Attempt(server: server, isRemote: isRemote, start: now)) }
  }

  /// Records a READ at the MDS in place of a remote data server that was never asked for the file.
  public mutating func fellBack(from server: UInt64, now: Instant) {
    begin(Attempt(server: server, isRemote: true, start: now))
    guard let index = attempts.firstIndex(where: { $0.server == server }) else { return }
    attempts[index].hasFallenBack = true
  }

  /// Whether the client has reached a data server, and nothing suggests that it no longer does.
  public func isKnownToReach(_ server: UInt64) -> Bool {
    reached.contains(server) && !doubted.contains(server)
      && !attempts.contains { $0.server == server }
  }

  /// Records that the client sent a READ to the MDS although it had a signed grant for `server`.
  /// This does not count as a failed attempt, because the client may also have used the grant. Its
  /// next layouts are unsigned, so that PROXY_OPEN shows whether it still reaches the server.
  public mutating func doubt(_ server: UInt64) {
    doubted = doubted.union([server]).intersection(reached)
  }

  private mutating func begin(_ attempt: Attempt) {
    guard restriction == nil, attempts.count < Self.serverLimit,
      !attempts.contains(where: { $0.server == attempt.server })
    else { return }
    attempts.append(attempt)
  }

  /// Records that a data server has received a READ from the client.
  public mutating func arrived(at server: UInt64, isRemote: Bool) -> LayoutUsageEvent? {
    attempts.removeAll { $0.server == server }
    doubted.remove(server)
    if !reached.contains(server) {
      if reached.count >= Self.serverLimit { reached.removeFirst() }
      reached.append(server)
    }
    let hasRecovered =
      restriction.map { $0.missed.contains(server) } ?? (isRemote && !hasReachedRemote)
    guard hasRecovered else { return nil }
    restriction = nil
    hasReachedRemote = isRemote
    // A client that reaches one data server but not another keeps its growing backoff.
    if lastMissed.contains(server) { consecutiveFailures = 0 }
    return .reachedDataServer
  }

  /// Whether `advance` has any attempts or restrictions to process.
  public var isWatched: Bool { restriction != nil || !attempts.isEmpty }

  /// Ends overdue attempts and restrictions.
  /// - Parameter soundAddress: the address of a data server if it has shown no fault of its own
  ///   since the given time, otherwise nil.
  /// - Returns: the restriction if one starts now.
  public mutating func advance(
    now: Instant, soundAddress: (_ server: UInt64, _ since: Instant) -> Netaddr4?
  ) -> Restriction? {
    if let current = restriction {
      // A client whose own peer has gone needs the remote ones.
      let isMoot = current.isLocal && current.missed.allSatisfy { soundAddress($0, now) == nil }
      if now >= current.until || isMoot { restriction = nil }
      return nil
    }
    attempts.removeAll { soundAddress($0.server, $0.start) == nil }
    guard let failed = attempts.first, now - failed.start >= Self.arrivalTimeout,
      let address = soundAddress(failed.server, failed.start)
    else { return nil }
    let backoff = failed.hasFallenBack ? Self.shortBackoff : Self.longBackoff
    lastMissed = attempts.map(\.server)
    restriction = Restriction(
      address: address, until: now + backoff * (1 << consecutiveFailures), missed: lastMissed,
      isLocal: !attempts.contains(where: \.isRemote))
    consecutiveFailures = min(consecutiveFailures + 1, Self.doublingLimit)
    deviceEpoch &+= 1
    attempts = []
    reached = []
    hasReachedRemote = false
    lastReport = now
    return restriction
  }
}
