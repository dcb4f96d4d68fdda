import NFSv4
import ONCRPC
import Support

/// The part of a file's record that `OpenTable` maintains.
struct FileOpens: Sendable {
  fileprivate(set) var ids: Set<StateidOther> = []
  /// The number of opens that read, write, deny reading and deny writing.
  fileprivate(set) var shares = ShareCounts()
  /// The number of idle opens, which also count as writers in `shares`.
  fileprivate(set) var idleCount = 0

  fileprivate mutating func count(_ open: OpenState<some Sendable>, _ sign: Int) {
    shares.add(access: open.access, deny: open.deny, sign)
    if open.isIdle { idleCount += sign }
    assert((0...shares.writers).contains(idleCount))
    assert(!open.isIdle || open.access & OPEN4.SHARE_ACCESS_WRITE != 0, "only a writer is idle")
    assert(shares.arePossible(openCount: ids.count), "each open is counted once")
  }
}

/// The part of a client's record that `OpenTable` maintains.
struct ClientOpens: Sendable {
  fileprivate(set) var ids: Set<StateidOther> = []
  /// The number of opens reserved by `reserveOpen`.
  fileprivate var reservedCount = 0
  fileprivate var idleCount = 0
  /// The times of the first and the last OPEN that were refused at a limit since an OPEN last
  /// succeeded.
  fileprivate var refusals: ClosedRange<Instant>?
}

/// The key of an open-owner's or a lock-owner's state on a file.
struct OpenKey: FastHashable, Sendable {
  let clientid: Clientid4
  let owner: [UInt8]
  let file: NfsFh4
  /// The cached hash. A growing table rehashes all keys under the lock, and owners and handles are
  /// scattered in memory.
  private let digest: Int

  init(clientid: Clientid4, owner: [UInt8], file: NfsFh4) {
    self.clientid = clientid
    self.owner = owner
    self.file = file
    var hasher = Hasher()
    hasher.combine(clientid)
    hasher.combine(file)
    owner.withUnsafeBytes { hasher.combine(bytes: $0) }
    digest = hasher.finalize()
  }

  func hash(into hasher: inout Hasher) { hasher.combine(digest) }
  var hashedWords: (UInt64, UInt64) { (UInt64(truncatingIfNeeded: digest), 0) }
}

/// The opens of all clients, and their share reservations (RFC 8881 §9.1, §9.7).
public struct OpenTable<OpenFile: Sendable>: Sendable {
  private var opens = ShardedDictionary<StateidOther, OpenState<OpenFile>>()
  private var openByKey = ShardedDictionary<OpenKey, StateidOther>()

  /// The number of opens.
  public var count: Int { opens.count }

  subscript(other: StateidOther) -> OpenState<OpenFile>? { opens[other] }

  // MARK: Lookups

  /// Finds an open of the client.
  /// - Throws: NFS4ERR_BAD_STATEID, NFS4ERR_OLD_STATEID.
  public func find(
    _ stateid: Stateid4, clientid: Clientid4, file: NfsFh4?
  ) throws(Nfsstat4) -> OpenState<OpenFile> {
    guard let open = opens[stateid.other], open.clientid == clientid,
      file == nil || open.file == file
    else { throw .NFS4ERR_BAD_STATEID }
    try checkSeqid(stateid.seqid, current: open.stateid.seqid)
    return open
  }

  /// Returns an owner's open of a file, if any.
  public func existing(
    _ file: NfsFh4, owner: StateOwner4, in index: inout StateIndex<OpenFile>
  ) -> OpenState<OpenFile>? {
    guard index.files.change(file, { $0.opens.ids.isEmpty }) == false else { return nil }
    return openByKey[OpenKey(clientid: owner.clientid, owner: owner.owner, file: file)]
      .flatMap { opens[$0] }
  }

