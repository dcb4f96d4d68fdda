import NIOCore
import XDR

/// The operation numbers of either the fore channel or the backchannel.
public protocol CompoundOpnum: RawRepresentable, Equatable, Sendable where RawValue == UInt32 {
  /// The number that a result carries when the receiver did not recognize the operation.
  static var illegal: Self { get }
}

extension NfsOpnum4: CompoundOpnum {
  public static var illegal: NfsOpnum4 { .OP_ILLEGAL }
}

extension NfsCbOpnum4: CompoundOpnum {
  public static var illegal: NfsCbOpnum4 { .OP_CB_ILLEGAL }
}

/// The header that precedes the operations of a COMPOUND (RFC 8881 §16.2).
///
///     struct COMPOUND4args { utf8str_cs tag; uint32_t minorversion; nfs_argop4 argarray<>; };
///
/// Decoding stops before the first operation. Each operation begins with its number, and its
/// handler decodes the rest.
public struct CompoundArguments: XDRCodable, Hashable, Sendable {
  /// The tag to echo in the reply: a slice of the request, at most `NFS4.tagLimitBytes` long.
  public var tag: ByteBuffer
  public var minorversion: UInt32
  /// The number of operations, at most `NFS4.compoundOperationLimit`.
  public var operationCount: Int

  public init(tag: ByteBuffer = ByteBuffer(), minorversion: UInt32, operationCount: Int) {
    self.tag = tag
    self.minorversion = minorversion
    self.operationCount = operationCount
  }

  /// Decodes the header.
  /// - Throws: `XDRError` if it is malformed or counts more operations than the input could hold.
  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    tag = try decoder.opaque(limit: NFS4.tagLimitBytes)
    minorversion = try decoder.uint32()
    operationCount = try decoder.count(limit: NFS4.compoundOperationLimit, elementBytes: 4)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(tag)
    encoder.uint32(minorversion)
    encoder.count(operationCount)
  }
}

/// The header that precedes the operations of a CB_COMPOUND (RFC 8881 §20).
///
///     struct CB_COMPOUND4args {
///         utf8str_cs tag; uint32_t minorversion; uint32_t callback_ident;
///         nfs_cb_argop4 argarray<>;
///     };
public struct CbCompoundArguments: XDRCodable, Hashable, Sendable {
  /// The tag to echo in the reply: a slice of the request, at most `NFS4.tagLimitBytes` long.
  public var tag: ByteBuffer
  public var minorversion: UInt32
  /// Used only by NFSv4.0. It is sent as zero and must be ignored.
  public var callbackIdent: UInt32
  /// The number of operations, at most `NFS4.compoundOperationLimit`.
  public var operationCount: Int

  public init(
    tag: ByteBuffer = ByteBuffer(), minorversion: UInt32, callbackIdent: UInt32 = 0,
    operationCount: Int
  ) {
    self.tag = tag
    self.minorversion = minorversion
    self.callbackIdent = callbackIdent
    self.operationCount = operationCount
  }

  /// Decodes the header.
  /// - Throws: `XDRError` if it is malformed or counts more operations than the input could hold.
  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    tag = try decoder.opaque(limit: NFS4.tagLimitBytes)
    minorversion = try decoder.uint32()
    callbackIdent = try decoder.uint32()
    operationCount = try decoder.count(limit: NFS4.compoundOperationLimit, elementBytes: 4)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(tag)
    encoder.uint32(minorversion)
    encoder.uint32(callbackIdent)
    encoder.count(operationCount)
  }
}

/// Encodes a header and a list of operations, and fills in the header's operation count at the end.
struct OperationList {
  private var encoder = XDREncoder()
  private let countOffset: Int
  private(set) var count = 0

  /// - Parameter header: a header whose last word is an operation count of zero.
  init(header: some XDRCodable) {
    header.encode(to: &encoder)
    countOffset = encoder.byteCount - 4
  }

