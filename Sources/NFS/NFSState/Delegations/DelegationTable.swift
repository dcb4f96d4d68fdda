import NFSSessions
import NFSv4
import ONCRPC
import Support

/// The part of a file's record that `DelegationTable` maintains.
struct FileDelegations<OpenFile: Sendable>: Sendable {
  fileprivate(set) var ids: Set<StateidOther> = []
  /// The number of its delegations that are recalled.
  fileprivate(set) var recalledCount = 0
  /// The version of the read delegations that are not recalled.
  fileprivate(set) var change: Changeid4?
  /// Keeps the file alive while it is delegated, even if it is unlinked. A holder may have opened
  /// it locally, and needs a valid filehandle to return the delegation.
  fileprivate(set) var kept: OpenFile?
  /// Whether `kept` also blocks local processes that open the file for writing.
  fileprivate(set) var isWatched = false
  /// The open file that serves READs under any read delegation of this file.
  fileprivate(set) var reader: OpenFile?
}

/// The part of a client's record that `DelegationTable` maintains.
struct ClientDelegations: Sendable {
  fileprivate(set) var ids: Set<StateidOther> = []
  /// The number of its delegations that are recalled.
  fileprivate(set) var recalledCount = 0
  /// Delegations that were revoked and not yet freed.
  fileprivate(set) var revoked: Set<StateidOther> = []
  /// For each revoked delegation, the hold that blocks changes to its file until the client knows.
  fileprivate var holds: [StateidOther: UInt64] = [:]
  fileprivate var evictionOrder = EvictionQueue()
}

/// The read delegations of clients and data servers (RFC 8881 §10.4).
public struct DelegationTable<OpenFile: Sendable>: Sendable {
  private var delegations = ShardedDictionary<StateidOther, DelegationState>()
  private var delegationByKey = ShardedDictionary<ClientFile, StateidOther>()
  /// Recalled state that has not been returned, so that finding overdue recalls needs no full scan.
  private var recalledDelegations: Set<StateidOther> = []
  private var watched = WatchQueue()
  /// The proxied delegations that were revoked recently, and when.
  private var revokedProxied: [(delegation: DelegationState, at: Instant)] = []
  /// Files on which any client or data server holds a delegation.
  public private(set) var fileCount = 0

  /// The number of delegations.
  public var count: Int { delegations.count }
  var recalledCount: Int { recalledDelegations.count }
  var watchedCount: Int { watched.count }
  var isEmpty: Bool { delegations.isEmpty && fileCount == 0 }

  /// Whether any recalled delegation has not been returned. Its client may not know of the recall
  /// yet, and would keep using its cache after a restart.
  public var hasRecalledDelegations: Bool { !recalledDelegations.isEmpty }

  subscript(other: StateidOther) -> DelegationState? { delegations[other] }

  // MARK: Lookups

  /// Finds a delegation of the client.
  /// - Throws: NFS4ERR_DELEG_REVOKED, NFS4ERR_BAD_STATEID, NFS4ERR_OLD_STATEID.
  public func find(
    _ stateid: Stateid4, clientid: Clientid4, file: NfsFh4?, in index: StateIndex<OpenFile>
  ) throws(Nfsstat4) -> DelegationState {
    if index.clients[clientid]?.delegations.revoked.contains(stateid.other) == true {
      throw .NFS4ERR_DELEG_REVOKED
    }
    guard let delegation = delegations[stateid.other], delegation.clientid == clientid,
      file == nil || delegation.file == file
    else { throw .NFS4ERR_BAD_STATEID }
    try checkSeqid(stateid.seqid, current: delegation.stateid.seqid)
    return delegation
  }

  /// Whether the client has a delegation on the file already.
  public func hasDelegation(_ file: NfsFh4, clientid: Clientid4) -> Bool {
    delegationByKey[ClientFile(clientid: clientid, file: file)] != nil
  }

  /// Returns the stateid of the client's delegation on the file, if it has one.
  public func stateid(on file: NfsFh4, heldBy clientid: Clientid4) -> Stateid4? {
    delegationByKey[ClientFile(clientid: clientid, file: file)].flatMap { delegations[$0]?.stateid }
  }

