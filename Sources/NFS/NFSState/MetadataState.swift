import NFSv4
import Support

/// The state of the metadata server: one table for each kind of state, and the transitions that
/// change more than one table.
///
/// An operation that changes a single table calls that table directly and passes it `index`. A
/// table may read another table that is passed to it, but never changes one.
///
/// This is a value without I/O or a clock. Callbacks to clients and data servers are returned as
/// directives. The cost of a lookup does not depend on how many clients share a file.
public struct MetadataState<OpenFile: Sendable>: Sendable {
  /// The records of files and clients, which all tables share.
  public var index: StateIndex<OpenFile>
  /// Opens and share reservations.
  public var opens = OpenTable<OpenFile>()
  /// Byte-range locks.
  public var locks = LockTable<OpenFile>()
  /// Read delegations.
  public var delegations = DelegationTable<OpenFile>()
  /// pNFS layouts.
  public var layouts = LayoutTable<OpenFile>()
  /// The grants that allow data servers to serve files, and the pending revocations.
  public var grants = ProxyGrantTable<OpenFile>()
  /// Registered data servers.
  public var devices = DeviceRegistry()
  /// One entry for each client that has opened a file or asked for a layout, until it is dropped.
  public var layoutUsage: [Clientid4: LayoutUsage] = [:]

  /// - Parameter instance: identifies this run of the server. It is part of every stateid and
  ///   device ID.
  public init(instance: UInt32, limits: StateLimits = StateLimits()) {
    index = StateIndex(instance: instance, limits: limits)
  }

  /// Whether there is no state for any client or file.
  package var isEmpty: Bool {
    index.files.count == 0 && index.clients.isEmpty && opens.count == 0
      && locks.lockedFileCount == 0 && delegations.isEmpty && layouts.count == 0 && grants.isEmpty
      && devices.servers.isEmpty && layoutUsage.isEmpty
  }

