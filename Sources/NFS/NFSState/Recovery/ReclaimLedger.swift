import NFSSessions
import NFSv4
import Support

/// An update of one client's recovery record.
public enum ReclaimChange: Hashable, Sendable {
  case put(ReclaimRecord)
  case remove(ReclaimKey)

  var key: ReclaimKey {
    switch self {
    case .put(let record): record.key
    case .remove(let key): key
    }
  }
}

/// A client ID that was dropped while its client may still rely on it. A later client ID with the
/// same key and address is its successor.
public struct Predecessor: Hashable, Sendable {
  public let clientid: Clientid4
  public let key: ReclaimKey
  public let address: HostAddress
}

/// Tracks which clients may reclaim now and after the next restart, and which of these records are
/// on stable storage (RFC 8881 §8.4.3).
///
/// A value type without I/O. Every change gets a sequence number. State is granted to a client only
/// after all changes up to the number that `hold` returns are stored. These are the client's own
/// record, and the removal of clients whose state it may take over. No other change is awaited.
/// While the disk is failing, clients that already have a record therefore continue, and so do
/// readers, unless a client that excluded readers was dropped.
public struct ReclaimLedger: Sendable {
  private struct Known {
    var record: ReclaimRecord
    /// Whether the client may have been granted state since the last `takeQuiet`.
    var isAsking = true
    /// The client may have been granted state that excludes readers since the last
    /// `takeQuietExcluders`.
    var isAskingToExclude = true
    /// The client may have been granted an idle open since the last `takeQuietIdlers`.
    var isAskingToIdle = true
  }

  /// The maximum size of `predecessors`. Further clients are awaited until their leases expire.
  private static let predecessorLimit = 16_384

  public private(set) var grace: GracePeriod
  /// The previous run noticed all changes to delegated files up to this change attribute.
  public let seenChanges: Changeid4
  private var records: [ReclaimKey: Known] = [:]
  /// The latest change of each record that has not been handed to the store yet.
  private var queued: [ReclaimKey: ReclaimChange] = [:]
  /// The number of the latest change of each record that is not stored yet.
  private var unstored: [ReclaimKey: UInt64] = [:]
  /// The number of the latest change.
  public private(set) var lastChange: UInt64 = 0
  private var lastStored: UInt64 = 0
  /// The number of the latest change that removed a client's right to reclaim.
  private var lastLoss: UInt64 = 0
  /// The number of the latest such change for a client that may have excluded readers.
  private var lastExcludersLoss: UInt64 = 0
  /// Clients that got state during the grace period and have not sent RECLAIM_COMPLETE.
  private var returning: Set<ReclaimKey> = []
  /// When the last lease of the cut-off clients expires, apart from those in `predecessors`.
  private var cutOffUntil: Instant?
  /// The cut-off clients that a successor may prove to be gone, and when their leases expire.
  private(set) var predecessors: [Predecessor: Instant] = [:]
  /// When `takeQuietExcluders` was last called.
  private var excludersTakenAt = Instant.zero

  /// - Parameters:
  ///   - leaseSeconds: the lease time of this run.
  ///   - clock: the change attribute that a file would get if it changed now.
  public init(
    history: ReclaimHistory, leaseSeconds: UInt32, now: Instant, clock: Changeid4 = .max
  ) {
    let length = max(leaseSeconds, history.leaseSeconds ?? 0)
    grace = GracePeriod(
      records: history.records, isLost: history.isLost, now: now,
      length: .seconds(Int64(length)))
    // If the clock was set back, a later change may look as old as one that the previous run saw.
    seenChanges = clock < history.seenChanges ? 0 : history.seenChanges
    for record in history.records { records[record.key] = Known(record: record) }
    // One shared record stands in for the lost ones, so that another restart also has a grace
    // period.
    if history.isLost || records[.cutOff] != nil { cutOff(until: grace.end) }
  }

  /// The number of recovery records.
  public var count: Int { records.count }

  public func record(of key: ReclaimKey) -> ReclaimRecord? { records[key]?.record }

  /// Decides whether a request may run now. An admitted reclaim may extend the grace period.
  /// - Throws: see `GracePeriod.admit`.
  public mutating func admit(
    _ request: GracePeriod.Request, by key: ReclaimKey?, now: Instant
  ) throws(Nfsstat4) {
    advance(now: now)
    try grace.admit(request, by: key)
    if request == .reclaim || request == .reclaimExclusion || request == .reclaimDenial {
      grace.recordReclaim(now: now)
    }
  }