  /// Returns the version of a client's read delegation. Data servers are exempt, because each grant
  /// tells them which version to serve.
  func delegatedChange(
    of file: NfsFh4, to clientid: Clientid4, in index: StateIndex<OpenFile>
  ) -> Changeid4? {
    guard let other = delegationByKey[ClientFile(clientid: clientid, file: file)],
      let held = delegations[other],
      index.clients[clientid]?.registration.hasServed != true
    else { return nil }
    return held.change
  }

  /// Records that the holder of a reclaimed delegation may have cached another version.
  public mutating func markUnverified(_ other: StateidOther) {
    delegations[other]?.isUnverified = true
  }

  /// Whether a client has a delegation on a file that `markUnverified` has marked.
  public func isUnverified(_ file: NfsFh4, _ clientid: Clientid4) -> Bool {
    delegationByKey[ClientFile(clientid: clientid, file: file)].flatMap { delegations[$0] }?
      .isUnverified == true
  }

  /// Whether a client already has the rights that an open under its delegation would give it.
  public func mayOpen(
    under delegation: StateidOther, access: UInt32, deny: UInt32, _ clientid: Clientid4,
    opens: OpenTable<OpenFile>, in index: StateIndex<OpenFile>
  ) -> Bool {
    guard let held = delegations[delegation], held.clientid == clientid else { return false }
    return (index.files[held.file]?.opens.ids ?? []).contains { other in
      guard let open = opens[other], open.clientid == clientid else { return false }
      return open.access & access == access && open.deny & deny == deny
    }
  }

  /// Returns the next delegated files to poll for local changes, each with one holder. The cost
  /// does not depend on the total number of delegated files.
  /// - Returns: at most `limit` files, and whether those are all of them.
  public mutating func nextDelegated(_ limit: Int, in index: StateIndex<OpenFile>) -> (
    files: [(file: NfsFh4, holder: Clientid4)], isAll: Bool
  ) {
    let isAll = watched.count <= limit
    let chosen = watched.next(limit) { index.files[$0]?.delegations.ids.isEmpty == false }
    let held = chosen.compactMap { file in
      index.files[file]?.delegations.ids.first.flatMap { delegations[$0] }.map {
        (file, $0.clientid)
      }
    }
    return (held, isAll)
  }

  // MARK: Granting

  /// Grants a read delegation on a version of a file, or returns the client's existing one.
  /// - Returns: nil if the file is closed to readers, another version is delegated, or the client
  ///   has too many delegations.
  public mutating func delegate(
    _ file: NfsFh4, change: Changeid4, to clientid: Clientid4,
    for purpose: DelegationPurpose = .new, in index: inout StateIndex<OpenFile>
  ) -> DelegationState? {
    let isClosed =
      purpose == .dataServer
      ? index.files.isClosedToPeers(file) : index.files.isClosedToReaders(file)
    guard !isClosed else { return nil }
    let key = ClientFile(clientid: clientid, file: file)
    if let other = delegationByKey[key], let held = delegations[other] {
      return held.change == change ? held : nil
    }
    guard index.files[file]?.delegations.change ?? change == change else { return nil }
    guard admitsDelegation(on: file, to: clientid, for: purpose, in: &index) else { return nil }
    let delegation = add(
      file, change: change, to: clientid, isProxied: purpose == .proxied, in: &index)
    index.files.update(file) {
      $0.delegations.change = change
      $0.beginServing(change)
    }
    return delegation
  }

  private func admitsDelegation(
    on file: NfsFh4, to clientid: Clientid4, for purpose: DelegationPurpose,
    in index: inout StateIndex<OpenFile>
  ) -> Bool {
    switch purpose {
    case .dataServer: return true
    case .reclaim: return index.clients.hasCapacityForReclaim(by: clientid)
    case .new, .proxied: break
    }
    guard
      index.clients.change(clientid, { $0.delegations.ids.count }) ?? 0
        < index.limits.delegationsPerClient
    else {
      index.clients.pressure.reached(.delegationsPerClient, by: clientid)
      return false
    }
    // A file that is delegated to another client costs no further descriptors.
    let isShared = index.files.change(file) { $0.delegations.isWatched } ?? false
    guard isShared || fileCount < index.limits.delegatedFiles, index.limits.scarceShare() == nil
    else {
      index.clients.pressure.reached(.delegatedFiles, by: clientid)
      return false
    }
    return !index.clients.checkMemoryPressure(clientid)
  }

