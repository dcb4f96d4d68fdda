import NFSv4
import Support

/// The log of changed directories, and the leases under which peers reply from directory objects.
///
/// A directory object *describes* the files whose attributes it contains, and is *distributed*
/// while peers may use it. A log entry for the directory invalidates the object. The log guarantees
/// that a change to a file begins only when no peer can start a reply from an object that describes
/// the file, and that no such object is distributed until the change has ended.
///
/// A lease covers the objects of one region. A peer without one delays no change there, because it
/// has to read the log to its end before it gets a lease.
///
///     beginChange → 1. each distributed directory that describes the object gets a log entry
///                   2. not ready: until each lease holder has acknowledged it or its lease ends
///                   3. ready: the operation makes its change
///     endChange   → builds that overlapped the change cannot be committed
///
/// Files are identified by file ID, which is the same through every export of a file system. A
/// collision only causes a needless entry. Directory objects are identified by `ObjectName.key`. An
/// entry for the head of a large directory also invalidates its pages.
///
/// An *incomplete* object does not describe its directory, but only ``permissions(of:)`` it. It
/// therefore stays valid while names that it does not list come and go.
public struct DirectoryLog: Sendable {
  /// A point in the log. Unlike the number of an entry, it keeps increasing across epochs.
  public typealias Serial = UInt64
  public typealias Region = PROXY_SYNC.Region

  /// The maximum number of leases of one peer.
  static let leaseLimit = 4096
  /// The number of entries that the MDS compares with the file system each second, to find changes
  /// that inotify has missed. A higher value finds them sooner in a large tree, and costs more CPU.
  static let sweepRate = 20_000
  /// How long an object outlasts the last report of its use. A longer time spares a later job the
  /// building of new objects, and keeps watches and checks for longer.
  static let idleTime = Duration.seconds(150)
  /// The maximum number of files that may change during a build before the build is abandoned.
  static let overlapLimit = 1 << 16

  /// The identity of a peer that outlasts its client ID.
  public struct Peer: Hashable, Sendable {
    var owner: [UInt8]
    var address: HostAddress

    public init(owner: [UInt8], address: HostAddress) {
      self.owner = owner
      self.address = address
    }
  }

  /// A peer that reads the log.
  private struct Holder {
    let peer: Peer
    var acknowledged: Serial
    /// See `PROXY_SYNC4args.withheld`.
    var withheld: Set<UInt64> = []
    /// The log position in the last reply. The peer must acknowledge it to renew its lease.
    var sent: Serial
    /// When the peer is forgotten. None of its leases lasts longer.
    var expiry: Instant
    /// When its lease on each region ends.
    var leases: [Region: Instant] = [:]
    var isAccepting = false
    /// See `PROXY_SYNC4args.host`.
    var host: [UInt8] = []
    /// Whether the peer was told to read the log and has not done so yet.
    var isNotified = false

    func leaseEnd(on region: Region) -> Instant {
      max(leases[region] ?? .zero, leases[region.covering] ?? .zero)
    }
  }

  /// A directory object that peers may be using.
  private struct Object {
    let key: UInt64
    let region: Region
    /// The file ID of its directory.
    let directory: UInt64
    /// The files that it describes; see `Describers.hash`.
    let files: [UInt32]
    /// The key of its head, if it is a page; or the keys of its distributed pages.
    let head: UInt64?
    var pages: Set<UInt64> = []
    /// When it was built, or when a peer last reported its use.
    var usedAt: Instant
    /// The entry that has invalidated it.
    var ended: Serial?
  }

  /// An entry that some lease holders have not acknowledged.
  private struct Pending {
    /// The objects that it has invalidated.
    let objects: [UInt32]
    /// When the lease of each of those peers was to end. A later lease comes with the entry.
    var holders: [(clientid: Clientid4, leaseEnd: Instant)]
  }

  private struct Build {
    let epoch: UInt64
    let began: Instant
    /// The number of the head, if the object is a page.
    let head: UInt32?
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

