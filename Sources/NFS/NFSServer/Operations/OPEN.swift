import NFSSessions
import NFSState
import NFSv4
import Placement
import Support
import Synchronization
import VFS

extension MetadataOperations {
  /// OPEN (RFC 8881 §18.16).
  ///
  /// Finds or creates the file, opens it with the caller's permissions, and records the open. An
  /// OPEN that writes, denies reading or truncates first recalls other clients' state on the file,
  /// and modifies the file only afterwards. An idle open leaves layouts and peers alone. If the
  /// client allows it, a read delegation takes the place of the open (RFC 9754 §4).
  func open(_ arguments: OPEN4args, _ context: inout Context) throws(Nfsstat4) -> OPEN4resok {
    if arguments.isChange { context.isChange = true }
    do throws(Nfsstat4) {
      return try attemptOpen(arguments, &context)
    } catch {
      let refusals: [Nfsstat4] = [.NFS4ERR_ACCESS, .NFS4ERR_PERM, .NFS4ERR_ROFS]
      if refusals.contains(error), let handle = context.current?.handle {
        var name: Component4?
        if case .null(let entry) = arguments.claim { name = entry }
        serverState.events?.refusedOpen(of: handle, name: name, by: context.caller)
      }
      throw error
    }
  }

  private func attemptOpen(
    _ arguments: OPEN4args, _ context: inout Context
  ) throws(Nfsstat4) -> OPEN4resok {
    let request = try OpenRequest(
      arguments, validBits: context.shareAccessBits,
      hasLayouts: sessions.identity.roles.contains(.USE_PNFS_MDS))
    guard context.mayBlock || request.isReading else { throw .wouldBlock }
    try relieveDescriptorShortage(context)
    var mayDelegate = try admission.admitOpen(arguments, context)
    let isReserved = request.creation != nil
    if isReserved { try reserveOpen(context) }
    defer {
      if isReserved { withState { $0.opens.endReservation(context.clientid, in: &$0.index) } }
    }
    let owner = StateOwner4(clientid: context.clientid, owner: arguments.owner.owner)
    let (found, opened) = try findAndOpen(request, arguments, owner: owner, &context)
    let file = found.object.handle.detached()
    let version = try fileSystem.version(of: opened.file)
    // The file was replaced or removed. A stock client that has the old file open still opens it by
    // filehandle; this error makes it look the name up again.
    if case .fh = arguments.claim, !version.hasName, !context.isReopening { throw .NFS4ERR_STALE }
    let others = fileSystem.otherHandles(of: found.object)
    try courtesy.yieldShares(
      on: found.object, access: request.access | (found.isTruncated ? OPEN4.SHARE_ACCESS_WRITE : 0),
      deny: request.deny, mayBlock: context.mayBlock)
    let isWatched = try checkVersionAndShares(
      at: [file] + others, version, request, isTruncated: found.isTruncated, arguments.claim)
    let clientid = context.clientid
    let hasBackchannel = sessions.withTable { $0.hasBackchannel(clientid) }
    mayDelegate = mayDelegate && request.mayHaveDelegation && hasBackchannel && !context.isReopening
    // Truncation creates a new version, and a watched file cannot be written.
    if found.isTruncated { mayDelegate = false }
    // Start watching for local writers before the client can read under the delegation.
    var watched: FileSystem.OpenFile?
    if mayDelegate, request.access == OPEN4.SHARE_ACCESS_READ, !isWatched {
      watched = fileSystem.takeReadLease(on: opened.file)
      mayDelegate = watched != nil
      if watched == nil, !rangeLocks.isInUse(file) { fileSystem.trackLocalWriter(of: opened.file) }
    }
    let changed = try beginOpening(found, opened, request, &context)
    defer { barrier.endChange(of: changed) }
    let grant = try enter(
      found, opened, request, owner: owner, version: version, arguments, others: others,
      changes: changed == nil ? 0 : 1, mayDelegate: mayDelegate, hasBackchannel: hasBackchannel,
      context)
    if case .read = grant.delegation, grant.isToBeKept || !isWatched {
      serverState.retainDelegated(
        found.object, watched ?? fileSystem.takeReadLease(on: opened.file))
    } else if grant.isToBeKept {
      serverState.retainDelegated(found.object)
    }
    // Persist revocations first, so that conflicting state cannot be reclaimed after a restart.
    if request.excludesReaders || found.isTruncated, !recovery.storeLosses() {
      withState { $0.undoOpen(grant.stateid, previous: grant.previous) }
      throw .NFS4ERR_DELAY
    }
    var attrset = found.attributesSet
    if found.isTruncated {
      try truncate(found.object, opened, grant, context)
      attrset.insert(bit: FATTR4.SIZE)
    }
    counters.opens.add(1, ordering: .relaxed)
    if !context.isRelayed { layoutMonitor.recordOpen(arguments.claim, by: clientid) }
    context.set(found.object)
    context.currentStateid = grant.stateid
    if request.access & OPEN4.SHARE_ACCESS_READ != 0 { kerberosReaders.record(context, now: now()) }
    context.isOpenedToRead = request.access == OPEN4.SHARE_ACCESS_READ
    // Linux declines a delegation only for O_DIRECT.
    let want = arguments.shareAccess & OPEN4.SHARE_ACCESS_WANT_DELEG_MASK
    if want == OPEN4.SHARE_ACCESS_WANT_NO_DELEG {
      loneReaders.withLock { $0.recordUnbufferedOpen(of: .init(file, version)) }
    } else if context.isRelayed, request.access & OPEN4.SHARE_ACCESS_READ != 0 {
      context.isDirect = readsDirectly(file, version, context)
    }
    return OPEN4resok(
      stateid: grant.isOpen ? grant.stateid : .anonymous, cinfo: found.directoryChange,
      rflags: OPEN4.RESULT_LOCKTYPE_POSIX
        | OPEN4.RESULT_MAY_NOTIFY_LOCK
        | (grant.isOpen ? 0 : OPEN4.RESULT_NO_OPEN_STATEID),
      attrset: attrset, delegation: grant.delegation)
  }

