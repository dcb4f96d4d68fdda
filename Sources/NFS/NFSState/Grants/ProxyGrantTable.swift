import NFSv4
import Support

/// The part of a file's record that `ProxyGrantTable` maintains.
struct FileGrants: Sendable {
  fileprivate(set) var ids: Set<StateidOther> = []
  /// Revocations of grants that data servers have not acknowledged.
  fileprivate(set) var revocations: Set<UInt64> = []
}

/// The part of a client's record that `ProxyGrantTable` maintains.
struct ClientGrants: Sendable {
  /// The grants that let data servers serve this client.
  fileprivate(set) var asReader: Set<StateidOther> = []
  /// Grants held as a data server.
  fileprivate(set) var asServer: Set<StateidOther> = []
  /// The revocations that this client, as a data server, has not acknowledged.
  fileprivate(set) var revocations: Set<UInt64> = []
}

/// The grants that the metadata server has issued, and their unacknowledged
/// revocations. `GrantTable` is the data server's side of the same state.
public struct ProxyGrantTable<OpenFile: Sendable>: Sendable {
  private struct Key: Hashable, Sendable {
    let server: Clientid4
    let reader: Clientid4
    let file: NfsFh4
    let state: StateidOther

    init(server: Clientid4, reader: Clientid4, file: NfsFh4, state: StateidOther) {
      self.server = server
      self.reader = reader
      self.file = file
      self.state = state
    }

    init(_ grant: ProxyGrant) {
      self.init(
        server: grant.server, reader: grant.reader, file: grant.file, state: grant.state)
    }
  }

  private var grants: [StateidOther: ProxyGrant] = [:]
  private var grantByKey: [Key: StateidOther] = [:]
  /// Grants indexed by the reader's open or delegation, so that ending one needs no search.
  private var grantsByState: [StateidOther: Set<StateidOther>] = [:]
  /// Unacknowledged revocations, each with the files whose changes it blocks.
  private var revocations: [UInt64: PendingRevocation] = [:]
  private var nextRevocation: UInt64 = 1
  /// The revocations that end at their `voidAt` time if they are not acknowledged.
  private var voidRevocations: Set<UInt64> = []
  /// The grants and revocations for which each data server still needs its delegations.
  private var delegationUses = DelegationUses()
  /// Revocations of grants since the start.
  public private(set) var revocationsIssued = 0

  /// The number of grants.
  public var count: Int { grants.count }
  var revocationCount: Int { revocations.count }
  var delegationUseCount: Int { delegationUses.count }
  var isEmpty: Bool { grants.isEmpty && revocations.isEmpty && delegationUses.isEmpty }

  // MARK: Granting

  /// The grant under which a data server serves a reader's stateid, if there is one.
  func grant(
    of file: NfsFh4, at server: Clientid4, for reader: Clientid4, state: StateidOther
  ) -> ProxyGrant? {
    grantByKey[Key(server: server, reader: reader, file: file, state: state)].flatMap { grants[$0] }
  }

  func admitsGrant(
    at server: Clientid4, for reader: Clientid4, in index: inout StateIndex<OpenFile>
  ) -> Bool {
    let count = index.clients.change(server) { $0.grants.asServer.count } ?? 0
    return index.clients.admitsPeerRead(
      by: reader, isBelowLimit: count < index.limits.grantsPerServer)
  }

  mutating func add(_ grant: ProxyGrant, in index: inout StateIndex<OpenFile>) {
    assert(!index.files.isClosedToPeers(grant.file), "a file that may change gets no grant")
    grants[grant.stateid.other] = grant
    grantByKey[Key(grant)] = grant.stateid.other
    grantsByState[grant.basis, default: []].insert(grant.stateid.other)
    index.files.update(grant.file) { $0.grants.ids.insert(grant.stateid.other) }
    index.clients[creating: grant.reader].grants.asReader.insert(grant.stateid.other)
    index.clients[creating: grant.server].grants.asServer.insert(grant.stateid.other)
    delegationUses.retain(grant.file, at: grant.server)
    index.clients.chargeRecallable(1, to: grant.reader)
    assertIndexed(grant, in: index)
  }

  /// Asserts that each event that must revoke a grant can find it. This takes constant time.
  private func assertIndexed(_ grant: ProxyGrant, in index: StateIndex<OpenFile>) {
    let id = grant.stateid.other
    assert(grantByKey[Key(grant)] == id && grantByKey.count == grants.count)
    assert(grantsByState[grant.basis]?.contains(id) == true)
    assert(index.files[grant.file]?.grants.ids.contains(id) == true)
    assert(index.clients[grant.reader]?.grants.asReader.contains(id) == true)
    assert(index.clients[grant.server]?.grants.asServer.contains(id) == true)
  }

  // MARK: Revoking

