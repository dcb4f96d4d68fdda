import ClusterRPC
import ClusterWire
import Coherence
import NFSv4
import PeerCache
import PeerDirectories
import Support

/// Finds names, attributes and a user's rights in a peer's directory objects, under the leases that
/// they need. Each method throws what the call must do instead, if it has no result yet.
struct DirectoryView: Sendable {
  /// The directories of snapshots, which exist on filers, ZFS and CephFS without being listed.
  private static let snapshotNames = [".snapshot", ".snapshots", ".zfs", ".snap"].map {
    Array($0.utf8)
  }

  var cache = DirectoryCache(entryLimit: 128 * MountTable.configuredLimit)
  var follower = DirectoryFollower()
  var lookahead = Lookahead()
  var distance = StorageDistance()
  /// Whether a call has needed a lease that must be requested or renewed now.
  var isSyncDue = false
  /// Calls do not wait for a lease before this time.
  var nextWait = Instant.zero
  var points = NodePoints()

  // MARK: Objects

  /// Returns a part of a directory, which the peer fetches only for a user who may list it.
  /// - Parameter key: the directory's `PROXY_SYNC.key`.
  mutating func directory(_ handle: NfsFh4, key: UInt64, part: UInt32 = 0, _ context: Call.Context)
    throws(Detour) -> Directory
  {
    let query = DirectoryQuery(
      handle, key: key, part: part, for: context.use, arrival: context.began,
      after: points[context.id.export])
    let result = query.decide(&cache, &follower, now: context.now, margin: DirectoryLease.margin)
    if result.isSyncDue { isSyncDue = true }
    switch result.decision {
    case .answer(let directory):
      if directory.revalidateSeconds != nil { recordCall(on: handle, isAnswered: true, context) }
      if context.use != .none, distance.isAnyFar {
        recordUse(of: directory.name, isWaiting: false, context)
      }
      return directory
    case .revalidate(let name, let since):
      recordCall(on: handle, isAnswered: false, context)
      guard cache.paysToCheck(name) else { throw .relay(.revalidation) }
      recordUse(of: name, isWaiting: true, context)
      throw .park(.revalidation(name, since: since))
    case .noLease: throw context.now < nextWait ? .relay(.noLease) : .park(.lease)
    case .unavailable: throw .relay(.noDirectory)
    case .unchecked: throw .relay(.revalidation)
    case .fetch(let name):
      // To build the head, the MDS has listed the pages too.
      if name.part == 0 { try requireDemand(for: handle, context) }
      guard let known = cache.permissionClass(of: handle) else {
        throw .park(.verdict(ADMIT1args(object: handle, directory: handle, permissionClass: 0)))
      }
      if !known.isPublic {
        try verdict(on: known.id, of: handle, in: handle, context).requireData()
      }
      throw .park(.directory(name))
    }
  }

  /// Returns another part of a directory.
  mutating func part(_ part: UInt32, of head: Directory, _ context: Call.Context) throws(Detour)
    -> Directory
  {
    try directory(head.handle, key: head.file.sourceKey, part: part, context)
  }

  private mutating func recordCall(on directory: NfsFh4, isAnswered: Bool, _ context: Call.Context)
  {
    guard context.use != .none, directory.isOfFiler else { return }
    cache.demand.recordCall(
      on: directory, arrival: context.began, isAnswered: isAnswered,
      isFar: distance.roundTrip(to: directory.exportID) > .zero)
  }

  /// - Throws: the reason to relay a call, unless it pays to have a filer list the directory.
  private mutating func requireDemand(for directory: NfsFh4, _ context: Call.Context) throws(Detour)
  {
    recordCall(on: directory, isAnswered: false, context)
    guard cache.demand.pays(for: directory) else { throw .relay(.revalidation) }
  }

  private mutating func recordUse(of name: ObjectName, isWaiting: Bool, _ context: Call.Context) {
    guard distance.roundTrip(to: name.directory.exportID) > .zero else { return }
    lookahead.recordUse(
      of: name, isWaiting: isWaiting, isMDSFar: distance.isMDSFar, &cache, now: context.now)
  }

  /// Records that the caller lists a part of a directory, and has the rights to.
  mutating func recordListing(of directory: Directory, _ context: Call.Context) {
    guard distance.roundTrip(to: directory.handle.exportID) > .zero else { return }
    lookahead.recordListing(of: directory, by: context.caller, &cache, now: context.now)
  }

  /// Returns what to ask for ahead of calls.
  /// - Parameter loaded: an object whose load has just ended.
  mutating func takeLookahead(after loaded: ObjectName?) -> [Lookahead.Request] {
    let now = MonotonicClock.now()
    if let loaded { lookahead.finish(loaded, isMDSFar: distance.isMDSFar, &cache, now: now) }
    return lookahead.takeRequests(&cache, now: now)
  }

  /// Returns an entry if the peer may answer from it.
  /// - Throws: a `Detour` otherwise.
  mutating func usable(_ file: ListedFile, now: Instant) throws(Detour) -> ListedFile {
    guard cache.mayShow(file, now: now) else { throw .relay(.changed) }
    return file
  }

