import ClusterWire
import Glibc
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import Support
import VFS
import XDR

/// The operations that a peer answers for its mounts, with the MDS's filehandles, attributes and
/// cookies. It answers only where the result is the same for every user, and leaves nearly all
/// errors to the MDS.
final class MountOperations: Sendable {
  /// What allows a READ to be served from the cache.
  enum Authority {
    /// The file is in a directory object, and every user may read it.
    case directory(ReadSource)
    /// The peer needs a grant for this stateid of the MDS.
    case grant(Stateid4)
  }

  private let lease: DirectoryLease
  private let store: MountStore
  private let reader: ObjectReader
  /// The files whose READs are relayed until some time, because the cache could not serve them.
  private let unavailable = TableLock(BoundedCache<NfsFh4, Instant>(capacity: 4096))

  init(lease: DirectoryLease, reader: ObjectReader) {
    (self.lease, store, self.reader) = (lease, lease.store, reader)
  }

  var unavailableCount: Int { unavailable.withLock { $0.count } }
  func expire(now: Instant) { unavailable.withLock { $0.expire(now: now) } }

  /// Runs an operation other than PUTFH, READ and READ_PLUS, and encodes its results.
  func perform(
    _ opnum: NfsOpnum4, _ run: inout CompoundRun, _ context: inout Call.Context,
    _ encoder: inout XDREncoder
  ) throws(Detour) {
    switch opnum {
    case .OP_GETFH: try context.currentHandle().encode(to: &encoder)
    case .OP_LOOKUP:
      let name = try run.arguments(LOOKUP.self).objname
      let file = try withObjects(context) { cache throws(Detour) in try cache.lookup(name, context)
      }
      context.set(file.handle, file: file)
    case .OP_GETATTR:
      let mask = try run.arguments(GETATTR.self).attrRequest
      guard mask.isSubset(of: ListedFile.attributeMask) else { throw .relay(.operation) }
      do throws(Detour) {
        try file(&context).encodeAttributes(mask, to: &encoder)
      } catch {
        // Opens that only the peer knows are reclaimed and closed without the MDS. The client asks
        // for attributes then only to refresh its cache, and copes with getting none.
        guard context.stateid != nil || precedesLocalClose(run, context) else { throw error }
        Fattr4().encode(to: &encoder)
      }
    case .OP_ACCESS:
      let (wanted, file) = (try run.arguments(ACCESS.self).access, try publicFile(&context))
      let supported = wanted.applicable(to: file.type)
      ACCESS4resok(supported: supported, access: supported.intersection(file.access))
        .encode(to: &encoder)
    case .OP_READLINK:
      let file = try file(&context)
      guard file.type == .NF4LNK else { throw .relay(.operation) }
      encoder.opaque(file.target)
    case .OP_READDIR: try readdir(run.arguments(READDIR.self), run, context, &encoder)
    case .OP_GETXATTR:
      let name = try run.arguments(GETXATTR.self).name
      guard (1...200).contains(name.count), !name.contains(0),
        try publicFile(&context).flags.contains(.noExtendedAttributes)
      else { throw .relay(.operation) }
      throw .fail(.NFS4ERR_NOXATTR)
    case .OP_LISTXATTRS:
      let arguments = try run.arguments(LISTXATTRS.self)
      guard arguments.maxcount >= 16, try publicFile(&context).flags.contains(.noExtendedAttributes)
      else { throw .relay(.operation) }
      LISTXATTRS4resok(cookie: arguments.cookie, names: [], eof: true).encode(to: &encoder)
    case .OP_OPEN: try open(run.arguments(OPEN.self), run, &context).encode(to: &encoder)
    case .OP_CLOSE:
      try close(run.arguments(CLOSE.self).openStateid, isLast: run.isLastOperation, context)
      Stateid4.invalid.encode(to: &encoder)
    case .OP_LOCK, .OP_LOCKU:
      // No other node can reach a file that the MDS has lost, so no lock on it conflicts.
      guard run.isLastOperation, removed(context) != nil else { throw .relay(.operation) }
      var stateid = Stateid4(seqid: 0, other: .randomOfPeer())
      if opnum == .OP_LOCKU {
        stateid = try run.arguments(LOCKU.self).lockStateid
      } else if case .lockOwner(let known) = try run.arguments(LOCK.self).locker {
        stateid = known.lockStateid
      }
      stateid.seqid &+= 1
      stateid.encode(to: &encoder)
    default: throw .relay(.operation)
    }
  }

  // MARK: Names and attributes

