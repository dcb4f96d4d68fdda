import NIOCore
import XDR

/// The RPC protocol version. No other version is defined (RFC 5531 §9).
public let rpcVersion: UInt32 = 2

/// The reason why authentication failed (RFC 5531 §9).
public enum AuthStat: UInt32, Error, Sendable {
  case AUTH_OK = 0
  case AUTH_BADCRED = 1
  case AUTH_REJECTEDCRED = 2
  case AUTH_BADVERF = 3
  case AUTH_REJECTEDVERF = 4
  case AUTH_TOOWEAK = 5
  case AUTH_INVALIDRESP = 6
  case AUTH_FAILED = 7
  case RPCSEC_GSS_CREDPROBLEM = 13
  case RPCSEC_GSS_CTXPROBLEM = 14
}

/// Whether a message is a call or a reply (RFC 5531 §9).
public enum MsgType: UInt32, Sendable {
  case CALL = 0
  case REPLY = 1
}

/// An RPC call: its header, followed by the procedure's arguments.
///
///     struct call_body { unsigned int rpcvers; unsigned int prog; unsigned int vers;
///                        unsigned int proc; opaque_auth cred; opaque_auth verf; };
public struct RPCCall: Sendable {
  public var xid: UInt32
  public var rpcvers: UInt32
  public var prog: UInt32
  public var vers: UInt32
  public var proc: UInt32
  public var cred: OpaqueAuth
  public var verf: OpaqueAuth
  /// The undecoded arguments.
  public var arguments: ByteBuffer
  /// The status with which the call must be rejected because its credential or verifier is too
  /// long, or nil.
  public private(set) var authProblem: AuthStat?
  /// Set once an RPCSEC_GSS call has been verified and `arguments` has been unwrapped.
  public var protection: (any CallProtection)?
  /// The result of decoding `cred`, if ``RepeatedHeader`` has remembered it.
  fileprivate var knownPrincipal: RPCPrincipal?

  public init(
    xid: UInt32, prog: UInt32, vers: UInt32, proc: UInt32, cred: OpaqueAuth = .none,
    verf: OpaqueAuth = .none, arguments: ByteBuffer
  ) {
    self.xid = xid
    self.rpcvers = rpcVersion
    self.prog = prog
    self.vers = vers
    self.proc = proc
    self.cred = cred
    self.verf = verf
    self.arguments = arguments
  }

  /// Decodes the part of a call that follows the XID and message type. If the RPC version is
  /// unknown, everything after it becomes `arguments`.
  init(xid: UInt32, from decoder: inout XDRDecoder) throws(XDRError) {
    self.xid = xid
    rpcvers = try decoder.uint32()
    guard rpcvers == rpcVersion else {
      prog = 0
      vers = 0
      proc = 0
      cred = .none
      verf = .none
      arguments = decoder.remainder
      return
    }
    prog = try decoder.uint32()
    vers = try decoder.uint32()
    proc = try decoder.uint32()
    let cred = try OpaqueAuth.lenient(from: &decoder)
    let verf = try OpaqueAuth.lenient(from: &decoder)
    self.cred = cred ?? .none
    self.verf = verf ?? .none
    arguments = decoder.remainder
    if cred == nil {
      authProblem = .AUTH_BADCRED
    } else if verf == nil {
      authProblem = .AUTH_BADVERF
    }
  }

  /// Returns the user of the call.
  /// - Throws: the status with which the call is rejected.
  public func principal() throws(AuthStat) -> RPCPrincipal {
    if let protection { return .kerberos(protection.principal) }
    if let knownPrincipal { return knownPrincipal }
    return try RPCPrincipal(cred)
  }

  /// The part of the header that an RPCSEC_GSS verifier signs (RFC 2203 §5.3.1).
  public var signedHeader: ByteBuffer {
    var encoder = XDREncoder(capacity: 64)
    encodeUpToVerifier(to: &encoder)
    return encoder.finishContiguous()
  }

  /// Encodes the header and the arguments.
  public func encode(to encoder: inout XDREncoder) {
    encodeUpToVerifier(to: &encoder)
    verf.encode(to: &encoder)
    encoder.encoded(arguments)
  }

  private func encodeUpToVerifier(to encoder: inout XDREncoder) {
    encoder.uint32(xid)
    encoder.uint32(MsgType.CALL.rawValue)
    encoder.uint32(rpcvers)
    encoder.uint32(prog)
    encoder.uint32(vers)
    encoder.uint32(proc)
    cred.encode(to: &encoder)
  }
}

/// Remembers the header of a connection's last AUTH_SYS or AUTH_NONE call. Most calls repeat all of
/// it but the XID, and then need no decoding.
public final class RepeatedHeader {
  /// What follows the XID, up to the arguments.
  private var bytes = ByteBuffer()
  private var call = RPCCall(xid: 0, prog: 0, vers: 0, proc: 0, arguments: ByteBuffer())

  public init() {}

  /// Returns the call in a record; nil unless it has the remembered header.
  @inline(__always) public func call(in record: ByteBuffer) -> RPCCall? {
    var decoder = XDRDecoder(record)
    guard bytes.readableBytes > 0, let xid = try? decoder.uint32(), decoder.skip(ifNext: bytes)
    else { return nil }
    var repeated = call
    repeated.xid = xid
    repeated.arguments = decoder.remainder
    return repeated
  }

  /// Remembers the header of a call that was decoded from a record, if its credential is valid.
  public func remember(_ decoded: RPCCall, in record: ByteBuffer) {
    guard let principal = try? RPCPrincipal(decoded.cred) else { return }
    // A slice would keep NIO from using its receive buffer again.
    let header = ByteBuffer(
      bytes: record.readableBytesView.dropLast(decoded.arguments.readableBytes))
    guard case .call(let copy)? = try? RPCMessage(record: header) else { return }
    call = copy
    call.knownPrincipal = principal
    bytes = header
    bytes.moveReaderIndex(forwardBy: 4)
  }
}

