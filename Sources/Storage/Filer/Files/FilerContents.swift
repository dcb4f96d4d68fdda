import Exports
import FilerClients
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import VFS

/// Opens, reads and writes a filer's files. See `FileReading` and `FileWriting`.
///
/// The MDS caches no contents. Writes and commits pass through, so their stability is the filer's.
package struct FilerContents {
  /// How much later than its bytes a file's delegation may arrive. It is read again otherwise.
  private static let protectionLag = Duration.milliseconds(100)
  /// The most that one call copies. A longer call would make a slow filer look unresponsive.
  private static let copyLimitBytes: UInt64 = 4 << 20

  let export: FilerExport

  // MARK: Opening

  /// - Throws: the errors of `FileReading.open`.
  package func open(
    _ object: FilerObject, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> FilerFile {
    let since = ownerOverride ? export.recently : openTime
    if !access.contains(.write), !ownerOverride, isWorthOpeningEarly(object) {
      let check: @Sendable () -> Void = { [export] in
        _ = try? export.attributes.rights(to: object, for: caller, since: since)
      }
      concurrently([check, earlyOpen(of: object, for: caller)])
    }
    return try open(object, access.subtracting(.later), ownerOverride, caller, since: since)
  }

  /// The time of the oldest state that a new open acts on. It must see what other machines have
  /// written before it, unless the filer is out of reach.
  private var openTime: Instant { export.isOutOfReach ? export.recently : MonotonicClock.now() }

  /// Whether it saves a round trip to open a file at the filer while it is being checked.
  private func isWorthOpeningEarly(_ object: FilerObject) -> Bool {
    export.meter.isFar && !export.isOutOfReach && object.type == .NF4REG
      && object.state.withLock({ $0.keeper }) == nil
  }

  /// See `LocalWriterDetection.prepareToOpen`.
  package func prepareToOpen(_ files: [(object: FilerObject, caller: Caller)]) {
    let now = MonotonicClock.now()
    let opens = files.filter { isWorthOpeningEarly($0.object) }.map(earlyOpen)
    concurrently([{ FilerObject.refresh(files.map(\.object), since: now) }] + opens)
  }

  private func earlyOpen(of object: FilerObject, for caller: Caller) -> @Sendable () -> Void {
    { [export] in
      concurrently([
        { _ = try? export.contents.keeper(of: object, as: export.user(caller)) },
        { export.commonRights.prepare(forLargeFilesAmong: [object]) },
      ])
    }
  }

  /// Looks up a file and opens it for reading. The LOOKUP brings its current attributes.
  /// - Throws: the errors of LOOKUP and of `FileReading.open`.
  package func openToRead(_ name: [UInt8], in directory: FilerObject, for caller: Caller)
    throws(Nfsstat4) -> FilerFile
  {
    let since = openTime
    let user = try export.user(caller)
    let expected = [export.entries.lastFound(name, in: directory)].compactMap { $0 }
    let opens = expected.filter(isWorthOpeningEarly).map { earlyOpen(of: $0, for: caller) }
    let found = concurrently(beside: opens) { [export] in
      Result { () throws(Nfsstat4) in
        try export.names.lookup(
          name, in: directory, as: user, since: export.isOutOfReach ? since : nil)
      }
    }
    return try open(found.get(), .read, false, caller, since: since)
  }

  private func open(
    _ object: FilerObject, _ access: FileAccess, _ ownerOverride: Bool, _ caller: Caller,
    since: Instant
  ) throws(Nfsstat4) -> FilerFile {
    try object.requireRegular()
    let isWriting = access.contains(.write)
    let user = try isWriting ? export.writer(caller) : export.user(caller)
    var open: (any FilerOpen)?
    if isWriting {
      export.versions.delegations.release(object)
      do throws(Nfsstat4) {
        open = try export.client.open(object.remote, access: access, as: user)
      } catch {
        guard ownerOverride, error == .NFS4ERR_ACCESS else { throw error }
      }
    }
    if try !isGranted(access, to: user, object, since: since) {
      guard ownerOverride, try mayKeepOpen(object, user) else { throw .NFS4ERR_ACCESS }
    }
    // Nothing keeps a removed file with NFSv3, so a peer that has its contents must keep those.
    if export.client.facts.version == .v3, object.lastSeen.status.linkCount == 0, !isWriting,
      !export.isInGrace
    {
      throw .NFS4ERR_STALE
    }
    if open == nil {
      let reader = try keeper(of: object, as: user)
      let isReclaim = ownerOverride && export.isInGrace
      // If the mode allows no open, only that of an earlier run can keep a removed file.
      let keeper = reader ?? (isReclaim ? export.client.keepInheritedOpens() : nil)
      open =
        isWriting || reader == nil && isReclaim
        ? AnonymousOpen(object.remote, access: access, user: user, keeper: keeper) : reader
    }
    return FilerFile(object, access: access, user: user, open: open)
  }

  /// Whether a user keeps an open although the right to it has ended. The filer checks each write.
  private func mayKeepOpen(_ object: FilerObject, _ user: AuthsysParms) throws(Nfsstat4) -> Bool {
    if try export.attributes.isOwner(user, of: object) { return true }
    guard export.isInGrace else { return false }
    if export.client.hasInheritedLocks(on: object.remote, of: user) { return true }
    return try isGranted(.read, to: user, object, since: export.recently)
  }

  /// Returns an open for reading that all readers of a file share.
  private func keeper(of object: FilerObject, as user: AuthsysParms) throws(Nfsstat4) -> (
    any FilerOpen
  )? {
    let known = object.state.withLock { $0.keeper }
    guard known != nil || !export.isOutOfReach else { return nil }
    do throws(Nfsstat4) {
      let open =
        if let known { known } else {
          try export.client.open(object.remote, access: .read, as: user)
        }
      object.state.withLock { $0.keeper = open }
      export.recentOpens.withLock { $0[object.remote] = open }
      return open
    } catch {
      // An owner may read what it cannot open, and a filer may limit the number of opens.
      guard error == .NFS4ERR_STALE || error == .NFS4ERR_SHARE_DENIED || error == .NFS4ERR_DELAY
      else { return nil }
      throw error
    }
  }

  private func isGranted(
    _ access: FileAccess, to user: AuthsysParms, _ object: FilerObject, since: Instant
  ) throws(Nfsstat4) -> Bool {
    let rights = try export.accessReplies.rights(of: user, to: object, since: since)
    // The right to execute does not cover an open for writing, which could truncate the file.
    guard access.contains(.write) else { return !rights.isDisjoint(with: [.READ, .EXECUTE]) }
    // With NFSv3 no OPEN follows, and Linux's client requires both rights.
    let writing: Access4 = [.MODIFY, .EXTEND]
    let isV3 = export.client.facts.version == .v3
    return (isV3 ? rights.isSuperset(of: writing) : !rights.isDisjoint(with: writing))
      && (rights.contains(.READ) || !access.contains(.read))
  }

  /// See `LocalWriterDetection.takeFilerLeases`. Files that the filer has delegated already cost
  /// it at most a check of their attributes in each second, however many nodes ask.
  package func lease(
    _ objects: [FilerObject], for caller: Caller,
    onEnd: @escaping @Sendable (NfsFh4, _ isLost: Bool) -> Void
  ) -> [FilerFile?] {
    var files = [FilerFile?](repeating: nil, count: objects.count)
    let versions = export.versions.delegations
    guard export.client.facts.version != .v3, export.client.obstacleToLocks() == nil,
      !export.definition.hasLocalLocks, !export.isOutOfReach, !export.isInGrace,
      let user = try? export.user(caller)
    else { return files }
    var wanted = objects.indices.filter {
      objects[$0].type == .NF4REG && versions.mayDelegate(objects[$0])
    }
    let rights = export.accessReplies.rights(
      of: user, to: wanted.map { objects[$0] }, since: export.recently)
    wanted = zip(wanted, rights).filter { (try? $1.get())?.contains(.READ) == true }.map(\.0)
    let replies = export.client.readDelegations(of: wanted.map { objects[$0].remote }, as: user)
    versions.recordReplies(replies, for: wanted.map { objects[$0] })
    var since = export.recently
    for (index, reply) in zip(wanted, replies) {
      let object = objects[index]
      guard let delegation = (try? reply.get())?.delegation,
        let lease = delegation.hold({ [handle = object.handle] in onEnd(handle, $0) })
      else { continue }
      since = max(since, delegation.grantedAt)
      files[index] = FilerFile(object, access: .read, user: user, lease: lease)
    }
    // The files may have changed before they were delegated.
    FilerObject.refresh(files.compactMap { $0?.object }, since: since)
    return files.map { $0.flatMap { $0.object.cached(since: since) == nil ? nil : $0 } }
  }

  /// - Throws: the errors of `FileReading.openUnchecked`.
  package func openUnchecked(_ object: FilerObject) throws(Nfsstat4) -> FilerFile {
    try object.requireRegular()
    return FilerFile(object, access: .read, user: nil)
  }

  package func keepAlive(_ object: FilerObject) -> FilerFile {
    FilerFile(object, access: [], user: nil)
  }

  /// - Throws: the errors of `FileWriting.upgrade`.
  package func upgrade(_ file: FilerFile, adding access: FileAccess, for caller: Caller)
    throws(Nfsstat4) -> FilerFile
  {
    let added = try open(file.object, access: access, ownerOverride: false, for: caller)
    let writer = added.access.contains(.write) || !file.access.contains(.write) ? added : file
    return FilerFile(
      file.object, access: file.access.union(added.access), user: writer.user,
      open: writer.open)
  }

  /// - Throws: the errors of `FileReading.mayUse`.
  package func mayUse(_ file: FilerFile, _ access: FileAccess, for caller: Caller) throws(Nfsstat4)
    -> Bool
  {
    let user: AuthsysParms
    do throws(Nfsstat4) {
      user = try export.user(caller)
    } catch {
      // An outage of the name service must not fail a principal's cached writes.
      throw error == .NFS4ERR_ACCESS && caller.usesKerberos ? .NFS4ERR_DELAY : error
    }
    if let opener = file.user {
      guard opener.uid == user.uid, opener.gid == user.gid else { return false }
      // The I/O has the user's own credential, so the filer decides.
      if opener == user { return true }
    }
    if try export.attributes.isOwner(user, of: file.object) { return true }
    return try isGranted(access, to: user, file.object, since: export.recently)
  }

  // MARK: Reading

  /// - Throws: NFS4ERR_OPENMODE for a file that is open for writing only, or an I/O error.
  package func read(_ file: FilerFile, at offset: UInt64, count: Int) throws(Nfsstat4) -> ByteBuffer
  {
    guard file.access.contains(.read) else { throw .NFS4ERR_OPENMODE }
    guard file.holder?.isLost != true else { throw .NFS4ERR_IO }
    guard offset <= Int64.max, count > 0 else { return ByteBuffer() }
    let object = file.object
    func read(as user: AuthsysParms) throws(Nfsstat4) -> ByteBuffer {
      if object.cached(since: .distantPast)?.isSettled != true {
        object.state.withLock { $0.wasReadUnsettled = true }
      }
      if isExposed(object),
        let error = export.versions.delegations.protect(
          [object], as: user, isOpen: file.user != nil)[0]
      {
        throw error
      }
      let ticket = Ticket()
      let range = FilerRange(
        file: object.remote, open: file.openForReading(as: user), offset: offset, count: count)
      let data = try export.client.read([range], as: user)[0].get()
      if let found = data.attributes { try object.absorb(found, ticket) }
      export.accessTimes.recordRead(of: object)
      return data.bytes
    }
    if let user = file.user { return try read(as: user) }
    return try export.readers.attempt(on: object, read)
  }

  /// A range of one version of a file.
  package typealias Part = (object: FilerObject, change: Changeid4, range: Range<UInt64>)

  /// Reads ranges of files for peers, all together, and confirms their versions.
  /// - Parameter mustBePublic: whether every node will get the bytes, although the filer has not
  ///   been asked yet whether they are public.
  /// - Returns: for each part its bytes, or NFS4ERR_STALE if the file no longer has that version or
  ///   has turned out to be private.
  package func read(_ parts: [Part], mustBePublic: Bool = false) -> [Result<ByteBuffer, Nfsstat4>] {
    guard let first = parts.first?.object, export.versions.save() else {
      return parts.map { _ in .failure(.NFS4ERR_ACCESS) }
    }
    // Adjacent blocks share a READ.
    var runs: [(whole: Part, counts: [Int])] = []
    for part in parts {
      if let (last, counts) = runs.last, last.object === part.object, last.change == part.change,
        last.range.upperBound == part.range.lowerBound
      {
        let range = last.range.lowerBound..<part.range.upperBound
        runs[runs.count - 1] = ((part.object, part.change, range), counts + [part.range.count])
      } else {
        runs.append((part, [part.range.count]))
      }
    }
    for run in runs { run.whole.object.awaitTick() }
    let objects = runs.map(\.whole.object)
    let ranges = runs.map(\.whole).map {
      FilerRange(
        file: $0.object.remote, open: nil, offset: $0.range.lowerBound, count: $0.range.count)
    }
    // A READ as the anonymous user saves asking for that user's rights.
    let anonymous = mustBePublic ? export.commonRights.anonymousUsers : []
    let reader = anonymous.first ?? export.readers.likeliest(for: first)
    let checks: @Sendable () -> Void = { [export] in
      if anonymous.count > 1 { export.commonRights.prepare(objects) }
      FilerObject.fetchACLs(of: objects)
    }
    let (replies, ticket, refusals) = protectAndRead(
      ranges, of: objects, as: reader, beside: mustBePublic ? [checks] : [])
    return runs.indices.flatMap { index in
      let bytes = Result { () throws(Nfsstat4) in
        let part = runs[index].whole
        let refusal = refusals[part.object.remote]
        if let refusal, refusal != .NFS4ERR_ACCESS { throw refusal }
        if mustBePublic {
          try requirePublic(
            part.object, wasReadByAll: anonymous.count == 1 && (try? replies[index].get()) != nil)
        }
        var isRefused = refusal != nil
        if case .failure(.NFS4ERR_ACCESS) = replies[index] { isRefused = true }
        guard isRefused else { return try confirm(replies[index].get(), ticket, of: part) }
        return try export.readers.attempt(on: part.object) { user throws(Nfsstat4) in
          let again = protectAndRead([ranges[index]], of: [part.object], as: user)
          if let refusal = again.refusals.values.first { throw refusal }
          return try confirm(again.replies[0].get(), again.ticket, of: part)
        }
      }
      var rest = (try? bytes.get()) ?? ByteBuffer()
      return runs[index].counts.map { count in
        bytes.map { _ in rest.readSlice(length: count) ?? ByteBuffer() }
      }
    }
  }

  private func requirePublic(_ object: FilerObject, wasReadByAll: Bool) throws(Nfsstat4) {
    let (common, seen) = (export.commonRights, object.lastSeen)
    _ = try object.acl(seen)
    if wasReadByAll, common.presumed(object, seen).contains(.read) { return }
    guard try !common.confirm(object, seen).contains(.read) else { return }
    object.ancestors.first?.state.withLock { $0.hasExceptions = true }
    throw .NFS4ERR_STALE
  }

  /// Returns the bytes in a reply if they are of the expected version.
  ///
  /// Linux takes the attributes just before it sends the file's pages. A write in between ends the
  /// version, and until that is noticed, readers can get parts of both, as on a direct mount.
  private func confirm(_ data: FilerData, _ ticket: Ticket, of part: Part) throws(Nfsstat4)
    -> ByteBuffer
  {
    let object = part.object
    let seen =
      if let found = data.attributes { try object.absorb(found, ticket) } else {
        try object.snapshot(since: MonotonicClock.now())
      }
    export.accessTimes.recordRead(of: object)
    guard data.bytes.readableBytes == part.range.count, seen.isSettled,
      object.change(seen) == part.change, !export.locker.hasLostLocks(on: object)
    else { throw .NFS4ERR_STALE }
    return data.bytes
  }

  private func isExposed(_ object: FilerObject) -> Bool {
    let seen = object.lastSeen
    return seen.isSettled && export.versions.delegations.isExposed(object, seen)
  }

  /// Returns for how long a program on the filer may still change one of these files unnoticed. No
  /// version of that file lasts until then. The filer is asked for delegations that rule this out.
  package func timeUntilLasting(of objects: [FilerObject]) -> Duration {
    let delegations = export.versions.delegations
    let young = objects.filter { $0.writeBackTime != nil }
    let exposed = young.filter(isExposed)
    for (user, files) in Dictionary(grouping: exposed, by: export.readers.likeliest) {
      _ = delegations.protect(files, as: user, isOpen: false)
    }
    return young.filter(delegations.mayBeMapped).compactMap(\.writeBackTime).max() ?? .zero
  }

  /// Reads ranges, and ensures that any later change of their files gives them other versions.
  ///
  /// A far filer gets both kinds of call at once. To slip in between, a writer would have to take a
  /// delegation and return it unasked, because Linux grants no other one soon after a recall. A
  /// program with a mapping would only have to end, so the READ of a young file waits.
  /// - Parameter others: work that shares the round trip.
  /// - Returns: also the errors for the files that are not protected, by the filer's handles.
  private func protectAndRead(
    _ ranges: [FilerRange], of objects: [FilerObject], as user: AuthsysParms,
    beside others: [@Sendable () -> Void] = []
  ) -> (replies: [Result<FilerData, Nfsstat4>], ticket: Ticket, refusals: [NfsFh4: Nfsstat4]) {
    var seen = Set<NfsFh4>()
    let exposed = objects.filter { seen.insert($0.remote).inserted && isExposed($0) }
    let protected = TableLock<(errors: [Nfsstat4?], at: Instant)>(([], .zero))
    let protect: @Sendable () -> Void = { [export] in
      let errors = export.versions.delegations.protect(exposed, as: user, isOpen: false)
      protected.withLock { $0 = (errors, MonotonicClock.now()) }
    }
    let read = { @Sendable [export] in
      (ticket: Ticket(), replies: export.client.read(ranges, as: user), at: MonotonicClock.now())
    }
    let overlaps =
      !exposed.isEmpty && export.meter.isFar && exposed.allSatisfy { $0.writeBackTime == nil }
    if !exposed.isEmpty, !overlaps { protect() }
    let first = concurrently(beside: (overlaps ? [protect] : []) + others, read)
    let (errors, protectedAt) = protected.withLock { $0 }
    let (ticket, replies, _) = protectedAt > first.at + Self.protectionLag ? read() : first
    let refusals = zip(exposed, errors).compactMap { object, error in
      error.map { (object.remote, $0) }
    }
    return (replies, ticket, Dictionary(uniqueKeysWithValues: refusals))
  }

  /// - Throws: the errors of `FileReading.seek`.
  package func seek(_ file: FilerFile, from offset: UInt64, to what: DataContent4) throws(Nfsstat4)
    -> (isEnd: Bool, offset: UInt64)
  {
    let size = try file.object.snapshot().status.size
    guard offset < size else { throw .NFS4ERR_NXIO }
    do throws(Nfsstat4) {
      let user = file.user ?? export.readers.likeliest(for: file.object)
      return try extensions().seek(in: file.object.remote, from: offset, to: what, as: user)
    } catch {
      switch error {
      case .NFS4ERR_NXIO: return (true, size)
      // Everything counts as data if the filer has no holes or does not reveal them.
      case .NFS4ERR_NOTSUPP, .NFS4ERR_ACCESS, .NFS4ERR_INVAL:
        return what == .NFS4_CONTENT_HOLE ? (true, size) : (false, offset)
      default: throw error
      }
    }
  }

  // MARK: Writing

  /// - Throws: the errors of `FileWriting.write`.
  package func write(
    _ file: FilerFile, at offset: UInt64, _ data: ByteBuffer, stability: StableHow4
  )
    throws(Nfsstat4) -> (count: Int, committed: StableHow4)
  {
    let open = try file.writing()
    try export.requireReach()
    guard offset <= Int64.max - Int64(data.readableBytes) else { throw .NFS4ERR_FBIG }
    // Linux keeps the change attribute in the reply to its last WRITE, and drops the file's pages
    // if CLOSE returns another. The waiting costs little, because a COMMIT follows.
    let arrival: Ticket = Ticket()
    defer { if stability == .UNSTABLE4 { file.object.inode.awaitChanges(begunBefore: arrival) } }
    return try file.object.changing(modifies: true) { () throws(Nfsstat4) in
      let done = try export.client.write(data, at: offset, stability: stability, through: open)
      if done.committed == .UNSTABLE4 { file.hasUnstableData.store(true, ordering: .releasing) }
      return ((done.count, done.committed), done.attributes)
    }
  }

  /// - Throws: the error with which data was lost.
  package func commit(_ file: FilerFile) throws(Nfsstat4) {
    try export.requireReach()
    let wasWritten = file.hasUnstableData.exchange(false, ordering: .acquiringAndReleasing)
    defer {
      // After overlapping WRITEs, the MDS first sees their result when the client closes the file.
      if wasWritten { file.object.inode.state.withLock { $0.ownChangeAt = MonotonicClock.now() } }
    }
    if let open = try? file.writing() { return try export.client.commit(through: open) }
    try export.readers.attempt(on: file.object) { reader throws(Nfsstat4) in
      let open = AnonymousOpen(file.object.remote, access: .write, user: file.user ?? reader)
      try export.client.commit(through: open)
    }
  }

  /// - Throws: the errors of `SpaceManagement`.
  package func changeSpace(of file: FilerFile, at offset: UInt64, count: UInt64, allocates: Bool)
    throws(Nfsstat4)
  {
    let (open, extensions) = (try file.writing(), try extensions())
    try export.requireReach()
    try file.object.changing(modifies: !allocates) { () throws(Nfsstat4) in
      if allocates {
        try extensions.allocate(at: offset, count: count, through: open)
      } else {
        try extensions.deallocate(at: offset, count: count, through: open)
      }
      return ((), nil)
    }
  }

  /// Has the filer copy a range. If it cannot, the bytes pass through the MDS, which still saves
  /// the client both transfers.
  /// - Throws: the errors of `ServerSideCopy.copy`.
  package func copy(
    from source: FilerFile, at sourceOffset: UInt64, to target: FilerFile, at targetOffset: UInt64,
    count: UInt64
  ) throws(Nfsstat4) -> UInt64 {
    let distance = max(sourceOffset, targetOffset) - min(sourceOffset, targetOffset)
    guard source.object.inode !== target.object.inode || distance >= count else {
      throw .NFS4ERR_INVAL
    }
    guard count > 0 else { return 0 }
    // The READ and the WRITE report any error that is not particular to COPY.
    let copied: UInt64? = try? transfer(from: source, to: target) {
      extensions, reading, writing throws(Nfsstat4) in
      defer { target.hasUnstableData.store(true, ordering: .releasing) }
      return try extensions.copy(
        from: reading, at: sourceOffset, to: writing, at: targetOffset,
        count: min(count, Self.copyLimitBytes))
    }
    if let copied, copied > 0 { return copied }
    let data = try source.export.contents.read(
      source, at: sourceOffset, count: Int(min(count, Self.copyLimitBytes)))
    guard data.readableBytes > 0 else { return 0 }
    return UInt64(try write(target, at: targetOffset, data, stability: .UNSTABLE4).count)
  }

  /// - Throws: the errors of `ServerSideCopy.clone`.
  package func clone(
    from source: FilerFile, at sourceOffset: UInt64, to target: FilerFile, at targetOffset: UInt64,
    count: UInt64
  ) throws(Nfsstat4) {
    try transfer(from: source, to: target) { extensions, reading, writing throws(Nfsstat4) in
      try extensions.clone(
        from: reading, at: sourceOffset, to: writing, at: targetOffset, count: count)
    }
  }

  /// Runs a change of `target` for which the filer reads `source`.
  private func transfer<Value>(
    from source: FilerFile, to target: FilerFile,
    _ body: (any FilerExtensions, _ reading: any FilerOpen, _ writing: any FilerOpen)
      throws(Nfsstat4) -> Value
  ) throws(Nfsstat4) -> Value {
    let (writing, extensions) = (try target.writing(), try extensions())
    guard source.object.export === export else { throw .NFS4ERR_XDEV }
    guard source.access.contains(.read) else { throw .NFS4ERR_OPENMODE }
    guard source.holder?.isLost != true else { throw .NFS4ERR_IO }
    try export.requireReach()
    let user: AuthsysParms = source.user ?? writing.user
    let reading: any FilerOpen =
      if let open = source.openForReading(as: user) { open } else {
        try export.client.open(source.object.remote, access: .read, as: user)
      }
    return try target.object.changing(modifies: true) { () throws(Nfsstat4) in
      (try body(extensions, reading, writing), nil)
    }
  }

  /// - Throws: NFS4ERR_NOTSUPP unless the filer speaks NFSv4.2.
  func extensions() throws(Nfsstat4) -> any FilerExtensions {
    guard let extensions = export.client.extensions else { throw .NFS4ERR_NOTSUPP }
    return extensions
  }
}