  /// Records the version of a file that is about to be opened, and checks share reservations early
  /// so that an OPEN that will be refused causes no recalls.
  /// - Parameter handles: all handles of the file, starting with the one being opened.
  /// - Returns: the result of `FileTable.isWatched`.
  /// - Throws: NFS4ERR_SHARE_DENIED, or NFS4ERR_RECLAIM_CONFLICT for a reclaim.
  private func checkVersionAndShares(
    at handles: [NfsFh4], _ version: ContentVersion, _ request: OpenRequest,
    isTruncated: Bool, _ claim: OpenClaim4
  ) throws(Nfsstat4) -> Bool {
    let now = now()
    // Truncation counts as writing, whatever the access mode.
    let access = request.access | (isTruncated ? OPEN4.SHARE_ACCESS_WRITE : 0)
    let (directives, isDenied, isWatched) = withState { state in
      (
        state.contentChanged(handles[0], change: version.change, now: now),
        handles.contains { state.index.files.isDenied($0, access: access, deny: request.deny) },
        state.index.files.isWatched(handles[0], change: version.change)
      )
    }
    issue(directives)
    guard isDenied else { return isWatched }
    if case .previous = claim { throw .NFS4ERR_RECLAIM_CONFLICT }
    throw .NFS4ERR_SHARE_DENIED
  }

  /// Frees descriptors for an OPEN if they are scarce: the caches first, then delegations.
  /// - Throws: NFS4ERR_DELAY on an event loop, so that the OPEN is run again where it may block.
  private func relieveDescriptorShortage(_ context: Context) throws(Nfsstat4) {
    guard fileSystem.descriptorQuotaPerHost != nil else { return }
    guard context.mayBlock else { throw .wouldBlock }
    fileSystem.releaseCachedDescriptors()
    let now = now()
    issue(withState { $0.recallUnderPressure(now: now) })
  }

  // MARK: Finding or creating the file

  /// The file that the OPEN's claim resolved to.
  private struct Found {
    let object: FileSystem.Object
    /// The open file, if it was just created.
    var file: FileSystem.OpenFile?
    /// The existing file, if the lookup has opened it for reading.
    var reader: FileSystem.OpenFile?
    var attributesSet = Bitmap4()
    var directoryChange = ChangeInfo4(atomic: false, before: 0, after: 0)
    /// Whether the file already existed and must be truncated.
    var isTruncated = false
    /// Whether the file's owner may open it regardless of its mode, because of an earlier open.
    var isOwnerTrusted = false
    /// Whether the caller already has the file open for reading, under a delegation.
    var isOpenToCaller = false
  }

