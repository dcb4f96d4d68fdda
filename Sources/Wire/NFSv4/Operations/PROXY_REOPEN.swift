import XDR

/// Repeats at the MDS an open for reading that a peer has answered by itself. The peer sends it in
/// its client's session before it relays a call that needs the open, such as LOCK. The current
/// filehandle is the file, and the RPC credential is that of the user who opened it.
///
/// Unlike OPEN, it succeeds if the file has lost its name or its permissions in the meantime. It
/// fails with NFS4ERR_PERM on a connection that does not relay a client's calls.
public enum PROXY_REOPEN: NfsOperation {
  public typealias Arguments = PROXY_REOPEN4args
  /// The stateid of the owner's open, which now includes read access.
  public typealias Resok = Stateid4
  public static let opnum = NfsOpnum4.OP_PROXY_REOPEN
}

///     struct PROXY_REOPEN4args { opaque pra_owner<NFS4_OPAQUE_LIMIT>; };
public struct PROXY_REOPEN4args: XDRCodable, Hashable, Sendable {
  /// The open-owner of the client's OPEN.
  public var owner: [UInt8]

  public init(owner: [UInt8]) { self.owner = owner }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    owner = try decoder.bytes(limit: NFS4.OPAQUE_LIMIT)
  }

  public func encode(to encoder: inout XDREncoder) { encoder.opaque(owner) }
}