  private mutating func add(
    _ file: NfsFh4, change: Changeid4, to clientid: Clientid4, isProxied: Bool,
    in index: inout StateIndex<OpenFile>
  ) -> DelegationState {
    var delegation = DelegationState(
      stateid: index.newStateid(.delegation), clientid: clientid, file: file, change: change)
    delegation.isProxied = isProxied
    let other = delegation.stateid.other
    delegations[other] = delegation
    delegationByKey[ClientFile(clientid: clientid, file: file)] = other
    watched.add(file)
    var isFirst = false
    index.files.update(file) {
      isFirst = $0.delegations.ids.isEmpty
      $0.delegations.ids.insert(other)
    }
    if isFirst { fileCount += 1 }
    index.clients.update(clientid) {
      $0.delegations.ids.insert(other)
      $0.delegations.evictionOrder.append(other, held: $0.delegations.ids)
    }
    index.clients.chargeRecallable(1, to: clientid)
    return delegation
  }

  /// Records the ID under which a grant lets a data server obtain a private file.
  /// - Parameter holder: its `ServePolicy.holder` from before the reader's rights were checked.
  public mutating func entitle(_ holder: MemberID?, to file: NfsFh4, heldBy server: Clientid4) {
    guard let other = delegationByKey[ClientFile(clientid: server, file: file)] else { return }
    delegations[other]?.entitled = holder
  }

  /// Returns the ID that `entitle` has recorded, for as long as the delegation lasts.
  public func entitled(to file: NfsFh4, heldBy server: Clientid4) -> MemberID? {
    delegationByKey[ClientFile(clientid: server, file: file)].flatMap { delegations[$0]?.entitled }
  }

  /// Records which request's reply carries the client's delegation on a file.
  public mutating func recordGrantingCall(
    of file: NfsFh4, clientid: Clientid4, by call: CallID
  ) {
    guard let other = delegationByKey[ClientFile(clientid: clientid, file: file)],
      delegations[other]?.grantedBy == nil
    else { return }
    delegations[other]?.grantedBy = call
  }

  /// Keeps a reference to a file for as long as it is delegated.
  /// - Parameters:
  ///   - kept: a reference to the file that grants no access.
  ///   - isWatched: whether the file is the result of `takeReadLease`.
  public func keep(
    _ file: NfsFh4, _ kept: OpenFile, isWatched: Bool, in index: inout StateIndex<OpenFile>
  ) {
    guard let state = index.files[file], !state.delegations.ids.isEmpty,
      state.delegations.kept == nil || isWatched && !state.delegations.isWatched
    else { return }
    if let previous = state.delegations.kept { index.events.closed.append(previous) }
    index.files.update(file) {
      $0.delegations.kept = kept
      $0.delegations.isWatched = isWatched
    }
  }

  /// Replaces the result of `takeReadLease` by `kept`, so that the file can be opened for writing.
  /// - Returns: whether the file was watched. If so, the caller must recall its delegations.
  public func stopWatching(
    _ file: NfsFh4, keeping kept: OpenFile, in index: inout StateIndex<OpenFile>
  ) -> Bool {
    guard let state = index.files[file]?.delegations, state.isWatched, let watched = state.kept
    else { return false }
    index.events.closed.append(watched)
    index.files.update(file) {
      $0.delegations.kept = kept
      $0.delegations.isWatched = false
    }
    return true
  }

  /// Keeps a file open for reading until its last delegation ends, so that a READ under a
  /// delegation need not open it.
  /// - Parameter opener: the user who opened the file, if the delegation replaces that open.
  public mutating func keepReader(
    _ openFile: OpenFile, under stateid: Stateid4, opener: RPCPrincipal?,
    in index: inout StateIndex<OpenFile>
  ) {
    guard let file = delegations[stateid.other]?.file else { return }
    if let opener { delegations[stateid.other]?.opener = opener }
    index.files.update(file) { $0.delegations.reader = $0.delegations.reader ?? openFile }
  }

  // MARK: Conflicts

  /// Whether no other holder's delegation or pending revocation blocks a change by this client.
  public func isClear(
    _ file: NfsFh4, for clientid: Clientid4, in index: StateIndex<OpenFile>
  ) -> Bool {
    guard let state = index.files[file] else { return true }
    guard state.grants.revocations.isEmpty else { return false }
    let owned = exemptDelegation(on: file, clientid, in: index) == nil ? 0 : 1
    return state.delegations.ids.count == owned
  }

