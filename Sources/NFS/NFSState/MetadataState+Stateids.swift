import NFSv4
import ONCRPC
import Support

/// Operations whose stateid can belong to any of several tables, or has dependents in them.
extension MetadataState {
  /// Opens a file, or upgrades the open-owner's existing open (RFC 8881 §18.16.3).
  /// - Parameters:
  ///   - access, deny: OPEN4_SHARE_ACCESS_* (without the want bits) and OPEN4_SHARE_DENY_*.
  ///   - openFile: the file, open for `covers`, which includes `access`.
  ///   - isIdle: whether `openFile` is for an idle open (see `OpenState.isIdle`).
  ///   - capacity: how the limits apply to a new open.
  /// - Throws: NFS4ERR_SHARE_DENIED; NFS4ERR_DELAY at a limit, after a concurrent upgrade, or if
  ///   another client has got a delegation since `recallClients`.
  public mutating func open(
    _ file: NfsFh4, owner: StateOwner4, access: UInt32, deny: UInt32, openFile: OpenFile,
    covers: UInt32, isIdle: Bool = false, opener: RPCPrincipal, capacity: OpenCapacity = .needed
  ) throws(Nfsstat4) -> Stateid4 {
    try index.files.checkShares(file, access: access, deny: deny)
    if isIdle, access & OPEN4.SHARE_ACCESS_WRITE != 0 {
      guard delegations.ofClients(on: file, except: owner.clientid, in: index).isEmpty else {
        throw .NFS4ERR_DELAY
      }
      index.files.endWaitOfOpen(file)
    }
    if var open = opens.existing(file, owner: owner, in: &index) {
      try opens.upgrade(
        &open, access: access, deny: deny, openFile: openFile, covers: covers, isIdle: isIdle,
        opener: opener, in: &index)
      return open.stateid
    }
    // A client must be able to open a file that it is using before it returns a recalled
    // delegation.
    let replacesDelegation =
      capacity == .exchanged && delegations.hasDelegation(file, clientid: owner.clientid)
      && (access == OPEN4.SHARE_ACCESS_READ || index.files[file]?.opens.shares.writers == 0)
    try opens.checkCapacity(
      owner.clientid, capacity, needsDescriptor: !replacesDelegation, in: &index)
    return opens.add(
      file, owner: owner, access: access, deny: deny, openFile: openFile, isIdle: isIdle,
      opener: opener, in: &index)
  }

  /// Rolls back an OPEN after a later step of it failed.
  /// - Parameter previous: the open-owner's open before the OPEN, if any.
  public mutating func undoOpen(_ stateid: Stateid4, previous: OpenState<OpenFile>?) {
    if let previous, opens.restore(stateid, to: previous, in: &index) { return }
    removeOpen(stateid.other)
  }

  /// Handles CLOSE, which also ends the grants and locks under the open, and an unused layout.
  /// - Throws: NFS4ERR_BAD_STATEID or NFS4ERR_OLD_STATEID unless the stateid is current and names
  ///   the client's open of that file.
  public mutating func close(
    _ stateid: Stateid4, clientid: Clientid4, file: NfsFh4
  ) throws(Nfsstat4) -> (Stateid4, [MetadataDirective]) {
    let open = try opens.find(stateid, clientid: clientid, file: file)
    let directives = grants.revokeAll(under: stateid.other, in: &index)
    removeOpen(stateid.other)
    var closed = open.stateid
    closed.seqid = nextSeqid(closed.seqid)
    return (closed, directives + endLayoutIfClosed(file, by: clientid))
  }

  mutating func removeOpen(_ other: StateidOther) {
    if opens.remove(other, in: &index) { locks.removeAll(under: other, in: &index) }
  }

  /// Handles DELEGRETURN. Ends the grants under the delegation and, if a data server held it, that
  /// data server's grants on the file. The layout ends too unless the client has the file open.
  /// - Throws: NFS4ERR_DELEG_REVOKED, or NFS4ERR_BAD_STATEID or NFS4ERR_OLD_STATEID unless the
  ///   stateid is current and names the client's delegation of that file.
  public mutating func delegreturn(
    _ stateid: Stateid4, clientid: Clientid4, file: NfsFh4
  ) throws(Nfsstat4) -> [MetadataDirective] {
    _ = try delegations.find(stateid, clientid: clientid, file: file, in: index)
    var directives = grants.revokeAll(under: stateid.other, in: &index)
    if index.clients[clientid]?.registration.id != nil {
      directives += grants.revokeAll(of: file, in: &index) { $0.server == clientid }
    }
    delegations.remove(stateid.other, in: &index)
    return directives + endLayoutIfClosed(file, by: clientid)
  }