  /// How many times an OPEN is retried when its name is concurrently replaced.
  private static var replacementLimit: Int { 16 }

  /// Finds the file and opens it. If it is replaced between the two steps, the new file is opened
  /// instead, because NFS4ERR_STALE would refer to a file that the client never named.
  private func findAndOpen(
    _ request: OpenRequest, _ arguments: OPEN4args, owner: StateOwner4,
    _ context: inout Context
  ) throws(Nfsstat4) -> (Found, Opened) {
    var replacements = 0
    while true {
      let found = try find(request, arguments, &context)
      if context.promised == nil {
        try completeReclaims(on: found.object.handle, mayBlock: context.mayBlock)
      }
      do throws(Nfsstat4) {
        return (found, try openFile(found, request, owner: owner, context))
      } catch {
        if error == .NFS4ERR_DELAY, request.excludesReaders {
          // A delegated file cannot be opened for writing even by this server, so recall its state.
          let change = try barrier.beginChange(
            of: [found.object], isAdmitted: true, logsDirectories: false, &context)
          defer { barrier.endChange(of: change) }
          // Any remaining delegation is the caller's, so open without waiting for its return.
          if serverState.stopWatching(found.object) {
            return (found, try openFile(found, request, owner: owner, context))
          }
        }
        guard error == .NFS4ERR_STALE, case .null = arguments.claim,
          replacements < Self.replacementLimit
        else { throw error }
        guard context.mayBlock else { throw .wouldBlock }
        try fileSystem.revalidate(context.object(), maxAge: .zero)
        replacements += 1
      }
    }
  }

  private func find(
    _ request: OpenRequest, _ arguments: OPEN4args, _ context: inout Context
  ) throws(Nfsstat4) -> Found {
    let current = try context.object()
    switch arguments.claim {
    case .null(let name):
      guard current.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
      if let creation = request.creation {
        return try create(name, in: current, creation, request, &context)
      }
      if context.mayBlock, request.access == OPEN4.SHARE_ACCESS_READ,
        let (object, file) = fileSystem.openToRead(name, in: current, for: context.caller)
      {
        return Found(object: object, reader: file)
      }
      return Found(object: try openable(named: try object(named: name, in: current, context)))
    case .delegateCur(let claim):
      guard current.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
      let object = try fileSystem.lookup(claim.file, in: current, for: context.caller)
      let isOpen = try checkDelegation(claim.delegateStateid, on: object, context)
      return Found(object: try openable(object), isOwnerTrusted: true, isOpenToCaller: isOpen)
    case .fh:
      return Found(object: try openable(current), isOwnerTrusted: context.isReopening)
    case .previous:
      return Found(object: try openable(current), isOwnerTrusted: true)
    case .delegCurFh(let stateid):
      let object = try openable(current)
      let isOpen = try checkDelegation(stateid, on: object, context)
      return Found(object: object, isOwnerTrusted: true, isOpenToCaller: isOpen)
    case .delegatePrev, .delegPrevFh:
      // Delegations are not preserved across a client restart (RFC 8881 §10.2.1).
      throw .NFS4ERR_NO_GRACE
    }
  }

