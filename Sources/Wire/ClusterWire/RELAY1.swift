import Support
import XDR

/// Turns a peer's connection to the MDS into the connection of an NFS client on the peer's node.
/// From then on, the MDS treats NFS calls on it as that client's, and sends its callbacks there.
///
/// The result is an `nfsstat4`: NFS4ERR_ACCESS if the address is not on the peer's node, and
/// NFS4ERR_INVAL if it is malformed or the connection is already in use as a relay.
///
///     enum xprtsec1 { XPRTSEC1_NONE = 0, XPRTSEC1_TLS = 1, XPRTSEC1_MTLS = 2 };
///     struct RELAY1args {
///         opaque address<16>; bool privileged; xprtsec1 xprtsec; bool query; opaque mounted<16>;
///     };
public struct RELAY1args: XDRCodable, Hashable, Sendable {
  /// The lease time that the MDS reports to relayed clients, in seconds. An idle client calls its
  /// peer after two thirds of it, and so notices a restart of the peer or the MDS. The client's
  /// state still lasts for the MDS's own lease time.
  public static let leaseSeconds: UInt32 = 6

  /// The client's IP address. It is empty for a client on the peer's own host, and the MDS then
  /// uses the peer's source address.
  public var address: HostAddress
  /// Whether the client has connected from a port below 1024.
  public var isPrivileged: Bool
  /// The protection of the client's connection to the peer.
  public var transport: TransportSecurity
  /// Whether to check the address only, and leave the connection as it is.
  public var isQuery: Bool
  /// The peer's IP address to which the client has connected; empty in a query.
  public var mounted: HostAddress

  public init(
    address: HostAddress, isPrivileged: Bool = false, transport: TransportSecurity = .plain,
    isQuery: Bool = false, mounted: HostAddress = .unknown
  ) {
    (self.address, self.isPrivileged) = (address, isPrivileged)
    (self.transport, self.isQuery, self.mounted) = (transport, isQuery, mounted)
  }

  /// The values of `xprtsec1`, by number.
  private static let transports: [TransportSecurity] = [.plain, .tls, .mtls]

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    address = HostAddress(try decoder.bytes(limit: 16))
    isPrivileged = try decoder.bool()
    let number = try decoder.uint32()
    guard number < Self.transports.count else {
      throw .badEnumeration(type: "xprtsec1", value: number)
    }
    transport = Self.transports[Int(number)]
    isQuery = try decoder.bool()
    mounted = HostAddress(try decoder.bytes(limit: 16))
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(address.bytes)
    encoder.bool(isPrivileged)
    encoder.uint32(UInt32(Self.transports.firstIndex(of: transport) ?? 0))
    encoder.bool(isQuery)
    encoder.opaque(mounted.bytes)
  }
}
