import NFSv4
import Support

/// The log of changed directories, and the leases under which peers reply from directory objects.
///
/// A directory object *describes* the files whose attributes it contains, and is *distributed*
/// while peers may use it. A log entry for the directory invalidates the object. The log guarantees
/// that a change to a file begins only when no peer can start a reply from an object that describes
/// the file, and that no such object is distributed until the change has ended.
///
/// A lease covers the objects of one export. A peer without one delays no change there, because it
/// has to read the log to its end before it gets a lease.
///
///     beginChange → 1. each distributed directory that describes the object gets a log entry
///                   2. not ready: until each lease holder has acknowledged it or its lease ends
///                   3. ready: the operation makes its change
///     endChange   → builds that overlapped the change cannot be committed
///
/// Objects are identified by file ID, which is the same through every export of a file system. A
/// collision between file systems only causes a needless entry. Directories are identified by
/// `PROXY_SYNC.key(of:)`.
public struct DirectoryLog: Sendable {
  /// A point in the log. Unlike the number of an entry, it keeps increasing across epochs.
  public typealias Serial = UInt64

  /// The point in the log that the holders of leases on an export must acknowledge.
  public struct Wait: Hashable, Sendable {
    public var export: UInt32
    public var serial: Serial

    public init(export: UInt32, serial: Serial) { (self.export, self.serial) = (export, serial) }
  }

  /// How long the MDS waits before it rebuilds a directory object that a change has invalidated, so
  /// that the retried change and later ones need not wait for peers again. Peers relay calls on
  /// the directory meanwhile.
  public static let quietPeriod = Duration.seconds(2)
  /// The maximum size of `Backlog.outdated`. Beyond it, the table is cleared, and changes to all
  /// files wait until the export's lease holders have acknowledged the entries made so far.
  static let outdatedLimit = 1 << 20
  /// The maximum number of files that may change during a build before the build is abandoned.
  static let overlapLimit = 1 << 16

  /// The identity of a peer that outlasts its client ID.
  public struct Peer: Hashable, Sendable {
    var owner: [UInt8]
    var address: HostAddress

    public init(owner: [UInt8], address: HostAddress) {
      (self.owner, self.address) = (owner, address)
    }
  }

  /// A peer that reads the log.
  private struct Holder {
    let peer: Peer
    var acknowledged: Serial
    /// The log position in the last reply. The peer must acknowledge it to renew its lease.
    var sent: Serial
    /// When the peer is forgotten. None of its leases lasts longer.
    var expiry: Instant
    /// When its lease on each export ends.
    var leases: [UInt32: Instant] = [:]
    var isAccepting = false
    /// See `PROXY_SYNC4args.host`.
    var host: [UInt8] = []
    /// Whether the peer was told to read the log and has not done so yet.
    var isNotified = false

    func hasLease(on export: UInt32, now: Instant) -> Bool { leases[export] ?? now > now }
  }

  /// The entries for one export that its lease holders may not have acknowledged yet.
  private struct Backlog {
    /// The serial of the latest of them.
    var latest: Serial = 0
    /// The position up to which all lease holders have acknowledged the log.
    var settled: Serial = 0
    /// The value of `settled` when `outdated` was last pruned.
    var pruned: Serial = 0
    /// The position that they must acknowledge before any change may begin.
    var floor: Serial = 0
    /// For each file ID in an invalidated directory object, the position that they must acknowledge
    /// before the file may change.
    var outdated: [UInt64: Serial] = [:]

    mutating func add(_ fileids: [UInt64], at serial: Serial) {
      latest = serial
      for fileid in fileids { outdated[fileid] = serial }
      if outdated.count > DirectoryLog.outdatedLimit { (outdated, floor) = ([:], serial) }
    }

    mutating func prune() {
      // Prune only if `settled` has changed, because an unresponsive peer keeps `outdated` large.
      if pruned != settled { outdated = outdated.filter { [settled] in $0.value > settled } }
      pruned = settled
    }
  }

  private struct Build {
    let epoch: UInt64
    /// The file IDs whose changes ended during the build; nil if there were too many.
    var changed: Set<UInt64>? = []
  }

