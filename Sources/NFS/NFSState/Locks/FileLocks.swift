import NFSv4
import Support
import VFS

/// The byte-range locks held on one file, and the requests waiting for one (RFC 8881 §9.1 to §9.6).
/// Locks are advisory and do not block reads or writes.
///
/// An owner is identified by its first lock stateid. One owner's ranges never overlap: a new lock
/// replaces the overlapping part of the lock-owner's earlier locks, splitting them if needed.
/// Finding, inserting or removing a range takes O(log n) time in the number of ranges of all
/// owners.
public struct FileLocks: Sendable {
  /// The bytes from `first` to `last`, inclusive.
  public struct Span: Hashable, Sendable {
    public var first: UInt64
    public var last: UInt64

    /// - Throws: NFS4ERR_INVAL for a length of 0 or a range beyond 2^64 - 1 (RFC 8881 §18.10.3).
    public init(offset: UInt64, length: UInt64) throws(Nfsstat4) {
      let range: LockRange = LockRange(offset: offset, count: length)
      try range.requireValid()
      first = offset
      last = range.last
    }

    /// Creates a span that includes both ends.
    public init(first: UInt64, last: UInt64) {
      self.first = first
      self.last = last
    }

    public static let all = Span(first: 0, last: .max)

    /// Creates a span of one byte.
    public init(first: UInt64) { self.init(first: first, last: first) }

    /// Whether the spans have a byte in common.
    public func overlaps(_ other: Span) -> Bool { first <= other.last && other.first <= last }

    /// Whether the two spans overlap or are adjacent.
    public func touches(_ other: Span) -> Bool {
      overlaps(other) || last < other.first && last + 1 == other.first
        || other.last < first && other.last + 1 == first
    }

    /// The length in bytes. All ones means up to the end of the file.
    public var length: UInt64 { range.count }

    /// The span as an offset and a length.
    public var range: LockRange { LockRange(first: first, last: last) }
  }

  struct Held: Hashable, Sendable {
    var owner: StateidOther
    /// The lock stateid that the range belongs to. An owner has one for each open that it locks
    /// under.
    var stateid: StateidOther
    var span: Span
    var isExclusive: Bool

    /// - Parameter stateid: nil for the lock-owner's first stateid.
    init(
      owner: StateidOther, stateid: StateidOther? = nil, span: Span, isExclusive: Bool
    ) {
      self.owner = owner
      self.stateid = stateid ?? owner
      self.span = span
      self.isExclusive = isExclusive
    }
  }

  /// A locked range, regardless of its owners.
  public struct Run: Hashable, Sendable {
    public var span: Span
    public var isExclusive: Bool
  }

  /// A lock-owner whose blocking lock request was denied.
  public struct Waiter: Sendable {
    public let clientid: Clientid4
    public let owner: [UInt8]
    /// Identifies the lock-owner's own locks, which never conflict with the request; nil if it has
    /// none.
    public var held: StateidOther?
    public let span: Span
    public let isExclusive: Bool
    public let since: Instant
  }

  /// The maximum number of locked ranges per file. Further requests get NFS4ERR_DELAY.
  static let heldLimit = 65_536
  /// The maximum number of waiters per file. Beyond it the oldest waiter is dropped; its client
  /// polls anyway.
  static let waiterLimit = 1024
  /// The maximum number of waiters checked after one unlock. The periodic check for local
  /// processes' locks finds the rest within about a second.
  static let scanLimit = 64

  /// The write locks, which never overlap another lock, and the read locks.
  private var exclusive = RangeTree()
  private var shared = RangeTree()
  /// The same ranges, indexed by owner.
  private var owned: [StateidOther: RangeTree] = [:]
  private(set) var waiters: [Waiter] = []
  /// The clients of waiters removed since the last `takeGone`.
  private var gone: [Clientid4] = []
  /// A span that covers everything unlocked since the last `takeReady`.
  private var freed: Span?

  var isEmpty: Bool { owned.isEmpty && waiters.isEmpty }

  var heldCount: Int { exclusive.count + shared.count }

  func holds(_ owner: StateidOther) -> Bool { owned[owner] != nil }

  /// Whether an owner holds any lock under the given stateid.
  func holds(_ owner: StateidOther, by stateid: StateidOther) -> Bool {
    owned[owner]?.all.contains { $0.stateid == stateid } == true
  }

