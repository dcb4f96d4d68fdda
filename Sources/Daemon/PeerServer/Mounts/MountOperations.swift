import ClusterWire
import Glibc
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS
import XDR

/// The operations that a peer answers for its mounts, with the MDS's filehandles, attributes and
/// cookies. It applies the MDS's verdicts on permission classes, and leaves nearly all errors to
/// the MDS.
final class MountOperations: Sendable {
  /// What allows a READ to be served from the cache.
  enum Authority {
    /// The file is in a directory object, and the caller may read it.
    case directory(ReadSource)
    /// The peer needs a grant for this stateid of the MDS.
    case grant(Stateid4)
  }

  /// The files of an export with the same extension, or the same name if they have none.
  private struct FileKind: Hashable {
    let user: RPCPrincipal
    let export: UInt32
    let suffix: ArraySlice<UInt8>

    init(_ file: ListedFile, _ user: RPCPrincipal) {
      (self.user, export) = (user, file.id.export)
      suffix = file.name[(file.name.lastIndex(of: UInt8(ascii: ".")) ?? 0)...]
    }
  }

  /// How long a lock makes the peer relay similar opens. Each time, one file costs the MDS three
  /// calls more than with plain NFS. A longer time relays more opens that need no lock.
  private static let lockMemory = Duration.seconds(300)

  private let lease: DirectoryLease
  private let store: MountStore
  private let reader: ObjectReader
  /// The files whose READs are relayed until some time, because the cache could not serve them.
  private let unavailable = TableLock(BoundedCache<NfsFh4, Instant>(capacity: 4096))
  /// Until when each user's opens of a kind of file are relayed; see `recordLock`.
  private let locked = TableLock(BoundedCache<FileKind, Instant>(capacity: 256))

  init(lease: DirectoryLease, reader: ObjectReader) {
    (self.lease, store, self.reader) = (lease, lease.store, reader)
  }

  var unavailableCount: Int { unavailable.withLock { $0.count } + locked.withLock { $0.count } }

  func expire(now: Instant) {
    unavailable.withLock { $0.expire(now: now) }
    locked.withLock { $0.expire(unusedFor: Self.lockMemory, now: now) }
  }

