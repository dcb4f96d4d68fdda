import ClusterWire
import Coherence
import Glibc
import NFSSessions
import NFSv4
import NIOCore
import ONCRPC
import PeerCache
import PeerDirectories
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

  /// How long the READs of a file are relayed after a lock has found that it has a writer.
  private static let writerMemory = Duration.seconds(30)
  private static let aclAttribute = Bitmap4(attributes: [FATTR4.ACL])
  private static let delegatedAccessTime = Bitmap4(attributes: [FATTR4.TIME_DELEG_ACCESS])

  private let lease: DirectoryLease
  private let store: MountStore
  private let reader: ObjectReader
  private let delegator: Delegator
  private let now: @Sendable () -> Instant
  /// The files whose READs are relayed until some time, because the cache could not serve them.
  private let unavailable = TableLock(BoundedCache<NfsFh4, Instant>(capacity: 4096))
  private let direct = TableLock(DirectWindows())
  private let policy = TableLock(OpenPolicy())

  init(
    lease: DirectoryLease, reader: ObjectReader, delegator: Delegator,
    now: @escaping @Sendable () -> Instant
  ) {
    self.delegator = delegator
    self.now = now
    self.lease = lease
    store = lease.store
    self.reader = reader
  }

  var unavailableCount: Int {
    unavailable.withLock { $0.count } + policy.withLock { $0.count } + direct.withLock { $0.count }
  }

  func expire(now: Instant) {
    unavailable.withLock { $0.expire(now: now) }
    direct.withLock { $0.expire(now: now) }
    policy.withLock { $0.expire(now: now) }
  }

  /// Records that the MDS has granted a lock on a file.
  func recordLock(on handle: NfsFh4, hasWriter: Bool) {
    policy.withLock { $0.recordLock(on: FileID(hashing: handle.bytes)) }
    if hasWriter { relayReads(of: handle, for: Self.writerMemory) }
  }

  /// Records that the MDS has taken a client's WRITE.
  func recordWrite(to handle: NfsFh4) {
    policy.withLock { $0.recordWrite(to: FileID(hashing: handle.bytes)) }
  }

  /// Runs an operation other than PUTFH, READ and READ_PLUS, and encodes its results.
  func perform(
    _ opnum: NfsOpnum4, _ run: inout CompoundRun, _ context: Call.Context,
    _ encoder: inout XDREncoder
  ) throws(Detour) {
    switch opnum {
    case .OP_GETFH: try context.currentHandle().encode(to: &encoder)
    case .OP_LOOKUP:
      guard (try? run.decoder.bytes(limit: NFS4.componentLimitBytes, into: &context.name)) != nil
      else { throw .fail(.NFS4ERR_BADXDR) }
      let file = try withObjects(context) { view throws(Detour) in
        try view.lookup(context.name, context)
      }
      show(file, context)
      context.set(file)
    case .OP_GETATTR:
      let mask = try run.arguments(GETATTR.self).attrRequest
      if mask == Self.aclAttribute {
        let permissions = try file(context).permissions
        if permissions.isRemote, permissions.value.acl.attrmask.isEmpty { throw .relay(.operation) }
        return permissions.value.acl.encode(to: &encoder)
      }
      guard mask.isSubset(of: ListedFile.attributeMask) else {
        guard mask.isSubset(of: Forwarding.properties),
          let properties = context.mount?.properties(for: context)
        else { throw .relay(.operation) }
        return properties.encode(mask: mask, to: &encoder)
      }
      // Linux takes these attributes for those of the version that it has cached.
      if let delegated = delegatedFile(returnedAfter: run, context) {
        return delegated.encodeAttributes(mask, to: &encoder)
      }
      do throws(Detour) {
        try file(context).encodeAttributes(mask, to: &encoder)
      } catch {
        // The peer reclaims and closes its own opens without relaying the call. The client asks
        // for attributes then only to refresh its cache, and copes with getting none.
        guard context.stateid != nil || precedesLocalClose(run, context) else { throw error }
        Fattr4().encode(to: &encoder)
      }
    case .OP_ACCESS:
      let wanted = try run.arguments(ACCESS.self).access
      let file = try file(context)
      let supported = wanted.applicable(to: file.type)
      let granted = try access(to: file, includesWriting: true, context)
      ACCESS4resok(supported: supported, access: supported.intersection(granted))
        .encode(to: &encoder)
    case .OP_READLINK:
      let file = try file(context)
      guard file.type == .NF4LNK else { throw .relay(.operation) }
      encoder.opaque(file.target)
    case .OP_READDIR: try readdir(run.arguments(READDIR.self), run, context, &encoder)
    case .OP_GETXATTR:
      let name = try run.arguments(GETXATTR.self).name
      guard (1...200).contains(name.count), !name.contains(0), try hasNoExtendedAttributes(context)
      else { throw .relay(.operation) }
      throw .fail(.NFS4ERR_NOXATTR)
    case .OP_LISTXATTRS:
      let arguments = try run.arguments(LISTXATTRS.self)
      guard arguments.maxcount >= 16, try hasNoExtendedAttributes(context)
      else { throw .relay(.operation) }
      LISTXATTRS4resok(cookie: arguments.cookie, names: [], eof: true).encode(to: &encoder)
    case .OP_OPEN: try open(run.arguments(OPEN.self), run, context).encode(to: &encoder)
    case .OP_CLOSE:
      try close(run.arguments(CLOSE.self).openStateid, isLast: run.isLastOperation, context)
      Stateid4.invalid.encode(to: &encoder)
    case .OP_DELEGRETURN:
      let stateid = try run.arguments(DELEGRETURN.self).delegStateid
      guard run.isLastOperation, let ticket = run.ticket,
        delegator.takeBack(stateid, for: ticket, context)
      else { throw .relay(.operation) }
    case .OP_SETATTR:
      let arguments = try run.arguments(SETATTR.self)
      let wanted = arguments.objAttributes
      // Like the MDS, the peer only acknowledges the access time of a delegated file.
      if wanted.attrmask != Self.delegatedAccessTime || wanted.attrVals.readableBytes != 12
        || run.minorversion < 2 || delegator.held(arguments.stateid, context) == nil
      {
        try setTimes(wanted, context)
      }
      wanted.attrmask.encode(to: &encoder)
    case .OP_SEEK:
      let arguments = try run.arguments(SEEK.self)
      guard let data = try pinnedData(context) else { throw .relay(.operation) }
      let size = UInt64(data.readableBytes)
      let isHole = arguments.what == .NFS4_CONTENT_HOLE
      guard arguments.offset < size else { throw .fail(.NFS4ERR_NXIO) }
      encoder.bool(isHole)
      encoder.uint64(isHole ? size : arguments.offset)
    case .OP_LOCK, .OP_LOCKU, .OP_LOCKT:
      var decoder = run.decoder
      if opnum == .OP_LOCK, (try? LOCK4args(from: &decoder))?.reclaim == true {
        let handle = try context.currentHandle()
        let verdict = store.withTable { $0.pinned(handle, for: context)?.open.verdict }
        // See `Forwarding.mayReclaim`. The MDS does not delay the statement that a file is
        // gone.
        guard verdict == .gone else { throw .relay(.operation) }
      }
      // No program can have a file that is gone open for writing, so no lock on it conflicts.
      guard run.isLastOperation, try pinned(context)?.open.verdict == .gone else {
        throw .relay(.operation)
      }
      guard opnum != .OP_LOCKT else { return }
      var stateid = Stateid4(seqid: 0, other: .randomOfPeer())
      if opnum == .OP_LOCKU {
        stateid = try run.arguments(LOCKU.self).lockStateid
      } else {
        let lock = try run.arguments(LOCK.self)
        guard [.READ_LT, .READW_LT].contains(lock.locktype) else { throw .fail(.NFS4ERR_OPENMODE) }
        if case .lockOwner(let known) = lock.locker { stateid = known.lockStateid }
      }
      stateid.seqid &+= 1
      stateid.encode(to: &encoder)
    default: throw .relay(.operation)
    }
  }

  // MARK: Names and attributes

  @inline(__always) private func withObjects<Value>(
    _ context: Call.Context, _ body: (inout DirectoryView) throws(Detour) -> Value
  ) throws(Detour) -> Value {
    guard !context.isInDoubt else { throw .relay(.session) }
    guard context.handle != nil else { throw .fail(.NFS4ERR_NOFILEHANDLE) }
    return try lease.withObjects(of: context.id.export, for: context.sender, body)
  }

  /// Returns the directory entry of the current filehandle.
  private func listedFile(_ context: Call.Context) throws(Detour) -> ListedFile {
    if let file = context.file { return file }
    let file = try withObjects(context) { view throws(Detour) in try view.file(context) }
    context.file = file
    return file
  }

  /// Like `listedFile`, for a use that needs no recent check of a remote directory.
  private func listedFile(for use: Revalidation.Use, _ context: Call.Context) throws(Detour)
    -> ListedFile
  {
    if let file = context.file { return file }
    let previous = exchange(&context.use, with: use)
    defer { context.use = previous }
    let file = try withObjects(context) { view throws(Detour) in try view.file(context) }
    if !file.permissions.isRemote { context.file = file }
    return file
  }

  /// Returns the attributes for the client: those of a pin if the file is read from that.
  private func file(_ context: Call.Context) throws(Detour) -> ListedFile {
    if !context.hasOpened, let (open, pin) = try pinned(context),
      open.verdict == .gone || open.verdict == .overwritten && open.opener == context.sender
    {
      return (open.verdict == .gone ? pin.file.unlinked() : nil) ?? pin.file
    }
    let file = try listedFile(context)
    show(file, context)
    return file
  }

  private func show(_ file: ListedFile, _ context: Call.Context) {
    store.withTable { $0.show(file.change, of: file.handle, to: context.clientid) }
  }

  /// Returns the pin of the current file, if the MDS has stated since the call arrived that it
  /// admits the client but cannot provide the pinned version.
  private func pinned(_ context: Call.Context) throws(Detour) -> (open: MountOpen, pin: Pin)? {
    let handle = try context.currentHandle()
    guard let (open, pin) = store.withTable({ $0.pinned(handle, for: context) }),
      !open.awaitsReclaim
    else { return nil }
    if context.asked.contains(open.key) {
      return [.overwritten, .gone, .refused].contains(open.verdict) ? (open, pin) : nil
    }
    if open.verdict == nil, (try? listedFile(for: .none, context))?.change == pin.file.change {
      return nil
    }
    throw .park(.reopening(open.key))
  }

  /// Sets the times of an open file that is gone from the server, for an opener who could write it.
  private func setTimes(_ wanted: Fattr4, _ context: Call.Context) throws(Detour) {
    let times = Bitmap4(attributes: [FATTR4.TIME_ACCESS_SET, FATTR4.TIME_MODIFY_SET])
    guard wanted.attrmask.isSubset(of: times), let values = try? FileAttributes(decoding: wanted),
      let (open, pin) = try pinned(context), open.verdict == .gone
    else { throw .relay(.operation) }
    guard open.opener == context.sender, pin.access.contains(.MODIFY) else {
      throw .fail(.NFS4ERR_ACCESS)
    }
    func resolve(_ wanted: Settime4) -> Nfstime4 {
      if case .clientTime(let value) = wanted { return value }
      return Nfstime4(seconds: Int64(time(nil)), nseconds: 0)
    }
    let accessed = values.timeAccessSet.map(resolve)
    let modified = values.timeModifySet.map(resolve)
    store.withTable { $0.setTimes(of: open.key, accessed: accessed, modified: modified) }
  }

  /// Returns the caller's ACCESS bits for the current file.
  private func access(
    to file: ListedFile, includesWriting: Bool = false, _ context: Call.Context
  ) throws(Detour) -> Access4 {
    if let access = context.access { return access }
    if file !== context.file {
      guard let (open, pin) = try pinned(context), open.verdict == .gone else {
        throw .relay(.changed)
      }
      let common = Access4(rawValue: file.permissions.value.access)
      return open.opener == context.sender ? pin.access : common
    }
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

  private func hasNoExtendedAttributes(_ context: Call.Context) throws(Detour) -> Bool {
    let file = try file(context)
    guard file.flags.contains(.noExtendedAttributes) else { return false }
    guard try access(to: file, context).contains(.READ) else { throw .relay(.permissions) }
    return true
  }

  /// Returns at most the rest of one page, because the next one may not be loaded.
  private func readdir(
    _ arguments: READDIR4args, _ run: CompoundRun, _ context: Call.Context,
    _ encoder: inout XDREncoder
  ) throws(Detour) {
    let mask = arguments.attrRequest
    let cookie = arguments.cookie
    guard mask.isSubset(of: ListedFile.attributeMask), arguments.cookieverf == 0 else {
      throw .relay(.operation)
    }
    let (head, directory) = try withObjects(context) { view throws(Detour) in
      view.cache.demand.recordListing(of: try context.currentHandle(), now: context.now)
      let head = try view.head(allowing: [.READ, .LOOKUP], context)
      guard head.isComplete else { throw .relay(.changed) }
      let directory = try view.part(head.part(after: cookie), of: head, context)
      view.recordListing(of: directory, context)
      return (head, directory)
    }
    let entries = directory.entries
    let part = Int(directory.name.part)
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
        show(try view.usable(entry, now: context.now), context)
      }
    }
    do throws(Nfsstat4) {
      try writer.finish(eof: part == head.pages.count, to: &encoder)
    } catch {
      throw .fail(error)
    }
  }

  // MARK: Opens

  /// Answers an OPEN if `OpenPolicy` allows that.
  private func open(
    _ arguments: OPEN4args, _ run: CompoundRun, _ context: Call.Context
  ) throws(Detour) -> OPEN4resok {
    guard let target = OpenPolicy.target(of: arguments),
      Self.cannotNeedRelay(after: run, hasFile: target != .previousOpen)
    else { throw .relay(.operation) }
    let want = arguments.shareAccess & OPEN4.SHARE_ACCESS_WANT_DELEG_MASK
    var results = OPEN4resok(
      stateid: .anonymous, cinfo: ChangeInfo4(atomic: false, before: 0, after: 0),
      rflags: OPEN4.RESULT_LOCKTYPE_POSIX | OPEN4.RESULT_MAY_NOTIFY_LOCK, attrset: Bitmap4(),
      delegation: want == 0 ? .none : .noneExt(.notWanted))
    switch target {
    case .name(let name):
      let file = try withObjects(context) { view throws(Detour) in
        try view.lookup(name, context)
      }
      // Programs and libraries are often opened through links, which the client then follows.
      guard file.type != .NF4LNK else { throw .fail(.NFS4ERR_SYMLINK) }
      try open(file, arguments, run, context, &results)
    case .currentFile: try open(listedFile(context), arguments, run, context, &results)
    case .previousOpen: results.stateid = try reclaim(for: arguments.owner.owner, context)
    }
    context.stateid = results.stateid
    context.hasOpened = true
    context.hasOpenedByHandle = target == .currentFile || target == .previousOpen
    return results
  }

  private func reclaim(for owner: [UInt8], _ context: Call.Context) throws(Detour) -> Stateid4 {
    let key = MountOpen.Key(
      clientid: context.clientid, owner: owner, handle: try context.currentHandle())
    guard let stateid = store.withTable({ $0.reclaim(key) }) else { throw .relay(.openAtMDS) }
    return stateid
  }

  /// Opens a small file for reading, with a delegation if there is a spare one. If the client
  /// allows it, that takes the place of the open (RFC 9754 §4).
  private func open(
    _ file: ListedFile, _ arguments: OPEN4args, _ run: CompoundRun, _ context: Call.Context,
    _ results: inout OPEN4resok
  ) throws(Detour) {
    let decision = policy.withLock { $0.decide(on: file) }
    if decision != .wantsDelegation, let reason = RelayReason(decision) { throw .relay(reason) }
    let access = try requireData(of: file, includesWriting: true, context)
    let key = MountOpen.Key(
      clientid: context.clientid, owner: arguments.owner.owner, handle: file.handle)
    let wants = arguments.shareAccess
    let mayDelegate =
      switch wants & OPEN4.SHARE_ACCESS_WANT_DELEG_MASK {
      case OPEN4.SHARE_ACCESS_WANT_NO_PREFERENCE, OPEN4.SHARE_ACCESS_WANT_READ_DELEG,
        OPEN4.SHARE_ACCESS_WANT_ANY_DELEG:
        true
      default: false
      }
    func spare(at now: Instant) -> Stateid4? {
      mayDelegate ? run.ticket.flatMap { delegator.grant(file, for: $0, now: now) } : nil
    }
    var source = try withObjects(context) { view throws(Detour) in
      try view.source(of: file, context)
    }
    var delegation: Stateid4?
    if wants & OPEN4.SHARE_ACCESS_WANT_OPEN_XOR_DELEGATION != 0,
      store.withTable({ $0.opens[key] == nil })
    {
      delegation = spare(at: context.now)
    }
    if delegation != nil {
      show(file, context)
      results.rflags |= OPEN4.RESULT_NO_OPEN_STATEID
    } else {
      if decision == .wantsDelegation, !delegator.hasEntry(for: file, context) {
        throw .relay(.openAtMDS)
      }
      (results.stateid, source) = try pin(file, as: key, access: access, context)
      delegation = spare(at: context.now)
    }
    if let delegation {
      let hasTimestamps = wants & OPEN4.SHARE_ACCESS_WANT_DELEG_TIMESTAMPS != 0
      results.delegation = .granting(delegation, hasTimestamps: hasTimestamps)
    } else if mayDelegate {
      delegator.recordOpen(of: file, in: source, context)
    }
    reader.recordOpen(of: file, in: source)
    context.set(file)
    context.access = access
  }

  /// Records an open, and pins its file until the MDS has opened it too.
  /// - Returns: also the directory object that lists the file.
  private func pin(
    _ file: ListedFile, as key: MountOpen.Key, access: Access4, _ context: Call.Context
  ) throws(Detour) -> (Stateid4, Directory) {
    let contents = contents(of: file, context)
    let range = contents.range(offset: 0, count: Int(file.size)).range
    guard let slices = try reader.read(contents.object, range, by: nil, context).slices else {
      throw .relay(.blockUnavailable)
    }
    context.now = now()
    // Check again and record the open under the lock that applies the log, so that the peer cannot
    // acknowledge a later entry without it.
    return try withObjects(context) { view throws(Detour) in
      let source = try view.source(of: file, context)
      show(file, context)
      let pin = Pin(
        file: file, slices: slices, access: access, since: context.now, region: source.region)
      assert(pin.byteCount == file.size)
      guard let stateid = store.withTable({ $0.open(key, by: context.sender, pinning: pin) }) else {
        throw .relay(.openAtMDS)
      }
      return (stateid, source)
    }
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

  /// Closes a file. The reply waits for the MDS, unless any change of the file has to wait for the
  /// peer, which then closes it at the MDS first.
  private func close(_ sent: Stateid4, isLast: Bool, _ context: Call.Context) throws(Detour) {
    guard isLast else { throw .relay(.operation) }
    guard !context.hasClosed else { return }
    let stateid = sent == .current ? context.stateid ?? sent : sent
    let listed = try? listedFile(for: .none, context)
    let pending = try store.withTable { table throws(Detour) in
      try table.close(stateid, listedIn: listed?.source, context)
    }
    context.hasClosed = true
    if let (key, source) = pending, lease.withCache({ source.map($0.isCurrent) }) != true {
      throw .park(.reopening(key))
    }
  }

  /// Returns the delegated version of the current file, if only a DELEGRETURN follows that the peer
  /// can answer.
  private func delegatedFile(returnedAfter run: CompoundRun, _ context: Call.Context) -> ListedFile?
  {
    guard run.followingCount == 1, run.decoder.nextUInt32 == NfsOpnum4.OP_DELEGRETURN.rawValue
    else { return nil }
    var decoder = run.decoder
    _ = try? decoder.uint32()
    return (try? Stateid4(from: &decoder)).flatMap { delegator.held($0, context) }
  }

  private func precedesLocalClose(_ run: CompoundRun, _ context: Call.Context) -> Bool {
    var decoder = run.decoder
    guard run.followingCount == 1, (try? decoder.uint32()) == NfsOpnum4.OP_CLOSE.rawValue,
      let other = try? CLOSE4args(from: &decoder).openStateid.other
    else { return false }
    return store.withTable { $0.open(other, of: context.clientid) }?.isRelayed == false
  }

  // MARK: Reading

  private func contents(of file: ListedFile, _ context: Call.Context) -> FileContents {
    reader.contents(of: file, loaded: context.hasLoaded ? context.loaded?.object : nil)
  }

  /// Relays the READs of a file for a while, so that they do not all wait for the same failure.
  func relayReads(of handle: NfsFh4, for time: Duration = DirectoryCache.retryInterval) {
    let end = now() + time
    unavailable.withLock { $0[handle.detached()] = max(end, $0[handle] ?? end) }
  }

  /// Ends that period, because the MDS cannot serve the file either.
  func stopRelayingReads(of handle: NfsFh4) { unavailable.withLock { $0[handle] = nil } }

  /// Records `RelayStatement1.isDirect`.
  func setDirect(_ isDirect: Bool, isRead: Bool, for handle: NfsFh4) {
    let waiters = direct.withLock { $0.record(isDirect: isDirect, isRead: isRead, for: handle) }
    for waiter in waiters { waiter.resume() }
  }

  /// Calls `resume`, on any thread, when a READ of a file that is read directly may continue.
  func awaitWindow(of handle: NfsFh4, _ resume: @escaping @Sendable () -> Void) {
    for waiter in direct.withLock({ $0.add(.init(resume: resume), for: handle) }) {
      waiter.resume()
    }
  }

  /// Returns the pinned contents of the current file, if the caller must read that version and
  /// has permission to.
  func pinnedData(_ context: Call.Context) throws(Detour) -> ByteBuffer? {
    guard let (open, pin) = try pinned(context) else { return nil }
    // A filer may deny one user a public file.
    let permissions = pin.file.permissions
    let isPublic = open.verdict == .gone && permissions.value.isPublic && !permissions.isRemote
    if isPublic || open.opener == context.sender { return pin.data }
    // This user puts the current bytes into the page cache that the opener uses too.
    store.withTable { $0.show(nil, of: open.key.handle, to: open.key.clientid) }
    return nil
  }

  /// Decides what allows the caller to read the current file with a stateid.
  func authority(_ stateid: Stateid4, _ context: Call.Context) throws(Detour) -> Authority {
    let handle = try context.currentHandle()
    let clientid = context.clientid
    let now = context.now
    let opened = store.withTable { $0.open(stateid.other, of: clientid)?.key.handle }
    guard opened ?? handle == handle else { throw .fail(.NFS4ERR_BAD_STATEID) }
    guard unavailable.withLock({ $0[handle] ?? now <= now }) else {
      throw .relay(.blockUnavailable)
    }
    switch direct.withLock({ $0.route(handle) }) {
    case .relay: throw .relay(.loneReader)
    case .wait: throw .park(.window(handle))
    case .cache: break
    }
    // A lock or a delegation is valid while the MDS has no status flags for the client.
    guard
      opened != nil || stateid == .anonymous || stateid.other != .zero && !stateid.other.isOfPeer
    else { throw .relay(.operation) }
    do throws(Detour) {
      let file = try listedFile(for: .data, context)
      guard file.type == .NF4REG else { throw .relay(.operation) }
      // Each READ is checked, because another user of the node reads with the opener's stateid.
      _ = try requireData(of: file, context)
      if file.flags.contains(.reportsReads), !lease.reopener.recordRead(of: file) {
        throw .relay(.operation)
      }
      return .directory(
        ReadSource(
          contents: contents(of: file, context),
          reader: file.size > PROXY_REOPEN.fileLimitBytes ? clientid : nil))
    } catch .relay(let reason)
      where stateid != .anonymous
      && ![.session, .draining, .notCacheable, .private].contains(reason)
    {
      // The MDS decides. It lets the opener continue whatever the permissions are now.
      return .grant(
        try store.withTable { table throws(Detour) in
          try table.translate(stateid, context)
        })
    }
  }

  /// Returns the source for a READ under a grant.
  func source(_ grant: Grant, _ context: Call.Context) throws(Detour) -> ReadSource {
    // A directory object may already have shown the client a newer version than the MDS has seen.
    let file = grant.file
    let now = context.now
    let isAccepted = lease.withCache {
      $0.seen.accepts(file.version.change, of: file.id, remembers: true, now: now)
    }
    guard isAccepted else { throw .relay(.changed) }
    return ReadSource(grant)
  }
}