  /// The objects that are distributed or have a pending entry, by a number of their own.
  private var objects: [UInt32: Object] = [:]
  private var lastObject: UInt32 = 0
  /// The number of each distributed object, by its key.
  private var distributed: [UInt64: UInt32] = [:]
  private var describers = Describers()
  private var pending: [Serial: Pending] = [:]
  /// The peers that have to be told of new entries.
  private var lagging: Set<Clientid4> = []
  /// The keys of the objects that were invalidated since the last `takeInvalidated`.
  private var invalidated: [(key: UInt64, isLogged: Bool)] = []
  /// The files that clients are changing, and the objects that those changes have invalidated.
  private var activity = (files: ChangeActivity(), objects: ChangeActivity())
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
    self.epoch = max(1, epoch)
    self.leaseSeconds = leaseSeconds
    self.keyLimit = keyLimit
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
    reply.horizonSeconds = UInt32(horizon.components.seconds)
    var holder =
      holders.removeValue(forKey: clientid) ?? peer.flatMap { takeOver(from: $0, as: clientid) }
    if let expiry = holder?.expiry, expiry <= now { holder = nil }
    guard request.state != .released, holder != nil || peer != nil else { return reply }

    let acknowledged = isCurrent ? start + request.position : nil
    appendEntries(to: &reply)
    let sent = start + reply.position
    var mayRenew = peer != nil && sent == head
    if let previous = holder {
      holder?.acknowledged = max(previous.acknowledged, acknowledged ?? 0)
      if let acknowledged, acknowledged >= previous.acknowledged {
        holder?.withheld = Set(request.withheld)
      }
      // Renew only if the peer acknowledged the last reply, or it could delay a change forever.
      mayRenew = mayRenew && max(previous.acknowledged, acknowledged ?? 0) >= previous.sent
    } else if let peer, mayRenew {
      // A new holder counts as up to date, because it applies this reply before it uses the lease.
      holder = Holder(peer: peer, acknowledged: head, sent: head, expiry: now)
      isTracking = true
    }
    guard var holder else { return reply }
    for key in request.used {
      if let number = distributed[key] { objects[number]?.usedAt = now }
    }
    if mayRenew {
      holder.expiry = max(holder.expiry, now + .seconds(Int64(leaseSeconds)))
      holder.leases = holder.leases.filter { $0.value > now }
      reply.leaseSeconds = leaseSeconds
      for lease in leases where holder.leases.count < Self.leaseLimit {
        assert(lease.seconds <= leaseSeconds)
        let end = now + .seconds(Int64(lease.seconds))
        holder.leases[lease.region] = max(end, holder.leases[lease.region] ?? end)
        reply.leases.append(lease)
      }
    }
    holder.sent = sent
    holder.isNotified = false
    holder.isAccepting = peer != nil && request.state == .accepting
    holder.host = peer == nil ? [] : request.host
    assert(holder.acknowledged <= head && sent <= head, "no peer is ahead of the log")
    assert(reply.leases.isEmpty || sent == head, "a lease comes with the whole log")
    assert(
      reply.leases.allSatisfy { holder.leaseEnd(on: $0.region) <= holder.expiry },
      "a peer is remembered until its leases have ended")
    holders[clientid] = holder
    return reply
  }

