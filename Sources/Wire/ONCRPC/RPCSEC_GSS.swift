import NIOCore
import XDR

/// The protection level of RPCSEC_GSS (RFC 2203 §5.3.1).
///
///     enum rpc_gss_svc_t {
///         RPC_GSS_SVC_NONE = 1, RPC_GSS_SVC_INTEGRITY = 2, RPC_GSS_SVC_PRIVACY = 3
///     };
public enum RpcGssSvc: UInt32, XDREnumeration, Sendable {
  case RPC_GSS_SVC_NONE = 1
  case RPC_GSS_SVC_INTEGRITY = 2
  case RPC_GSS_SVC_PRIVACY = 3

  public static var xdrName: StaticString { "rpc_gss_svc_t" }
}

/// The body of an RPCSEC_GSS credential of version 1 (RFC 2203 §5).
///
///     struct rpc_gss_cred_vers_1_t {
///         rpc_gss_proc_t gss_proc; unsigned int seq_num; rpc_gss_service_t service;
///         opaque handle<>;
///     };
public struct RpcGssCred: XDRCodable, Hashable, Sendable {
  /// Whether a call carries data or manages a context.
  public enum Procedure: UInt32, Sendable {
    case RPCSEC_GSS_DATA, RPCSEC_GSS_INIT, RPCSEC_GSS_CONTINUE_INIT, RPCSEC_GSS_DESTROY
  }

  /// Sequence numbers must be below this value.
  public static let MAXSEQ: UInt32 = 0x8000_0000

  public var procedure: Procedure
  public var sequence: UInt32
  /// The raw value of an ``RpcGssSvc``. It is undefined while a context is being created.
  public var service: UInt32
  public var handle: ByteBuffer

  public init(_ procedure: Procedure, sequence: UInt32, service: RpcGssSvc, handle: ByteBuffer) {
    self.procedure = procedure
    self.sequence = sequence
    self.service = service.rawValue
    self.handle = handle
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    let (version, number) = try decoder.uint32s()
    guard version == 1 else { throw .badEnumeration(type: "rpc_gss_cred_t", value: version) }
    guard let procedure = Procedure(rawValue: number) else {
      throw .badEnumeration(type: "rpc_gss_proc_t", value: number)
    }
    self.procedure = procedure
    (sequence, service) = try decoder.uint32s()
    handle = try decoder.opaque(limit: OpaqueAuth.bodyLimitBytes)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint32s(1, procedure.rawValue)
    encoder.uint32s(sequence, service)
    encoder.opaque(handle)
  }
}

/// The arguments of a call that creates a context (RFC 2203 §5.2.1).
///
///     struct rpc_gss_init_arg { opaque gss_token<>; };
public struct RpcGssInitArg: XDRCodable, Hashable, Sendable {
  /// Twice the largest `MaxTokenSize` of Active Directory, whose tickets list all groups of a user.
  public static let tokenLimitBytes = 128 << 10

  public var token: ByteBuffer

  public init(token: ByteBuffer) { self.token = token }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    token = try decoder.opaque(limit: Self.tokenLimitBytes)
  }

  public func encode(to encoder: inout XDREncoder) { encoder.opaque(token) }
}

/// The results of a call that creates a context (RFC 2203 §5.2.3.1).
///
///     struct rpc_gss_init_res {
///         opaque handle<>; unsigned int gss_major; unsigned int gss_minor;
///         unsigned int seq_window; opaque gss_token<>;
///     };
public struct RpcGssInitRes: XDRCodable, Hashable, Sendable {
  public var handle = ByteBuffer()
  public var major: UInt32 = 0
  public var minor: UInt32 = 0
  public var window: UInt32 = 0
  public var token = ByteBuffer()

  /// Creates the results of a success.
  public init(handle: ByteBuffer, window: UInt32, token: ByteBuffer) {
    self.handle = handle
    self.window = window
    self.token = token
  }

  /// Creates the results of a failure.
  public init(major: UInt32, minor: UInt32) {
    self.major = major
    self.minor = minor
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    handle = try decoder.opaque(limit: OpaqueAuth.bodyLimitBytes)
    (major, minor) = try decoder.uint32s()
    window = try decoder.uint32()
    token = try decoder.opaque(limit: RpcGssInitArg.tokenLimitBytes)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(handle)
    encoder.uint32s(major, minor)
    encoder.uint32(window)
    encoder.opaque(token)
  }
}

/// A user whom Kerberos has authenticated, and the protection of that user's call. The XDR form
/// is p2pnfs's own, for PROXY_OPEN.
///
///     struct krb_principal { rpc_gss_svc_t service; opaque name<384>; };
public struct KerberosPrincipal: XDRCodable, Hashable, Sendable, CustomStringConvertible {
  /// The longest name that fits in a credential of PROXY_OPEN.
  public static let nameLimitBytes = 384

  /// For example `alice@EXAMPLE.ORG`. Unlike strings, bytes are compared exactly.
  public var name: [UInt8]
  public var service: RpcGssSvc

  public init(name: [UInt8], service: RpcGssSvc) {
    self.name = name
    self.service = service
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    service = try RpcGssSvc(from: &decoder)
    name = try decoder.bytes(limit: Self.nameLimitBytes)
  }

  public func encode(to encoder: inout XDREncoder) {
    service.encode(to: &encoder)
    encoder.opaque(name)
  }

  public var description: String { String(decoding: name, as: UTF8.self) }
}

/// Accompanies a call that RPCSEC_GSS has verified, and protects its reply.
///
/// It is part of the call and is not looked up by XID. An attacker could otherwise inject a call
/// with the same XID, and have the genuine reply sent without protection.
public protocol CallProtection: AnyObject, Sendable {
  var principal: KerberosPrincipal { get }
  /// The serial number of the security context. A later context has a higher one.
  var contextNumber: Int { get }

  /// Returns the verifier and the signed or encrypted results of the reply; nil if that fails.
  func protect(_ results: [ByteBuffer]) -> (verifier: OpaqueAuth, results: [ByteBuffer])?
}

extension OpaqueAuth {
  /// Returns a credential or verifier of the flavor RPCSEC_GSS.
  public static func gss(_ body: ByteBuffer) -> OpaqueAuth {
    OpaqueAuth(flavor: AuthFlavor.rpcsecGss, body: body)
  }
}