  /// The log's current epoch, which is never 0. A new epoch invalidates all directory objects.
  public private(set) var epoch: UInt64
  private let leaseSeconds: UInt32
  private let keyLimit: Int
  /// The serial at which the epoch began.
  private var start: Serial = 0
  /// The serial of the latest entry.
  private var head: Serial = 0
  /// The number of each directory's latest entry.
  private var versions: [UInt64: UInt64] = [:]
  /// The entries in order, including some that have been superseded.
  private var entries: [PROXY_SYNC4resok.Entry] = []
  private var holders: [Clientid4: Holder] = [:]

  /// The file IDs that each distributed directory describes, and the reverse index.
  private var described: [UInt64: (export: UInt32, fileids: [UInt64])] = [:]
  private var describers: [UInt64: [UInt64]] = [:]
  private var backlogs: [UInt32: Backlog] = [:]
  private var quietUntil: [UInt64: Instant] = [:]
  private var builds: [UInt64: Build] = [:]
  /// The number of changes in progress for each file ID.
  private var changing: [UInt64: Int] = [:]
  private var untrackedCount = 0
  /// Whether changes must declare the file IDs they affect. False until a peer serves metadata.
  public private(set) var isTracking = false
  /// The number of entries made in all epochs.
  public private(set) var totalLogged: UInt64 = 0

  /// - Parameter epoch: a random number, so that no earlier run of the server has used it.
  public init(epoch: UInt64, leaseSeconds: UInt32, keyLimit: Int = PROXY_SYNC.logLimit) {
    (self.epoch, self.leaseSeconds, self.keyLimit) = (max(1, epoch), leaseSeconds, keyLimit)
  }

  // MARK: Leases

  /// Processes a PROXY_SYNC. The reply lists no exports.
  /// - Parameters:
  ///   - peer: nil if no lease may be granted or renewed.
  ///   - leases: the leases to grant if the peer is up to date. None may exceed the NFS lease time.
  public mutating func sync(
    _ request: PROXY_SYNC4args, from clientid: Clientid4, as peer: Peer?,
    granting leases: [PROXY_SYNC4resok.Lease] = [], now: Instant
  ) -> PROXY_SYNC4resok {
    let isCurrent = request.epoch == epoch && request.position <= head - start
    var reply = PROXY_SYNC4resok(
      epoch: epoch, position: isCurrent ? request.position : 0, leaseSeconds: 0, exports: [],
      entries: [])
    var holder = holders.removeValue(forKey: clientid) ?? peer.flatMap { takeOver(from: $0) }
    if let expiry = holder?.expiry, expiry <= now { holder = nil }
    guard request.state != .released, holder != nil || peer != nil else { return reply }

    let acknowledged = isCurrent ? start + request.position : nil
    appendEntries(to: &reply)
    let sent = start + reply.position
    var mayRenew = peer != nil && sent == head
    if let previous = holder {
      holder?.acknowledged = max(previous.acknowledged, acknowledged ?? 0)
      // Renew only if the peer acknowledged the last reply, or it could delay a change forever.
      mayRenew = mayRenew && max(previous.acknowledged, acknowledged ?? 0) >= previous.sent
    } else if let peer, mayRenew {
      // A new holder counts as up to date, because it applies this reply before it uses the lease.
      holder = Holder(peer: peer, acknowledged: head, sent: head, expiry: now)
      isTracking = true
    }
    guard var holder else { return reply }
    if mayRenew {
      holder.expiry = max(holder.expiry, now + .seconds(Int64(leaseSeconds)))
      (reply.leaseSeconds, reply.leases) = (leaseSeconds, leases)
      holder.leases = holder.leases.filter { $0.value > now }
      for lease in leases {
        assert(lease.seconds <= leaseSeconds)
        let end = now + .seconds(Int64(lease.seconds))
        holder.leases[lease.export] = max(end, holder.leases[lease.export] ?? end)
      }
    }
    (holder.sent, holder.isNotified) = (sent, false)
    holder.isAccepting = peer != nil && request.state == .accepting
    holder.host = peer == nil ? [] : request.host
    holders[clientid] = holder
    return reply
  }

  /// Removes and returns the lease that a peer obtained under an earlier client ID.
  private mutating func takeOver(from peer: Peer) -> Holder? {
    holders.first { $0.value.peer == peer }.flatMap { holders.removeValue(forKey: $0.key) }
  }