/// The status of a reply, without the procedure's results (RFC 5531 §9).
public enum RPCReplyStatus: Equatable, Sendable {
  /// MSG_ACCEPTED and SUCCESS: results follow.
  case success
  /// MSG_ACCEPTED, PROG_UNAVAIL.
  case progUnavail
  /// MSG_ACCEPTED, PROG_MISMATCH: the lowest and highest version served.
  case progMismatch(low: UInt32, high: UInt32)
  /// MSG_ACCEPTED, PROC_UNAVAIL.
  case procUnavail
  /// MSG_ACCEPTED, GARBAGE_ARGS.
  case garbageArgs
  /// MSG_ACCEPTED, SYSTEM_ERR.
  case systemErr
  /// MSG_DENIED, RPC_MISMATCH.
  case rpcMismatch(low: UInt32, high: UInt32)
  /// MSG_DENIED, AUTH_ERROR.
  case authError(AuthStat)

  /// Encodes a reply header. For `success`, the caller appends the results.
  /// - Parameter verifier: nil for AUTH_NONE.
  public func encode(xid: UInt32, verifier: OpaqueAuth? = nil, to encoder: inout XDREncoder) {
    let verifierBytes = XDRFields.paddedBytes(verifier?.body.readableBytes ?? 0)
    encoder.fields(limitBytes: Self.headerLimitBytes + verifierBytes) {
      encode(xid: xid, verifier: verifier, to: &$0)
    }
  }

  /// The maximum size of a reply header without the body of its verifier.
  public static var headerLimitBytes: Int { 32 }

  /// Encodes a reply header. For `success`, the caller appends the results.
  /// - Parameter verifier: nil for AUTH_NONE.
  public func encode(xid: UInt32, verifier: OpaqueAuth?, to fields: inout XDRFields) {
    func accept(_ acceptStat: UInt32, _ fields: inout XDRFields) {
      fields.uint32(0)
      fields.uint32(verifier?.flavor ?? AuthFlavor.none)
      if let verifier { fields.opaque(verifier.body) } else { fields.uint32(0) }
      fields.uint32(acceptStat)
    }
    fields.uint32(xid)
    fields.uint32(MsgType.REPLY.rawValue)
    switch self {
    case .rpcMismatch(let low, let high):
      for word in [1, 0, low, high] { fields.uint32(word) }
    case .authError(let stat):
      for word in [1, 1, stat.rawValue] { fields.uint32(word) }
    case .success: accept(0, &fields)
    case .progUnavail: accept(1, &fields)
    case .progMismatch(let low, let high):
      accept(2, &fields)
      fields.uint32(low)
      fields.uint32(high)
    case .procUnavail: accept(3, &fields)
    case .garbageArgs: accept(4, &fields)
    case .systemErr: accept(5, &fields)
    }
  }
}

/// An RPC reply: its status and, for `success`, the undecoded results.
public struct RPCReply: Sendable {
  public var xid: UInt32
  public var status: RPCReplyStatus
  public var results: ByteBuffer

  /// Decodes the part of a reply that follows the XID and message type.
  init(xid: UInt32, from decoder: inout XDRDecoder) throws(XDRError) {
    self.xid = xid
    status = try RPCReplyStatus(from: &decoder)
    results = decoder.remainder
  }
}

extension RPCReplyStatus {
  init(from decoder: inout XDRDecoder) throws(XDRError) {
    switch try decoder.uint32() {
    case 0:
      _ = try OpaqueAuth(from: &decoder)
      self = try Self.accepted(from: &decoder)
    case 1: self = try Self.denied(from: &decoder)
    case let other: throw .badEnumeration(type: "reply_stat", value: other)
    }
  }

  private static func accepted(from decoder: inout XDRDecoder) throws(XDRError) -> Self {
    switch try decoder.uint32() {
    case 0: return .success
    case 1: return .progUnavail
    case 2: return .progMismatch(low: try decoder.uint32(), high: try decoder.uint32())
    case 3: return .procUnavail
    case 4: return .garbageArgs
    case 5: return .systemErr
    case let other: throw .badEnumeration(type: "accept_stat", value: other)
    }
  }

  private static func denied(from decoder: inout XDRDecoder) throws(XDRError) -> Self {
    switch try decoder.uint32() {
    case 0: return .rpcMismatch(low: try decoder.uint32(), high: try decoder.uint32())
    case 1:
      let value = try decoder.uint32()
      guard let stat = AuthStat(rawValue: value) else {
        throw .badEnumeration(type: "auth_stat", value: value)
      }
      return .authError(stat)
    case let other: throw .badEnumeration(type: "reject_stat", value: other)
    }
  }
}

/// The message in one record. On a connection with a backchannel, calls and replies travel in both
/// directions.
public enum RPCMessage: Sendable {
  case call(RPCCall)
  case reply(RPCReply)

  /// Decodes a record.
  /// - Throws: `XDRError` if the record is not an RPC message. The connection must then be closed,
  ///   because the XID cannot be trusted.
  public init(record: ByteBuffer) throws(XDRError) {
    var decoder = XDRDecoder(record)
    let xid = try decoder.uint32()
    switch try decoder.uint32() {
    case MsgType.CALL.rawValue: self = .call(try RPCCall(xid: xid, from: &decoder))
    case MsgType.REPLY.rawValue: self = .reply(try RPCReply(xid: xid, from: &decoder))
    case let other: throw .badEnumeration(type: "msg_type", value: other)
    }
  }
}