  private func withObjects<Value>(
    _ context: Call.Context, _ body: (inout DirectoryCache) throws(Detour) -> Value
  ) throws(Detour) -> Value {
    try lease.withObjects(
      of: context.currentHandle().exportID, for: context.caller, now: context.now, body)
  }

  /// Returns the directory entry of the current filehandle.
  private func listedFile(_ context: inout Call.Context) throws(Detour) -> ListedFile {
    if let file = context.file { return file }
    let file = try withObjects(context) { [context] cache throws(Detour) in try cache.file(context)
    }
    context.file = file
    return file
  }

  /// Like `listedFile`, but also finds an open file that has been removed.
  private func file(_ context: inout Call.Context) throws(Detour) -> ListedFile {
    do throws(Detour) {
      return try listedFile(&context)
    } catch {
      guard let file = removed(context)?.file else { throw error }
      return file
    }
  }

  /// Returns the current file if all users have the same rights to it.
  private func publicFile(_ context: inout Call.Context) throws(Detour) -> ListedFile {
    let file = try file(&context)
    guard file.flags.contains(.worldReadable) else { throw .relay(.permissions) }
    return file
  }

  private func removed(_ context: Call.Context) -> (file: ListedFile, data: ByteBuffer)? {
    context.handle.flatMap { handle in store.withTable { $0.removed[handle] } }
  }

  private func readdir(
    _ arguments: READDIR4args, _ run: CompoundRun, _ context: Call.Context,
    _ encoder: inout XDREncoder
  ) throws(Detour) {
    let (mask, cookie) = (arguments.attrRequest, arguments.cookie)
    guard mask.isSubset(of: ListedFile.attributeMask), arguments.cookieverf == 0 else {
      throw .relay(.operation)
    }
    let directory = try withObjects(context) { cache throws(Detour) in try cache.listing(context) }
    let entries = directory.entries
    guard
      let start = cookie == 0
        ? 0 : entries.firstIndex(where: { $0.cookie == cookie }).map({ $0 + 1 })
    else { throw .relay(.changed) }
    var writer = ReaddirWriter(
      cookieverf: 0, dircount: arguments.dircount, maxcount: arguments.maxcount,
      replyLimitBytes: run.remainingReplyBytes(after: encoder), to: &encoder)
    let page = entries[start...].prefix { entry in
      writer.append(cookie: entry.cookie, name: entry.name, to: &encoder) {
        entry.encodeAttributes(mask, to: &$0)
      }
    }
    try withObjects(context) { cache throws(Detour) in
      for entry in page { _ = try cache.usable(entry, now: context.now) }
    }
    do throws(Nfsstat4) {
      try writer.finish(eof: true, to: &encoder)
    } catch {
      throw .fail(error)
    }
  }

  // MARK: Opens

  /// Opens a file for reading, provided that it stays readable if it is removed: the peer pins a
  /// small file, and the MDS holds a large one.
  private func open(
    _ arguments: OPEN4args, _ run: CompoundRun, _ context: inout Call.Context
  ) throws(Detour) -> OPEN4resok {
    let want = arguments.shareAccess & OPEN4.SHARE_ACCESS_WANT_DELEG_MASK
    guard arguments.shareAccess & ~OPEN4.extendedShareAccessBits == OPEN4.SHARE_ACCESS_READ | want,
      want <= OPEN4.SHARE_ACCESS_WANT_CANCEL, arguments.shareDeny == OPEN4.SHARE_DENY_NONE,
      case .nocreate = arguments.openhow,
      Self.cannotNeedRelay(after: run, hasFile: arguments.claim != .previous(.OPEN_DELEGATE_NONE))
    else { throw .relay(.operation) }
    var key = MountOpen.Key(
      clientid: context.requester.clientid, owner: arguments.owner.owner,
      handle: try context.currentHandle())
    var results = OPEN4resok(
      stateid: .invalid, cinfo: ChangeInfo4(atomic: false, before: 0, after: 0),
      rflags: OPEN4.RESULT_LOCKTYPE_POSIX | OPEN4.RESULT_MAY_NOTIFY_LOCK, attrset: Bitmap4(),
      delegation: want == 0 ? .none : .noneExt(.notWanted))
    let file: ListedFile
    switch arguments.claim {
    case .null(let name):
      file = try withObjects(context) { [context] cache throws(Detour) in
        try cache.lookup(name, context)
      }
    case .fh: file = try listedFile(&context)
    case .previous(.OPEN_DELEGATE_NONE):
      guard let stateid = store.withTable({ $0.reclaim(key) }) else { throw .relay(.openAtMDS) }
      (results.stateid, context.stateid) = (stateid, stateid)
      return results
    default: throw .relay(.operation)
    }
    let assumption = try assumption(file, context)
    key.handle = file.handle
    // Record the open under the lock that applies the log, so that the acknowledgement of a later
    // entry names the file.
    results.stateid = try withObjects(context) { [context] cache throws(Detour) in
      guard cache.isCurrent(file.source) else { throw .relay(.changed) }
      let opener = context.caller.principal
      guard let stateid = store.withTable({ $0.open(key, by: opener, assuming: assumption) }) else {
        throw .relay(.openAtMDS)
      }
      return stateid
    }
    context.set(file.handle, file: file)
    context.stateid = results.stateid
    return results
  }

