import ClusterWire
import NFSv4
import NIOCore
import Support
import Synchronization

/// This data server's grants, with the registration and the lease that they depend on.
///
/// A READ checks its grant after it has arrived, so a READ that arrives after `revoke` has returned
/// is never served under a revoked grant. Replies that are already in progress may still be
/// delivered: those READs overlap the change, as they can with any NFS server.
package final class GrantStore: Sendable {
  private let table: TableLock<GrantTable>
  package let lease: LeaseClock
  /// The routing cookie of the current registration; 0 while unregistered.
  private let currentCookie = Atomic<UInt64>(0)
  private let callbacks = Atomic<Int>(0)
  private let retained = Mutex(Retained())

  /// The registrations with previous leaders whose grants are still served.
  private struct Retained {
    /// The maximum number of retained registrations. A failover beyond this limit drops all grants.
    static let limit = 4

    var cookies: [UInt64] = []
    var wasUsed = false
  }

  package init(lease: LeaseClock, limit: Int = 100_000) {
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

  /// Starts a new registration, which invalidates the previous one's grants unless retained.
  package func begin(cookie: UInt64, registration: StateidOther? = nil) {
    if self.cookie != nil || !hasRetainedGrants { end() }
    if let registration { table.withLock { $0.begin(registration: registration) } }
    currentCookie.store(cookie, ordering: .releasing)
  }

  /// Drops all grants because the registration or the session has ended.
  package func end() {
    currentCookie.store(0, ordering: .releasing)
    table.withLock { $0.end() }
    dropRetainedGrants()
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
    retained.withLock { exchange(&$0.wasUsed, with: false) }
  }

  /// Drops the grants of previous leaders, if there are any.
  package func dropRetainedGrants() {
    // Hold the lock throughout, so that no caller lifts the cap while such a grant remains.
    retained.withLock { retained in
      for cookie in exchange(&retained.cookies, with: []) {
        table.withLock { table in table.drop(handles: { Self.isRouted($0, by: cookie) }) }
      }
      lease.setCapped(false)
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
    table.withLock {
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
    geometry: BlockGeometry, now: Instant,
    isAuthentic: (_ code: [UInt8], _ message: [UInt8]) -> Bool
  ) -> Grant? {
    guard key.mountCookie == nil, lease.isValid(now: now), let cookie,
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
      handle: signed.file, change: signed.change, size: signed.size, geometry: geometry)
    return table.withLock {
      $0.insert(local, signed: signed, file: file, registration: registration, now: now)
    }
  }

  /// Handles CB_PROXY_REVOKE by removing the grants that it names.
  package func revoke(_ arguments: CB_PROXY_REVOKE4args) {
    callbacks.wrappingAdd(1, ordering: .relaxed)
    let named = arguments.stateids.map(\.other)
    guard arguments.all else { return revoke(named.map { .proxyStateid($0) }) }
    revoke([.client(arguments.clientid, newest: named.max { $0.high < $1.high })])
  }

  /// Handles CB_RECALL of this data server's delegation on a file by removing all grants on the
  /// file.
  package func recall(_ file: NfsFh4) {
    revoke([.file(FileID(hashing: file.bytes))])
  }

  /// Removes grants immediately. Replies under them may still be in progress.
  package func revoke(_ revocations: [GrantTable.Revocation]) {
    table.withLock { table in
      for revocation in revocations { table.revoke(revocation) }
    }
  }

  /// Removes the grants of clients that this data server has dropped.
  package func drop(localClients clients: [Clientid4]) {
    table.withLock { table in
      for client in clients { table.drop(localClient: client) }
    }
  }
}
