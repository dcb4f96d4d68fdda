import Exports
import FilerClients
import Glibc
import Linux
import NFSv4
import Support
import Synchronization
import VFS

/// A file, directory or other object of a filer, with what the MDS has last seen of it.
///
/// Every cached answer about an object, such as its ACL, a user's rights or a directory's names,
/// belongs to one `Snapshot.epoch`, and ends with it.
package final class FilerObject: FileObject {
  /// The attributes at one moment.
  struct Snapshot: Sendable {
    var status: FilerStatus
    var ticket: Ticket
    /// Whether every later change will alter the attributes.
    var isSettled = false
    /// The change attribute until then. No earlier state has had it.
    var transient = RemoteChange.transient()
    /// Whether the change attribute is already the settled one, because the MDS has written the
    /// file itself. The writer would otherwise drop its cached pages when the file settles.
    var isAnticipated: Bool = false
    /// Sets the change attribute apart from an anticipated one that may stand for other contents.
    var salt: UInt64 = 0
    /// Changes with the object, except for the MDS's own atomic changes of a directory's entries.
    var epoch = Ticket.next()
    /// When the call was sent whose reply began the epoch.
    var epochStart = Instant.zero
    /// When the MDS first received these attributes.
    var firstSeen = MonotonicClock.now()
    /// The last ctime that a store to a mapped page may have set, and when the MDS first saw it. It
    /// is nil if only the MDS has changed the object since its creation.
    var foreignChange: (time: Nfstime4, seenAt: Instant)?
  }

  /// A name of the object.
  struct Location: Hashable, Sendable {
    /// The filer's handle. A reference could form a cycle after renames at the filer.
    var directory: NfsFh4
    var name: [UInt8]
  }

  struct State: Sendable {
    var snapshot: Snapshot
    /// The ACL is nil if the filer does not show it.
    var acl: (value: [Nfsace4]?, epoch: UInt64)?
    /// The result of `CommonRights.confirm`, with the `FilerExport.rulesNumber` of that time.
    var commonRights: (rights: WorldRights, epoch: UInt64, rules: Int)?
    /// Whether the filer has refused everybody an entry of this directory that looked public.
    var hasExceptions = false
    /// Whether some user's rights to it have differed from those to files that look alike.
    var isDistinct = false
    /// When the MDS last saw that another client had changed or replaced it.
    var changedByOthersAt: Instant?
    /// Whether its last name was removed through the MDS.
    var isUnlinked = false
    /// When a read last failed to bring its access time up to date, by the filer's clock.
    var touchedAt: Int64?
    /// When a client last set its access time.
    var accessTimeSetAt: Instant?
    /// For a directory, the latest point of consistency of a client that has used it.
    var pointAt = Instant.distantPast
    /// The newest attributes in the replies to the last change and those that it has overlapped.
    var overlapped: Snapshot?
    /// Whether a client has read it since it was last settled. Nothing protects those bytes from a
    /// change that leaves the attributes as they are.
    var wasReadUnsettled: Bool = false
    var linkText: [UInt8]?
    /// The name under which it was last found, and for a file with hard links the one before.
    var locations: [Location] = []
    /// The number of `FilerFile`s of clients.
    var openCount = 0
    /// The open that its readers share.
    weak var keeper: (any FilerOpen)?
    /// The holders of its locks, by owner, and the one that has locked last.
    var holders: [UInt64: Weak<FilerLockHolder>] = [:]
    var lastHolder = Weak<FilerLockHolder>(nil)
  }

  /// The greatest age of cached attributes that the MDS normally acts on. See `Freshness`.
  static let cacheTime = Duration.seconds(1)

  /// For how long `isVolatile` holds after a change. A volatile directory keeps all its entries
  /// from the peers, which would slow down the jobs that follow an installation.
  private static let volatileTime = (file: Duration.seconds(3600), directory: Duration.seconds(10))

  package let handle: NfsFh4
  package let type: NfsFtype4
  package let export: FilerExport
  /// The filer's own handle.
  let remote: NfsFh4
  let inode: FilerInode
  let state: Mutex<State>
  /// Held while the MDS reads the first page of a directory of a far filer for itself.
  let listing = Mutex(())

  package var exportID: UInt32 { export.id }
  package var fileid: UInt64 { inode.key.fileid }
  package var isExportRoot: Bool { remote == export.client.facts.root }

  /// The filehandles of the same file under other names or in other exports.
  package var otherHandles: [NfsFh4] {
    inode.objects.filter { $0.handle != handle && !$0.export.isWithdrawn }.map(\.handle)
  }

  /// The object has no current attributes until `absorb` is called.
  init(_ remote: NfsFh4, handle: NfsFh4, _ status: FilerStatus, in export: FilerExport) {
    self.remote = remote
    self.handle = handle
    self.export = export
    type = status.type
    inode = export.inodes.inode(
      FilerInode.Key(host: export.host, fsid: status.fsid, fileid: status.fileid))
    let never = Ticket(sentAt: .distantPast, serial: 0)
    let change = (status.changed, MonotonicClock.now())
    state = Mutex(State(snapshot: Snapshot(status: status, ticket: never, foreignChange: change)))
    let others = inode.objects
    inode.state.withLock { $0.objects = $0.objects.filter { $0.value != nil } + [Weak(self)] }
    withExtendedLifetime(others) {}
  }

  deinit { export.objects.forget(handle) }

  /// Identifies the object in one state. A snapshot's copy can have the same attributes, and even
  /// the same fsid and fileid.
  func identity(in status: FilerStatus) -> UInt64 {
    xxh3Hash64(remote.bytes, seed: status.fingerprint)
  }

  /// The last attributes, however old.
  var lastSeen: Snapshot { state.withLock { $0.snapshot } }

  /// Whether it is known to have no name.
  var isRemoved: Bool { state.withLock { $0.isUnlinked || $0.snapshot.status.linkCount == 0 } }

  /// Whether another client has recently changed or replaced the object, and so is likely to do
  /// that again. Peers then leave each open to the MDS, unless the operator has accepted late
  /// changes.
  var isVolatile: Bool {
    guard let time = state.withLock({ $0.changedByOthersAt }) else { return false }
    let limit = type == .NF4REG ? Self.volatileTime.file : Self.volatileTime.directory
    return MonotonicClock.now() - time < limit && !export.acceptsLateChanges
  }

  /// For how much longer the file is *young*; see `WriteBackClock.remainingTime`.
  package var writeBackTime: Duration? { export.versions.writeBack.remainingTime(of: lastSeen) }

  /// Whether it is a directory that the MDS is changing, or has changed since its last attributes.
  /// New attributes would probably be out of date when they arrive.
  var isBusy: Bool {
    let seen = lastSeen.ticket.serial
    return type == .NF4DIR && inode.state.withLock { !$0.running.isEmpty || $0.ownSerial > seen }
  }

  /// Returns the cached attributes if they are no older than `since` or the MDS's last change.
  func cached(since: Instant) -> Snapshot? {
    let known = lastSeen
    let isCurrent = inode.state.withLock { $0.includesOwnChanges(known.ticket) }
    return isCurrent && known.ticket.sentAt >= since ? known : nil
  }

  /// Returns attributes that are no older than `since`, from the filer if necessary.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  func snapshot(since: Instant? = nil) throws(Nfsstat4) -> Snapshot {
    if let known = cached(since: since ?? export.recently) { return known }
    return try export.readers.attempt(on: self) { user throws(Nfsstat4) in
      let ticket = Ticket()
      return try absorb(export.client.attributes(of: [remote], as: user)[0].get(), ticket)
    }
  }

  /// Renews the attributes of several objects of one export together. Failures show at their use.
  static func refresh(_ objects: [FilerObject], since: Instant) {
    var seen = Set<NfsFh4>()
    let outdated = objects.filter {
      $0.cached(since: since) == nil && seen.insert($0.remote).inserted
    }
    guard let export = outdated.first?.export, !export.isOutOfReach else { return }
    let ticket = Ticket()
    let results = export.client.attributes(
      of: outdated.map(\.remote), as: export.readers.likeliest(for: outdated[0]))
    for case (let object, .success(let found)) in zip(outdated, results) {
      _ = try? object.absorb(found, ticket)
    }
  }

  /// Records the attributes in a reply, and returns the snapshot to answer the current call with.
  /// - Parameter keepsEpoch: whether only the MDS has changed the directory since `lastSeen`.
  /// - Throws: NFS4ERR_STALE if the filer has given the handle to another object.
  @discardableResult
  func absorb(_ found: FileAttributes, _ ticket: Ticket, keepsEpoch: Bool = false)
    throws(Nfsstat4) -> Snapshot
  {
    guard let status = FilerStatus(found), status.type == type, status.fileid == fileid else {
      export.objects.evict(self)
      throw .NFS4ERR_STALE
    }
    export.definition.onRemoteObject?(RemoteSighting(remote, found))
    var next = Snapshot(status: status, ticket: ticket, epochStart: ticket.sentAt)
    let (includesOwnChanges, modifiedSerial, ownSerial, ownChangeAt) = inode.state.withLock {
      ($0.includesOwnChanges(ticket), $0.modifiedSerial, $0.ownSerial, $0.ownChangeAt)
    }
    guard includesOwnChanges else { return next }
    let hasAged = export.versions.isSettled(status, sentAt: ticket.sentAt)
    let fingerprint = status.fingerprint
    var isUnaltered = false
    state.withLock { state in
      let previous = state.snapshot
      let isEqual = previous.status.fingerprint == fingerprint
      let isModified = modifiedSerial > previous.ticket.serial
      // The replies have overtaken each other, and either may be the newer one.
      if previous.ticket.serial > ticket.serial {
        if isEqual { next = previous }
        return
      }
      if isEqual { next.firstSeen = previous.firstSeen }
      if !isEqual, previous.ticket.serial >= max(1, ownSerial) {
        state.changedByOthersAt = next.firstSeen
      }
      // A store that moves the ctime moves the mtime too.
      let isOwn =
        ownSerial > previous.ticket.serial
        && (status.modified == previous.status.modified
          || ticket.sentAt < ownChangeAt + Self.cacheTime)
      next.foreignChange =
        isEqual || isOwn ? previous.foreignChange : (status.changed, next.firstSeen)
      export.versions.writeBack.observe(status, after: previous)
      if status.linkCount > 0 { state.isUnlinked = false }
      // A tick of whole seconds is too long for `awaitTick`.
      let mayRepeat = status.isCoarse && tickEnd(of: next).map { ticket.sentAt < $0 } == true
      next.isSettled = hasAged && !mayRepeat || isEqual && previous.isSettled
      next.isAnticipated = isEqual ? previous.isAnticipated : isOwn && mayAnticipate(status, state)
      if isEqual {
        let isDoubtful: Bool = isModified || next.isSettled && state.wasReadUnsettled
        let isVoid: Bool = previous.isAnticipated && !previous.isSettled && isDoubtful
        next.salt = isVoid ? next.transient : previous.salt
      }
      if next.isSettled { state.wasReadUnsettled = false }
      // Attributes that have never settled stand for no version, so there is none to end.
      let mayBeShared = hasAged || next.isSettled || export.versions.isOld(status)
      isUnaltered = isEqual && isModified && mayBeShared
      if isUnaltered { export.versions.end(status) }
      // Until it has settled, an object can change unnoticed. A direct mount trusts its attributes
      // too, and the epoch still ends when it settles.
      let isTrusted = previous.isSettled || !next.isSettled && !status.isCoarse
      if isEqual && !isModified && isTrusted {
        next.transient = previous.transient
        next.epoch = previous.epoch
        next.epochStart = previous.epochStart
      } else if keepsEpoch, !status.isCoarse {
        next.epoch = previous.epoch
      }
      state.snapshot = next
      if let acl = found.acl { state.acl = (acl, next.epoch) }
    }
    if isUnaltered { export.versions.save() }
    return next
  }

  /// Whether the attributes after one of the MDS's own changes may be `Snapshot.isAnticipated`.
  /// With NFSv3, the changes within one tick can return to earlier attributes.
  private func mayAnticipate(_ status: FilerStatus, _ state: State) -> Bool {
    type == .NF4REG && export.client.facts.version != .v3 && !status.isCoarse
      && !state.wasReadUnsettled
  }

  /// Returns when a further change is certain to get another ctime, even if the filer's clock has
  /// been set back. It is nil for a ctime that the clock has long passed, and with NFSv4, whose
  /// change attribute does not depend on that.
  private func tickEnd(of snapshot: Snapshot) -> Instant? {
    guard export.client.facts.version == .v3, export.versions.mayBeCurrent(snapshot.status) else {
      return nil
    }
    return snapshot.firstSeen + ClockTick.limit(forNanoseconds: snapshot.status.changed.nseconds)
  }

  /// Waits for up to 20 ms. Call it before reading anything that all nodes will share for as long
  /// as the object keeps its attributes.
  func awaitTick() {
    guard case let seen = lastSeen, seen.isSettled, let end = tickEnd(of: seen) else { return }
    while case let rest = end - MonotonicClock.now(), rest > .zero {
      usleep(UInt32(rest / .microseconds(1)) + 1)
    }
  }

  /// The change attribute that clients and peers see.
  func change(_ snapshot: Snapshot) -> Changeid4 {
    snapshot.isSettled || snapshot.isAnticipated
      ? export.versions.change(of: self, snapshot) : snapshot.transient
  }

  /// Returns the ACL that belongs to a snapshot, or a newer one; nil if the filer does not show it.
  /// - Throws: I/O errors.
  func acl(_ snapshot: Snapshot) throws(Nfsstat4) -> [Nfsace4]? {
    if let known = cachedACL(snapshot) { return known }
    return try fetchACL(after: snapshot)
  }

  /// Like `acl`, with recent attributes. One request renews both.
  func currentACL() throws(Nfsstat4) -> [Nfsace4]? {
    guard export.client.facts.hasACLs else { return nil }
    if let seen = cached(since: export.recently) { return try acl(seen) }
    return try isBusy ? fetchACL(after: lastSeen) : acl(snapshot())
  }

  private func fetchACL(after snapshot: Snapshot) throws(Nfsstat4) -> [Nfsace4]? {
    awaitTick()
    do throws(Nfsstat4) {
      return try export.readers.attempt(on: self) { user throws(Nfsstat4) in
        let ticket = Ticket()
        let found = try export.client.acls(of: [remote], as: user)[0].get()
        guard found.acl != nil else { throw .NFS4ERR_ACCESS }
        try absorb(found, ticket)
        return found.acl
      }
    } catch {
      guard error == .NFS4ERR_ACCESS || error == .NFS4ERR_PERM else { throw error }
      state.withLock { if $0.snapshot.epoch == snapshot.epoch { $0.acl = (nil, snapshot.epoch) } }
      return nil
    }
  }

  /// Like `acl`, but returns nil instead of asking the filer.
  func cachedACL(_ snapshot: Snapshot) -> [Nfsace4]?? {
    guard type != .NF4LNK else { return [] }
    guard export.client.facts.hasACLs else { return .some(nil) }
    return state.withLock { $0.acl }.flatMap { $0.epoch == snapshot.epoch ? .some($0.value) : nil }
  }

  /// Fetches the ACLs that are not cached of several objects of one export together.
  static func fetchACLs(of objects: [FilerObject]) {
    let missing = objects.filter { $0.cachedACL($0.lastSeen) == nil }
    guard let export = missing.first?.export else { return }
    for object in missing { object.awaitTick() }
    let ticket = Ticket()
    let results = export.client.acls(
      of: missing.map(\.remote), as: export.readers.likeliest(for: missing[0]))
    for case (let object, .success(let found)) in zip(missing, results) {
      _ = try? object.absorb(found, ticket)
    }
  }

  /// The directories under which it was last found, as far as they are cached.
  var ancestors: [FilerObject] {
    let chain = sequence(first: self) { [export] child in
      guard !child.isExportRoot else { return nil }
      return child.state.withLock { $0.locations.first }.flatMap {
        export.objects.cached(remote: $0.directory)
      }
    }
    return Array(chain.prefix(FilerVisibility.depthLimit).dropFirst())
  }

  /// Records a name under which the object was just found.
  func record(_ location: Location) {
    state.withLock { state in
      let hasOthers = type != .NF4DIR && state.snapshot.status.linkCount > 1
      let others = state.locations.filter { $0 != location }.prefix(hasOthers ? 1 : 0)
      state.locations = [location] + others
    }
  }

  /// Runs a change of the object at the filer. No later call sees its earlier state.
  /// - Parameters:
  ///   - modifies: whether its success changes the contents.
  ///   - body: returns also the new attributes, if they came with the reply.
  func changing<Value>(
    modifies: Bool, _ body: () throws(Nfsstat4) -> (Value, FileAttributes?)
  ) throws(Nfsstat4) -> Value {
    if type == .NF4REG { export.versions.delegations.release(self) }
    let begun = inode.beginChange()
    let result = Result(catching: body)
    if case .success(let reply) = result { recordReply(reply.1, toChangeBegun: begun) }
    let ticket = inode.endChange(begun, isModified: modifies && (try? result.get()) != nil)
    let (value, found) = try result.get()
    if let ticket, let found { _ = try? absorb(found, ticket) }
    return value
  }

  private func recordReply(_ found: FileAttributes?, toChangeBegun begun: Ticket) {
    state.withLock { state in
      guard var status = found.flatMap(FilerStatus.init) else { return state.overlapped = nil }
      if let other = state.overlapped, other.ticket.serial > begun.serial,
        other.status.isNewer(than: status)
      {
        status = other.status
      }
      state.overlapped = Snapshot(
        status: status, ticket: Ticket(), isAnticipated: mayAnticipate(status, state))
    }
  }

  /// Returns attributes for the reply to a WRITE. Like any server's, they may lack the effects of
  /// other WRITEs that are in progress.
  func snapshotAfterWrite() throws(Nfsstat4) -> Snapshot {
    if let known = cached(since: export.checkTime) { return known }
    if let known = state.withLock({ $0.overlapped }), known.ticket.sentAt >= export.checkTime {
      return known
    }
    return try snapshot()
  }

  /// - Throws: the status that OPEN returns for an object that is not a regular file.
  func requireRegular() throws(Nfsstat4) {
    switch type {
    case .NF4REG: return
    case .NF4DIR: throw .NFS4ERR_ISDIR
    case .NF4LNK: throw .NFS4ERR_SYMLINK
    default: throw .NFS4ERR_WRONG_TYPE
    }
  }

  /// - Throws: the status that LOOKUP returns for an object that is not a directory.
  func requireDirectory() throws(Nfsstat4) {
    guard type == .NF4DIR else { throw type == .NF4LNK ? .NFS4ERR_SYMLINK : .NFS4ERR_NOTDIR }
  }
}
