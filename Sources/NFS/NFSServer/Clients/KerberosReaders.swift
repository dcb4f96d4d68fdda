import NFSState
import NFSv4
import ONCRPC
import Support
import Synchronization
import VFS

/// Records which Kerberos principals the MDS itself has allowed to read which files. A peer can
/// name only these in PROXY_OPEN, and only these can turn a delegation into an open unchecked.
///
/// A second user of a delegated file sends only ACCESS. If an entry has been evicted, the peer
/// refuses a READ, and the client's next LAYOUTGET restores the entry.
///
/// This type also withholds layouts from users who cannot authenticate to a peer. Otherwise, while
/// the KDC is down, Linux would wait for the KDC at each file before it reads from the MDS.
public final class KerberosReaders: Sendable {
  /// A READ that reaches the MDS sooner than this has cost little, and may predate the layout.
  private static let stall = Duration.seconds(1)

  private struct User: Hashable {
    let clientid: Clientid4
    let principal: KerberosPrincipal
  }

  private struct Reader: Hashable {
    let user: User
    var file: NfsFh4
  }

  /// A user who has reached a peer may fail to do so with the next ticket. An arrival therefore
  /// counts only for the context (`Caller.contextNumber`) that the user then had at the MDS.
  private struct ReaderState {
    /// The time and the context of the last OPEN, ACCESS or LAYOUTGET.
    var allowed: (at: Instant, context: Int)
    /// The last context in which the user reached the peer, or was told to read from the MDS.
    var routedContext = 0
  }

  private struct UserState {
    /// The last context in which the user reached a peer.
    var arrivedContext = 0
    var backoffEnd = Instant.zero
    var failures = 0
  }

  /// While this is set, only the users who have already reached a peer get layouts.
  public let isKDCDown = Atomic(false)
  private let readers = TableLock(BoundedCache<Reader, ReaderState>(capacity: 262_144))
  private let users = TableLock(BoundedCache<User, UserState>(capacity: 65_536))

  var tableSizes: [TableSize] {
    [
      TableSize("kerberos_readers", readers.withLock { $0.count }),
      TableSize("kerberos_users", users.withLock { $0.count }),
    ]
  }

  private func reader(_ context: CompoundContext<some VirtualFileSystem>) -> Reader? {
    guard let principal = context.caller.principal.kerberos, let object = context.current,
      object.type == .NF4REG
    else { return nil }
    return Reader(user: User(clientid: context.clientid, principal: principal), file: object.handle)
  }

  /// Records that OPEN, ACCESS or LAYOUTGET has found the current file readable for the caller.
  func record(_ context: CompoundContext<some VirtualFileSystem>, now: @autoclosure () -> Instant) {
    guard var reader = reader(context) else { return }
    reader.file = reader.file.detached()
    let allowed = (now(), context.caller.contextNumber)
    readers.withLock { $0[reader, default: ReaderState(allowed: allowed)].allowed = allowed }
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
    users.withLock { $0.expire(unusedFor: .seconds(7200), now: now) }
  }

  // MARK: Users who cannot authenticate to a peer

  /// Records that the `mdsthreshold` attribute told the caller to read this file from the MDS.
  func recordThreshold(_ context: CompoundContext<some VirtualFileSystem>) {
    guard let reader = reader(context) else { return }
    readers.withLock { $0.update(reader) { $0.routedContext = $0.allowed.context } }
  }

  /// Records that a peer has received a principal's READ.
  func recordArrival(of principal: RPCPrincipal, on clientid: Clientid4, file: NfsFh4) {
    guard let principal = principal.kerberos else { return }
    let user = User(clientid: clientid, principal: principal)
    var number = 0
    readers.withLock {
      $0.update(Reader(user: user, file: file)) {
        number = $0.allowed.context
        $0.routedContext = number
      }
    }
    users.withLock { $0[user] = UserState(arrivedContext: number) }
  }

  /// Returns since when the caller's first READ of the current file has been expected at a peer;
  /// nil unless it is overdue.
  func stallStart(_ context: CompoundContext<some VirtualFileSystem>, now: Instant) -> Instant? {
    guard let reader = reader(context), let state = readers.withLock({ $0[reader] }),
      state.routedContext < context.caller.contextNumber, now - state.allowed.at >= Self.stall
    else { return nil }
    return state.allowed.at
  }

  /// Withholds the caller's layouts, for twice as long as the last time.
  /// - Returns: for how long, or nil if they are withheld already.
  func backOff(_ context: CompoundContext<some VirtualFileSystem>, now: Instant) -> Duration? {
    guard let user = reader(context)?.user else { return nil }
    return users.withLock {
      let state = $0[user] ?? UserState()
      guard now >= state.backoffEnd else { return nil }
      let backoff = LayoutUsage.shortBackoff * (1 << min(state.failures, LayoutUsage.doublingLimit))
      $0[user] = UserState(backoffEnd: now + backoff, failures: state.failures + 1)
      return backoff
    }
  }

  /// Whether the caller can be expected to authenticate to a peer without a long wait.
  func mayUsePeers(_ context: CompoundContext<some VirtualFileSystem>, now: Instant) -> Bool {
    guard let user = reader(context)?.user else { return true }
    let state = users.withLock { $0[user] } ?? UserState()
    let hasTicket = state.arrivedContext >= context.caller.contextNumber
    return now >= state.backoffEnd && (hasTicket || !isKDCDown.load(ordering: .relaxed))
  }
}