  /// Records that the client is about to be granted state.
  /// - Returns: the number of the change that must be stored first, along with all earlier ones.
  public mutating func hold(
    _ key: ReclaimKey, excludes: ReclaimRecord.Exclusion, isPrivileged: Bool = true,
    isPeer: Bool = false
  ) -> UInt64 {
    let index = records.index(forKey: key)
    if let index, records.values[index].record.excludes >= excludes,
      records.values[index].record.isPrivileged == isPrivileged,
      records.values[index].record.isPeer || !isPeer
    {
      records.values[index].isAsking = true
      if excludes != .nothing { records.values[index].isAskingToExclude = true }
      if excludes == .firstWrite { records.values[index].isAskingToIdle = true }
    } else {
      var record = index.map { records.values[$0].record } ?? ReclaimRecord(key: key)
      record.excludes = max(record.excludes, excludes)
      record.isPrivileged = isPrivileged
      if isPeer { record.isPeer = true }
      put(record)
    }
    if !grace.isOver, grace.isWaiting(for: key) { returning.insert(key) }
    let owned = unstored.isEmpty ? 0 : unstored[key] ?? 0
    return max(owned, excludes == .nothing ? lastExcludersLoss : lastLoss)
  }

  /// The number of the change that must be stored before modifying a file on which other clients
  /// may have held state.
  public var barrier: UInt64 { lastLoss }

  /// Removes the record of a client that expired, was destroyed or restarted.
  /// - Parameters:
  ///   - until: the time by which the client is certain to know; nil if it already does.
  ///   - predecessor: names the client in `fenced`.
  public mutating func gone(
    _ key: ReclaimKey, knows until: Instant? = nil, as predecessor: Predecessor? = nil
  ) {
    if let until {
      let isAwaited = grace.isWaiting(for: key)
      cutOff(until: isAwaited ? max(until, grace.end) : until, predecessor)
      if isAwaited { grace.awaitCutOff() }
    }
    grace.withdraw(key)
    returning.remove(key)
    remove(key)
  }

  private mutating func cutOff(until: Instant, _ predecessor: Predecessor? = nil) {
    if let predecessor, predecessors.count < Self.predecessorLimit {
      predecessors[predecessor] = until
    } else {
      cutOffUntil = max(until, cutOffUntil ?? until)
    }
    put(ReclaimRecord(key: .cutOff, isRevoked: true))
  }

  /// Records that these clients no longer rely on their state. Once that holds for all cut-off
  /// clients, neither this grace period nor the next one has to run its full length.
  mutating func fenced(_ clients: [Predecessor]) {
    for client in clients { predecessors[client] = nil }
    guard predecessors.isEmpty, cutOffUntil == nil else { return }
    grace.withdraw(.cutOff)
    remove(.cutOff)
  }

  /// Records that some of the client's state was revoked.
  public mutating func revoked(_ key: ReclaimKey) { setRevoked(true, key) }

  /// Records that the client has acknowledged all revocations.
  public mutating func acknowledged(_ key: ReclaimKey) { setRevoked(false, key) }

  private mutating func setRevoked(_ isRevoked: Bool, _ key: ReclaimKey) {
    guard var record = records[key]?.record else { return }
    record.isRevoked = isRevoked
    put(record)
  }

  /// Records a RECLAIM_COMPLETE. The client now knows what it lost before the restart, and has
  /// acquired all its current state since.
  public mutating func complete(_ key: ReclaimKey) {
    let isLate = returning.remove(key) != nil
    if grace.complete(key) || isLate { setRevoked(false, key) }
  }

  /// Ends the grace period if its time is up.
  public mutating func advance(now: Instant) {
    for key in grace.advance(now: now) where key != .cutOff {
      // A partly recovered client keeps what it reclaimed, but others may now take the rest.
      if returning.contains(key) { setRevoked(true, key) } else { remove(key) }
    }
    if let until = cutOffUntil, now >= until {
      cutOffUntil = nil
      fenced([])
    }
  }

  /// Returns the clients that may no longer hold state: those that were granted nothing since the
  /// last call and that the grace period is not waiting for.
  mutating func takeQuiet() -> [ReclaimKey] {
    var quiet: [ReclaimKey] = []
    var index = records.startIndex
    while index != records.endIndex {
      let known = records.values[index]
      records.values[index].isAsking = false
      records.formIndex(after: &index)
      let key = known.record.key
      if !known.isAsking, !known.record.isRevoked, !grace.isWaiting(for: key),
        !returning.contains(key)
      {
        quiet.append(key)
      }
    }
    return quiet
  }

