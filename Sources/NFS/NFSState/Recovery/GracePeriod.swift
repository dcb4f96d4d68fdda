import NFSSessions
import NFSv4
import Support

/// The period after a restart in which clients reclaim their state and no conflicting state is
/// granted (RFC 8881 §8.4.2).
///
/// It ends when every client that may reclaim has sent RECLAIM_COMPLETE or been dropped, when one
/// lease period has passed and reclaims have stopped, or after two lease periods.
///
/// A server without recovery records has no grace period. A server that lost its records waits a
/// whole lease period and allows no reclaims.
public struct GracePeriod: Sendable {
  /// The kinds of request that the grace period distinguishes.
  public enum Request: Sendable {
    /// A reclaim of state held before the restart.
    case reclaim
    /// A reclaim of state that excludes readers: a byte-range lock or an open for writing.
    case reclaimExclusion
    /// A reclaim of state that conflicts even with `read`: a deny mode.
    case reclaimDenial
    /// A new open for reading without a deny mode, or a READ without an open.
    case read
    /// New state that promises that a file has no writer: a read delegation, a layout or a grant.
    case share
    /// A new request that excludes readers or changes data: an open for writing or with a deny
    /// mode, a lock, or a modification.
    case exclude
    /// The first write under an open that may have been idle before the restart.
    case firstWrite
  }

  /// When the grace period ends unless further reclaims extend it.
  public private(set) var end: Instant
  /// Whether reclaims have moved `end` beyond the first lease.
  public private(set) var isExtended = false
  /// The upper bound of `end`, so that one client cannot block all others indefinitely.
  private let latestEnd: Instant
  /// How long the grace period lasts after a reclaim. A shorter time cuts off clients that pause
  /// between reclaims; a longer one delays writers when a client is absent.
  private let reclaimGap: Duration
  public private(set) var isOver: Bool
  /// The clients that have not sent RECLAIM_COMPLETE. Those with revoked state may not reclaim, but
  /// are still awaited, because they may not know yet and may still be using their caches.
  private var pending: [ReclaimKey: ReclaimRecord]
  /// The owner IDs of the pending clients.
  private var names: Set<[UInt8]>
  /// The subset of `names` that belongs to privileged clients.
  private(set) var privilegedNames: Set<[UInt8]>
  /// The number of pending clients that may hold state that excludes readers.
  private var excluders = 0
  /// The number of pending clients that may hold a deny mode.
  private var deniers = 0
  /// The number of pending clients that may cache a file on which another one has an idle open.
  private var cachers = 0
  /// Whether the grace period runs its full length even if all known clients finish.
  private let isWhole: Bool
  /// The number of clients that have finished reclaiming.
  public private(set) var completedCount = 0
  /// Whether it has ended before all clients had finished reclaiming.
  public private(set) var hasMissedClients = false

  /// - Parameters:
  ///   - records: the clients that may reclaim.
  ///   - isLost: whether records were lost, so that unknown clients may hold state.
  ///   - length: the longer of the previous run's lease time and the current one.
  public init(records: [ReclaimRecord], isLost: Bool, now: Instant, length: Duration) {
    pending = Dictionary(records.map { ($0.key, $0) }) { _, last in last }
    names = Set(pending.keys.lazy.filter { $0 != .cutOff }.map(\.ownerid))
    privilegedNames = names.intersection(records.filter(\.isPrivileged).map(\.key.ownerid))
    excluders = pending.values.count(where: \.mayExclude)
    deniers = pending.values.count(where: \.mayDeny)
    cachers = pending.values.count(where: \.mayCache)
    isWhole = isLost
    isOver = pending.isEmpty && !isLost
    end = now + length
    latestEnd = end + length
    reclaimGap = min(.seconds(15), max(.seconds(2), length / 3))
  }

  /// The number of clients that may still reclaim.
  public var pendingCount: Int { pending.values.count { !$0.isRevoked } }

  /// Whether a client has yet to send RECLAIM_COMPLETE.
  func isWaiting(for key: ReclaimKey) -> Bool { pending[key] != nil }

  /// Whether a client uses the owner ID of a different, pending client. That client would find its
  /// ID in use and lose the state that it may reclaim.
  func isNameTaken(from key: ReclaimKey) -> Bool {
    names.contains(key.ownerid) && pending[key] == nil
  }

  /// The time until `end`.
  public func remaining(now: Instant) -> Duration { isOver ? .zero : max(.zero, end - now) }

