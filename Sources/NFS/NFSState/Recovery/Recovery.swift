import NFSSessions
import NFSv4
import Support
import Synchronization

/// Gives the operations access to the recovery ledger and writes it to stable storage.
///
/// Thread-safe. A thread that needs a change stored writes all pending changes itself (group
/// commit), so call it only where blocking is allowed.
public final class Recovery: Sendable {
  /// The recovery status, for operators.
  public struct Standing: Sendable {
    /// The remaining grace period; zero if there is none.
    public let graceLeft: Duration
    /// Whether reclaims have extended the grace period beyond one lease.
    public let isGraceExtended: Bool
    /// The number of clients that have finished reclaiming.
    public let reclaimed: Int
    /// The number of opens reclaimed.
    public let reclaimedOpens: Int
    /// The number of clients that may still reclaim.
    public let pending: Int
    /// The number of clients that could reclaim if the server restarted now.
    public let recorded: Int
    /// Whether the last attempt to store records failed.
    public let isFailing: Bool

    public var graceSecondsLeft: Double {
      let (seconds, attoseconds) = graceLeft.components
      return Double(seconds) + Double(attoseconds) / 1e18
    }
  }

  private let ledger: Mutex<ReclaimLedger>
  private let store: any RecoveryStore
  /// Held by the thread that is storing. Other threads wait, and usually find their changes stored
  /// when they get it.
  private let storing = Mutex(())
  private let isFailing = Atomic<Bool>(false)
  private let reclaimedOpens = Atomic<Int>(0)
  private let now: @Sendable () -> Instant

  /// - Parameter ledger: created from the `history` of `store`.
  public init(
    ledger: ReclaimLedger, now: @escaping @Sendable () -> Instant,
    store: any RecoveryStore
  ) {
    self.ledger = Mutex(ledger)
    self.now = now
    self.store = store
  }

  public var standing: Standing {
    let now = now()
    let isFailing = isFailing.load(ordering: .relaxed)
    let opens = reclaimedOpens.load(ordering: .relaxed)
    return ledger.withLock {
      Standing(
        graceLeft: $0.grace.remaining(now: now), isGraceExtended: $0.grace.isExtended,
        reclaimed: $0.grace.completedCount,
        reclaimedOpens: opens, pending: $0.grace.pendingCount, recorded: $0.count,
        isFailing: isFailing)
    }
  }

  /// Whether the grace period is over.
  public var isGraceOver: Bool { ledger.withLock { $0.grace.isOver } }
  public var hasMissedClients: Bool { ledger.withLock { $0.grace.hasMissedClients } }

  /// Whether a delegated file with this change attribute is known not to have changed unnoticed
  /// before or during the restart.
  public func isSeen(_ change: Changeid4) -> Bool { ledger.withLock { $0.seenChanges >= change } }

  /// Whether a client may have had idle opens before the restart. Nobody knows which they were.
  public func mayHaveIdleOpens(_ client: ReclaimKey) -> Bool {
    ledger.withLock { $0.record(of: client)?.excludes ?? .nothing >= .firstWrite }
  }

  /// Whether a client held state when the server restarted and may still reclaim it.
  public func mayReclaim(_ client: ClientRecord) -> Bool {
    // This runs for every SEQUENCE, which is not a reclaim and must not extend the grace period.
    let now = now()
    let key = ReclaimKey(client)
    return ledger.withLock { ledger in
      ledger.advance(now: now)
      return (try? ledger.grace.admit(.reclaim, by: key)) != nil
    }
  }

  /// Whether a client uses the owner ID of a different client that may still return after the
  /// restart.
  public func isNameTaken(from client: ReclaimKey) -> Bool {
    let now = now()
    return ledger.withLock {
      $0.advance(now: now)
      return $0.grace.isNameTaken(from: client)
    }
  }

  /// Whether a privileged client with this `co_ownerid` may still come back after the restart.
  public func awaitsPrivilegedClient(named ownerid: [UInt8]) -> Bool {
    let now = now()
    return ledger.withLock {
      $0.advance(now: now)
      return $0.grace.privilegedNames.contains(ownerid)
    }
  }

  /// - Throws: see `GracePeriod.admit`.
  public func admit(_ request: GracePeriod.Request, by client: ReclaimKey?) throws(Nfsstat4) {
    let now = now()
    try ledger.withLock { ledger -> Result<Void, Nfsstat4> in
      Result { () throws(Nfsstat4) in try ledger.admit(request, by: client, now: now) }
    }.get()
  }