  /// Returns the idle open that an open or lock stateid of the client belongs to, if any.
  public func idle(
    under stateid: Stateid4, clientid: Clientid4, file: NfsFh4, locks: LockTable<OpenFile>,
    in index: inout StateIndex<OpenFile>
  ) -> OpenState<OpenFile>? {
    guard index.files.change(file, { $0.opens.idleCount }) ?? 0 > 0,
      let open = opens[locks[stateid.other]?.open ?? stateid.other]
    else { return nil }
    return open.isIdle && open.clientid == clientid && open.file == file ? open : nil
  }

  /// Whether a client has any idle open.
  public func hasIdleOpens(_ clientid: Clientid4, in index: inout StateIndex<OpenFile>) -> Bool {
    index.clients.change(clientid) { $0.opens.idleCount > 0 } ?? false
  }

  /// Returns an existing open of a file: the client's own (for writing if possible), or any other.
  public func anyOpenFile(
    of file: NfsFh4, for clientid: Clientid4, in index: StateIndex<OpenFile>
  ) -> OpenFile? {
    guard let all = index.files[file]?.opens.ids, let any = all.first else { return nil }
    var found = opens[any]
    // Search the smaller set: the file's opens or the client's.
    let owned = index.clients[clientid]?.opens.ids ?? []
    for other in owned.count < all.count ? owned : all {
      guard let open = opens[other], open.clientid == clientid, open.file == file else { continue }
      found = open
      if open.isWriting { break }
    }
    return found?.openFile
  }

  /// Returns the clients whose opens conflict with these access and deny bits.
  public func holders(
    of file: NfsFh4, against access: UInt32, _ deny: UInt32, in index: inout StateIndex<OpenFile>
  ) -> [Clientid4] {
    guard index.files.isDenied(file, access: access, deny: deny) else { return [] }
    let all = (index.files[file]?.opens.ids ?? []).compactMap { opens[$0] }
    return all.filter { ($0.deny & access) != 0 || ($0.access & deny) != 0 }.map(\.clientid)
  }

  /// Returns all descriptors held for a file's opens and delegations.
  public func openFiles(of file: NfsFh4, in index: StateIndex<OpenFile>) -> [OpenFile] {
    guard let state = index.files[file] else { return [] }
    return state.opens.ids.compactMap { opens[$0]?.openFile }
      + [state.delegations.kept].compactMap { $0 }
  }

  // MARK: Transitions

  /// Adds a new open. The caller has checked the share reservations and the limits.
  mutating func add(
    _ file: NfsFh4, owner: StateOwner4, access: UInt32, deny: UInt32, openFile: OpenFile,
    isIdle: Bool, opener: RPCPrincipal, in index: inout StateIndex<OpenFile>
  ) -> Stateid4 {
    let stateid = index.newStateid(.open)
    let open = OpenState(
      stateid: stateid, clientid: owner.clientid, owner: owner.owner, file: file, access: access,
      deny: deny, combinations: ShareCombinations(access: access, deny: deny),
      isIdle: isIdle && access & OPEN4.SHARE_ACCESS_WRITE != 0, openFile: openFile, opener: opener)
    opens[stateid.other] = open
    openByKey[OpenKey(clientid: owner.clientid, owner: owner.owner, file: file)] = stateid.other
    assert(openByKey.count == opens.count, "an owner has at most one open of each file")
    index.files.update(file) {
      assert(!$0.opens.shares.conflicts(access: access, deny: deny), "opens do not conflict")
      $0.opens.ids.insert(stateid.other)
      $0.opens.count(open, 1)
    }
    index.clients.update(owner.clientid) {
      $0.opens.ids.insert(stateid.other)
      $0.opens.refusals = nil
      if open.isIdle { $0.opens.idleCount += 1 }
      assert($0.opens.idleCount <= $0.opens.ids.count, "each idle open is counted once")
      $0.exclusionCount += Self.exclusions(access: access, deny: deny)
    }
    index.clients.chargeRequired(of: owner.clientid)
    return stateid
  }

