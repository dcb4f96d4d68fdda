import NFSv4
import ONCRPC
import Support

/// The user and the source address of a request.
public struct Caller: Hashable, Sendable {
  /// A peer that relays the requests of a client on its node.
  public struct RelayingPeer: Hashable, Sendable {
    public var member: MemberID
    /// The peer's source address.
    public var address: HostAddress
    /// The peer's address to which the client has connected, according to the peer.
    public var mounted: HostAddress

    public init(member: MemberID, address: HostAddress, mounted: HostAddress = .unknown) {
      self.member = member
      self.address = address
      self.mounted = mounted
    }
  }

  public var principal: RPCPrincipal
  /// The client's address.
  public var address: HostAddress
  /// Whether the request came from a source port below 1024, which only root can bind, or from a
  /// cluster member. Any other caller can forge an AUTH_SYS principal.
  public var isPrivileged: Bool
  /// The peer that relays the request. It can forge the other fields, so an export grants no more
  /// than it would to the peer's address.
  public var relay: RelayingPeer?
  /// The member whose certificate authenticated the connection; nil for an NFS client.
  public var member: MemberID?
  /// The protection of an NFS client's connection. It is nil for members and for the server's own
  /// lookups, to which an export's `xprtsec` does not apply.
  public var transport: TransportSecurity?
  /// Whether an export's `sec` option is ignored, as it is for the server's own lookups.
  public var ignoresFlavor = false
  /// At the MDS, the `CallProtection.contextNumber` of a Kerberos call; otherwise 0.
  public var contextNumber = 0

  /// How the request identifies its user.
  @inlinable public var flavor: SecurityFlavor { SecurityFlavor(principal) }

  /// Whether the flavor is krb5, krb5i or krb5p.
  @inlinable public var usesKerberos: Bool { flavor != .sys }

  /// Returns the anonymous caller for a lookup that the server makes itself, on behalf of a host.
  public static func server(for address: HostAddress, transport: TransportSecurity? = nil) -> Caller
  {
    Caller(principal: .none, address: address, isPrivileged: true, transport: transport)
      .withAnyFlavor
  }

  /// The same caller with `ignoresFlavor` set.
  public var withAnyFlavor: Caller {
    var caller = self
    caller.ignoresFlavor = true
    return caller
  }

  /// - Parameter isPrivileged: for a request from the network, derive it from the connection.
  public init(
    principal: RPCPrincipal, address: HostAddress, isPrivileged: Bool,
    member: MemberID? = nil, transport: TransportSecurity? = nil
  ) {
    self.principal = principal
    self.address = address
    self.isPrivileged = isPrivileged
    self.member = member
    self.transport = member == nil ? transport : nil
  }
}