  /// The sizes of the tables (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    [
      TableSize("client_states", index.clients.count),
      TableSize("files", index.files.count),
      TableSize("opens", opens.count),
      TableSize("delegations", delegations.count),
      TableSize("revoked_delegations", index.clients.sum { $0.delegations.revoked.count }),
      TableSize("delegation_uses", grants.delegationUseCount),
      TableSize("layout_usage", layoutUsage.count),
      TableSize("watched_files", delegations.watchedCount),
      TableSize("layouts", layouts.count),
      TableSize("failed_layouts", index.clients.sum { $0.layouts.forgotten.count }),
      TableSize("client_devices", index.clients.sum { $0.devices.count }),
      TableSize("recalls", delegations.recalledCount + layouts.recalledCount),
      TableSize("grants", grants.count),
      TableSize("revocations", grants.revocationCount),
      TableSize("awaited_files", index.files.awaitedCount),
      TableSize("locks", locks.count),
      TableSize("locked_files", locks.lockedFileCount),
      TableSize("data_servers", devices.servers.count),
    ]
  }

  // MARK: Expiry

  /// Removes one batch of the state of a dropped and fenced client. Removing everything in one step
  /// would hold the lock for too long. A data server's delegations are removed later, with its
  /// registration.
  /// - Parameter trustsUntil: see `drop`.
  /// - Returns: whether more state may remain.
  public mutating func removeSome(
    of clientid: Clientid4, trustsUntil: Instant? = nil, now: Instant
  ) -> Bool {
    index.clients[clientid]?.devices.cancelRetirement()
    // Keep no reference to the client's sets, or removing elements would copy them.
    func some(_ held: Set<StateidOther>?) -> [StateidOther] { Array((held ?? []).prefix(256)) }
    let someOpens = some(index.clients[clientid]?.opens.ids)
    let someLayouts = some(index.clients[clientid]?.layouts.ids)
    let isServer = index.clients[clientid]?.registration.hasServed == true
    let someDelegations = isServer ? [] : some(index.clients[clientid]?.delegations.ids)
    var lockCount = 0
    for other in someOpens {
      guard !locks.removeSome(under: other, in: &index) else { return true }
      lockCount += locks.count(under: other)
      removeOpen(other)
      if lockCount > 256 { return true }
    }
    for other in someDelegations {
      endDelegation(other, of: clientid, trustsUntil: trustsUntil, now: now)
    }
    for other in someLayouts { layouts.remove(other, in: &index) }
    return !someOpens.isEmpty || !someDelegations.isEmpty || !someLayouts.isEmpty
  }

  /// Removes a delegation of a dropped client. Changes to the file are blocked while the client may
  /// still rely on it.
  private mutating func endDelegation(
    _ other: StateidOther, of clientid: Clientid4, trustsUntil: Instant?, now: Instant
  ) {
    if let trustsUntil, now < trustsUntil, let file = delegations[other]?.file {
      _ = grants.blockChanges(file, for: clientid, in: &index)
    }
    delegations.remove(other, in: &index)
  }

  /// Removes all state of a client that expired, was destroyed or restarted.
  /// - Parameters:
  ///   - servesUntil: when the client's lease expires on its own clock, if it may serve as a data
  ///     server under its grants until then; otherwise nil.
  ///   - trustsUntil: the time until which it may use data cached under delegations; nil if it will
  ///     not.
  public mutating func drop(
    client clientid: Clientid4, servesUntil: Instant? = nil, trustsUntil: Instant? = nil,
    now: Instant
  ) -> [MetadataDirective] {
    layoutUsage[clientid] = nil
    index.clients[clientid]?.devices.cancelRetirement()
    guard let client = index.clients[clientid] else { return [] }
    var directives: [MetadataDirective] = []
    // Fence first: revoke the client's grants at data servers before removing its state.
    directives += grants.revokeAll(of: clientid, in: &index)
    locks.removeWaiters(of: clientid, in: &index)
    for other in client.opens.ids { removeOpen(other) }
    for other in client.delegations.ids {
      endDelegation(other, of: clientid, trustsUntil: trustsUntil, now: now)
    }
    for other in client.layouts.ids { layouts.remove(other, in: &index) }
    if let id = client.registration.id { directives += unregister(id, now: now) }
    for id in grants.abandon(server: clientid, at: client.registration.servedAt, in: &index) {
      directives += void(revocation: id, at: servesUntil ?? trustsUntil ?? now, now: now)
    }
    index.clients[clientid] = nil
    return directives
  }

  /// Revokes delegations that were recalled more than a lease period ago, and runs the other state
  /// timeouts. Call it about once a second.
  ///
  /// A client that renews its lease but missed the recall still trusts its cache. Its next SEQUENCE
  /// reply reports the revocation. Changes to the file wait until the client acknowledges that with
  /// FREE_STATEID or its previous lease expires.
  /// - Parameter heard: when each client last renewed its lease before the revocation was flagged.
  /// - Returns: the clients that lost a delegation.
  public mutating func revokeOverdue(
    now: Instant, lease: Duration, heard: [Clientid4: Instant] = [:]
  ) -> (losers: Set<Clientid4>, directives: [MetadataDirective]) {
    index.clients.pressure.now = now
    var directives = grants.takeVoidRevocations(now: now).flatMap {
      settled(revocation: $0, now: now)
    }
    index.files.expireAwaited(now: now)
    locks.expireWaiters(now: now, in: &index)
    directives += recallUnderPressure(now: now)
    directives += recallClosed(now: now)
    var losers: Set<Clientid4> = []
    for delegation in delegations.overdue(now: now, lease: lease) {
      let holder = delegation.clientid
      // A data server serves under its grants, not its delegation, so it need not be notified.
      guard index.clients[holder]?.registration.hasServed != true else {
        delegations.remove(delegation.stateid.other, in: &index)
        continue
      }
      losers.insert(holder)
      // Place the hold first, or the file would briefly appear free of conflicts.
      let hold = grants.blockChanges(delegation.file, for: holder, in: &index)
      delegations.revoke(delegation, hold: hold, now: now, in: &index)
      directives += endLayoutIfClosed(delegation.file, by: holder)
      directives += void(revocation: hold, at: (heard[holder] ?? now) + lease, now: now)
    }
    for layout in layouts.overdue(now: now, lease: lease) {
      directives += grants.revokeAll(of: layout.file, reader: layout.clientid, in: &index)
      layouts.remove(layout.stateid.other, in: &index)
    }
    return (losers, directives)
  }

  /// Runs a round of recalls if descriptors or memory are short. Layouts, grants and the
  /// delegations of data servers end with the client state that they depend on.
  public mutating func recallUnderPressure(now: Instant) -> [MetadataDirective] {
    let needsDescriptors = index.clients.isShortOfDescriptors
    let needsMemory = index.clients.pressure.isMemoryShort
    guard needsDescriptors || needsMemory, index.clients.pressure.beginRound(now: now) else {
      return []
    }
    var directives: [MetadataDirective] = []
    for clientid in index.clients.ids where directives.count < StatePressure.recallsPerRound {
      guard !index.clients.hasServed(clientid) else { continue }
      let isOverShare = needsMemory && index.clients.isNearShare(clientid)
      if needsDescriptors || isOverShare {
        directives += delegations.recallOldest(of: clientid, now: now, in: &index)
      }
    }
    return directives
  }

  /// Records that a data server acknowledged a revocation, so no READ under it is in progress or
  /// can start.
  /// - Returns: the delegation recalls that were waiting for readers to be fenced.
  public mutating func settled(revocation id: UInt64, now: Instant) -> [MetadataDirective] {
    guard let revocation = grants.removeRevocation(id, in: &index) else { return [] }
    var directives: [MetadataDirective] = []
    for file in revocation.files {
      grants.unblock(file, revocation: id, in: &index)
      if index.files[file]?.isChangeAwaited == true {
        directives += delegations.recallFromDataServers(file, now: now, in: &index)
      }
      delegations.recordIfClear(file, in: &index)
      if grants.releaseDelegation(on: file, of: revocation) {
        delegations.removeUnused(on: file, of: revocation.server, in: &index)
      }
    }
    return directives
  }

  /// Treats a revocation as complete at `moment`, even without an acknowledgement.
  mutating func void(
    revocation id: UInt64, at moment: Instant, now: Instant
  ) -> [MetadataDirective] {
    guard now < moment else { return settled(revocation: id, now: now) }
    grants.setExpiry(ofRevocation: id, to: moment)
    return []
  }
}
