import Support
import ONCRPC

/// The user and the source address of a request.
public struct Caller: Hashable, Sendable {
  public var principal: RPCPrincipal
  /// The client's address.
  public var address: HostAddress
  /// Whether the request came from a source port below 1024, which only root can bind, or over a
  /// connection that has itself proved the cluster key. Any other caller can forge its principal.
  public var isPrivileged: Bool
  /// Whether the request comes from an unreserved port but uses a session that was created from a
  /// reserved port at the same address. Linux does this for a mount that has migrated from a peer.
  /// Such a caller may use only exports with `serve.metadata`, even if they are `secure`.
  public var isMigrated = false

  /// - Parameter isPrivileged: the default is for the server's own lookups. For a request from the
  ///   network it must be derived from the connection that carried the request.
  public init(principal: RPCPrincipal, address: HostAddress, isPrivileged: Bool = true) {
    self.principal = principal
    self.address = address
    self.isPrivileged = isPrivileged
  }
}