  /// Removes the records of clients that had no state and no running request at some moment since
  /// the last `takeQuiet`, and have requested nothing since. No client loses anything, so no
  /// request waits for this to be stored.
  mutating func holdNothing(_ keys: [ReclaimKey]) {
    for key in keys where records[key]?.isAsking == false {
      records[key] = nil
      queue(.remove(key), loss: nil)
    }
  }

  /// Returns the clients whose records exclude readers but that have not requested such state since
  /// the previous call, and the time of that call. A request that began by then may still be about
  /// to create such state.
  mutating func takeQuietExcluders(now: Instant) -> (keys: [ReclaimKey], since: Instant) {
    defer { excludersTakenAt = now }
    var quiet: [ReclaimKey] = []
    for key in records.compactMap({ $0.value.record.excludesReaders ? $0.key : nil }) {
      if isQuietExcluder(key) { quiet.append(key) }
      records[key]?.isAskingToExclude = false
    }
    return (quiet, excludersTakenAt)
  }

  /// Records that these clients held no state that excludes readers at some moment since the last
  /// `takeQuietExcluders`. No client loses anything, so no request waits for this to be stored.
  mutating func stopExcluding(_ keys: [ReclaimKey]) {
    for key in keys where isQuietExcluder(key) { lower(key, to: .nothing) }
  }

  /// Like `takeQuietExcluders`, for idle opens. Call it just before that method.
  mutating func takeQuietIdlers() -> [ReclaimKey] {
    let keys = records.compactMap { $0.value.record.excludes == .firstWrite ? $0.key : nil }
    defer { for key in keys { records[key]?.isAskingToIdle = false } }
    return keys.filter(isQuietIdler)
  }

  /// Like `stopExcluding`, for clients that had no idle open but may go on writing.
  mutating func stopIdling(_ keys: [ReclaimKey]) {
    for key in keys where isQuietIdler(key) { lower(key, to: .caching) }
  }

  private mutating func lower(_ key: ReclaimKey, to excludes: ReclaimRecord.Exclusion) {
    guard var record = records[key]?.record else { return }
    record.excludes = excludes
    records[key]?.record = record
    // The stored record already permits everything that the new one does, so the client need not
    // wait for the write.
    let awaited = unstored[key]
    queue(.put(record), loss: nil)
    unstored[key] = awaited
  }

  private func isQuietIdler(_ key: ReclaimKey) -> Bool {
    guard let known = records[key] else { return false }
    return known.record.excludes == .firstWrite && !known.isAskingToIdle
      && !grace.isWaiting(for: key) && !returning.contains(key)
  }

  private func isQuietExcluder(_ key: ReclaimKey) -> Bool {
    guard let known = records[key] else { return false }
    return known.record.excludesReaders && !known.isAskingToExclude && !known.record.isRevoked
      && !grace.isWaiting(for: key) && !returning.contains(key)
  }

  private mutating func put(_ record: ReclaimRecord) {
    let previous = records.updateValue(Known(record: record), forKey: record.key)
    guard previous?.record != record else { return }
    queue(.put(record), loss: record.isRevoked ? record : nil)
  }

  private mutating func remove(_ key: ReclaimKey) {
    guard let record = records.removeValue(forKey: key)?.record else { return }
    queue(.remove(key), loss: key == .cutOff ? nil : record)
  }

  /// - Parameter loss: the record of a client that this change bars from reclaiming.
  private mutating func queue(_ change: ReclaimChange, loss: ReclaimRecord?) {
    lastChange += 1
    queued[change.key] = change
    unstored[change.key] = lastChange
    guard let loss else { return }
    lastLoss = lastChange
    if loss.excludesReaders { lastExcludersLoss = lastChange }
  }

  // MARK: Storing

  public func isStored(_ change: UInt64) -> Bool { lastStored >= change }

  /// Takes the changes to store in one transaction, and the number of the last one.
  public mutating func takeQueued() -> (changes: [ReclaimChange], last: UInt64) {
    defer { queued = [:] }
    return (Array(queued.values), lastChange)
  }

  public mutating func stored(upTo last: UInt64) {
    lastStored = max(lastStored, last)
    unstored = unstored.filter { $0.value > last }
  }

  /// Queues changes again after the store failed, unless a newer change has replaced them.
  public mutating func requeue(_ changes: [ReclaimChange]) {
    for change in changes where queued[change.key] == nil { queued[change.key] = change }
  }
}

extension ReclaimLedger {
  var tableSizes: [TableSize] {
    [
      TableSize("recovery_records", records.count + predecessors.count),
      TableSize("recovery_changes", unstored.count),
      TableSize("reclaiming_clients", grace.pendingCount + returning.count),
    ]
  }
}