  private func create(
    _ name: Component4, in directory: FileSystem.Object, _ creation: Creation,
    _ request: OpenRequest,
    _ context: inout Context
  ) throws(Nfsstat4) -> Found {
    let attributes = try attributeProvider.decodeSettable(
      creation.attributes, on: directory, context)
    guard attributes.mode == nil || attributes.modeUmask == nil else { throw .NFS4ERR_INVAL }
    if case .exclusive = creation.mode {
      let allowed = try fileSystem.exclusiveCreateAttributes(of: directory)
      guard creation.attributes.attrmask.isSubset(of: allowed) else { throw .NFS4ERR_INVAL }
    }
    let changed = try beginCreating(name, in: directory, &context)
    defer { barrier.endChange(of: changed) }
    let caller = context.caller
    func make() throws(Nfsstat4) -> CreateResult<FileSystem.Object, FileSystem.OpenFile> {
      try capabilities.namespace.create(
        name, in: directory, creation.mode, attributes: attributes,
        access: FileAccess(rawValue: request.access), for: caller)
    }
    let made: CreateResult<FileSystem.Object, FileSystem.OpenFile>
    if case .exclusive(let verifier) = creation.mode {
      do throws(Nfsstat4) {
        made = try once(
          .createsFile(verifier), name, in: directory, &context, created: \.object, body: make)
      } catch {
        guard error == .NFS4ERR_EXIST,
          let created = intents?.createdFile(with: verifier, by: caller),
          let file = try existing(name, in: directory, context), file.handle == created
        else { throw error }
        return Found(object: file, isOwnerTrusted: true)
      }
    } else {
      made = try make()
    }
    if creation.mode != .unchecked {
      recordConsistencyPoint(in: directory, created: made.object, &context)
    }
    var found = Found(object: made.object, file: made.file)
    found.attributesSet = made.attributesSet
    found.directoryChange = made.directoryChange
    guard made.file == nil else { return found }
    _ = try openable(named: made.object)
    switch creation.mode {
    // For an existing file, the only attribute that applies is a size of 0.
    case .unchecked: found.isTruncated = attributes.size == 0
    case .exclusive: found.isOwnerTrusted = true
    case .guarded: throw .NFS4ERR_EXIST
    }
    return found
  }

  /// Begins a change to the directory, waiting for peers to invalidate their cached copies.
  ///
  /// Returns nil instead if the name exists, since OPEN then creates nothing. If the name is
  /// removed concurrently, OPEN may create it after all. That is safe: the removal itself keeps the
  /// directory from having a complete object.
  private func beginCreating(
    _ name: Component4, in directory: FileSystem.Object, _ context: inout Context
  ) throws(Nfsstat4) -> ChangeBarrier<FileSystem>.Change? {
    let isRemote = fileSystem.revalidateTime(of: directory) != nil
    if directories.isTracking || isRemote, try existing(name, in: directory, context) != nil {
      return nil
    }
    return try barrier.beginChange(in: [directory], isAdmitted: true, &context) {
      context throws(Nfsstat4) in
      try permissions.checkDirectoryChange(in: directory, context)
    }
  }

  private func reserveOpen(_ context: Context) throws(Nfsstat4) {
    let clientid = context.clientid
    let address = context.caller.address
    try withState { state throws(Nfsstat4) in
      state.index.clients.add(clientid, from: address)
      try state.opens.reserve(clientid, in: &state.index)
    }
  }

  private func openable(_ object: FileSystem.Object) throws(Nfsstat4) -> FileSystem.Object {
    try requireRegular(object)
    return object
  }

  /// Checks that an object opened by name, without a prior LOOKUP, is a regular file.
  ///
  /// RFC 8881 §18.16.4 specifies NFS4ERR_WRONG_TYPE for a FIFO, socket or device, which a Linux
  /// client turns into an I/O error. After NFS4ERR_ISDIR it looks the name up and opens the special
  /// file locally, as the user intended.
  private func openable(named object: FileSystem.Object) throws(Nfsstat4) -> FileSystem.Object {
    do throws(Nfsstat4) {
      return try openable(object)
    } catch {
      throw error == .NFS4ERR_WRONG_TYPE ? .NFS4ERR_ISDIR : error
    }
  }

  /// - Returns: whether the claim stands for an open that the client already has. Any of its users
  ///   may have opened the file under the delegation. If the claim were refused after a local
  ///   chmod, Linux 6.1 would never return the delegation.
  private func checkDelegation(
    _ stateid: Stateid4, on object: FileSystem.Object, _ context: Context
  ) throws(Nfsstat4) -> Bool {
    let file = object.handle.detached()
    let clientid = context.clientid
    let resolved = try context.resolve(stateid)
    let use = try withState { state throws(Nfsstat4) in
      _ = try state.delegations.find(resolved, clientid: clientid, file: file, in: state.index)
      return try state.use(
        resolved, clientid: clientid, file: file, access: OPEN4.SHARE_ACCESS_READ)
    }
    guard case .readDelegation(let openFile, _) = use else { return false }
    return !fileSystem.isReplaced(openFile)
      && kerberosReaders.mayVouch(for: context.caller.principal, of: clientid, file: file)
  }

  // MARK: Opening the file