  /// Returns an owner's locks in offset order.
  func held(by owner: StateidOther) -> [Held] { owned[owner]?.all ?? [] }

  /// Returns an owner's ranges within a span, or one covering range if there are many.
  func extents(of owner: StateidOther, in span: Span) -> [Span] {
    var found: [Span] = []
    var rest = span
    while let held = owned[owner]?.first(overlapping: rest) {
      found.append(
        Span(first: max(held.span.first, span.first), last: min(held.span.last, span.last)))
      guard held.span.last < span.last else { break }
      if found.count == Self.extentLimit { return [Span(first: found[0].first, last: span.last)] }
      rest.first = held.span.last + 1
    }
    return found
  }

  private static let extentLimit = 16

  /// Returns the unlocked parts of a span.
  func vacancies(in span: Span) -> [Span] {
    var found: [Span] = []
    var rest = span
    while let next = nextRun(in: rest) {
      if next.span.first > rest.first {
        found.append(Span(first: rest.first, last: next.span.first - 1))
      }
      guard next.span.last < span.last else { return found }
      rest.first = next.span.last + 1
    }
    return found + [rest]
  }

  /// All locked ranges in offset order, with overlapping read locks merged.
  var runs: [Run] {
    var found: [Run] = []
    var rest = Span.all
    while let next = nextRun(in: rest) {
      if let last = found.last, last.isExclusive == next.isExclusive,
        last.span.last + 1 == next.span.first
      {
        found[found.count - 1].span.last = next.span.last
      } else {
        found.append(next)
      }
      guard next.span.last < .max else { break }
      rest.first = next.span.last + 1
    }
    return found
  }

  /// Returns the first locked bytes within a span, up to the end of a single lock.
  private func nextRun(in span: Span) -> Run? {
    let all = [exclusive.first(overlapping: span), shared.first(overlapping: span)]
    guard let first = all.compactMap({ $0 }).min(by: { $0.span.first < $1.span.first }) else {
      return nil
    }
    return Run(
      span: Span(first: max(first.span.first, span.first), last: first.span.last),
      isExclusive: first.isExclusive)
  }

  /// Returns a conflicting lock of another owner.
  func conflict(_ span: Span, isExclusive: Bool, owner: StateidOther?) -> Held? {
    if let held = exclusive.first(overlapping: span, except: owner) { return held }
    return isExclusive ? shared.first(overlapping: span, except: owner) : nil
  }

  /// Locks, upgrades or downgrades a range. The caller must have checked for conflicts.
  /// - Parameter stateid: the lock stateid that the range belongs to; nil for the lock-owner's
  ///   first.
  mutating func lock(
    _ span: Span, isExclusive: Bool, owner: StateidOther, by stateid: StateidOther? = nil
  ) {
    let stateid = stateid ?? owner
    let wasExclusive = take(span, from: owner) == true
    // A downgrade can unblock waiting readers.
    if wasExclusive, !isExclusive { free(span) }
    var merged = span
    // Merge adjacent locks of the same type, so that appending under locks keeps a single range.
    if span.first > 0,
      let before = owned[owner]?.first(overlapping: Span(first: span.first - 1)),
      before.isExclusive == isExclusive, before.stateid == stateid
    {
      remove(before)
      merged.first = before.span.first
    }
    if span.last < .max,
      let after = owned[owner]?.first(overlapping: Span(first: span.last + 1)),
      after.isExclusive == isExclusive, after.stateid == stateid
    {
      remove(after)
      merged.last = after.span.last
    }
    insert(Held(owner: owner, stateid: stateid, span: merged, isExclusive: isExclusive))
  }

  /// Unlocks a range, which need not be locked.
  mutating func unlock(_ span: Span, owner: StateidOther) {
    if take(span, from: owner) != nil { free(span) }
  }

  mutating func removeAll(of owner: StateidOther) {
    if let extent = owned[owner]?.extent { unlock(extent, owner: owner) }
  }

  /// Removes the locks that an owner holds under one stateid.
  mutating func removeAll(of owner: StateidOther, by stateid: StateidOther) {
    let held = held(by: owner).filter { $0.stateid == stateid }
    if held.count == owned[owner]?.count { return removeAll(of: owner) }
    for held in held { unlock(held.span, owner: owner) }
  }