  /// Adds the access and deny bits of another OPEN to an owner's open (RFC 8881 §9.9).
  /// - Parameter covers: the access for which `openFile` is open.
  /// - Throws: NFS4ERR_DELAY if neither the old nor the new file is open for the combined access.
  mutating func upgrade(
    _ open: inout OpenState<OpenFile>, access: UInt32, deny: UInt32, openFile: OpenFile,
    covers: UInt32, isIdle: Bool, opener: RPCPrincipal, in index: inout StateIndex<OpenFile>
  ) throws(Nfsstat4) {
    // The first write may have come while the new file was being opened.
    if open.access & ~covers == 0, !(isIdle && open.isWriting) {
      if isIdle { open.isIdle = true }
      index.events.closed.append(open.openFile)
      open.openFile = openFile
      open.opener = opener
    } else if access & ~open.access != 0 {
      throw .NFS4ERR_DELAY
    }
    open.combinations.insert(access: access, deny: deny)
    setShares(&open, access: open.access | access, deny: open.deny | deny, in: &index)
  }

  /// Ends the idleness of an open, if it still is idle. A change of the file must be in progress.
  /// - Parameter openFile: its file, now ready for writing.
  public mutating func beginWriting(
    _ other: StateidOther, through openFile: OpenFile, in index: inout StateIndex<OpenFile>
  ) {
    guard var open = opens[other], open.isIdle else { return }
    assert(index.files.changeCount(of: [open.file]) > 0)
    index.events.closed.append(exchange(&open.openFile, with: openFile))
    open.isIdle = false
    store(open, in: &index)
  }

  /// Replaces the seqid of an open, because the client has not seen its latest change.
  public mutating func setSeqid(_ seqid: UInt32, of other: StateidOther) {
    opens[other]?.stateid.seqid = seqid
  }

  /// Reverts an upgrade.
  /// - Returns: false if the open is gone, or is not the one that `previous` is a copy of.
  mutating func restore(
    _ stateid: Stateid4, to previous: OpenState<OpenFile>, in index: inout StateIndex<OpenFile>
  ) -> Bool {
    guard previous.stateid.other == stateid.other, var open = opens[stateid.other] else {
      return false
    }
    open.combinations = previous.combinations
    setShares(&open, access: previous.access, deny: previous.deny, in: &index)
    return true
  }

  /// Handles OPEN_DOWNGRADE (RFC 8881 §18.18). The access and deny bits must be the union of those
  /// of some earlier OPENs.
  /// - Throws: NFS4ERR_INVAL for other bits, NFS4ERR_BAD_STATEID or NFS4ERR_OLD_STATEID.
  public mutating func downgrade(
    _ stateid: Stateid4, clientid: Clientid4, file: NfsFh4, access: UInt32, deny: UInt32,
    in index: inout StateIndex<OpenFile>
  ) throws(Nfsstat4) -> Stateid4 {
    var open = try find(stateid, clientid: clientid, file: file)
    guard access != 0, open.combinations.narrow(access: access, deny: deny) else {
      throw .NFS4ERR_INVAL
    }
    setShares(&open, access: access, deny: deny, in: &index)
    return open.stateid
  }

  private mutating func setShares(
    _ open: inout OpenState<OpenFile>, access: UInt32, deny: UInt32,
    in index: inout StateIndex<OpenFile>
  ) {
    index.clients[open.clientid]?.exclusionCount +=
      Self.exclusions(access: access, deny: deny)
      - Self.exclusions(access: open.access, deny: open.deny)
    open.access = access
    open.deny = deny
    if access & OPEN4.SHARE_ACCESS_WRITE == 0 { open.isIdle = false }
    open.stateid.seqid = nextSeqid(open.stateid.seqid)
    store(open, in: &index)
  }

  /// Replaces an open, and updates the counts of its file.
  private mutating func store(_ open: OpenState<OpenFile>, in index: inout StateIndex<OpenFile>) {
    guard let previous = exchange(&opens[open.stateid.other], with: open) else { return }
    index.files.update(open.file) {
      $0.opens.count(previous, -1)
      $0.opens.count(open, 1)
    }
    guard open.isIdle != previous.isIdle else { return }
    index.clients[open.clientid]?.opens.idleCount += open.isIdle ? 1 : -1
  }

