import NIOCore
import ONCRPC
import XDR

/// Asks the MDS whether a data server may serve a client's READ. A peer sends it after SEQUENCE. It
/// needs no current filehandle, because the file is an argument.
///
/// The MDS checks that:
/// - the data server is registered and has a backchannel;
/// - the filehandle carries this MDS's cookie;
/// - the stateid is that client's open or delegation of that file, and allows reading;
/// - a Kerberos principal has used the file at the MDS itself, from that client;
/// - the principal may read the file, and peers may serve it; and
/// - the client holds a layout for the file.
///
/// The grant lasts until CB_PROXY_REVOKE, the end of its lease, or the loss of the data server's
/// delegation or its own state.
///
/// The data server replies to the client's READ as follows.
/// - `NFS4_OK`: returns the data.
/// - `NFS4ERR_ACCESS`, `NFS4ERR_STALE`, `NFS4ERR_BADHANDLE`: returns the same error.
/// - `NFS4ERR_PERM` (the MDS does not know this data server, or not on this connection): returns
///   `NFS4ERR_PNFS_NO_LAYOUT` and registers again.
/// - Any other status: returns `NFS4ERR_PNFS_NO_LAYOUT`, which makes a Linux client resend the READ
///   to the MDS. `NFS4ERR_DELAY` or `NFS4ERR_GRACE` would make it sleep for 15 seconds.
public enum PROXY_OPEN: NfsOperation {
  public typealias Arguments = PROXY_OPEN4args
  public typealias Resok = PROXY_OPEN4resok
  public static let opnum = NfsOpnum4.OP_PROXY_OPEN
}

///     struct PROXY_OPEN4args {
///         nfs_fh4       poa_fh;         /* as the client presented it, routing cookie included */
///         stateid4      poa_stateid;    /* of the client's READ (a stock client's has seqid 0) */
///         uint32_t      poa_access;     /* OPEN4_SHARE_ACCESS_READ */
///         client_owner4 poa_client;     /* of the client's EXCHANGE_ID at the data server */
///         opaque        poa_cred<400>;  /* the READ's credential: flavor and body */
///         netaddr4      poa_from;       /* the client's address and port, for the export's
///                                          `clients` and `secure` options */
///     };
public struct PROXY_OPEN4args: XDRCodable, Hashable, Sendable {
  public var fh: NfsFh4
  public var stateid: Stateid4
  public var access: UInt32
  public var client: ClientOwner4
  /// An encoded `OpaqueAuth`: at most 400 bytes, of which AUTH_SYS needs 348. For RPCSEC_GSS, the
  /// body is a `KerberosPrincipal`.
  public var cred: ByteBuffer
  public var from: Netaddr4

  public init(
    fh: NfsFh4, stateid: Stateid4, access: UInt32, client: ClientOwner4, cred: ByteBuffer,
    from: Netaddr4
  ) {
    self.fh = fh
    self.stateid = stateid
    self.access = access
    self.client = client
    self.cred = cred
    self.from = from
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    fh = try NfsFh4(from: &decoder)
    stateid = try Stateid4(from: &decoder)
    access = try decoder.uint32()
    client = try ClientOwner4(from: &decoder)
    cred = try decoder.opaque(limit: OpaqueAuth.bodyLimitBytes)
    from = try Netaddr4(from: &decoder)
  }

  public func encode(to encoder: inout XDREncoder) {
    fh.encode(to: &encoder)
    stateid.encode(to: &encoder)
    encoder.uint32(access)
    client.encode(to: &encoder)
    encoder.opaque(cred)
    from.encode(to: &encoder)
  }
}

extension PROXY_OPEN4args {
  /// Decodes the credential in `cred`.
  /// - Throws: `XDRError` unless `cred` contains exactly one credential.
  public func credential() throws(XDRError) -> OpaqueAuth { try OpaqueAuth(xdr: cred) }
}

///     struct PROXY_OPEN4resok {
///         nfs_fh4   por_fh;             /* the MDS's filehandle, used as the cache key */
///         clientid4 por_clientid;       /* the client's ID at the MDS, for CB_PROXY_REVOKE */
///         stateid4  por_proxy_stateid;  /* identifies the grant, for CB_PROXY_REVOKE */
///         changeid4 por_change;         /* the version that the grant covers */
///         uint64_t  por_size;           /* the size of that version in bytes */
///         uint32_t  por_lease;          /* the lifetime of the grant in seconds */
///         stateid4  por_delegation;     /* the data server's read delegation */
///     };
///     union PROXY_OPEN4res switch (nfsstat4 por_status) {
///         case NFS4_OK: PROXY_OPEN4resok por_resok4; default: void;
///     };
public struct PROXY_OPEN4resok: XDRCodable, Hashable, Sendable {
  public var fh: NfsFh4
  public var clientid: Clientid4
  public var proxyStateid: Stateid4
  public var change: Changeid4
  public var size: UInt64
  public var lease: UInt32
  public var delegation: Stateid4

  public init(
    fh: NfsFh4, clientid: Clientid4, proxyStateid: Stateid4, change: Changeid4, size: UInt64,
    lease: UInt32, delegation: Stateid4
  ) {
    self.fh = fh
    self.clientid = clientid
    self.proxyStateid = proxyStateid
    self.change = change
    self.size = size
    self.lease = lease
    self.delegation = delegation
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    fh = try NfsFh4(from: &decoder)
    clientid = try decoder.uint64()
    proxyStateid = try Stateid4(from: &decoder)
    change = try decoder.uint64()
    size = try decoder.uint64()
    lease = try decoder.uint32()
    delegation = try Stateid4(from: &decoder)
  }

  public func encode(to encoder: inout XDREncoder) {
    fh.encode(to: &encoder)
    encoder.uint64(clientid)
    proxyStateid.encode(to: &encoder)
    encoder.uint64(change)
    encoder.uint64(size)
    encoder.uint32(lease)
    delegation.encode(to: &encoder)
  }
}