  /// An open file and the access mode that it covers.
  private struct Opened {
    let file: FileSystem.OpenFile
    let covers: UInt32
    /// Whether the open is idle, so that `file` may not be ready for writing.
    var isIdle = false
    /// Whether peers may go on serving the file.
    var sparesPeers = false
  }

  /// Whether an OPEN for writing may leave the file with the peers until its first write. That is
  /// worthwhile if it also reads, and if peers can serve the file at all.
  private func maySparePeers(_ found: Found, _ request: OpenRequest, _ context: Context)
    throws(Nfsstat4) -> Bool
  {
    let object = found.object
    guard request.mayOnlyRead, !found.isTruncated,
      hasPeers(for: object), capabilities.writing.canWriteLater(object),
      servePolicy.mayBeServedByPeers(object), fileSystem.otherHandles(of: object).isEmpty
    else { return false }
    return try admission.admitIdleOpen(context)
  }

  private func hasPeers(for object: FileSystem.Object) -> Bool {
    guard let isAllowed = servePolicy.peersAllowed(for: object) else {
      return directories.isTracking || withState { !$0.devices.servers.isEmpty }
    }
    return withState { $0.devices.servers }.values.contains { $0.origin.map(isAllowed) ?? true }
  }

  /// Opens the file with the caller's permissions, including any access that the open-owner already
  /// has.
  private func openFile(
    _ found: Found, _ request: OpenRequest, owner: StateOwner4, _ context: Context
  ) throws(Nfsstat4) -> Opened {
    let object = found.object
    let caller = context.caller
    if let file = found.file { return Opened(file: file, covers: request.access) }
    let held = withState { $0.opens.existing(object.handle, owner: owner, in: &$0.index) }
    if held == nil, let file = found.reader { return Opened(file: file, covers: request.access) }
    var sparesPeers = false
    var isIdle = held?.isIdle == true
    if held?.isWriting != true {
      sparesPeers = try maySparePeers(found, request, context)
      if sparesPeers { isIdle = true }
      if request.reclaimsWriter, try admission.mayHaveIdleOpens(context) { isIdle = true }
    }
    func access(_ bits: UInt32) -> FileAccess {
      let writesLater = isIdle && bits & OPEN4.SHARE_ACCESS_WRITE != 0
      return FileAccess(rawValue: bits).union(writesLater ? .later : [])
    }
    func opened(_ file: FileSystem.OpenFile, covers: UInt32) -> Opened {
      Opened(file: file, covers: covers, isIdle: isIdle, sparesPeers: sparesPeers)
    }
    if let held {
      let added = request.access & ~held.access
      if added == 0, context.isReopening, held.opener == caller.principal {
        return opened(held.openFile, covers: held.access)
      }
      if added != 0, held.opener == caller.principal, context.promised == nil {
        let file = try capabilities.writing.upgrade(
          held.openFile, adding: access(added), for: caller)
        return opened(file, covers: held.access | added)
      }
      if added != 0 {
        // Another user shares this open-owner, or a reclaim needs the owner's override, so check
        // the permissions for the combined access.
        let both = held.access | added
        let file = try fileSystem.open(
          object, access: access(both), ownerOverride: found.isOwnerTrusted, for: caller)
        return opened(file, covers: both)
      }
    }
    // A program keeps its open file even if a local process has changed the mode since.
    if found.isOpenToCaller, request.access == OPEN4.SHARE_ACCESS_READ {
      do throws(Nfsstat4) {
        // Only an open at a filer keeps a file there when it is removed.
        if fileSystem.revalidateTime(of: object) != nil {
          let file = try fileSystem.open(object, access: .read, ownerOverride: true, for: caller)
          return opened(file, covers: request.access)
        }
      } catch .NFS4ERR_ACCESS {}
      return Opened(file: try fileSystem.openUnchecked(object), covers: request.access)
    }
    let file = try fileSystem.open(
      object, access: access(request.access), ownerOverride: found.isOwnerTrusted, for: caller)
    return opened(file, covers: request.access)
  }