  /// Returns the delegations on a file, except those of data servers and the one that this client
  /// may keep.
  func ofClients(on file: NfsFh4, except clientid: Clientid4, in index: StateIndex<OpenFile>)
    -> [StateidOther]
  {
    (index.files[file]?.delegations.ids ?? []).filter { other in
      guard let held = delegations[other] else { return false }
      return (held.clientid != clientid || held.isProxied)
        && index.clients[held.clientid]?.registration.id == nil
    }
  }

  /// Whether no other client or data server can read the file without asking the MDS.
  public func isAlone(
    _ clientid: Clientid4, with file: NfsFh4, in index: StateIndex<OpenFile>
  ) -> Bool {
    guard let state = index.files[file] else { return true }
    return state.grants.ids.isEmpty && isClear(file, for: clientid, in: index)
  }

  /// Whether a change of the file by this client would recall or revoke any state.
  public func isHeld(
    _ file: NfsFh4, beside clientid: Clientid4, in index: StateIndex<OpenFile>
  ) -> Bool {
    guard let state = index.files[file] else { return false }
    return !state.layouts.ids.isEmpty || !isAlone(clientid, with: file, in: index)
  }

  /// Returns the delegation that a client may keep during its own change. This includes one
  /// recalled on another client's behalf, because the holder may have to flush cached writes.
  /// A client keeps no proxied delegation, because it cannot return one that only its peer knows.
  private func exemptDelegation(
    on file: NfsFh4, _ clientid: Clientid4, in index: StateIndex<OpenFile>
  ) -> StateidOther? {
    guard index.clients[clientid]?.registration.id == nil else { return nil }
    let other = delegationByKey[ClientFile(clientid: clientid, file: file)]
    return other.flatMap { delegations[$0]?.isProxied == true ? nil : $0 }
  }

  /// Reports the file as cleared if the last conflict of a waiting change has gone.
  func recordIfClear(_ file: NfsFh4, in index: inout StateIndex<OpenFile>) {
    guard let state = index.files[file], state.awaited != nil, state.delegations.recalledCount == 0
    else { return }
    guard state.isChangeAwaited else { return index.events.cleared.append(file) }
    guard state.grants.revocations.isEmpty, state.delegations.ids.count <= 1 else { return }
    // A delegation that was not recalled belongs to the waiting client.
    if let other = state.delegations.ids.first, let holder = delegations[other]?.clientid {
      guard index.clients[holder]?.registration.id == nil else { return }
    }
    index.events.cleared.append(file)
  }

  // MARK: Recalls

  /// Recalls a delegation, unless it has been recalled already.
  mutating func recall(
    _ other: StateidOther, now: Instant, in index: inout StateIndex<OpenFile>
  ) -> [MetadataDirective] {
    guard let held = delegations[other], held.recalled == nil else { return [] }
    delegations[other]?.recalled = now
    recalledDelegations.insert(other)
    index.clients.change(held.clientid) { $0.delegations.recalledCount += 1 }
    index.files.update(held.file) {
      $0.delegations.recalledCount += 1
      if $0.delegations.recalledCount == $0.delegations.ids.count { $0.delegations.change = nil }
    }
    return [.recallDelegation(held)]
  }

  /// Marks a delegation as recalled without a callback, because the reply that grants it has the
  /// recall flag set.
  public mutating func recallByReply(
    _ other: StateidOther, now: Instant, in index: inout StateIndex<OpenFile>
  ) {
    _ = recall(other, now: now, in: &index)
  }

  /// Recalls the clients' delegations on a file, because the filer's delegation of it ends.
  /// - Parameter isLost: if so, they become overdue instead, and their holders are not called.
  public mutating func endLease(
    _ file: NfsFh4, isLost: Bool, now: Instant, in index: inout StateIndex<OpenFile>
  ) -> [MetadataDirective] {
    var directives: [MetadataDirective] = []
    for other in index.files[file]?.delegations.ids ?? [] {
      guard let holder = delegations[other]?.clientid, index.clients[holder]?.registration.id == nil
      else { continue }
      directives += recall(other, now: now, in: &index)
      if isLost { delegations[other]?.recalled = Self.lossTime }
    }
    return isLost ? [] : directives
  }