  /// Removes and returns the lease that a peer obtained under an earlier client ID.
  private mutating func takeOver(from peer: Peer, as clientid: Clientid4) -> Holder? {
    guard let previous = holders.first(where: { $0.value.peer == peer })?.key else { return nil }
    pending = pending.mapValues { entry in
      let renamed = entry.holders.map { ($0 == previous ? clientid : $0, $1) }
      return Pending(objects: entry.objects, holders: renamed)
    }
    return holders.removeValue(forKey: previous)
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
  public func hosts(at address: HostAddress, now: Instant) -> [Clientid4: [UInt8]] {
    holders.filter { $1.peer.address == address && $1.expiry > now }.mapValues(\.host)
  }

  /// The number of peers that read the log.
  public var holderCount: Int { holders.count }

  /// Returns the peers to notify: every peer after a new epoch, and otherwise those with a lease on
  /// a region that has new entries. A peer is not returned again until it has read the log.
  public mutating func takeLagging() -> [Clientid4] {
    let due = exchange(&lagging, with: []).filter { holders[$0]?.isNotified == false }
    for clientid in due { holders[clientid]?.isNotified = true }
    return due.sorted()
  }

  /// The entries for which `isAcknowledged` may be false.
  public var unacknowledged: [Serial] { Array(pending.keys) }

  /// Whether no peer can still use the objects that an entry has invalidated.
  public mutating func isAcknowledged(_ serial: Serial, now: Instant) -> Bool {
    guard var entry = pending.removeValue(forKey: serial) else { return true }
    // Stop at the first peer that is missing, because every acknowledgement causes a check.
    while let (clientid, leaseEnd) = entry.holders.last {
      let isMissing = holders[clientid].map { holder in
        holder.acknowledged < serial
          || !holder.withheld.isEmpty
            && entry.objects.compactMap { objects[$0]?.key }.contains(
              where: holder.withheld.contains)
      }
      guard leaseEnd <= now || isMissing != true else {
        pending[serial] = entry
        return false
      }
      entry.holders.removeLast()
    }
    for number in entry.objects {
      assert(objects[number]?.ended == serial, "one entry invalidates an object")
      describers.remove(objects.removeValue(forKey: number)?.files ?? [], of: number)
    }
    assertInvariants()
    return true
  }

  /// Releases ended leases and everything that has been acknowledged. Call it about once a second.
  public mutating func expire(now: Instant) {
    if holders.values.contains(where: { $0.expiry <= now }) {
      holders = holders.filter { $0.value.expiry > now }
    }
    for serial in Array(pending.keys) { _ = isAcknowledged(serial, now: now) }
    activity.files.expire(now: now)
    activity.objects.expire(now: now)
  }

  // MARK: Entries

  /// The number of the latest entry in this epoch.
  public var position: UInt64 { head - start }

  /// How often each distributed directory is compared with the file system.
  public var sweepInterval: Duration { .seconds(max(30, describers.count / Self.sweepRate)) }

  /// How long an object may still be in use after a change on the server.
  public var horizon: Duration { sweepInterval * 2 + .seconds(Int64(max(60, leaseSeconds))) }

  /// Starts a new epoch, which invalidates all directory objects.
  public mutating func renewEpoch() {
    epoch = max(1, epoch &+ 1)
    head += 1
    start = head
    versions = [:]
    entries = []
    end(Array(distributed.keys), logged: nil) { $0.leases.values.max() ?? .zero }
    lagging.formUnion(holders.keys)
  }

  /// Invalidates a directory object by adding a log entry. Does nothing if it is not distributed.
  public mutating func log(_ key: UInt64, now: Instant) {
    guard let object = distributed[key].flatMap({ objects[$0] }) else { return }
    totalLogged += 1
    guard versions[key] != nil || versions.count < keyLimit else { return renewEpoch() }
    head += 1
    versions[key] = head - start
    entries.append(PROXY_SYNC4resok.Entry(key: key, number: head - start))
    if entries.count > 2 * versions.count {
      entries.removeAll { [versions] in versions[$0.key] != $0.number }
    }
    if let number = object.head.flatMap({ distributed[$0] }) { objects[number]?.pages.remove(key) }
    end([key] + object.pages, logged: key) { holder in
      let end = holder.leaseEnd(on: object.region)
      return end > now ? end : .zero
    }
  }

  /// Makes the latest entry wait for the peers that may be using these objects.
  /// - Parameter leaseEnd: returns until when a peer may use them; zero if it may not.
  private mutating func end(_ keys: [UInt64], logged: UInt64?, leaseEnd: (Holder) -> Instant) {
    let numbers = keys.compactMap { distributed.removeValue(forKey: $0) }
    for number in numbers { objects[number]?.ended = head }
    invalidated += keys.map { ($0, $0 == logged) }
    let awaited = holders.map { ($0, leaseEnd($1)) }.filter { $0.1 > .zero }
    lagging.formUnion(awaited.map(\.0))
    pending[head] = Pending(objects: numbers, holders: awaited)
    assertInvariants()
  }

  private func assertInvariants() {
    assert((entries.last?.number ?? 0) == position, "a peer can read the log to its end")
    assert(versions.count <= entries.count && entries.count <= 2 * versions.count)
    assert(
      pending.isEmpty ? objects.count == distributed.count : objects.count >= distributed.count,
      "an object is distributed or has a pending entry")
    assert(!objects.isEmpty || describers.count == 0, "only objects describe files")
  }

  /// Returns the objects that were invalidated since the last call, and whether each has an entry
  /// of its own. Call it about once a second.
  public mutating func takeInvalidated() -> [(key: UInt64, isLogged: Bool)] {
    exchange(&invalidated, with: [])
  }

  /// Returns the keys of the distributed objects that describe a file.
  public func keys(describing fileid: UInt64) -> [UInt64] {
    describers[fileid].compactMap { objects[$0].flatMap { $0.ended == nil ? $0.key : nil } }
  }

  /// Invalidates the directory objects that describe any of these file IDs.
  public mutating func log(describing fileids: [UInt64], now: Instant) {
    for key in fileids.flatMap(keys) { log(key, now: now) }
  }

  // MARK: Changes

  /// Returns the ID that stands for a directory's permissions and its place in the tree. Every
  /// change of the directory must name it, unless it changes only the directory's entries.
  public static func permissions(of directory: UInt64) -> UInt64 { ~directory }

  /// Starts a change without declaring its file IDs, which is allowed while `isTracking` is false.
  /// - Returns: whether it has begun. If so, `endUntrackedChange` must follow.
  public mutating func beginUntrackedChange() -> Bool {
    if !isTracking { untrackedCount += 1 }
    return !isTracking
  }

  public mutating func endUntrackedChange() { untrackedCount -= 1 }

  /// Whether changing these files could invalidate a directory object or a build in progress.
  public func isAffected(by fileids: [UInt64]) -> Bool {
    !builds.isEmpty || fileids.contains { !keys(describing: $0).isEmpty }
  }

  /// Invalidates the directory objects that contain attributes of files that are about to change.
  /// - Parameter directories: those that gain or lose a name. `endChange` needs them too.
  /// - Returns: nil if the change has begun, and `endChange` must follow. Otherwise try again when
  ///   the result `isAcknowledged`.
  public mutating func beginChange(
    of files: [UInt64], in directories: [UInt64] = [], now: Instant
  ) -> Serial? {
    let fileids = files + directories
    for fileid in fileids {
      let described = keys(describing: fileid)
      activity.files.record(fileid, hasInvalidated: !described.isEmpty, now: now)
      for key in described {
        guard let object = distributed[key].flatMap({ objects[$0] }) else { continue }
        activity.files.touch(object.directory, now: now)
        // The object's successor leaves out what is changing, so it is worth building at once.
        if !activity.objects.hasJustChanged(key, now: now) {
          activity.objects.touch(key, now: now)
        } else {
          activity.objects.record(key, hasInvalidated: true, now: now)
          activity.files.markCrowded(object.directory, now: now)
        }
        log(key, now: now)
      }
    }
    for number in fileids.flatMap({ describers[$0] }) {
      if let serial = objects[number]?.ended, !isAcknowledged(serial, now: now) { return serial }
    }
    assert(!fileids.contains { isDescribed($0) }, "no peer can reply about a file that changes")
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

  /// Whether a file keeps changing, so that no directory object should describe it yet.
  public func isBusy(_ fileid: UInt64, now: Instant) -> Bool {
    activity.files.isBusy(fileid, now: now)
  }

  /// Whether the objects of a directory should leave out one of its entries for now.
  public func isBusy(_ fileid: UInt64, in directory: UInt64, now: Instant) -> Bool {
    isBusy(fileid, now: now) || activity.files.isRecurring(fileid, in: directory, now: now)
  }

  /// Whether clients have recently changed a directory or one of its entries.
  public func isHot(_ directory: UInt64, now: Instant) -> Bool {
    activity.files.isRecent(directory, now: now)
  }

  // MARK: Objects

  /// Whether peers may be using an object that describes a file.
  public func isDescribed(_ fileid: UInt64) -> Bool { !describers[fileid].isEmpty }

  /// Whether no peer has reported the use of a distributed object for a long time.
  public func isIdle(_ key: UInt64, forAtLeast time: Duration = .zero, now: Instant) -> Bool {
    distributed[key].flatMap { objects[$0] }.map { now - $0.usedAt > max(time, Self.idleTime) }
      ?? false
  }

  /// Whether this version of a directory object has been built and is still valid.
  /// - Parameter head: the key of the directory's head, which is `key` unless the object is a page.
  public func isDistributed(_ key: UInt64, head: UInt64, epoch: UInt64, version: UInt64) -> Bool {
    isCurrent(key, head: head, epoch: epoch, version: version) && distributed[key] != nil
  }

  private func isCurrent(_ key: UInt64, head: UInt64, epoch: UInt64, version: UInt64) -> Bool {
    epoch == self.epoch && version == max(versions[key] ?? 0, versions[head] ?? 0)
  }

  /// Starts to build a directory object. Call it before reading the directory.
  /// - Returns: whether this version is current, has not been built yet and may be built now. If
  ///   so, `endBuild` must follow.
  public mutating func beginBuild(
    of key: UInt64, head: UInt64, epoch: UInt64, version: UInt64, now: Instant
  ) -> Bool {
    guard isCurrent(key, head: head, epoch: epoch, version: version) else { return false }
    isTracking = true
    guard untrackedCount == 0, distributed[key] == nil, builds[key] == nil,
      key == head || distributed[head] != nil, !activity.objects.isBusy(key, now: now)
    else { return false }
    builds[key] = Build(epoch: epoch, began: now, head: key == head ? nil : distributed[head])
    return true
  }

  /// Ends a build that has failed.
  public mutating func cancelBuild(of key: UInt64) { builds[key] = nil }

  /// Ends a build, and distributes the object unless a change overlapped it.
  /// - Parameters:
  ///   - region: all parts of a directory must have the same one.
  ///   - directory: the file ID of its directory.
  ///   - fileids: the files whose attributes peers may rely on. For a head, they include the
  ///     directory, or its permissions if the head is incomplete.
  /// - Returns: whether the object may be sent to peers.
  public mutating func endBuild(
    of key: UInt64, in region: Region, directory: UInt64, describing fileids: Set<UInt64>
  ) -> Bool {
    guard let build = builds.removeValue(forKey: key), build.epoch == epoch,
      build.changed?.isDisjoint(with: fileids) == true,
      !changing.keys.contains(where: fileids.contains)
    else { return false }
    let head = build.head.flatMap { objects[$0] }
    if let number = build.head {
      guard let head, head.ended == nil else { return false }
      assert(head.region == region)
      objects[number]?.pages.insert(key)
    }
    repeat { lastObject &+= 1 } while objects[lastObject] != nil
    let files = Array(Set(fileids.map(Describers.hash)))
    objects[lastObject] = Object(
      key: key, region: region, directory: directory, files: files, head: head?.key,
      usedAt: build.began)
    assert(distributed[key] == nil, "a version is distributed once")
    distributed[key] = lastObject
    describers.insert(files, of: lastObject)
    assertInvariants()
    return true
  }

  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    [
      TableSize("directory_log", entries.count + pending.count),
      TableSize("directory_followers", holders.count),
      TableSize("directory_leases", holders.values.count { !$0.leases.isEmpty }),
      TableSize("described_files", describers.count + changing.count),
      TableSize("changing_files", activity.files.count + activity.objects.count),
    ]
  }
}