  mutating func append(opnum: UInt32, _ arguments: some XDRCodable) {
    encoder.uint32(opnum)
    arguments.encode(to: &encoder)
    count += 1
  }

  /// Returns the encoded header and operations. The list must not be used afterwards.
  mutating func finish() -> ByteBuffer {
    var buffer = encoder.finishContiguous()
    buffer.setInteger(UInt32(count), at: buffer.readerIndex + countOffset)
    return buffer
  }
}

/// Encodes the arguments of a COMPOUND, one operation at a time.
public struct CompoundBuilder {
  private var list: OperationList

  /// Starts a COMPOUND with a tag of at most `NFS4.tagLimitBytes` bytes.
  public init(tag: [UInt8] = [], minorversion: UInt32) {
    list = OperationList(
      header: CompoundArguments(
        tag: ByteBuffer(bytes: tag), minorversion: minorversion, operationCount: 0))
  }

  /// The number of operations appended so far.
  public var operationCount: Int { list.count }

  public mutating func append<Op: NfsOperation>(_ operation: Op.Type, _ arguments: Op.Arguments) {
    list.append(opnum: Op.opnum.rawValue, arguments)
  }

  /// Appends an operation's number without arguments.
  public mutating func append(bare opnum: NfsOpnum4) { list.append(opnum: opnum.rawValue, Void4()) }

  /// Returns the encoded arguments. The builder must not be used afterwards.
  public mutating func finish() -> ByteBuffer { list.finish() }
}

/// Encodes the arguments of a CB_COMPOUND, one operation at a time.
public struct CbCompoundBuilder {
  private var list: OperationList

  /// Starts a CB_COMPOUND with a tag of at most `NFS4.tagLimitBytes` bytes.
  public init(tag: [UInt8] = [], minorversion: UInt32, callbackIdent: UInt32 = 0) {
    list = OperationList(
      header: CbCompoundArguments(
        tag: ByteBuffer(bytes: tag), minorversion: minorversion, callbackIdent: callbackIdent,
        operationCount: 0))
  }

  /// The number of operations appended so far.
  public var operationCount: Int { list.count }

  public mutating func append<Op: NfsCbOperation>(_ operation: Op.Type, _ arguments: Op.Arguments) {
    list.append(opnum: Op.opnum.rawValue, arguments)
  }

  /// Returns the encoded arguments. The builder must not be used afterwards.
  public mutating func finish() -> ByteBuffer { list.finish() }
}

/// An error in reading an operation's result from a COMPOUND or CB_COMPOUND reply.
public enum CompoundFailure<Opnum: CompoundOpnum>: Error, Equatable {
  /// The operation failed with this status. Later operations were not executed.
  case status(Nfsstat4, operation: Opnum)
  /// The reply is malformed, so no further results can be read.
  case malformed(XDRError)
  /// The reply has the result of a different operation at this position.
  case unexpected(opnum: UInt32, operation: Opnum)
  /// The reply ended before this operation, although no operation failed.
  case missing(operation: Opnum)
}

/// An error in reading a result from a COMPOUND reply.
public typealias CompoundError = CompoundFailure<NfsOpnum4>
/// An error in reading a result from a CB_COMPOUND reply.
public typealias CbCompoundError = CompoundFailure<NfsCbOpnum4>

/// The results of a COMPOUND or CB_COMPOUND, read in the order of the operations.
///
///     struct COMPOUND4res { nfsstat4 status; utf8str_cs tag; nfs_resop4 resarray<>; };
///     struct CB_COMPOUND4res { nfsstat4 status; utf8str_cs tag; nfs_cb_resop4 resarray<>; };
///
/// Decoded values are slices of the reply. After one result fails, every further read fails.
public struct CompoundResultsOf<Opnum: CompoundOpnum> {
  /// The status of the last operation that was executed.
  public let status: Nfsstat4
  /// The echoed tag, as a slice of the reply.
  public let tag: ByteBuffer
  /// The number of results in the reply.
  public let count: Int