  private func appendEntries(to reply: inout PROXY_SYNC4resok) {
    var first = entries.endIndex
    while first > 0, entries[first - 1].number > reply.position { first -= 1 }
    for entry in entries[first...] where versions[entry.key] == entry.number {
      guard reply.entries.count < PROXY_SYNC.entryLimit else { return }
      reply.entries.append(entry)
      reply.position = entry.number
    }
  }

  /// Returns the latest time at which a peer's leases can end; nil if it does not read the log.
  public func leaseEnd(of clientid: Clientid4, now: Instant) -> Instant? {
    holders[clientid].flatMap { $0.expiry > now ? $0.expiry : nil }
  }

  /// Whether a peer reads the log and accepts new mounts.
  public func acceptsMounts(_ clientid: Clientid4, now: Instant) -> Bool {
    holders[clientid].map { $0.isAccepting && $0.expiry > now } ?? false
  }

  /// Returns the `PROXY_SYNC4args.host` of each peer that reads the log from an address.
  public func hosts(at address: HostAddress, now: Instant) -> [[UInt8]] {
    holders.values.filter { $0.peer.address == address && $0.expiry > now }.map(\.host)
  }

  /// The number of peers that read the log.
  public var holderCount: Int { holders.count }

  /// Returns the peers to notify: every peer after a new epoch, and otherwise those with a lease on
  /// an export that has new entries. A peer is not returned again until it has read the log.
  public mutating func takeLagging(now: Instant) -> [Clientid4] {
    let lagging = holders.filter { _, holder in
      guard !holder.isNotified, holder.acknowledged < head else { return false }
      return holder.acknowledged < start
        || backlogs.contains {
          holder.acknowledged < $1.latest && holder.hasLease(on: $0, now: now)
        }
    }.keys
    for clientid in lagging { holders[clientid]?.isNotified = true }
    return lagging.sorted()
  }

  /// Whether no peer can still use the export's objects that the log had invalidated at that point.
  public mutating func isAcknowledged(_ wait: Wait, now: Instant) -> Bool {
    guard let known = backlogs[wait.export]?.settled, known < wait.serial else { return true }
    let settled = holders.values.reduce(head) {
      $1.hasLease(on: wait.export, now: now) ? min($0, $1.acknowledged) : $0
    }
    backlogs[wait.export]?.settled = max(known, settled)
    return wait.serial <= settled
  }

  /// Releases ended leases and everything that has been acknowledged. Call it about once a second.
  public mutating func expire(now: Instant) {
    if holders.values.contains(where: { $0.expiry <= now }) {
      holders = holders.filter { $0.value.expiry > now }
    }
    for wait in backlogs.map({ Wait(export: $0, serial: $1.latest) }) {
      if isAcknowledged(wait, now: now) { backlogs[wait.export] = nil }
      backlogs[wait.export]?.prune()
    }
    if !quietUntil.isEmpty { quietUntil = quietUntil.filter { $0.value > now } }
  }

  // MARK: Entries

  /// A value that increases with every new entry and every new epoch.
  public var revision: Serial { head }

  /// The `revision` up to which every peer, with or without a lease, has acknowledged the log.
  public var acknowledgedRevision: Serial {
    holders.values.reduce(head) { min($0, $1.acknowledged) }
  }

  /// Starts a new epoch, which invalidates all directory objects.
  public mutating func renewEpoch() {
    epoch = max(1, epoch &+ 1)
    head += 1
    start = head
    for (export, fileids) in described.values {
      backlogs[export, default: Backlog()].add(fileids, at: head)
    }
    (versions, entries, described, describers) = ([:], [], [:], [:])
  }

  /// Invalidates a directory's object by adding a log entry. Does nothing if it is not distributed.
  public mutating func log(_ key: UInt64) {
    guard let (export, fileids) = described[key] else { return }
    totalLogged += 1
    guard versions[key] != nil || versions.count < keyLimit else { return renewEpoch() }
    described[key] = nil
    head += 1
    versions[key] = head - start
    entries.append(PROXY_SYNC4resok.Entry(key: key, number: head - start))
    if entries.count > 2 * versions.count {
      entries.removeAll { [versions] in versions[$0.key] != $0.number }
    }
    for fileid in fileids {
      describers[fileid]?.removeAll { $0 == key }
      if describers[fileid]?.isEmpty == true { describers[fileid] = nil }
    }
    backlogs[export, default: Backlog()].add(fileids, at: head)
  }