  /// Recalls other clients' state that conflicts with this open.
  private func beginOpening(
    _ found: Found, _ opened: Opened, _ request: OpenRequest, _ context: inout Context
  ) throws(Nfsstat4) -> ChangeBarrier<FileSystem>.Change? {
    if opened.sparesPeers {
      try barrier.recallClients(of: found.object, &context)
      return nil
    }
    guard request.excludesReaders || found.isTruncated else { return nil }
    // Skip the directory log for a new file: no peer has cached it, and the OPEN cannot be retried.
    return try barrier.beginChange(
      of: [found.object], isAdmitted: true, logsDirectories: found.file == nil, &context
    ) { context throws(Nfsstat4) in
      guard found.isTruncated, request.access & OPEN4.SHARE_ACCESS_WRITE == 0 else { return }
      try permissions.checkSetAttributes(
        Bitmap4(attributes: [FATTR4.SIZE]), of: found.object, isOpen: false, context)
    }
  }

  /// The state created by an OPEN.
  private struct OpenGrant: Sendable {
    /// The stateid of the open, or of the delegation that replaces it.
    let stateid: Stateid4
    /// False if the delegation replaces the open.
    let isOpen: Bool
    let delegation: OpenDelegation4
    /// The open-owner's previous open of the file, if any.
    let previous: OpenState<FileSystem.OpenFile>?
    /// Whether the file is delegated and still needs a reference from `keep`.
    let isToBeKept: Bool
  }

  /// - Parameter changes: how many of the changes in progress belong to this operation.
  private func enter(
    _ found: Found, _ opened: Opened, _ request: OpenRequest, owner: StateOwner4,
    version: ContentVersion, _ arguments: OPEN4args, others: [NfsFh4], changes: Int,
    mayDelegate: Bool, hasBackchannel: Bool, _ context: Context
  ) throws(Nfsstat4) -> OpenGrant {
    let file = found.object.handle.detached()
    let clientid = context.clientid
    var preference = DelegationRequest(arguments.shareAccess)
    preference.mayHave = mayDelegate
    return try withState { [preference] state throws(Nfsstat4) -> OpenGrant in
      state.index.clients.add(clientid, from: context.caller.address)
      // A write without an open was admitted earlier and is in progress, so a deny mode must wait.
      if request.deny != 0,
        state.index.files.changeCount(of: [file] + others) > changes * (1 + others.count)
      {
        throw .NFS4ERR_DELAY
      }
      // Check again, because the file may since have been opened through another filehandle.
      for other in others {
        try state.index.files.checkShares(other, access: request.access, deny: request.deny)
      }
      let previous = state.opens.existing(file, owner: owner, in: &state.index)
      func open(_ state: inout State) throws(Nfsstat4) -> Stateid4 {
        state.index.promised = context.promised
        defer { state.index.promised = nil }
        return try state.open(
          file, owner: owner, access: request.access, deny: request.deny, openFile: opened.file,
          covers: opened.covers, isIdle: opened.isIdle, opener: context.caller.principal,
          capacity: request.capacity)
      }
      var wanted = preference
      if others.contains(where: state.index.files.isClosedToReaders) { wanted.mayHave = false }
      let stateid: Stateid4
      let delegation: OpenDelegation4
      var isOpen = true
      if case .previous(let claimed) = arguments.claim {
        stateid = try open(&state)
        delegation = try admission.reclaimDelegation(
          claimed, with: stateid, previous: previous, on: file, version: version,
          clientid: clientid,
          hasBackchannel: hasBackchannel, &state)
      } else if request.isReading, wanted.mayReplaceOpen, previous == nil {
        // No delegation is granted while an open denies reading, so share reservations hold.
        delegation = wanted.granted(on: file, version: version, to: clientid, &state)
        if case .read(let read) = delegation {
          stateid = read.stateid
          isOpen = false
        } else {
          stateid = try open(&state)
        }
      } else {
        stateid = try open(&state)
        delegation = wanted.granted(on: file, version: version, to: clientid, &state)
      }
      if context.isReopening {
        state.opens.setSeqid(previous?.stateid.seqid ?? PROXY_REOPEN.seqid, of: stateid.other)
      }
      if case .read(let read) = delegation, opened.covers == OPEN4.SHARE_ACCESS_READ {
        state.delegations.keepReader(
          opened.file, under: read.stateid, opener: isOpen ? nil : context.caller.principal,
          in: &state.index)
      }
      state.delegations.recordGrantingCall(
        of: file, clientid: clientid, by: CallID(context.ticket))
      return OpenGrant(
        stateid: stateid, isOpen: isOpen, delegation: delegation, previous: previous,
        isToBeKept: state.index.files.isToBeKept(file))
    }
  }