  /// Removes and recalls the proxied delegations that a PROXY_DELEGATE names.
  public mutating func endProxied(_ arguments: PROXY_DELEGATE4args, now: Instant)
    -> [MetadataDirective]
  {
    let clientid = arguments.clientid
    func proxied(_ others: some Sequence<StateidOther>) -> [DelegationState] {
      others.compactMap { delegations[$0] }.filter { $0.clientid == clientid && $0.isProxied }
    }
    var directives: [MetadataDirective] = []
    for held in proxied(arguments.returned) {
      directives += (try? delegreturn(held.stateid, clientid: clientid, file: held.file)) ?? []
    }
    let all = arguments.recallsAll ? Array(index.clients[clientid]?.delegations.ids ?? []) : []
    for held in proxied(arguments.recallsAll ? all : arguments.recalled) {
      directives += delegations.recall(held.stateid.other, now: now, in: &index)
      // The peer's previous process may have taken the client's DELEGRETURN after this recall.
      if held.recalled != nil, arguments.recallsAll { directives.append(.recallDelegation(held)) }
    }
    return directives
  }

  /// Resolves the stateid of an I/O operation and checks its access (RFC 8881 §8.2, §9.1.2).
  /// - Parameter access: OPEN4_SHARE_ACCESS_READ or _WRITE.
  /// - Throws: NFS4ERR_OPENMODE; NFS4ERR_LOCKED for a special stateid that conflicts with a share
  ///   reservation; NFS4ERR_DELAY for writing under an idle open; the errors of `OpenTable.find`
  ///   and `DelegationTable.find`.
  public func use(
    _ stateid: Stateid4, clientid: Clientid4, file: NfsFh4, access: UInt32
  ) throws(Nfsstat4) -> FileUse<OpenFile> {
    if stateid == .anonymous || stateid == .readBypass {
      // The bypass stateid overrides share reservations only for READ (RFC 8881 §8.2.3).
      let isBypass = stateid == .readBypass && access == OPEN4.SHARE_ACCESS_READ
      if !isBypass, index.files[file]?.opens.shares.conflicts(access: access, deny: 0) == true {
        throw .NFS4ERR_LOCKED
      }
      return .special
    }
    var opened = try lockedOpen(stateid, clientid: clientid, file: file)
    if opened == nil {
      opened = try openOrDelegation(stateid, clientid: clientid, file: file)
    }
    if let open = opened {
      guard open.access & access != 0 else { throw .NFS4ERR_OPENMODE }
      guard access == OPEN4.SHARE_ACCESS_READ || !open.isIdle else { throw .NFS4ERR_DELAY }
      return .open(open.openFile, opener: open.opener)
    }
    guard access == OPEN4.SHARE_ACCESS_READ else { throw .NFS4ERR_OPENMODE }
    if let reader = index.files[file]?.delegations.reader {
      return .readDelegation(reader, opener: delegations[stateid.other]?.opener)
    }
    return .delegation
  }

  /// Returns the open that a stateid names, or nil if it names a valid delegation.
  /// - Throws: the errors of `OpenTable.find` and `DelegationTable.find`.
  func openOrDelegation(
    _ stateid: Stateid4, clientid: Clientid4, file: NfsFh4
  ) throws(Nfsstat4) -> OpenState<OpenFile>? {
    if opens[stateid.other] != nil {
      return try opens.find(stateid, clientid: clientid, file: file)
    }
    _ = try delegations.find(stateid, clientid: clientid, file: file, in: index)
    return nil
  }

  /// Returns the open that a lock stateid was created under; nil if it is not a lock stateid.
  func lockedOpen(
    _ stateid: Stateid4, clientid: Clientid4, file: NfsFh4
  ) throws(Nfsstat4) -> OpenState<OpenFile>? {
    guard locks[stateid.other] != nil else { return nil }
    return opens[try locks.find(stateid, clientid: clientid, file: file).open]
  }

  /// Returns the TEST_STATEID status of one stateid (RFC 8881 §18.48).
  public func test(_ stateid: Stateid4, clientid: Clientid4) -> Nfsstat4 {
    if index.clients[clientid]?.delegations.revoked.contains(stateid.other) == true {
      return .NFS4ERR_DELEG_REVOKED
    }
    let held: (clientid: Clientid4, seqid: UInt32)? =
      opens[stateid.other].map { ($0.clientid, $0.stateid.seqid) }
      ?? delegations[stateid.other].map { ($0.clientid, $0.stateid.seqid) }
      ?? layouts[stateid.other].map { ($0.clientid, $0.stateid.seqid) }
      ?? locks[stateid.other].map { ($0.clientid, $0.stateid.seqid) }
    guard let held, held.clientid == clientid else { return .NFS4ERR_BAD_STATEID }
    do throws(Nfsstat4) {
      try checkSeqid(stateid.seqid, current: held.seqid)
      return .NFS4_OK
    } catch {
      return error
    }
  }

  /// FREE_STATEID (RFC 8881 §18.38).
  /// - Throws: NFS4ERR_LOCKS_HELD if the state is still in use, or the status that TEST_STATEID
  ///   gives for an invalid stateid.
  public mutating func free(
    _ stateid: Stateid4, clientid: Clientid4, now: Instant
  ) throws(Nfsstat4) -> [MetadataDirective] {
    if let hold = delegations.freeRevoked(stateid.other, of: clientid, in: &index) {
      return settled(revocation: hold, now: now)
    }
    if try locks.free(stateid, clientid: clientid, in: &index) { return [] }
    let status = test(stateid, clientid: clientid)
    throw status == .NFS4_OK ? .NFS4ERR_LOCKS_HELD : status
  }
}