  private var decoder: XDRDecoder
  private var left: Int

  /// Decodes the reply's header.
  /// - Throws: `XDRError` if it is malformed or counts more results than the reply could hold.
  public init(_ results: ByteBuffer) throws(XDRError) {
    decoder = XDRDecoder(results)
    status = try Nfsstat4(from: &decoder)
    tag = try decoder.opaque(limit: NFS4.tagLimitBytes)
    count = try decoder.count(limit: NFS4.compoundOperationLimit, elementBytes: 8)
    left = count
  }

  /// Checks that the whole reply has been consumed.
  /// - Throws: `malformed` if results are unread or bytes follow them.
  public func finish() throws(CompoundFailure<Opnum>) {
    guard left == 0 else {
      throw .malformed(.trailingBytes(count: decoder.remainingBytes))
    }
    do { try decoder.finish() } catch { throw .malformed(error) }
  }

  /// The decoded result of one operation.
  private enum Outcome<Resok> {
    case ok(Resok)
    case refused(Nfsstat4)
    case other(opnum: UInt32)
  }

  private mutating func next<Resok: XDRCodable>(
    _ operation: Opnum, skipRefusal: (Nfsstat4, inout XDRDecoder) throws(XDRError) -> Void
  ) throws(CompoundFailure<Opnum>) -> Resok {
    guard left > 0 else {
      guard status == .NFS4_OK else { throw .status(status, operation: operation) }
      throw .missing(operation: operation)
    }
    let outcome: Outcome<Resok>
    do {
      outcome = try readOutcome(operation, skipRefusal: skipRefusal)
    } catch {
      left = 0
      throw .malformed(error)
    }
    left -= 1
    switch outcome {
    case .ok(let resok): return resok
    case .refused(let status): throw .status(status, operation: operation)
    case .other(let opnum):
      left = 0
      throw .unexpected(opnum: opnum, operation: operation)
    }
  }

  private mutating func readOutcome<Resok: XDRCodable>(
    _ operation: Opnum, skipRefusal: (Nfsstat4, inout XDRDecoder) throws(XDRError) -> Void
  ) throws(XDRError) -> Outcome<Resok> {
    let opnum = try decoder.uint32()
    let status = try Nfsstat4(from: &decoder)
    if opnum == operation.rawValue {
      if status == .NFS4_OK { return .ok(try Resok(from: &decoder)) }
      try skipRefusal(status, &decoder)
      return .refused(status)
    }
    guard opnum == Opnum.illegal.rawValue, status != .NFS4_OK else { return .other(opnum: opnum) }
    return .refused(status)
  }
}

/// The results of a COMPOUND (RFC 8881 §16.2).
public typealias CompoundResults = CompoundResultsOf<NfsOpnum4>

/// The results of a CB_COMPOUND (RFC 8881 §20).
public typealias CbCompoundResults = CompoundResultsOf<NfsCbOpnum4>

extension CompoundResultsOf where Opnum == NfsOpnum4 {
  /// Decodes the result of the next operation.
  /// - Throws: `status` if the operation failed or the server did not reach it.
  public mutating func next<Op: NfsOperation>(
    _ operation: Op.Type
  ) throws(CompoundError) -> Op.Resok {
    try next(Op.opnum) { status, decoder throws(XDRError) in
      try Op.skipRefusal(status, from: &decoder)
    }
  }
}

extension CompoundResultsOf where Opnum == NfsCbOpnum4 {
  /// Decodes the result of the next callback operation.
  /// - Throws: `status` if the operation failed or the client did not reach it.
  public mutating func next<Op: NfsCbOperation>(
    _ operation: Op.Type
  ) throws(CbCompoundError) -> Op.Resok {
    try next(Op.opnum) { _, _ throws(XDRError) in }
  }
}