  /// Removes a range from an owner's locks, splitting those that extend beyond it.
  /// - Returns: whether any of the range was write-locked; nil if none of it was locked.
  private mutating func take(_ span: Span, from owner: StateidOther) -> Bool? {
    var wasExclusive: Bool?
    var count = 0
    while let held = owned[owner]?.first(overlapping: span) {
      remove(held)
      wasExclusive = wasExclusive == true || held.isExclusive
      if held.span.first < span.first {
        var before = held
        before.span.last = span.first - 1
        insert(before)
      }
      if held.span.last > span.last {
        var after = held
        after.span.first = span.last + 1
        insert(after)
      }
      count += 1
      if count == Self.singleLimit { removeAll(inside: span, of: owner) }
    }
    return wasExclusive
  }

  /// The number of ranges that an unlock removes one by one. Any further ones are removed in a
  /// single scan of all ranges.
  private static let singleLimit = 256

  private mutating func removeAll(inside span: Span, of owner: StateidOther) {
    exclusive.removeAll(inside: span, of: owner)
    shared.removeAll(inside: span, of: owner)
    owned[owner]?.removeAll(inside: span, of: owner)
    if owned[owner]?.isEmpty == true { owned[owner] = nil }
  }

  private mutating func insert(_ held: Held) {
    if held.isExclusive { exclusive.insert(held) } else { shared.insert(held) }
    owned[held.owner, default: RangeTree()].insert(held)
  }

  private mutating func remove(_ held: Held) {
    if held.isExclusive { exclusive.remove(held) } else { shared.remove(held) }
    owned[held.owner]?.remove(held)
    if owned[held.owner]?.isEmpty == true { owned[held.owner] = nil }
  }

  private mutating func free(_ span: Span) {
    guard let previous = freed else {
      freed = span
      return
    }
    freed = Span(first: min(previous.first, span.first), last: max(previous.last, span.last))
  }

  // MARK: Waiting

  /// Adds a waiter. An owner may wait for several locks, because the threads of a process share one
  /// owner.
  mutating func wait(_ waiter: Waiter) {
    forgetWaiters {
      $0.clientid == waiter.clientid && $0.owner == waiter.owner && $0.span == waiter.span
        && $0.isExclusive == waiter.isExclusive
    }
    if waiters.count >= Self.waiterLimit { gone.append(waiters.removeFirst().clientid) }
    waiters.append(waiter)
  }

  /// Removes an owner's waiters that a lock on `span` satisfies. A write lock also satisfies
  /// waiters for read locks.
  mutating func stopWaiting(
    clientid: Clientid4, owner: [UInt8], for span: Span, isExclusive: Bool
  ) {
    forgetWaiters {
      $0.clientid == clientid && $0.owner == owner && $0.span.first >= span.first
        && $0.span.last <= span.last && (isExclusive || !$0.isExclusive)
    }
  }

  /// Removes waiters older than `limit`. Their clients will retry or have given up.
  mutating func forgetWaiters(since limit: Instant) { forgetWaiters { $0.since < limit } }

  mutating func forgetWaiters(of clientid: Clientid4) {
    forgetWaiters { $0.clientid == clientid }
  }

  private mutating func forgetWaiters(where isOver: (Waiter) -> Bool) {
    waiters.removeAll { waiter in
      guard isOver(waiter) else { return false }
      gone.append(waiter.clientid)
      return true
    }
  }

  /// Returns the client of each waiter removed since the last call.
  mutating func takeGone() -> [Clientid4] {
    guard !gone.isEmpty else { return [] }
    defer { gone = [] }
    return gone
  }

  /// The waiters that no lock-owner blocks, in arrival order.
  var readyWaiters: [Waiter] { waiters.filter(isReady) }

  private func isReady(_ waiter: Waiter) -> Bool {
    conflict(waiter.span, isExclusive: waiter.isExclusive, owner: waiter.held) == nil
  }

  /// Removes and returns the waiters that unlocks since the last call have unblocked, in arrival
  /// order. Two of them may conflict with each other; the second is then denied and waits again.
  mutating func takeReady() -> [Waiter] {
    guard let near = freed else { return [] }
    freed = nil
    var ready: [Waiter] = []
    var scanned = 0
    var index = 0
    while index < waiters.count, scanned < Self.scanLimit {
      guard waiters[index].span.overlaps(near) else {
        index += 1
        continue
      }
      scanned += 1
      if isReady(waiters[index]) {
        ready.append(waiters.remove(at: index))
        gone.append(ready[ready.count - 1].clientid)
      } else {
        index += 1
      }
    }
    return ready
  }
}