  /// Runs an operation other than PUTFH, READ and READ_PLUS, and encodes its results.
  func perform(
    _ opnum: NfsOpnum4, _ run: inout CompoundRun, _ context: inout Call.Context,
    _ encoder: inout XDREncoder
  ) throws(Detour) {
    switch opnum {
    case .OP_GETFH: try context.currentHandle().encode(to: &encoder)
    case .OP_LOOKUP:
      let name = try run.arguments(LOOKUP.self).objname
      let file = try withObjects(context) { view throws(Detour) in try view.lookup(name, context) }
      context.set(file.handle, file: file)
    case .OP_GETATTR:
      let mask = try run.arguments(GETATTR.self).attrRequest
      if mask == Bitmap4(attributes: [FATTR4.ACL]) {
        return try file(&context).permissions.value.acl.encode(to: &encoder)
      }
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
      let (wanted, file) = (try run.arguments(ACCESS.self).access, try file(&context))
      let supported = wanted.applicable(to: file.type)
      let granted = try access(to: file, includesWriting: true, context)
      ACCESS4resok(supported: supported, access: supported.intersection(granted))
        .encode(to: &encoder)
    case .OP_READLINK:
      let file = try file(&context)
      guard file.type == .NF4LNK else { throw .relay(.operation) }
      encoder.opaque(file.target)
    case .OP_READDIR: try readdir(run.arguments(READDIR.self), run, context, &encoder)
    case .OP_GETXATTR:
      let name = try run.arguments(GETXATTR.self).name
      guard (1...200).contains(name.count), !name.contains(0), try hasNoExtendedAttributes(&context)
      else { throw .relay(.operation) }
      throw .fail(.NFS4ERR_NOXATTR)
    case .OP_LISTXATTRS:
      let arguments = try run.arguments(LISTXATTRS.self)
      guard arguments.maxcount >= 16, try hasNoExtendedAttributes(&context)
      else { throw .relay(.operation) }
      LISTXATTRS4resok(cookie: arguments.cookie, names: [], eof: true).encode(to: &encoder)
    case .OP_OPEN: try open(run.arguments(OPEN.self), run, &context).encode(to: &encoder)
    case .OP_CLOSE:
      try close(run.arguments(CLOSE.self).openStateid, isLast: run.isLastOperation, context)
      Stateid4.invalid.encode(to: &encoder)
    case .OP_LOCK, .OP_LOCKU:
      var decoder = run.decoder
      if opnum == .OP_LOCK, case .openOwner(let locker) = try? LOCK4args(from: &decoder).locker {
        recordLock(under: locker.openStateid, context)
      }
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
    _ context: Call.Context, _ body: (inout DirectoryView) throws(Detour) -> Value
  ) throws(Detour) -> Value {
    try lease.withObjects(
      of: context.currentHandle().exportID, for: context.caller, body)
  }

  /// Returns the directory entry of the current filehandle.
  private func listedFile(_ context: inout Call.Context) throws(Detour) -> ListedFile {
    if let file = context.file { return file }
    let file = try withObjects(context) { [context] view throws(Detour) in try view.file(context)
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

  /// Returns the current file if the MDS has lost it and the caller may read the peer's copy.
  private func removed(_ context: Call.Context) -> (file: ListedFile, data: ByteBuffer)? {
    guard let handle = context.handle, let found = store.withTable({ $0.removed[handle] }) else {
      return nil
    }
    return removedAccess(to: found.file, context).isDisjoint(with: [.READ, .EXECUTE]) ? nil : found
  }

  /// Returns the caller's rights to a file about which the MDS can no longer be asked.
  private func removedAccess(to file: ListedFile, _ context: Call.Context) -> Access4 {
    let (known, caller) = (file.permissions.value, context.caller)
    if let verdict = lease.withCache({ $0.verdict(on: known.id, for: caller, now: context.now) }),
      verdict.admission != .undecided, verdict.access.contains(.READ)
    {
      return verdict.access
    }
    if known.access != 0 { return Access4(rawValue: known.access) }
    let isOpener = store.withTable { table in
      table.opens.values.contains { $0.key.handle == file.handle && $0.opener == caller.principal }
    }
    return isOpener ? .READ : []
  }

  /// Returns the caller's ACCESS bits for the current file.
  private func access(to file: ListedFile, includesWriting: Bool = false, _ context: Call.Context)
    throws(Detour) -> Access4
  {
    if let access = context.access { return access }
    guard file === context.file else { return removedAccess(to: file, context) }
    return try withObjects(context) { view throws(Detour) in
      try view.rights(to: file, includesWriting: includesWriting, context).access
    }
  }

  /// Checks that the caller may read a regular file, and that the peer may fetch it.
  /// - Returns: the caller's ACCESS bits.
  private func requireData(
    of file: ListedFile, includesWriting: Bool = false, _ context: Call.Context
  )
    throws(Detour) -> Access4
  {
    let rights = try withObjects(context) { view throws(Detour) in
      try view.rights(to: file, includesWriting: includesWriting, context)
    }
    guard !rights.access.isDisjoint(with: [.READ, .EXECUTE]) else { throw .relay(.permissions) }
    try rights.requireData()
    guard file.flags.contains(.cacheable) else { throw .relay(.notCacheable) }
    return rights.access
  }

  private func hasNoExtendedAttributes(_ context: inout Call.Context) throws(Detour) -> Bool {
    let file = try file(&context)
    guard file.flags.contains(.noExtendedAttributes) else { return false }
    guard try access(to: file, context).contains(.READ) else { throw .relay(.permissions) }
    return true
  }

  /// Returns at most the rest of one page, because the next one may not be loaded.
  private func readdir(
    _ arguments: READDIR4args, _ run: CompoundRun, _ context: Call.Context,
    _ encoder: inout XDREncoder
  ) throws(Detour) {
    let (mask, cookie) = (arguments.attrRequest, arguments.cookie)
    guard mask.isSubset(of: ListedFile.attributeMask), arguments.cookieverf == 0 else {
      throw .relay(.operation)
    }
    let (head, directory) = try withObjects(context) { view throws(Detour) in
      let head = try view.head(allowing: [.READ, .LOOKUP], context)
      return (head, try view.directory(head.handle, part: head.part(after: cookie), context))
    }
    let (entries, part) = (directory.entries, Int(directory.name.part))
    guard
      let start = cookie == (part == 0 ? 0 : head.pages[part - 1])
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
    try withObjects(context) { view throws(Detour) in
      for entry in page where !mask.isSubset(of: ListedFile.lastingAttributes) {
        view.cache.setParent(of: entry)
        _ = try view.usable(entry, now: context.now)
      }
    }
    do throws(Nfsstat4) {
      try writer.finish(eof: part == head.pages.count, to: &encoder)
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
      file = try withObjects(context) { [context] view throws(Detour) in
        try view.lookup(name, context)
      }
    case .fh: file = try listedFile(&context)
    case .previous(.OPEN_DELEGATE_NONE):
      guard let stateid = store.withTable({ $0.reclaim(key) }) else { throw .relay(.openAtMDS) }
      (results.stateid, context.stateid) = (stateid, stateid)
      return results
    default: throw .relay(.operation)
    }
    guard file.type == .NF4REG else { throw .relay(.operation) }
    let access = try requireData(of: file, includesWriting: true, context)
    let kind = FileKind(file, context.caller.principal)
    guard locked.withLock({ $0.isEmpty || $0[kind] ?? context.now <= context.now }) else {
      throw .relay(.locks)
    }
    let assumption = try assumption(file, context)
    key.handle = file.handle
    // Record the open under the lock that applies the log, so that the acknowledgement of a later
    // entry names the file.
    results.stateid = try withObjects(context) { [context] view throws(Detour) in
      guard view.cache.isCurrent(file.source) else { throw .relay(.changed) }
      let opener = context.caller.principal
      guard let stateid = store.withTable({ $0.open(key, by: opener, assuming: assumption) }) else {
        throw .relay(.openAtMDS)
      }
      return stateid
    }
    reader.recordOpen(of: file)
    context.set(file.handle, file: file)
    (context.stateid, context.access) = (results.stateid, access)
    return results
  }

  /// Learns from a lock on a file that the peer has opened by itself.
  ///
  /// Some libraries lock every file that they read. Without a delegation, each lock is a call to
  /// the MDS and empties the client's page cache. A relayed OPEN gets the client a delegation.
  private func recordLock(under stateid: Stateid4, _ context: Call.Context) {
    let open = store.withTable { $0.open(stateid.other, of: context.requester.clientid) }
    guard let open, let file = open.assumption?.file else { return }
    locked.withLock { $0[FileKind(file, open.opener)] = context.now + Self.lockMemory }
  }

  private func assumption(_ file: ListedFile, _ context: Call.Context) throws(Detour)
    -> MountOpen.Assumption
  {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    var assumption = MountOpen.Assumption(
      file: file, contents: reader.contents(of: file, loaded: context.loaded?.object),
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
      guard file.type == .NF4REG else { throw .relay(.operation) }
      // Each READ is checked, because another user of the node reads with the opener's stateid.
      _ = try requireData(of: file, context)
      let assumed = open?.assumption
      guard assumed?.file.change ?? file.change == file.change else { throw .relay(.changed) }
      return .directory(
        ReadSource(
          contents: assumed.flatMap { $0.file === file ? $0.contents : nil }
            ?? reader.contents(of: file, loaded: context.loaded?.object),
          reader: file.size > DirectoryObject.wholeFileBytes ? clientid : nil,
          expires: now + DirectoryLease.reuseTime))
    } catch .relay(let reason)
      where stateid != .anonymous && ![.draining, .notCacheable, .private].contains(reason)
    {
      // The MDS decides. It lets the opener continue whatever the permissions are now.
      return .grant(try store.translate(stateid, of: clientid))
    }
  }

  /// Returns the source for a READ under a grant.
  func source(_ grant: Grant, _ context: Call.Context) throws(Detour) -> ReadSource {
    // A directory object may already have shown the client a newer version than the MDS has seen.
    let (file, now) = (grant.file, context.now)
    let isAccepted = lease.withCache {
      $0.seen.accepts(file.version.change, of: file.id, remembers: true, now: now)
    }
    guard isAccepted else { throw .relay(.changed) }
    return ReadSource(
      contents: FileContents(file), reader: grant.clientid,
      expires: min(grant.expires, now + DirectoryLease.reuseTime))
  }
}
