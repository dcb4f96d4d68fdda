import Support
import XDR

/// Makes the rest of a COMPOUND run as if a client on the peer's node had sent it. A peer uses it
/// to forward the calls that it cannot serve itself. The RPC credential identifies the user.
///
/// It fails with NFS4ERR_PERM if the connection has not proved the cluster key, and with
/// NFS4ERR_ACCESS if the address is not on the peer's node.
public enum PROXY_AS: NfsOperation {
  public typealias Arguments = PROXY_AS4args
  public typealias Resok = Void4
  public static let opnum = NfsOpnum4.OP_PROXY_AS
}

///     struct PROXY_AS4args { opaque paa_address<16>; bool paa_privileged; };
///     struct PROXY_AS4res  { nfsstat4 par_status; };
public struct PROXY_AS4args: XDRCodable, Hashable, Sendable {
  /// The client's IP address. It is empty for a client on the peer's own host, and the MDS then
  /// uses the peer's source address.
  public var address: HostAddress
  /// Whether the client's call came from a source port below 1024.
  public var isPrivileged: Bool

  public init(address: HostAddress, isPrivileged: Bool) {
    self.address = address
    self.isPrivileged = isPrivileged
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    address = HostAddress(try decoder.bytes(limit: 16))
    isPrivileged = try decoder.bool()
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(address.bytes)
    encoder.bool(isPrivileged)
  }
}
