import Support
import XDR

/// Makes the rest of a COMPOUND run as if a client on the peer's node had sent it. A peer uses it
/// to forward the calls that it cannot serve itself. The RPC credential identifies the user.
///
/// It fails with NFS4ERR_PERM if the connection is not that of a member, and with
/// NFS4ERR_ACCESS if the address is not on the peer's node.
public enum PROXY_AS: NfsOperation {
  public typealias Arguments = PROXY_AS4args
  public typealias Resok = Void4
  public static let opnum = NfsOpnum4.OP_PROXY_AS
}

///     enum xprtsec4 { XPRTSEC4_MEMBER = 0, XPRTSEC4_NONE, XPRTSEC4_TLS, XPRTSEC4_MTLS };
///     struct PROXY_AS4args { opaque paa_address<16>; bool paa_privileged; xprtsec4 paa_xprtsec; };
///     struct PROXY_AS4res  { nfsstat4 par_status; };
public struct PROXY_AS4args: XDRCodable, Hashable, Sendable {
  /// The client's IP address. It is empty for a client on the peer's own host, and the MDS then
  /// uses the peer's source address.
  public var address: HostAddress
  /// Whether the client's call came from a source port below 1024.
  public var isPrivileged: Bool
  /// The protection of the client's connection to the peer; nil for a member's own call.
  public var transport: TransportSecurity?

  /// The values of `xprtsec4`, by number.
  private static let transports: [TransportSecurity?] = [nil, .plain, .tls, .mtls]

  public init(address: HostAddress, isPrivileged: Bool, transport: TransportSecurity? = nil) {
    self.address = address
    self.isPrivileged = isPrivileged
    self.transport = transport
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    address = HostAddress(try decoder.bytes(limit: 16))
    isPrivileged = try decoder.bool()
    let number = try decoder.uint32()
    guard number < Self.transports.count else {
      throw .badEnumeration(type: "xprtsec4", value: number)
    }
    transport = Self.transports[Int(number)]
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(address.bytes)
    encoder.bool(isPrivileged)
    encoder.uint32(UInt32(Self.transports.firstIndex(of: transport) ?? 0))
  }
}