  private func assumption(_ file: ListedFile, _ context: Call.Context) throws(Detour)
    -> MountOpen.Assumption
  {
    guard file.type == .NF4REG else { throw .relay(.operation) }
    guard file.flags.contains(.worldReadable) else { throw .relay(.permissions) }
    guard file.flags.contains(.cacheable) else { throw .relay(.notCacheable) }
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    var assumption = MountOpen.Assumption(
      file: file, contents: reader.contents(of: file),
      openedAt: Nfstime4(seconds: Int64(time.tv_sec), nseconds: UInt32(time.tv_nsec)))
    let isHeld = file.flags.contains(.held)
    guard isHeld || file.size <= DirectoryObject.wholeFileBytes else { throw .relay(.notHeld) }
    // The first block of a held file is needed to tell an append from an overwrite later.
    let object = assumption.contents.object
    let range = assumption.contents.range(offset: 0, count: isHeld ? 1 : Int(file.size)).range
    if isHeld, reader.read(object, range).map(reader.isLocal) == true { return assumption }
    guard let slices = try reader.read(object, range, by: nil, context).slices else {
      throw .relay(.blockUnavailable)
    }
    if !isHeld { assumption.pinned = slices.joined() }
    return assumption
  }

  /// Whether the peer is sure to answer the operations that follow an OPEN, which cannot be undone.
  /// - Parameter hasFile: whether the OPEN finds the file in a directory object.
  private static func cannotNeedRelay(after run: CompoundRun, hasFile: Bool) -> Bool {
    var decoder = run.decoder
    return (0..<run.followingCount).allSatisfy { position in
      switch (try? decoder.uint32()).flatMap(NfsOpnum4.init) {
      case .OP_GETFH: true
      case .OP_ACCESS: hasFile && (try? decoder.uint32()) != nil
      case .OP_GETATTR:
        (try? Bitmap4(from: &decoder))?.isSubset(of: ListedFile.attributeMask) == true
      case .OP_CLOSE:
        position == run.followingCount - 1
          && (try? CLOSE4args(from: &decoder))?.openStateid == .current
      default: false
      }
    }
  }

  private func close(_ sent: Stateid4, isLast: Bool, _ context: Call.Context) throws(Detour) {
    guard isLast else { throw .relay(.operation) }
    let (stateid, handle) = (sent == .current ? context.stateid ?? sent : sent, context.handle)
    let status = store.withTable { table -> Nfsstat4? in
      guard let open = table.open(stateid.other, of: context.requester.clientid),
        open.upstream == nil
      else { return nil }
      guard open.key.handle == handle, stateid.seqid <= open.stateid.seqid else {
        return .NFS4ERR_BAD_STATEID
      }
      guard stateid.seqid == 0 || stateid.seqid == open.stateid.seqid else {
        return .NFS4ERR_OLD_STATEID
      }
      table.apply(.openEnded(stateid.other))
      return .NFS4_OK
    }
    guard let status else { throw .relay(.openAtMDS) }
    guard status == .NFS4_OK else { throw .fail(status) }
  }

  private func precedesLocalClose(_ run: CompoundRun, _ context: Call.Context) -> Bool {
    var decoder = run.decoder
    guard run.followingCount == 1, (try? decoder.uint32()) == NfsOpnum4.OP_CLOSE.rawValue,
      let other = try? CLOSE4args(from: &decoder).openStateid.other
    else { return false }
    let open = store.withTable { $0.open(other, of: context.requester.clientid) }
    return open != nil && open?.upstream == nil
  }

  // MARK: Reading

  /// Relays the READs of a file for a while, so that they do not all wait for the same failure.
  func relayReads(of handle: NfsFh4) {
    let end = MonotonicClock.now() + DirectoryCache.retryInterval
    unavailable.withLock { $0[handle.detached()] = end }
  }

