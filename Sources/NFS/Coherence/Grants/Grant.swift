import ClusterWire
import NFSv4
import NIOCore
import ONCRPC
import Support

/// Identifies the reader and the file of a READ. The MDS authorizes each key separately.
package struct GrantKey: Hashable, Sendable {
  /// The client's ID at this data server, which is unique per owner and verifier.
  package var client: Clientid4
  /// The stateid of the READ without its seqid, which stock clients set to 0.
  package var stateid: StateidOther
  /// The filehandle as the client presents it. A filehandle from a layout starts with a routing
  /// cookie.
  package var handle: NfsFh4
  /// The cookie of the peer's registration, if the client has mounted the peer and so presents the
  /// MDS's filehandle; nil if it has a layout.
  package var mountCookie: UInt64?
  /// The user who reads.
  package var principal: RPCPrincipal
  /// See `Caller.isPrivileged`. Part of the key, so that a grant obtained from a reserved port
  /// never serves a connection from another port.
  package var isPrivileged: Bool
  /// The reader's address, which selects its entry in the export's list of clients.
  package var address = HostAddress.unknown

  package init(
    client: Clientid4, stateid: StateidOther, handle: NfsFh4, principal: RPCPrincipal,
    isPrivileged: Bool
  ) {
    self.client = client
    self.stateid = stateid
    self.handle = handle
    self.principal = principal
    self.isPrivileged = isPrivileged
  }

  /// The registration and the file, as `PROXY_OPEN4args.fh` encodes them.
  package var routedHandle: NfsFh4 {
    guard let mountCookie else { return handle }
    var bytes = ByteBuffer(integer: mountCookie)
    bytes.writeImmutableBuffer(handle.bytes)
    return NfsFh4(bytes)
  }
}

/// The permission to serve a client's READs, which the MDS gives in reply to PROXY_OPEN.
package struct Grant: Sendable {
  /// Unique within the process. Distinguishes a grant from a later one with the same key.
  package let id: UInt64
  package let file: BlockFile
  /// The client's ID at the MDS.
  package let clientid: Clientid4
  /// Identifies the grant in CB_PROXY_REVOKE.
  package let proxyStateid: StateidOther
  /// When the grant must be requested again, on the process's monotonic clock.
  package var expires: Instant

  package init(
    id: UInt64, file: BlockFile, clientid: Clientid4, proxyStateid: StateidOther,
    expires: Instant
  ) {
    self.id = id
    self.file = file
    self.clientid = clientid
    self.proxyStateid = proxyStateid
    self.expires = expires
  }
}