  /// Invalidates the directory objects that describe any of these file IDs.
  /// - Returns: their keys.
  @discardableResult
  public mutating func log(describing fileids: [UInt64]) -> [UInt64] {
    let keys = Set(fileids.flatMap { describers[$0] ?? [] }).sorted()
    for key in keys { log(key) }
    return keys
  }

  // MARK: Changes

  /// Starts a change without declaring its file IDs, which is allowed while `isTracking` is false.
  /// - Returns: whether it has begun. If so, `endUntrackedChange` must follow.
  public mutating func beginUntrackedChange() -> Bool {
    if !isTracking { untrackedCount += 1 }
    return !isTracking
  }

  public mutating func endUntrackedChange() { untrackedCount -= 1 }

  /// Whether changing these files could invalidate a directory object or a build in progress.
  public func isAffected(by fileids: [UInt64]) -> Bool {
    !builds.isEmpty || fileids.contains { describers[$0] != nil }
  }

  /// Invalidates the directory objects that contain attributes of files that are about to change.
  /// - Returns: nil if the change has begun, and `endChange` must follow. Otherwise try again when
  ///   the result `isAcknowledged`.
  public mutating func beginChange(of fileids: [UInt64], now: Instant) -> Wait? {
    for key in log(describing: fileids) { quietUntil[key] = now + Self.quietPeriod }
    let waits = backlogs.map { export, backlog in
      let serial = fileids.reduce(backlog.floor) { max($0, backlog.outdated[$1] ?? 0) }
      return Wait(export: export, serial: serial)
    }
    for wait in waits where !isAcknowledged(wait, now: now) { return wait }
    for fileid in fileids { changing[fileid, default: 0] += 1 }
    return nil
  }

  /// Ends a change, whether or not it succeeded.
  public mutating func endChange(of fileids: [UInt64]) {
    for fileid in fileids {
      changing[fileid] = changing[fileid].flatMap { $0 > 1 ? $0 - 1 : nil }
    }
    for key in Array(builds.keys) {
      builds[key]?.changed?.formUnion(fileids)
      if builds[key]?.changed?.count ?? 0 > Self.overlapLimit { builds[key]?.changed = nil }
    }
  }

  // MARK: Objects

  /// Whether this version of a directory's object has been built and is still valid.
  public func isDistributed(_ key: UInt64, epoch: UInt64, version: UInt64) -> Bool {
    isCurrent(key, epoch: epoch, version: version) && described[key] != nil
  }

  private func isCurrent(_ key: UInt64, epoch: UInt64, version: UInt64) -> Bool {
    epoch == self.epoch && version == versions[key] ?? 0
  }

  /// Starts to build a directory object. Call it before reading the directory.
  /// - Returns: whether this version is current, has not been built yet and may be built now. If
  ///   so, `endBuild` must follow.
  public mutating func beginBuild(
    of key: UInt64, epoch: UInt64, version: UInt64, now: Instant
  ) -> Bool {
    guard isCurrent(key, epoch: epoch, version: version) else { return false }
    isTracking = true
    guard untrackedCount == 0, described[key] == nil, builds[key] == nil,
      quietUntil[key] ?? now <= now
    else { return false }
    builds[key] = Build(epoch: epoch)
    return true
  }

  /// Ends a build, and distributes the directory unless a change overlapped it.
  /// - Parameter fileids: the directory and the entries whose attributes peers may rely on; nil if
  ///   the build failed.
  /// - Returns: whether the object may be sent to peers.
  public mutating func endBuild(
    of key: UInt64, in export: UInt32, describing fileids: Set<UInt64>?
  ) -> Bool {
    guard let build = builds.removeValue(forKey: key), build.epoch == epoch, let fileids,
      build.changed?.isDisjoint(with: fileids) == true,
      !changing.keys.contains(where: fileids.contains)
    else { return false }
    described[key] = (export, Array(fileids))
    for fileid in fileids { describers[fileid, default: []].append(key) }
    return true
  }

  /// The table sizes (docs/design/state.md).
  public var tableSizes: [TableSize] {
    let outdatedCount = backlogs.values.reduce(0) { $0 + $1.outdated.count }
    return [
      TableSize("directory_log", entries.count + quietUntil.count),
      TableSize("directory_leases", holders.count),
      TableSize("described_files", describers.count + outdatedCount + changing.count),
    ]
  }
}
