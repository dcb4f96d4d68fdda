import Glibc
import NIOCore
import NIOPosix
import RPC

/// Why a TCP connection to a member could not be used.
public enum ConnectionFault: String, CaseIterable, Codable, Error, Sendable {
  case refused
  case timedOut = "timed_out"
  /// No route, an unknown name, or a firewall that rejects the connection.
  case unreachable
  /// The connection was established, but a call got no reply.
  case stalled
  /// A small call got a reply and a large one did not, as on a path with an MTU black hole.
  case largePacketsDropped = "large_packets_dropped"
  /// The other side has a different cluster key, or does not admit this caller.
  case wrongKey = "wrong_key"
  /// A certificate is missing, expired, revoked or from another CA.
  case untrusted
  /// The remote certificate belongs to a different member than the caller expected.
  case wrongMember = "wrong_member"
  /// The other side closed the connection or does not speak the protocol between members.
  case notMember = "not_member"

  /// Classifies an error of connecting, of the handshake or of a call.
  public init(_ error: any Error) {
    switch error {
    case let fault as ConnectionFault: self = fault
    case let error as NIOConnectionError:
      self = error.connectionErrors.first.map { Self($0.error) } ?? .unreachable
    case let error as IOError where error.errnoCode == ECONNREFUSED: self = .refused
    case let error as IOError where error.errnoCode == ETIMEDOUT: self = .timedOut
    case ChannelError.connectTimeout: self = .timedOut
    case RPCCallError.timedOut: self = .stalled
    case RPCCallError.refused(.authError): self = .wrongKey
    case let failure as HandshakeFailure:
      switch failure.cause {
      case .stalled: self = .stalled
      case .protocolError: self = .notMember
      case .expired, .foreign, .revoked, .unavailable: self = .untrusted
      }
    case is RPCCallError: self = .notMember
    default: self = .unreachable
    }
  }

  /// A short explanation for operators.
  public var text: String {
    switch self {
    case .refused: "connection refused"
    case .timedOut: "connection timed out"
    case .unreachable: "host unreachable or unknown"
    case .stalled: "connected, but no reply"
    case .largePacketsDropped: "small packets pass, but large ones are dropped (MTU black hole)"
    case .wrongKey: "the cluster keys differ"
    case .untrusted: "a certificate is missing, expired, revoked or from another CA"
    case .wrongMember: "a different member listens there"
    case .notMember: "it refuses this node's certificate or is not a p2pnfs member of this version"
    }
  }
}
