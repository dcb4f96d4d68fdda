import NFSv4
import NIOCore
import Support
import Synchronization

/// This data server's grants, with the registration and the lease that they depend on.
///
/// A READ reply is produced in a single task on the connection's event loop: it looks up the grant,
/// encodes the reply and writes it to the channel without yielding the thread. Once `revoke` has
/// returned, a reply under a revoked grant can therefore be in progress only on a loop whose
/// current task looked the grant up earlier, and any task submitted to that loop now runs after it.
/// `afterReplies` submits such a task to every loop and waits there for replies that clients have
/// not acknowledged yet. When all tasks have finished, no reply under a revoked grant is in
/// progress and none can start.
package final class GrantStore: Sendable {
  private let table: TableLock<GrantTable>
  private let loops: [any EventLoop]
  package let lease: LeaseClock
  /// The routing cookie of the current registration; 0 while unregistered.
  private let currentCookie = Atomic<UInt64>(0)
  private let changes = Atomic<UInt64>(0)
  private let callbacks = Atomic<Int>(0)
  private let hooks = Mutex(Hooks())
  private let retained = Mutex(Retained())

  /// The registrations with previous leaders whose grants are still served.
  private struct Retained {
    /// The maximum number of retained registrations. A failover beyond this limit drops all grants.
    static let limit = 4

    var cookies: [UInt64] = []
    var wasUsed = false
  }

  /// Calls the closure once all replies that the current event loop has sent with these fence tags
  /// (nil for any tag) have reached their clients or never will. Calls it immediately if there is
  /// nothing to wait for.
  package typealias Sender =
    @Sendable (
      _ fenceTags: Set<UInt64>?, _ isOver: Bool, @escaping @Sendable () -> Void
    ) -> Void

  /// A closure stored directly in a `Mutex` gains a wrapper on each access; a struct field does
  /// not.
  private struct Hooks {
    var sender: Sender = { $2() }
  }

  /// - Parameter loops: every event loop that serves READs.
  package init(loops: [any EventLoop], lease: LeaseClock, limit: Int = 100_000) {
    self.loops = loops
    self.lease = lease
    self.table = TableLock(GrantTable(limit: limit))
  }

  package var count: Int { table.withLock { $0.count } }

  /// The number of CB_PROXY_REVOKE callbacks since the start.
  package var revokeCallbackCount: Int { callbacks.load(ordering: .relaxed) }

  /// The cookie that prefixes filehandles routed to this data server; nil while unregistered.
  package var cookie: UInt64? {
    let value = currentCookie.load(ordering: .acquiring)
    return value == 0 ? nil : value
  }

  /// Changes whenever a grant is removed or replaced, before that call returns. A lookup remains
  /// valid for as long as this value is unchanged.
  package var generation: UInt64 { changes.load(ordering: .acquiring) }

  /// Starts a new registration, which invalidates the previous one's grants unless retained.
  package func begin(cookie: UInt64, registration: StateidOther? = nil) {
    if self.cookie != nil || !hasRetainedGrants { end() }
    if let registration { table.withLock { $0.begin(registration: registration) } }
    currentCookie.store(cookie, ordering: .releasing)
  }

  /// Drops all grants because the registration or the session has ended. Replies that are not
  /// delivered soon are discarded; see `afterReplies`.
  package func end() {
    currentCookie.store(0, ordering: .releasing)
    revoke([.all])
    dropRetainedGrants {}
  }

  /// Ends the registration because a new leader has taken over, but keeps serving its grants, no
  /// longer than the previous leader's lease. That is safe until the peer sends RECLAIM_COMPLETE,
  /// because the new leader treats it like a peer that has not noticed the failover.
  /// - Returns: false if nothing is retained. The caller must then end the lease and call `end`.
  package func retainGrants(now: Instant) -> Bool {
    guard lease.isValid(now: now), count > 0 else { return false }
    return retained.withLock { retained in
      if let cookie { retained.cookies.append(cookie) }
      currentCookie.store(0, ordering: .releasing)
      lease.setCapped(true)
      return (1...Retained.limit).contains(retained.cookies.count)
    }
  }

  package var hasRetainedGrants: Bool { retained.withLock { !$0.cookies.isEmpty } }

  /// Returns whether a client has presented a previous leader's layout since the last call.
  package func takeRetainedUse() -> Bool {
    // Invalidate cached lookups, which would hide the next use.
    defer { changes.wrappingAdd(1, ordering: .releasing) }
    return retained.withLock { exchange(&$0.wasUsed, with: false) }
  }

  /// Drops the grants of previous leaders, if there are any.
  /// - Parameter body: called once all replies have been delivered or never will be.
  package func dropRetainedGrants(_ body: @escaping @Sendable () -> Void) {
    for cookie in retained.withLock({ exchange(&$0.cookies, with: []) }) {
      table.withLock { table in table.drop(handles: { Self.isRouted($0, by: cookie) }) }
    }
    changes.wrappingAdd(1, ordering: .releasing)
    afterReplies(on: nil) {
      self.retained.withLock { if $0.cookies.isEmpty { self.lease.setCapped(false) } }
      body()
    }
  }

  /// Returns the grant for a key if it is valid now.
  package func grant(for key: GrantKey, now: Instant) -> Grant? {
    guard lease.isValid(now: now) else { return nil }
    return table.withLock { $0.grant(for: key, now: now) }
  }

  /// Whether this specific grant is still valid.
  package func holds(_ grant: Grant, for key: GrantKey, now: Instant) -> Bool {
    lease.isValid(now: now) && table.withLock { $0.holds(grant.id, for: key, now: now) }
  }

  /// Returns the position in the revocation log. Read it before requesting a grant from the MDS.
  package func mark() -> UInt64 { table.withLock { $0.mark } }

  /// See `GrantTable.insert`.
  package func insert(
    _ key: GrantKey, file: BlockFile, clientid: Clientid4, proxyStateid: StateidOther,
    expires: Instant, since: UInt64
  ) -> Grant? {
    defer { changes.wrappingAdd(1, ordering: .releasing) }
    return table.withLock {
      $0.insert(
        key, file: file, clientid: clientid, proxyStateid: proxyStateid, expires: expires,
        since: since)
    }
  }

  /// Whether a filehandle starts with the cookie of the current or a retained registration.
  package func isRoutedHere(_ handle: NfsFh4) -> Bool {
    if let cookie, Self.isRouted(handle, by: cookie) { return true }
    return retained.withLock { retained in
      guard retained.cookies.contains(where: { Self.isRouted(handle, by: $0) }) else {
        return false
      }
      retained.wasUsed = true
      return true
    }
  }

  private static func isRouted(_ handle: NfsFh4, by cookie: UInt64) -> Bool {
    let prefix = handle.bytes.getInteger(at: handle.bytes.readerIndex, as: UInt64.self)
    return prefix == cookie || prefix == SignedGrant.marked(cookie)
  }

  /// Stores the `SignedGrant` in the key's filehandle.
  /// - Parameter client: the source address of the READ.
  /// - Returns: nil unless the grant is known to be valid for this READ. The caller must then
  ///   request a grant from the MDS.
  package func insertSigned(
    _ key: GrantKey, from client: HostAddress, over transport: TransportSecurity = .plain,
    blockBytes: Int, now: Instant,
    isAuthentic: (_ code: [UInt8], _ message: [UInt8]) -> Bool
  ) -> Grant? {
    guard lease.isValid(now: now), let cookie,
      let registration = table.withLock({ $0.registration }),
      let signed = SignedGrant(
        handle: key.handle, cookie: cookie, registration: registration, client: client,
        transport: transport, isAuthentic: isAuthentic),
      key.isPrivileged || !signed.needsReservedPort
    else { return nil }
    // Copy the filehandle, so that the long-lived key does not retain the receive buffer.
    var local = key
    local.handle = key.handle.detached()
    let file = BlockFile(
      handle: signed.file, change: signed.change, size: signed.size, blockBytes: blockBytes)
    defer { changes.wrappingAdd(1, ordering: .releasing) }
    return table.withLock {
      $0.insert(local, signed: signed, file: file, registration: registration, now: now)
    }
  }

  /// Handles CB_PROXY_REVOKE by removing the grants that it names.
  /// - Returns: the fence tags to pass to `afterReplies`.
  @discardableResult
  package func revoke(_ arguments: CB_PROXY_REVOKE4args) -> Set<UInt64> {
    callbacks.wrappingAdd(1, ordering: .relaxed)
    let named = arguments.stateids.map(\.other)
    guard arguments.all else { return revoke(named.map { .proxyStateid($0) }) }
    return revoke([.client(arguments.clientid)] + named.map { .unseen(upTo: $0) })
  }

  /// Handles CB_RECALL of this data server's delegation on a file by removing all grants on the
  /// file.
  /// - Returns: the fence tags to pass to `afterReplies`.
  @discardableResult
  package func recall(_ file: NfsFh4) -> Set<UInt64> {
    revoke([.file(FileID(hashing: file.bytes))])
  }

  /// Removes grants immediately. Replies under them may still be in progress.
  /// - Returns: the fence tags to pass to `afterReplies`.
  @discardableResult
  package func revoke(_ revocations: [GrantTable.Revocation]) -> Set<UInt64> {
    defer { changes.wrappingAdd(1, ordering: .releasing) }
    return table.withLock { table in
      revocations.reduce(into: []) { $0.formUnion(table.revoke($1)) }
    }
  }

  /// Removes the grants of clients that this data server has dropped.
  package func drop(localClients clients: [Clientid4]) {
    table.withLock { table in
      for client in clients { table.drop(localClient: client) }
    }
    changes.wrappingAdd(1, ordering: .releasing)
  }

  /// Sets the function that reports when replies have been delivered.
  package func setSender(_ sender: @escaping Sender) { hooks.withLock { $0.sender = sender } }

  /// Calls `body` once every reply now in progress has been sent, and those that carry one of
  /// `fenceTags` (nil for any tag) have been delivered or never will be.
  /// - Parameter isOver: whether the lease has expired. Others may then modify the data that was
  ///   read, so undelivered replies must be discarded.
  package func afterReplies(
    on fenceTags: Set<UInt64>?, isOver: Bool = false, _ body: @escaping @Sendable () -> Void
  ) {
    let left = Countdown(loops.count, body)
    let sender = hooks.withLock { $0.sender }
    for loop in loops { loop.execute { sender(fenceTags, isOver) { left.step() } } }
    if loops.isEmpty { body() }
  }

  private final class Countdown: Sendable {
    private let left: Atomic<Int>
    private let body: @Sendable () -> Void

    init(_ count: Int, _ body: @escaping @Sendable () -> Void) {
      left = Atomic(count)
      self.body = body
    }

    func step() {
      if left.subtract(1, ordering: .acquiringAndReleasing).newValue == 0 { body() }
    }
  }
}