  /// The time of the recall of a delegation that has lost its lease.
  private static var lossTime: Instant { .zero - .seconds(Int32.max) }

  /// The files of the delegations that have been recalled.
  public var recalledFiles: Set<NfsFh4> {
    Set(recalledDelegations.compactMap { delegations[$0]?.file })
  }

  /// Gives the holders of recalled delegations a whole lease from now to return them.
  public mutating func extendRecalls(
    of files: Set<NfsFh4>, now: Instant, in index: StateIndex<OpenFile>
  ) {
    for other in files.flatMap({ index.files[$0]?.delegations.ids ?? [] }) {
      guard let recalled = delegations[other]?.recalled, recalled != Self.lossTime else { continue }
      delegations[other]?.recalled = now
    }
  }

  /// Returns the version with which a client can reclaim a delegation that is recalled at once.
  public func reclaimableChange(
    of file: NfsFh4, by clientid: Clientid4, in index: StateIndex<OpenFile>
  ) -> Changeid4 {
    delegationByKey[ClientFile(clientid: clientid, file: file)].flatMap { delegations[$0]?.change }
      ?? index.files[file]?.delegations.change ?? 0
  }

  /// Whether a delegation has not been returned or revoked.
  public func contains(_ other: StateidOther) -> Bool { delegations[other] != nil }

  /// Recalls the delegations of other clients for an idle open. Data servers keep theirs.
  /// - Returns: whether there are none. Otherwise retry as for `beginChange`.
  public mutating func recallClients(
    of file: NfsFh4, for clientid: Clientid4, now: Instant, in index: inout StateIndex<OpenFile>
  ) -> (isReady: Bool, directives: [MetadataDirective]) {
    let held = ofClients(on: file, except: clientid, in: index)
    guard !held.isEmpty else { return (true, []) }
    index.files.markAwaited(file, isChange: false, now: now)
    var directives: [MetadataDirective] = []
    for other in held { directives += recall(other, now: now, in: &index) }
    return (false, directives)
  }

  /// Recalls a file's delegations, except the one that the changing client may keep. Data servers'
  /// delegations are recalled only after they have acknowledged the revocation of their grants.
  mutating func recallAll(
    of file: NfsFh4, except clientid: Clientid4?, now: Instant,
    in index: inout StateIndex<OpenFile>
  ) -> [MetadataDirective] {
    guard let state = index.files[file],
      state.delegations.recalledCount < state.delegations.ids.count
    else { return [] }
    let kept = clientid.flatMap { exemptDelegation(on: file, $0, in: index) }
    var directives: [MetadataDirective] = []
    for other in state.delegations.ids where other != kept {
      guard let holder = delegations[other]?.clientid,
        state.grants.revocations.isEmpty || index.clients[holder]?.registration.id == nil
      else { continue }
      directives += recall(other, now: now, in: &index)
    }
    return directives
  }

  /// Recalls data servers' delegations on a file once all revocations are acknowledged.
  mutating func recallFromDataServers(
    _ file: NfsFh4, now: Instant, in index: inout StateIndex<OpenFile>
  ) -> [MetadataDirective] {
    guard let state = index.files[file], state.grants.revocations.isEmpty else { return [] }
    var directives: [MetadataDirective] = []
    for other in state.delegations.ids {
      guard let holder = delegations[other]?.clientid, index.clients[holder]?.registration.id != nil
      else { continue }
      directives += recall(other, now: now, in: &index)
    }
    return directives
  }

  /// Recalls the older half of a client's delegations, counting those already recalled.
  mutating func recallOldest(
    of clientid: Clientid4, now: Instant, in index: inout StateIndex<OpenFile>
  ) -> [MetadataDirective] {
    let wanted =
      index.clients.change(clientid) {
        min(StatePressure.recallsPerClient, ($0.delegations.ids.count + 1) / 2)
          - $0.delegations.recalledCount
      } ?? 0
    var directives: [MetadataDirective] = []
    while directives.count < wanted,
      let other = index.clients[clientid]?.delegations.evictionOrder.popFirst()
    {
      directives += recall(other, now: now, in: &index)
    }
    return directives
  }

