import NFSState
import NFSv4
import ONCRPC
import Support
import VFS

/// Records which Kerberos principals the MDS itself has allowed to read which files. A peer can
/// name only these in PROXY_OPEN, and only these can turn a delegation into an open unchecked.
///
/// A second user of a delegated file sends only ACCESS. If an entry has been evicted, the peer
/// refuses a READ, and the client's next LAYOUTGET restores the entry.
///
/// This type also withholds layouts from users who cannot authenticate to a peer. Otherwise, while
/// the KDC is down, Linux would wait for the KDC at each file before it reads from the MDS.
final class KerberosReaders: Sendable {
  /// A READ that reaches the MDS sooner than this has cost little, and may predate the layout.
  private static let stall = Duration.seconds(1)

  private struct User: Hashable {
    let clientid: Clientid4
    let principal: KerberosPrincipal
  }

  private struct Reader: Hashable {
    let user: User
    let file: NfsFh4
  }

  private enum Progress {
    /// If the client has a layout, the user's first READ should arrive at the peer.
    case expectedAtPeer(since: Instant)
    /// The user has reached the peer or was told to read from the MDS, so a READ here is normal.
    case mayReadAtMDS
  }

  private let readers = TableLock(BoundedCache<Reader, Progress>(capacity: 262_144))
  private let backoffs = TableLock(
    BoundedCache<User, (until: Instant, doublings: Int)>(capacity: 65_536))

  var tableSizes: [TableSize] {
    [
      TableSize("kerberos_readers", readers.withLock { $0.count }),
      TableSize("kerberos_backoffs", backoffs.withLock { $0.count }),
    ]
  }

  private func reader(_ context: CompoundContext<some VirtualFileSystem>) -> Reader? {
    guard let principal = context.caller.principal.kerberos, let object = context.current,
      object.type == .NF4REG
    else { return nil }
    return Reader(
      user: User(clientid: context.clientid, principal: principal), file: object.handle.detached())
  }

  /// Records that OPEN, ACCESS or LAYOUTGET has found the current file readable for the caller.
  func record(_ context: CompoundContext<some VirtualFileSystem>, now: @autoclosure () -> Instant) {
    guard let reader = reader(context) else { return }
    let expected = Progress.expectedAtPeer(since: now())
    readers.withLock {
      if case .mayReadAtMDS = $0.use(reader) { return }
      $0[reader] = expected
    }
  }

  /// Whether a peer or a client is believed when it says that a principal has a file open. With
  /// AUTH_SYS it always is, because it could claim any user anyway.
  func mayVouch(for principal: RPCPrincipal, of clientid: Clientid4, file: NfsFh4) -> Bool {
    guard let principal = principal.kerberos else { return true }
    let reader = Reader(user: User(clientid: clientid, principal: principal), file: file)
    return readers.withLock { $0.use(reader) != nil }
  }

  func expire(now: Instant) {
    readers.withLock { $0.expire(unusedFor: .seconds(3600), now: now) }
    backoffs.withLock { $0.expire(unusedFor: .seconds(7200), now: now) }
  }

  // MARK: Users who cannot authenticate to a peer

  /// Records that the `mdsthreshold` attribute told the caller to read this file from the MDS.
  func recordThreshold(_ context: CompoundContext<some VirtualFileSystem>) {
    guard let reader = reader(context) else { return }
    readers.withLock { $0.update(reader) { $0 = .mayReadAtMDS } }
  }

  /// Records that a peer has received a principal's READ.
  func recordArrival(of principal: RPCPrincipal, on clientid: Clientid4, file: NfsFh4) {
    guard let principal = principal.kerberos else { return }
    let user = User(clientid: clientid, principal: principal)
    readers.withLock { $0.update(Reader(user: user, file: file)) { $0 = .mayReadAtMDS } }
    backoffs.withLock { $0[user] = nil }
  }

  /// Returns since when the caller's first READ of the current file has been expected at a peer;
  /// nil unless it is overdue.
  func stallStart(_ context: CompoundContext<some VirtualFileSystem>, now: Instant) -> Instant? {
    guard let reader = reader(context),
      case .expectedAtPeer(let since) = readers.withLock({ $0[reader] }), now - since >= Self.stall
    else { return nil }
    return since
  }

  /// Withholds the caller's layouts, for twice as long as the last time.
  /// - Returns: for how long, or nil if they are withheld already.
  func backOff(_ context: CompoundContext<some VirtualFileSystem>, now: Instant) -> Duration? {
    guard let user = reader(context)?.user else { return nil }
    return backoffs.withLock {
      let previous = $0[user]
      if let previous, now < previous.until { return nil }
      let doublings = previous.map { min($0.doublings + 1, LayoutUsage.doublingLimit) } ?? 0
      let backoff = LayoutUsage.shortBackoff * (1 << doublings)
      $0[user] = (now + backoff, doublings)
      return backoff
    }
  }

  func isBackingOff(_ context: CompoundContext<some VirtualFileSystem>, now: Instant) -> Bool {
    guard let user = reader(context)?.user else { return false }
    return backoffs.withLock { $0[user].map { now < $0.until } ?? false }
  }
}