  /// Revokes grants. They are removed here immediately, and changes to their files wait until the
  /// data server has acknowledged the revocation.
  mutating func revoke(
    _ others: some Sequence<StateidOther>, isDeferrable: Bool = false,
    in index: inout StateIndex<OpenFile>
  ) -> [MetadataDirective] {
    // Issue one directive per data server and reader, in the order of first appearance.
    var pairs: [(server: Clientid4, reader: Clientid4, grants: [ProxyGrant])] = []
    var indexOfPair: [[Clientid4]: Int] = [:]
    for other in others {
      guard let grant = grants[other] else { continue }
      remove(other, in: &index)
      if let position = indexOfPair[[grant.server, grant.reader]] {
        pairs[position].grants.append(grant)
      } else {
        indexOfPair[[grant.server, grant.reader]] = pairs.count
        pairs.append((grant.server, grant.reader, [grant]))
      }
    }
    return pairs.map { pair in
      addRevocation(
        of: pair.grants, server: pair.server, reader: pair.reader,
        isNamed: pair.grants.count <= ProxyRevocation.namedGrantLimit, isDeferrable: isDeferrable,
        in: &index)
    }
  }

  /// Ends the grants on a file for which `isEnded` returns true.
  mutating func revokeAll(
    of file: NfsFh4, in index: inout StateIndex<OpenFile>, where isEnded: (ProxyGrant) -> Bool
  ) -> [MetadataDirective] {
    revoke(
      (index.files[file]?.grants.ids ?? []).filter { grants[$0].map(isEnded) ?? false }, in: &index)
  }

  /// Ends one reader's grants on a file.
  mutating func revokeAll(
    of file: NfsFh4, reader: Clientid4, in index: inout StateIndex<OpenFile>
  ) -> [MetadataDirective] {
    let ofFile = index.files[file]?.grants.ids ?? []
    let ofReader = index.clients[reader]?.grants.asReader ?? []
    let fewer = ofFile.count < ofReader.count ? ofFile : ofReader
    return revoke(
      fewer.filter { grants[$0].map { $0.file == file && $0.reader == reader } ?? false },
      isDeferrable: true, in: &index)
  }

  /// Ends the grants under an open or a delegation.
  mutating func revokeAll(
    under state: StateidOther, in index: inout StateIndex<OpenFile>
  ) -> [MetadataDirective] {
    revoke(grantsByState[state] ?? [], isDeferrable: true, in: &index)
  }

  /// Ends all grants for one reader.
  public mutating func revokeAll(
    of reader: Clientid4, in index: inout StateIndex<OpenFile>
  ) -> [MetadataDirective] {
    let held = index.clients[reader]?.grants.asReader ?? []
    var byServer: [Clientid4: [ProxyGrant]] = [:]
    for other in held {
      guard let grant = grants[other] else { continue }
      byServer[grant.server, default: []].append(grant)
      remove(other, in: &index)
    }
    return byServer.map {
      addRevocation(of: $0.value, server: $0.key, reader: reader, isNamed: false, in: &index)
    }
  }

  /// Revokes the grants of a data server whose registration has ended or was replaced, which it may
  /// not know yet.
  mutating func revokeAll(
    at server: Clientid4, in index: inout StateIndex<OpenFile>,
    where isEnded: (ProxyGrant) -> Bool = { _ in true }
  ) -> [MetadataDirective] {
    let all = index.clients[server]?.grants.asServer ?? []
    return revoke(all.filter { grants[$0].map(isEnded) ?? false }, in: &index)
  }

  /// Ends every grant of every data server on these files.
  public mutating func revokeAll(
    on revoked: Set<NfsFh4>, in index: inout StateIndex<OpenFile>
  ) -> [MetadataDirective] {
    revoke(revoked.flatMap { index.files[$0]?.grants.ids ?? [] }, in: &index)
  }

  private mutating func addRevocation(
    of ended: [ProxyGrant], server: Clientid4, reader: Clientid4, isNamed: Bool,
    isDeferrable: Bool = false, in index: inout StateIndex<OpenFile>
  ) -> MetadataDirective {
    let files = Set(ended.map(\.file))
    let stateids = ended.map(\.stateid)
    let id = nextRevocation
    nextRevocation += 1
    revocations[id] = PendingRevocation(
      server: server, files: Array(files), readers: Set(ended.map(\.reader)))
    revocationsIssued += 1
    for file in files {
      index.files.update(file) { $0.grants.revocations.insert(id) }
      delegationUses.retain(file, at: server)
    }
    index.clients[creating: server].grants.revocations.insert(id)
    return .revokeGrants(
      ProxyRevocation(
        id: id, server: server, reader: reader, stateids: isNamed ? stateids : nil,
        newest: isNamed ? nil : stateids.max { $0.other.high < $1.other.high },
        isDeferrable: isDeferrable))
  }