  /// Records that a client is about to be granted state. Returns once the record is on stable
  /// storage, along with the removal of clients whose state it may take over.
  /// - Returns: false if storing failed. After a restart the client could then not reclaim, and
  ///   others could reclaim conflicting state.
  public func hold(
    _ client: ReclaimKey, excludes: ReclaimRecord.Exclusion, isPrivileged: Bool,
    isPeer: Bool = false
  ) -> Bool {
    makeStored(
      ledger.withLock {
        $0.hold(client, excludes: excludes, isPrivileged: isPrivileged, isPeer: isPeer)
      })
  }

  /// Like `hold`, but does not wait for storage.
  /// - Returns: false if the record is not stored yet. Call `hold` then.
  public func isHeld(
    _ client: ReclaimKey, excludes: ReclaimRecord.Exclusion, isPrivileged: Bool,
    isPeer: Bool = false
  ) -> Bool {
    ledger.withLock { ledger in
      let change = ledger.hold(
        client, excludes: excludes, isPrivileged: isPrivileged, isPeer: isPeer)
      return ledger.isStored(change)
    }
  }

  /// Stores all pending changes.
  /// - Returns: false if storing failed.
  @discardableResult
  public func flush() -> Bool { makeStored(ledger.withLock { $0.lastChange }) }

  /// Stores all pending losses of state, so that lost state cannot be reclaimed. Call it before
  /// modifying a file on which other clients may have held state.
  /// - Returns: false if storing failed.
  public func storeLosses() -> Bool { makeStored(ledger.withLock { $0.barrier }) }

  /// See `ReclaimLedger.gone`.
  public func gone(_ client: ClientRecord, knows until: Instant? = nil) {
    let key = ReclaimKey(client)
    let predecessor = Predecessor(clientid: client.clientid, key: key, address: client.address)
    ledger.withLock { $0.gone(key, knows: until, as: predecessor) }
  }

  /// Stops waiting for the cut-off clients whose leases have expired, and for those that `select`
  /// returns. That closure is called without the lock. Call it about once a second.
  public func forgetPredecessors(_ select: ([Predecessor]) -> [Predecessor]) {
    let all = ledger.withLock { $0.predecessors }
    guard !all.isEmpty else { return }
    let now = now()
    let fenced = select(Array(all.keys)) + all.filter { $0.value <= now }.keys
    ledger.withLock { $0.fenced(fenced) }
  }

  /// Counts a reclaimed open.
  public func countOpen() { reclaimedOpens.add(1, ordering: .relaxed) }

  public func complete(_ client: ReclaimKey) { ledger.withLock { $0.complete(client) } }

  public func revoked(_ client: ClientRecord) {
    ledger.withLock { $0.revoked(ReclaimKey(client)) }
  }

  public func acknowledged(_ client: ClientRecord) {
    ledger.withLock { $0.acknowledged(ReclaimKey(client)) }
  }

  /// See `ReclaimLedger.takeQuiet`.
  public func takeQuiet() -> [ReclaimKey] { ledger.withLock { $0.takeQuiet() } }

  /// See `ReclaimLedger.holdNothing`.
  public func holdNothing(_ clients: [ReclaimKey]) { ledger.withLock { $0.holdNothing(clients) } }

  /// See `ReclaimLedger.takeQuietExcluders`.
  public func takeQuietExcluders() -> (keys: [ReclaimKey], since: Instant) {
    // The clock is read under the lock, so every request that has called `hold` began earlier.
    ledger.withLock { $0.takeQuietExcluders(now: now()) }
  }

  /// See `ReclaimLedger.stopExcluding`.
  public func stopExcluding(_ clients: [ReclaimKey]) {
    ledger.withLock { $0.stopExcluding(clients) }
  }

  /// See `ReclaimLedger.takeQuietIdlers`.
  public func takeQuietIdlers() -> [ReclaimKey] { ledger.withLock { $0.takeQuietIdlers() } }

  /// See `ReclaimLedger.stopIdling`.
  public func stopIdling(_ clients: [ReclaimKey]) { ledger.withLock { $0.stopIdling(clients) } }

  /// Ends the grace period if its time is up. Call it about once a second.
  public func advance() {
    let now = now()
    ledger.withLock { $0.advance(now: now) }
  }

  private func makeStored(_ change: UInt64) -> Bool {
    if ledger.withLock({ $0.isStored(change) }) { return true }
    // This is the only lock that is held while calling out. Its purpose is to serialize the writes.
    return storing.withLock { _ in
      if ledger.withLock({ $0.isStored(change) }) { return true }
      let (changes, last) = ledger.withLock { $0.takeQueued() }
      let isStored = store.commit(changes)
      ledger.withLock { isStored ? $0.stored(upTo: last) : $0.requeue(changes) }
      isFailing.store(!isStored, ordering: .relaxed)
      return isStored
    }
  }
}

extension Recovery {
  public var tableSizes: [TableSize] {
    ledger.withLock { $0.tableSizes }
  }
}