  /// Returns the head of the current directory, if the caller has these rights to it.
  mutating func head(allowing needed: Access4, _ context: Call.Context) throws(Detour) -> Directory
  {
    guard context.file?.type ?? .NF4DIR == .NF4DIR else { throw .relay(.operation) }
    let head = try directory(context.currentHandle(), key: context.id.high, context)
    if head.isComplete { _ = try usable(head.file, now: context.now) }
    guard try rights(to: head.file, context).access.isSuperset(of: needed) else {
      throw .relay(.permissions)
    }
    return head
  }

  /// Returns the first entry that `select` finds in the parts that may list a name.
  private mutating func find(
    _ fingerprint: UInt32, in head: Directory, _ context: Call.Context,
    select: (Directory) -> ListedFile?
  ) throws(Detour) -> ListedFile? {
    guard !head.pages.isEmpty else { return select(head) }
    let shard = DirectoryObject.shard(of: fingerprint, pageCount: head.pages.count)
    let index = try shard == 0 ? head.index : part(shard, of: head, context).index
    for position in DirectoryObject.positions(of: fingerprint, in: index) {
      let page = UInt32(truncatingIfNeeded: index[position])
      if let found = select(try part(page, of: head, context)) { return found }
    }
    return nil
  }

  mutating func lookup(_ name: Component4, _ context: Call.Context) throws(Detour) -> ListedFile {
    let head = try head(allowing: .LOOKUP, context)
    let fingerprint = DirectoryObject.fingerprint(of: name)
    let found = try find(fingerprint, in: head, context) {
      $0.entry(named: name, fingerprint: fingerprint)
    }
    guard let found else {
      guard head.isComplete else { throw .relay(.changed) }
      guard name.first != UInt8(ascii: ".") || !Self.snapshotNames.contains(name) else {
        throw .relay(.operation)
      }
      throw (try? NFS4.checkName(name)) == nil ? .relay(.operation) : .fail(.NFS4ERR_NOENT)
    }
    cache.setParent(of: found)
    return try usable(found, now: context.now)
  }

  /// Returns the entry for the current filehandle, from the directory that last listed it.
  mutating func file(_ context: Call.Context) throws(Detour) -> ListedFile {
    let handle = try context.currentHandle()
    guard let parent = cache.parent(of: context.id) else { throw .relay(.noDirectory) }
    let head = try directory(parent.directory, key: parent.key, context)
    let file =
      parent.key == context.id.high && parent.directory == handle
      ? head.file : try find(parent.fingerprint, in: head, context) { $0.byHandle[handle] }
    guard let file else {
      // The successor of an incomplete object may list it.
      if head.isComplete { cache.forgetParent(of: handle) }
      throw .relay(.changed)
    }
    return try usable(file, now: context.now)
  }

  /// Returns the object that lists a file, if the peer may still open the file from it.
  mutating func source(of file: ListedFile, _ context: Call.Context) throws(Detour) -> Directory {
    let part = file.source.part
    let source = try directory(
      file.source.directory, key: file.sourceKey &- UInt64(part), part: part, context)
    guard OpenPolicy.confirm(file, in: source, &cache, now: context.now) else {
      throw .relay(.changed)
    }
    return source
  }

  // MARK: Permissions

  /// Returns the caller's rights to a file.
  /// - Parameter includesWriting: whether the result must have all ACCESS bits.
  mutating func rights(to file: ListedFile, includesWriting: Bool = false, _ context: Call.Context)
    throws(Detour) -> ADMIT1res
  {
    let known = file.permissions.value
    if known.access != 0, !(includesWriting && known.isWritable) {
      return ADMIT1res(.granted, permissionClass: known.id, access: Access4(rawValue: known.access))
    }
    let directory = file.type == .NF4DIR ? file.handle : file.source.directory
    return try verdict(on: known.id, of: file.handle, in: directory, context)
  }

  private mutating func verdict(
    on id: UInt64, of object: NfsFh4, in directory: NfsFh4, _ context: Call.Context
  ) throws(Detour) -> ADMIT1res {
    guard let verdict = cache.verdict(on: id, for: context.caller, now: context.now) else {
      // The MDS lists a directory of a far filer while it asks for the rights to it.
      if object == directory, distance.roundTrip(to: directory.exportID) > .zero,
        case .missing = cache.directory(directory, now: context.now)
      {
        try requireDemand(for: directory, context)
      }
      throw .park(.verdict(ADMIT1args(object: object, directory: directory, permissionClass: id)))
    }
    guard verdict.admission != .undecided else { throw .relay(.changed) }
    return verdict
  }
}

extension ADMIT1res {
  /// - Throws: the reason to relay a call, unless the peer may fetch the object for this user.
  func requireData() throws(Detour) {
    guard admission == .granted else {
      throw .relay(admission == .private ? .private : .permissions)
    }
  }
}