  /// The delegations that were recalled more than a lease ago.
  func overdue(now: Instant, lease: Duration) -> [DelegationState] {
    recalledDelegations.compactMap { other in
      guard let delegation = delegations[other], let recalled = delegation.recalled,
        now - recalled > lease
      else { return nil }
      return delegation
    }
  }

  /// Returns the clients with delegations that were recalled more than a lease period ago.
  public func overdueHolders(now: Instant, lease: Duration) -> Set<Clientid4> {
    overdue(now: now, lease: lease).reduce(into: []) { $0.insert($1.clientid) }
  }

  /// Returns the clients with a recalled delegation on a file.
  public func awaitedHolders(of file: NfsFh4, in index: StateIndex<OpenFile>) -> [Clientid4] {
    let all = (index.files[file]?.delegations.ids ?? []).compactMap { delegations[$0] }
    return all.filter { $0.recalled != nil }.map(\.clientid)
  }

  // MARK: Removal

  /// Removes a delegation without notifying its holder.
  public mutating func remove(_ other: StateidOther, in index: inout StateIndex<OpenFile>) {
    guard let delegation = delegations.removeValue(forKey: other) else { return }
    recalledDelegations.remove(other)
    delegationByKey[ClientFile(clientid: delegation.clientid, file: delegation.file)] = nil
    var kept: OpenFile?
    var reader: OpenFile?
    var isLast = false
    index.files.update(delegation.file) {
      $0.delegations.ids.remove(other)
      isLast = $0.delegations.ids.isEmpty
      if isLast {
        kept = $0.delegations.kept
        reader = $0.delegations.reader.take()
        $0.delegations.kept = nil
        $0.delegations.isWatched = false
      }
      if delegation.recalled != nil { $0.delegations.recalledCount -= 1 }
      if $0.delegations.recalledCount == $0.delegations.ids.count { $0.delegations.change = nil }
    }
    if isLast { fileCount -= 1 }
    if let kept { index.events.closed.append(kept) }
    if let reader { index.events.closed.append(reader) }
    index.clients.change(delegation.clientid) {
      $0.delegations.ids.remove(other)
      if delegation.recalled != nil { $0.delegations.recalledCount -= 1 }
    }
    index.clients.chargeRecallable(-1, to: delegation.clientid)
    recordIfClear(delegation.file, in: &index)
  }

  /// A data server returns its delegation by acknowledging the revocation of its last grant on the
  /// file. It serves nothing without a grant, and its next PROXY_OPEN brings a new delegation. If
  /// a change of the file is waiting, the delegation is recalled and returned explicitly instead.
  mutating func removeUnused(
    on file: NfsFh4, of server: Clientid4, in index: inout StateIndex<OpenFile>
  ) {
    guard let other = delegationByKey[ClientFile(clientid: server, file: file)],
      delegations[other]?.recalled == nil,
      index.files[file]?.isChangeAwaited != true || index.clients[server]?.registration.id == nil
    else { return }
    remove(other, in: &index)
  }

  /// Removes a delegation that was not returned in time, and remembers it until FREE_STATEID.
  /// - Parameter hold: the revocation that blocks changes to the file until the client knows.
  mutating func revoke(
    _ delegation: DelegationState, hold: UInt64, now: Instant, in index: inout StateIndex<OpenFile>
  ) {
    if delegation.isProxied { revokedProxied.append((delegation, now)) }
    let other = delegation.stateid.other
    index.clients.update(delegation.clientid) {
      $0.delegations.revoked.insert(other)
      $0.delegations.holds[other] = hold
    }
    remove(other, in: &index)
  }

  /// Returns the proxied delegations that were revoked before a time, each only once.
  public mutating func takeProxied(revokedBefore time: Instant) -> [DelegationState] {
    let due = revokedProxied.prefix { $0.at < time }.map(\.delegation)
    revokedProxied.removeFirst(due.count)
    return due
  }

  /// Forgets a revoked delegation at FREE_STATEID.
  /// - Returns: the `hold` that was passed to `revoke`, or nil if the stateid was not revoked.
  func freeRevoked(
    _ other: StateidOther, of clientid: Clientid4, in index: inout StateIndex<OpenFile>
  ) -> UInt64? {
    guard index.clients[clientid]?.delegations.revoked.remove(other) != nil else { return nil }
    return index.clients[clientid]?.delegations.holds.removeValue(forKey: other)
  }
}
