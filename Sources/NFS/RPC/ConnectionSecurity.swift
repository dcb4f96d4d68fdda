import NIOCore
import NIOSSL
import ONCRPC
import Support

/// Supplies the certificates of a node's TLS connections and decides whom they authenticate.
///
/// The synchronous methods are called on event loops and must not block.
public protocol ConnectionSecurity: Sendable {
  /// Returns the TLS configuration for one new connection, or nil if this node has none for `use`.
  ///
  /// Its `certificateVerification` is `noHostnameVerification` if the remote end must present a
  /// certificate, or else `optionalVerification`. ``verify(_:for:)`` replaces the library's checks.
  func context(for use: TLSUse) -> NIOSSLContext?

  /// Checks the certificates that the remote end presented. It is not called if there are none.
  /// - Parameter chain: the leaf first.
  /// - Returns: the member that the leaf names, or nil for a valid certificate of a non-member.
  /// - Throws: the reason for closing the connection.
  func verify(
    _ chain: [NIOSSLCertificate], for use: TLSUse
  ) async throws(HandshakeFailure) -> MemberIdentity?

  /// Called when a handshake has succeeded, before the connection's service learns of it. A
  /// connection that is closed here handles no call.
  func established(_ connection: RPCConnection)

  /// Called once for each connection that is closed because its handshake failed.
  func handshakeFailed(_ failure: HandshakeFailure, for use: TLSUse, remote: SocketAddress?)
}

/// The ways in which TLS is started on a connection.
public enum TLSUse: Hashable, Sendable {
  /// An NFS client sent the AUTH_TLS probe (RFC 9289 §4.1). It is never treated as a member.
  case acceptClient
  /// An accepted connection began with a TLS handshake, as those of members and joining nodes do.
  case acceptMember
  /// This node connects to a member.
  case callMember
  /// This process connects as an NFS client and sends the AUTH_TLS probe.
  case callServer
}

/// The reason why a TLS handshake failed.
public struct HandshakeFailure: Error, Hashable, Sendable, CustomStringConvertible {
  /// The kind of failure. The raw values are metric labels.
  public enum Cause: String, CaseIterable, Sendable {
    /// The remote certificate has expired or is not valid yet.
    case expired
    /// The remote certificate does not come from a trusted CA, or is not meant for this use.
    case foreign
    /// The remote node has been revoked.
    case revoked
    /// The handshake did not finish in time.
    case stalled
    /// One end has no certificate to offer.
    case unavailable
    /// The remote end aborted the handshake or does not speak TLS 1.3.
    case protocolError = "protocol"
  }

  public var cause: Cause
  /// A sentence fragment for the log, such as "the certificate of node7 expired on 2027-01-31".
  public var description: String

  public init(_ cause: Cause, _ description: String) {
    self.cause = cause
    self.description = description
  }
}

/// What the transport has verified about the remote end of a connection.
public struct ConnectionIdentity: Hashable, Sendable {
  /// Whether the remote port is below 1024, so that a privileged process owns it.
  public var hasReservedPort: Bool
  public var transport: TransportSecurity
  /// The member that authenticated with its certificate; nil for every other caller.
  public var member: MemberIdentity?

  init(of channel: any Channel, transport: TransportSecurity, member: MemberIdentity? = nil) {
    hasReservedPort = channel.remoteAddress?.port.map { $0 < reservedPortLimit } ?? false
    self.transport = transport
    self.member = member
  }
}