  /// Truncates the file, undoing the open on failure. Conflicting state must have been recalled.
  private func truncate(
    _ object: FileSystem.Object, _ opened: Opened, _ grant: OpenGrant, _ context: Context
  ) throws(Nfsstat4) {
    var size = FileAttributes()
    size.size = 0
    let isWriter = opened.covers & OPEN4.SHARE_ACCESS_WRITE != 0 && !opened.isIdle
    let change = capabilities.writing.setAttributes(
      size, of: object, through: isWriter ? opened.file : nil, for: context.caller)
    guard change.status != .NFS4_OK else { return }
    withState { $0.undoOpen(grant.stateid, previous: grant.previous) }
    throw change.status
  }
}

/// The arguments of an OPEN that creates a file.
private struct Creation {
  let mode: CreateMode
  let attributes: Fattr4
}

/// The arguments of an OPEN, validated as far as possible without state or file system access.
private struct OpenRequest {
  let access: UInt32
  let deny: UInt32
  let creation: Creation?
  let mayHaveDelegation: Bool
  /// Whether this is a new open for reading and writing, without a sign that it will write.
  let mayOnlyRead: Bool
  /// Whether this reclaims an open for writing.
  let reclaimsWriter: Bool

  /// - Parameters:
  ///   - validBits: the bits that `share_access` may have.
  ///   - hasLayouts: whether the server supports pNFS.
  /// - Throws: NFS4ERR_INVAL.
  init(_ arguments: OPEN4args, validBits: UInt32, hasLayouts: Bool) throws(Nfsstat4) {
    access = arguments.shareAccess & OPEN4.SHARE_ACCESS_BOTH
    deny = arguments.shareDeny
    let want = arguments.shareAccess & OPEN4.SHARE_ACCESS_WANT_DELEG_MASK
    guard access != 0, deny <= OPEN4.SHARE_DENY_BOTH,
      arguments.shareAccess & ~validBits == 0,
      want <= OPEN4.SHARE_ACCESS_WANT_CANCEL
    else { throw .NFS4ERR_INVAL }
    switch arguments.openhow {
    case .nocreate: creation = nil
    case .create(let how):
      switch how {
      case .unchecked(let attributes):
        creation = Creation(mode: .unchecked, attributes: attributes)
      case .guarded(let attributes): creation = Creation(mode: .guarded, attributes: attributes)
      case .exclusive(let verifier):
        // With pNFS, only EXCLUSIVE4_1 is allowed (RFC 8881 §18.16.3).
        guard !hasLayouts else { throw .NFS4ERR_INVAL }
        creation = Creation(mode: .exclusive(verifier), attributes: Fattr4())
      case .exclusive41(let how):
        creation = Creation(mode: .exclusive(how.verf), attributes: how.attrs)
      }
    }
    switch arguments.claim {
    case .null, .fh:
      mayHaveDelegation = true
      capacity = creation == nil ? .needed : .reserved
    case .previous:
      mayHaveDelegation = false
      capacity = .reclaimed
    default:
      mayHaveDelegation = false
      capacity = .exchanged
    }
    mayOnlyRead =
      mayHaveDelegation && access == OPEN4.SHARE_ACCESS_BOTH && deny == OPEN4.SHARE_DENY_NONE
    reclaimsWriter = capacity == .reclaimed && access & OPEN4.SHARE_ACCESS_WRITE != 0
    // Creation requires a claim by name.
    if creation != nil {
      guard case .null = arguments.claim else { throw .NFS4ERR_INVAL }
    }
  }

  /// How the state limits apply to this open.
  let capacity: OpenCapacity

  /// Whether this is a plain read-only open of an existing file.
  var isReading: Bool {
    access == OPEN4.SHARE_ACCESS_READ && deny == OPEN4.SHARE_DENY_NONE && creation == nil
      && mayHaveDelegation
  }

  /// Whether the open conflicts with data servers' grants and with clients' delegations.
  var excludesReaders: Bool {
    access & OPEN4.SHARE_ACCESS_WRITE != 0 || deny & OPEN4.SHARE_DENY_READ != 0
  }
}
