import NFSv4
import ONCRPC
import RPC

/// A client's identity. Like a stock client, it presents the same owner and verifier to the MDS and
/// to every data server (RFC 8881 §13.6), so that a data server can recognise it.
public struct ClientIdentity: Sendable {
  /// `co_ownerid` and `co_verifier`.
  public var owner: ClientOwner4
  /// The credential for managing sessions, leases and state: root on the client's machine.
  public var machine: OpaqueAuth
  /// The credential for opening and reading files.
  public var user: OpaqueAuth
  /// The NFSv4 minor version, 1 or 2. A stock client uses the same one with the MDS and data
  /// servers.
  public var minorversion: UInt32
  /// Whether the client tells servers that it follows referrals.
  var followsReferrals = false
  /// The certificates with which a ``PnfsClient`` uses RPC-with-TLS; nil for plain TCP.
  public var security: (any ConnectionSecurity)?
  /// Makes a ``SessionFactory`` use Kerberos instead of both credentials: the server's principal,
  /// the path of a credential cache, and the protection of calls.
  public var kerberos: (server: String, cache: String, service: RpcGssSvc)?

  /// - Parameters:
  ///   - name: the node's name, unique among a server's clients.
  ///   - verifier: a new value at every start, so that the server drops the previous state.
  ///   - uid: the user that opens and reads files. It is also used as the group ID.
  public init(name: String, verifier: UInt64, uid: UInt32 = 1000, minorversion: UInt32 = 2) {
    let machinename = Array(name.utf8.prefix(AuthsysParms.machinenameLimitBytes))
    owner = ClientOwner4(
      verifier: verifier, ownerid: Array("Linux NFSv4.\(minorversion) \(name)".utf8))
    machine = AuthsysParms(machinename: machinename, uid: 0, gid: 0).credential
    user = AuthsysParms(machinename: machinename, uid: uid, gid: uid).credential
    self.minorversion = minorversion
  }
}