  private mutating func remove(_ other: StateidOther, in index: inout StateIndex<OpenFile>) {
    guard let grant = grants[other] else { return }
    assertIndexed(grant, in: index)
    grants[other] = nil
    grantByKey[Key(grant)] = nil
    grantsByState[grant.basis]?.remove(other)
    if grantsByState[grant.basis]?.isEmpty == true { grantsByState[grant.basis] = nil }
    index.files.update(grant.file) { $0.grants.ids.remove(other) }
    index.clients[grant.reader]?.grants.asReader.remove(other)
    index.clients[grant.server]?.grants.asServer.remove(other)
    // The revocation that every caller issues next keeps the delegation until it is acknowledged.
    delegationUses.release(grant.file, at: grant.server)
    index.clients.chargeRecallable(-1, to: grant.reader)
  }

  /// Blocks changes to a file until a client knows that it has lost its delegation.
  mutating func blockChanges(
    _ file: NfsFh4, for clientid: Clientid4, in index: inout StateIndex<OpenFile>
  ) -> UInt64 {
    let id = nextRevocation
    nextRevocation += 1
    revocations[id] = PendingRevocation(server: clientid, files: [file])
    index.files.update(file) { $0.grants.revocations.insert(id) }
    index.clients[creating: clientid].grants.revocations.insert(id)
    return id
  }

  /// Replaces the grants of a data server that is gone with a revocation that is never sent.
  /// - Parameter addresses: where the data server listened.
  /// - Returns: all revocations that the data server has not acknowledged.
  mutating func abandon(
    server: Clientid4, at addresses: [Netaddr4], in index: inout StateIndex<OpenFile>
  ) -> Set<UInt64> {
    var ended: [ProxyGrant] = []
    for other in index.clients[server]?.grants.asServer ?? [] {
      if let grant = grants[other] { ended.append(grant) }
      remove(other, in: &index)
    }
    if !ended.isEmpty {
      _ = addRevocation(of: ended, server: server, reader: 0, isNamed: false, in: &index)
    }
    let pending = index.clients[server]?.grants.revocations ?? []
    for id in pending { revocations[id]?.addresses = addresses }
    return pending
  }

  // MARK: Ending revocations

  /// Sets the time at which a revocation ends even without an acknowledgement.
  mutating func setExpiry(ofRevocation id: UInt64, to moment: Instant) {
    revocations[id]?.voidAt = moment
    voidRevocations.insert(id)
  }

  /// Whether a data server may still serve a file to a reader under a revoked grant.
  public func isRevoking(_ file: NfsFh4, for reader: Clientid4, in index: StateIndex<OpenFile>)
    -> Bool
  {
    (index.files[file]?.grants.revocations ?? []).contains {
      revocations[$0]?.readers.contains(reader) == true
    }
  }

  /// The clients whose leases must expire before some file may change.
  public var unfencedClients: Set<Clientid4> {
    Set(voidRevocations.compactMap { revocations[$0]?.server })
  }

  /// Returns the revocations that have expired. The caller must settle them.
  mutating func takeVoidRevocations(now: Instant) -> [UInt64] {
    takeVoidRevocations { revocation in revocation?.voidAt.map { now >= $0 } ?? true }
  }

  /// Returns the revocations of previous data servers at addresses where a new process now listens.
  /// The caller must settle them.
  mutating func takeVoidRevocations(at addresses: [Netaddr4]) -> [UInt64] {
    takeVoidRevocations { !Set($0?.addresses ?? []).isDisjoint(with: addresses) }
  }

  private mutating func takeVoidRevocations(
    where isOver: (
      PendingRevocation?
    ) -> Bool
  ) -> [UInt64] {
    let ended: [UInt64] = voidRevocations.filter { isOver(revocations[$0]) }
    for id in ended { voidRevocations.remove(id) }
    return ended
  }

  /// Removes a revocation. The caller must call `unblock` for each of its files.
  mutating func removeRevocation(
    _ id: UInt64, in index: inout StateIndex<OpenFile>
  ) -> PendingRevocation? {
    guard let revocation = revocations.removeValue(forKey: id) else { return nil }
    assert(
      revocation.files.allSatisfy { index.files[$0]?.grants.revocations.contains(id) == true },
      "a revocation blocks changes to its files until it ends")
    index.clients[revocation.server]?.grants.revocations.remove(id)
    return revocation
  }

  /// Stops a removed revocation from blocking changes to a file.
  func unblock(_ file: NfsFh4, revocation id: UInt64, in index: inout StateIndex<OpenFile>) {
    // Do this first, because the next line may remove the file's entry.
    if index.files[file]?.grants.revocations == [id], index.files.recordServed(file) {
      index.events.cleared.append(file)
    }
    index.files.update(file) { $0.grants.revocations.remove(id) }
  }

  /// Releases the use that a removed revocation made of a data server's delegation on a file.
  /// - Returns: whether the data server no longer needs the delegation.
  mutating func releaseDelegation(on file: NfsFh4, of revocation: PendingRevocation) -> Bool {
    !revocation.readers.isEmpty && delegationUses.release(file, at: revocation.server)
  }
}