  /// Serves a READ of an open file that has been removed; nil for any other file.
  func readRemoved(_ arguments: READ4args, _ context: Call.Context) -> READ4resok? {
    guard let data = removed(context)?.data else { return nil }
    let start = Int(min(arguments.offset, UInt64(data.readableBytes)))
    let count = min(Int(arguments.count), data.readableBytes - start)
    return data.getSlice(at: data.readerIndex + start, length: count).map {
      READ4resok(eof: start + count == data.readableBytes, data: [$0])
    }
  }

  /// Decides what allows the caller to read the current file with a stateid.
  func authority(_ stateid: Stateid4, _ context: inout Call.Context) throws(Detour) -> Authority {
    let (handle, clientid, now) = (
      try context.currentHandle(), context.requester.clientid, context.now
    )
    let open = store.withTable { $0.open(stateid.other, of: clientid) }
    guard open?.isMixed != true else { throw .fail(.NFS4ERR_STALE) }
    guard open?.key.handle ?? handle == handle else { throw .fail(.NFS4ERR_BAD_STATEID) }
    guard unavailable.withLock({ $0[handle] ?? now <= now }) else {
      throw .relay(.blockUnavailable)
    }
    // A lock or a delegation is valid while the MDS has no status flags for the client.
    guard open != nil || stateid == .anonymous || stateid.other != .zero && !stateid.other.isOfPeer
    else { throw .relay(.operation) }
    do throws(Detour) {
      let file = try listedFile(&context)
      guard file.type == .NF4REG, file.flags.contains(.worldReadable) else {
        throw .relay(.permissions)
      }
      guard file.flags.contains(.cacheable) else { throw .relay(.notCacheable) }
      let assumed = open?.assumption
      guard assumed?.file.change ?? file.change == file.change else { throw .relay(.changed) }
      return .directory(
        ReadSource(
          contents: assumed.flatMap { $0.file === file ? $0.contents : nil }
            ?? reader.contents(of: file),
          reader: file.size > DirectoryObject.wholeFileBytes ? clientid : nil,
          expires: now + DirectoryLease.reuseTime))
    } catch .relay(let reason)
      where stateid != .anonymous && ![.draining, .notCacheable].contains(reason)
    {
      return .grant(try store.translate(stateid, of: clientid))
    }
  }

  /// Returns the source for a READ under a grant.
  func source(_ grant: Grant, _ context: Call.Context) throws(Detour) -> ReadSource {
    // A directory object may already have shown the client a newer version than the MDS has seen.
    let (file, now) = (grant.file, context.now)
    guard lease.withCache({ $0.accepts(file.version.change, of: file.id, now: now) }) else {
      throw .relay(.changed)
    }
    return ReadSource(
      contents: FileContents(file), reader: grant.clientid,
      expires: min(grant.expires, now + DirectoryLease.reuseTime))
  }
}

extension DirectoryCache {
  fileprivate mutating func current(_ handle: NfsFh4, now: Instant) throws(Detour) -> Directory {
    switch directory(handle, now: now) {
    case .found(let directory): return directory
    case .missing(let name): throw .park(.directory(name))
    case .unavailable: throw .relay(.noDirectory)
    }
  }

  /// Returns an entry if it is not being changed, and clients have not seen another version of it.
  fileprivate mutating func usable(_ file: ListedFile, now: Instant) throws(Detour) -> ListedFile {
    guard file.flags.contains(.stable), accepts(file.change, of: file.id, now: now) else {
      throw .relay(.changed)
    }
    return file
  }

  /// Returns the object of the current filehandle.
  fileprivate mutating func listing(_ context: Call.Context) throws(Detour) -> Directory {
    guard context.file?.type ?? .NF4DIR == .NF4DIR else { throw .relay(.operation) }
    let directory = try current(context.currentHandle(), now: context.now)
    _ = try usable(directory.file, now: context.now)
    return directory
  }

  fileprivate mutating func lookup(_ name: Component4, _ context: Call.Context) throws(Detour)
    -> ListedFile
  {
    guard let file = try listing(context).byName[name] else {
      throw (try? NFS4.checkName(name)) == nil ? .relay(.operation) : .fail(.NFS4ERR_NOENT)
    }
    setParent(of: file)
    return try usable(file, now: context.now)
  }

  /// Returns the entry for the current filehandle, from the directory that last listed it.
  fileprivate mutating func file(_ context: Call.Context) throws(Detour) -> ListedFile {
    let handle = try context.currentHandle()
    guard let parent = parent(of: handle) else { throw .relay(.noDirectory) }
    let directory = try current(parent, now: context.now)
    guard let file = parent == handle ? directory.file : directory.byHandle[handle] else {
      setParent(of: handle, to: nil)
      throw .relay(.changed)
    }
    return try usable(file, now: context.now)
  }
}