  /// Removes an open. The caller removes the locks under it.
  /// - Returns: whether the open existed.
  mutating func remove(_ other: StateidOther, in index: inout StateIndex<OpenFile>) -> Bool {
    guard let open = opens.removeValue(forKey: other) else { return false }
    index.events.closed.append(open.openFile)
    openByKey[OpenKey(clientid: open.clientid, owner: open.owner, file: open.file)] = nil
    assert(openByKey.count == opens.count, "removing an open also removes its key")
    index.files.update(open.file) {
      assert($0.opens.ids.contains(other), "a file lists all its opens")
      $0.opens.ids.remove(other)
      $0.opens.count(open, -1)
    }
    index.clients.change(open.clientid) {
      assert($0.opens.ids.contains(other), "a client lists all its opens")
      $0.opens.ids.remove(other)
      if open.isIdle { $0.opens.idleCount -= 1 }
      $0.exclusionCount -= Self.exclusions(access: open.access, deny: open.deny)
    }
    index.clients.releaseRequired(of: open.clientid)
    return true
  }

  /// Returns the amount that an open with these share bits adds to `ClientState.exclusionCount`.
  private static func exclusions(access: UInt32, deny: UInt32) -> Int {
    access & OPEN4.SHARE_ACCESS_WRITE != 0 || deny != 0 ? 1 : 0
  }

  // MARK: Limits

  /// Whether a client can have one more open.
  /// - Throws: see `refuseOpen`.
  func checkCapacity(
    _ clientid: Clientid4, _ claim: OpenCapacity, needsDescriptor: Bool = true,
    in index: inout StateIndex<OpenFile>
  ) throws(Nfsstat4) {
    let times: Int
    switch claim {
    case .reserved: return
    case .needed: times = 1
    case .exchanged, .reclaimed: times = 2
    }
    let count = index.clients.change(clientid) { $0.opens.ids.count + $0.opens.reservedCount } ?? 0
    guard count < index.limits.opensPerClient * times else {
      index.clients.pressure.reached(.opensPerClient, by: clientid)
      throw refuseOpen(by: clientid, claim, in: &index)
    }
    let needsDescriptor = needsDescriptor && claim != .reclaimed
    guard index.clients.hasCapacity(for: clientid, times: times, needsDescriptor: needsDescriptor)
    else {
      throw refuseOpen(by: clientid, claim, in: &index)
    }
  }

  /// The status of an open that has reached a limit. A program that waits for one more file never
  /// closes those that it holds, so the client is not told to retry for ever.
  /// - Returns: NFS4ERR_DELAY, or NFS4ERR_SERVERFAULT if all new opens of the client have been
  ///   refused for `StateLimits.openTimeout`. The kernel's server reports ENFILE the same way.
  private func refuseOpen(
    by clientid: Clientid4, _ claim: OpenCapacity, in index: inout StateIndex<OpenFile>
  ) -> Nfsstat4 {
    guard claim == .needed else { return .NFS4ERR_DELAY }
    let now = index.clients.pressure.now
    var first = now
    // Linux retries every 15 seconds at most, so a longer pause ends a series of refusals.
    if let refused = index.clients[clientid]?.opens.refusals,
      now - refused.upperBound <= .seconds(30)
    {
      first = min(refused.lowerBound, now)
    }
    index.clients[clientid]?.opens.refusals = first...now
    return now - first < index.limits.openTimeout ? .NFS4ERR_DELAY : .NFS4ERR_SERVERFAULT
  }

  /// Reserves capacity for an OPEN that creates a file, so that it cannot hit a limit after the
  /// file exists.
  /// - Throws: NFS4ERR_DELAY.
  public func reserve(
    _ clientid: Clientid4, in index: inout StateIndex<OpenFile>
  ) throws(Nfsstat4) {
    try checkCapacity(clientid, .needed, in: &index)
    index.clients[creating: clientid].opens.reservedCount += 1
  }

  /// Releases the reservation once the open has been recorded or has failed.
  public func endReservation(_ clientid: Clientid4, in index: inout StateIndex<OpenFile>) {
    index.clients[clientid]?.opens.reservedCount -= 1
  }
}
