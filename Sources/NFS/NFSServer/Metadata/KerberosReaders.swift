import NFSv4
import ONCRPC
import Support
import VFS

/// Records which Kerberos principals the MDS itself has allowed to read which files. A peer can
/// name only these in PROXY_OPEN, and only these can turn a delegation into an open unchecked.
///
/// A second user of a delegated file sends only ACCESS. If an entry has been evicted, the peer
/// refuses a READ, and the client's next LAYOUTGET restores the entry.
final class KerberosReaders: Sendable {
  private struct Reader: Hashable {
    let clientid: Clientid4
    let file: NfsFh4
    let principal: KerberosPrincipal
  }

  private let readers = TableLock(BoundedCache<Reader, Bool>(capacity: 262_144))

  var count: Int { readers.withLock { $0.count } }

  /// Records that OPEN, ACCESS or LAYOUTGET has found the current file readable for the caller.
  func record(_ context: CompoundContext<some VirtualFileSystem>) {
    guard let principal = context.caller.principal.kerberos, let object = context.current,
      object.type == .NF4REG
    else { return }
    let reader = Reader(
      clientid: context.clientid, file: object.handle.detached(), principal: principal)
    readers.withLock { $0[reader] = true }
  }

  /// Whether a peer or a client is believed when it says that a principal has a file open. With
  /// AUTH_SYS it always is, because it could claim any user anyway.
  func mayVouch(for principal: RPCPrincipal, of clientid: Clientid4, file: NfsFh4) -> Bool {
    guard let user = principal.kerberos else { return true }
    return readers.withLock {
      $0.use(Reader(clientid: clientid, file: file, principal: user)) != nil
    }
  }

  func expire(now: Instant) { readers.withLock { $0.expire(unusedFor: .seconds(3600), now: now) } }
}