  /// Checks whether a request may proceed now.
  ///
  /// During the grace period, reading is refused only while a client may still reclaim state that
  /// excludes it. RFC 8881 §8.4.2.1 allows this, because the granted state cannot conflict with a
  /// later reclaim.
  /// - Parameter key: nil for a request that belongs to no particular client.
  /// - Throws: NFS4ERR_NO_GRACE for a reclaim by a client that may not reclaim; NFS4ERR_RECLAIM_BAD
  ///   for a reclaim of state that excludes readers by a client known to have had none;
  ///   NFS4ERR_GRACE for a request that must wait.
  public func admit(_ request: Request, by key: ReclaimKey?) throws(Nfsstat4) {
    switch request {
    case .reclaim:
      guard let key, pending[key]?.isRevoked == false else { throw .NFS4ERR_NO_GRACE }
    case .reclaimExclusion, .reclaimDenial:
      guard let key, let record = pending[key], !record.isRevoked else { throw .NFS4ERR_NO_GRACE }
      let isRecorded = record.excludes >= (request == .reclaimDenial ? .opens : .caching)
      guard isRecorded else { throw .NFS4ERR_RECLAIM_BAD }
    case .read:
      guard isOver || deniers == 0 else { throw .NFS4ERR_GRACE }
    case .share:
      guard isOver || excluders == 0 else { throw .NFS4ERR_GRACE }
    case .exclude:
      guard isOver else { throw .NFS4ERR_GRACE }
    case .firstWrite:
      guard isOver || cachers == 0 && !isWhole else { throw .NFS4ERR_GRACE }
    }
  }

  /// Records that a reclaim was admitted. Near the end this extends the grace period, because more
  /// reclaims are likely to follow (RFC 8881 §8.4.2.1).
  public mutating func recordReclaim(now: Instant) {
    let extended = min(latestEnd, now + reclaimGap)
    guard !isOver, extended > end else { return }
    end = extended
    isExtended = true
  }

  /// Records a client's RECLAIM_COMPLETE.
  /// - Returns: whether the client was pending.
  @discardableResult
  public mutating func complete(_ key: ReclaimKey) -> Bool {
    guard let record = remove(key) else { return false }
    if !record.isRevoked { completedCount += 1 }
    endIfAllCame()
    return true
  }

  /// Stops waiting for a client that was dropped or has lost its right to reclaim.
  public mutating func withdraw(_ key: ReclaimKey) {
    if remove(key) != nil { endIfAllCame() }
  }

  /// Makes the grace period run its full length, because a pending client was dropped without its
  /// knowledge and may still rely on a lease from before the restart.
  mutating func awaitCutOff() {
    if pending[.cutOff] == nil { cachers += 1 }
    pending[.cutOff] = ReclaimRecord(key: .cutOff, isRevoked: true)
  }

  /// Ends the grace period if its time is up.
  /// - Returns: the clients that did not finish. They may not reclaim after a later restart either,
  ///   because others can now acquire their state (RFC 8881 §8.4.3, second edge condition).
  public mutating func advance(now: Instant) -> [ReclaimKey] {
    guard !isOver, now >= end else { return [] }
    defer {
      hasMissedClients = hasMissedClients || pendingCount > 0
      pending = [:]
      names = []
      privilegedNames = []
      excluders = 0
      deniers = 0
      cachers = 0
      isOver = true
    }
    return Array(pending.keys)
  }

  private mutating func remove(_ key: ReclaimKey) -> ReclaimRecord? {
    guard let record = pending.removeValue(forKey: key) else { return nil }
    names.remove(key.ownerid)
    if record.isPrivileged { privilegedNames.remove(key.ownerid) }
    if record.mayExclude { excluders -= 1 }
    if record.mayDeny { deniers -= 1 }
    if record.mayCache { cachers -= 1 }
    return record
  }

  private mutating func endIfAllCame() {
    if pending.isEmpty, !isWhole { isOver = true }
  }
}

extension ReclaimRecord {
  /// Whether the client may reclaim state that excludes readers.
  fileprivate var mayExclude: Bool { excludesReaders && !isRevoked }
  /// Whether the client may reclaim a deny mode.
  fileprivate var mayDeny: Bool { excludes == .opens && !isRevoked }
  /// Whether the client is a peer, or may not know that it has lost a delegation.
  fileprivate var mayCache: Bool { isPeer || isRevoked }
}
