import NFSv4
import NIOCore
import Support
import VFS
import XDR

/// A COMPOUND in progress: the operations that remain to be run and the results so far (RFC 8881
/// §2.6).
public struct CompoundRun: Sendable {
  /// The session slot that the COMPOUND holds, if it runs in a session.
  public private(set) var ticket: SlotTicket?
  public let caller: Caller
  public private(set) var minorversion: UInt32 = 0
  /// The ID of the connection that carried the request.
  public let connection: ConnectionID
  /// The size of the tag with its padding.
  private var tagBytes = 0
  private(set) var operationCount = 0
  private let maxResponseBytes: Int
  private var replySpace: ReplySpace
  /// Positioned at the next operation to run. A copy can be used to look ahead.
  public var decoder = XDRDecoder(ByteBuffer())
  /// The size of the request's arguments.
  private(set) var requestBytes = 0
  /// The reply so far. Nil while an operation is encoding its results.
  private var encoder: XDREncoder? = XDREncoder()
  /// The number of operations that have a result.
  public internal(set) var resultCount = 0
  public internal(set) var status = Nfsstat4.NFS4_OK
  /// The statistics of this COMPOUND. The server adds the export and the bytes of file data.
  public var meter = CompoundMeter()

  /// The number of operations that have not run yet; 0 after a failure.
  @inline(__always) public var remainingOperations: Int {
    status == .NFS4_OK ? operationCount - resultCount : 0
  }

  /// The capacity of a new reply buffer. It fits the results of a READ up to the data, or of a few
  /// small operations.
  private static var initialBytes: Int { 512 }

  /// The capacity of the largest reply buffer that is used again.
  private static var reusedLimitBytes: Int { 4096 }

  init(caller: Caller, connection: ConnectionID, maxResponseBytes: Int) {
    self.caller = caller
    self.connection = connection
    self.maxResponseBytes = maxResponseBytes
    replySpace = ReplySpace(limitBytes: maxResponseBytes, cachedLimitBytes: nil)
  }

  /// Decodes the header of a COMPOUND, and forgets any earlier one. `SessionService.start` must
  /// follow.
  /// - Returns: false if the header is malformed. Reply with GARBAGE_ARGS then.
  public mutating func begin(_ arguments: ByteBuffer) -> Bool {
    decoder = XDRDecoder(arguments)
    do throws(XDRError) {
      tagBytes = XDRFields.paddedBytes(try decoder.skipOpaque(limit: NFS4.tagLimitBytes))
      minorversion = try decoder.uint32()
      operationCount = try decoder.count(limit: NFS4.compoundOperationLimit, elementBytes: 4)
    } catch {
      return false
    }
    ticket = nil
    requestBytes = arguments.readableBytes
    replySpace = ReplySpace(limitBytes: maxResponseBytes, cachedLimitBytes: nil)
    resultCount = 0
    status = .NFS4_OK
    meter.restart()
    if encoder?.byteCount != 0 { encoder = XDREncoder() }
    encoder?.fields(limitBytes: Self.initialBytes + tagBytes) { [tagBytes] fields in
      fields.uint32(Nfsstat4.NFS4_OK.rawValue)
      fields.copy(0..<4 + tagBytes, of: arguments)
      fields.uint32(0)
    }
    return true
  }

  /// Keeps the memory of a reply that has been sent, for the next one.
  public mutating func reuse(_ results: consuming [ByteBuffer]) {
    encoder?.reuse(results, limitBytes: Self.reusedLimitBytes)
  }

  /// Records the slot that SEQUENCE assigned. The session's limits apply from now on.
  mutating func enter(_ ticket: SlotTicket) {
    self.ticket = ticket
    replySpace = ReplySpace(
      limitBytes: ticket.maxResponseBytes,
      cachedLimitBytes: ticket.cachethis ? ticket.maxCachedResponseBytes : nil)
  }

  /// A position between two operations.
  public struct Mark {
    let remainingBytes: Int
    let encoder: XDREncoder.Checkpoint
    let resultCount: Int
  }

  /// The position before the next operation.
  public var mark: Mark {
    guard let written = encoder?.checkpoint else {
      preconditionFailure("mark was read while an operation was running")
    }
    return Mark(remainingBytes: decoder.remainingBytes, encoder: written, resultCount: resultCount)
  }

  /// Discards the results encoded since `mark`, so that an operation can be run again.
  public mutating func rewind(to mark: Mark) {
    decoder.rewind(toRemaining: mark.remainingBytes)
    encoder?.roll(back: mark.encoder)
    resultCount = mark.resultCount
    status = .NFS4_OK
  }

  /// Returns the bytes that the session's reply limit leaves for the running operation's results.
  public func remainingReplyBytes(after encoder: XDREncoder) -> Int {
    max(0, replySpace.limitBytes - encoder.byteCount - 128)
  }

  /// The number of operations after the one being run.
  public var followingCount: Int { operationCount - resultCount - 1 }

  /// Whether the operation being run is the last one.
  public var isLastOperation: Bool { resultCount + 1 == operationCount }

  /// Runs the next operation: decodes its number, calls `perform` to execute it and encode its
  /// results, and records the status.
  ///
  /// The output of `perform` is discarded if it throws or if the reply would exceed the session's
  /// limit. An operation whose results are known not to fit is not started.
  @inline(__always)
  public mutating func step(
    _ perform: (NfsOpnum4, inout CompoundRun, inout XDREncoder) throws(OperationFailure) -> Void
  ) {
    guard var results = encoder.take() else { preconditionFailure("operations cannot be nested") }
    let number: UInt32? = decoder.nextUInt32
    step(perform, &results)
    let operation = OperationIndex(number: status == .NFS4ERR_OP_ILLEGAL ? 0 : number ?? 0)
    meter.ended(operation, at: resultCount - 1, isLast: remainingOperations == 0)
    encoder = consume results
  }

  @inline(__always)
  private mutating func step(
    _ perform: (NfsOpnum4, inout CompoundRun, inout XDREncoder) throws(OperationFailure) -> Void,
    _ results: inout XDREncoder
  ) {
    guard let number = try? decoder.uint32() else {
      // The operation number is missing, so the count in the header was wrong.
      fail(NfsOpnum4.OP_ILLEGAL.rawValue, .NFS4ERR_BADXDR, &results)
      return
    }
    guard let opnum = NfsOpnum4(rawValue: number), opnum.exists(in: minorversion) else {
      fail(NfsOpnum4.OP_ILLEGAL.rawValue, .NFS4ERR_OP_ILLEGAL, &results)
      return
    }
    let start = results.checkpoint
    do throws(OperationFailure) {
      try replySpace.check(results.byteCount + Self.rpcHeaderBytes + opnum.resultBytesBefore)
      results.uint32s(number, Nfsstat4.NFS4_OK.rawValue)
      try perform(opnum, &self, &results)
      try replySpace.check(results.byteCount + Self.rpcHeaderBytes)
      resultCount += 1
    } catch {
      results.roll(back: start)
      let code = error.status == .NFS4ERR_OP_ILLEGAL ? NfsOpnum4.OP_ILLEGAL.rawValue : number
      fail(code, error.status, &results)
      if opnum == .OP_SETATTR, error.refusal.readableBytes == 0 {
        // The result of SETATTR lists the attributes that were set, whatever the status and
        // whichever layer failed the operation (RFC 8881 §18.30).
        SETATTR.encodeRefusal(error.status, to: &results)
      }
      results.encoded(error.refusal)
    }
  }

  private mutating func fail(_ opnum: UInt32, _ failure: Nfsstat4, _ results: inout XDREncoder) {
    results.uint32(opnum)
    failure.encode(to: &results)
    resultCount += 1
    status = failure
  }

  private static let rpcHeaderBytes = 24
  /// The size of the RPC reply header plus the COMPOUND's status, tag length and result count.
  static let headerBytes = rpcHeaderBytes + 12

  /// Returns the COMPOUND's encoded results, which follow the RPC header. Call it only once.
  public mutating func finish() -> [ByteBuffer] {
    let count = (UInt32(resultCount), 8 + tagBytes)
    let results = encoder?.finish(setting: (status.rawValue, 0), count)
    guard let results else { preconditionFailure("finish() was called during an operation") }
    return results
  }
}

/// The failure of an operation: a status other than `NFS4_OK`.
public struct OperationFailure: Error {
  public let status: Nfsstat4
  /// The encoded data that follows the status; empty for most operations.
  let refusal: ByteBuffer

  public init(_ status: Nfsstat4) {
    self.status = status
    self.refusal = ByteBuffer()
  }

  /// - Parameter refusal: the encoded result that follows the status.
  public init(_ status: Nfsstat4, refusal: ByteBuffer) {
    self.status = status
    self.refusal = refusal
  }

  /// Creates a failure with the result that the operation defines for this status.
  public init<Op: NfsOperation>(_ status: Nfsstat4, of operation: Op.Type) {
    var encoder = XDREncoder()
    Op.encodeRefusal(status, to: &encoder)
    self.status = status
    self.refusal = encoder.finishContiguous()
  }
}

extension CompoundRun {
  /// Decodes an operation's arguments, executes it by calling `meaning`, and encodes its results.
  /// - Throws: NFS4ERR_BADXDR for malformed arguments, or the status that `meaning` throws.
  @inline(__always)
  public mutating func run<Op: NfsOperation>(
    _ operation: Op.Type, _ encoder: inout XDREncoder,
    _ meaning: (Op.Arguments) throws(Nfsstat4) -> Op.Resok
  ) throws(OperationFailure) {
    let arguments = try self.arguments(of: operation)
    do throws(Nfsstat4) {
      try meaning(arguments).encode(to: &encoder)
    } catch {
      throw OperationFailure(error, of: operation)
    }
  }

  /// Like `run`, for operations that encode their own results.
  /// - Throws: NFS4ERR_BADXDR for malformed arguments, or the status that `meaning` throws.
  public mutating func runEncoding<Op: NfsOperation>(
    _ operation: Op.Type, _ encoder: inout XDREncoder,
    _ meaning: (Op.Arguments, inout XDREncoder) throws(Nfsstat4) -> Void
  ) throws(OperationFailure) {
    let arguments = try self.arguments(of: operation)
    do throws(Nfsstat4) {
      try meaning(arguments, &encoder)
    } catch {
      throw OperationFailure(error, of: operation)
    }
  }

  /// Decodes the arguments of the running operation.
  /// - Throws: NFS4ERR_BADXDR if they are malformed.
  public mutating func arguments<Op: NfsOperation>(
    of operation: Op.Type
  ) throws(OperationFailure) -> Op.Arguments {
    do throws(XDRError) {
      let arguments = try Op.Arguments(from: &decoder)
      // Trailing bytes mean that the peer runs another version and sent fields unknown here.
      if Op.opnum.isPeerExtension, isLastOperation { try decoder.finish() }
      return arguments
    } catch {
      throw OperationFailure(.NFS4ERR_BADXDR, of: operation)
    }
  }

  /// Fails an operation without running it.
  /// - Throws: `status`, or NFS4ERR_BADXDR if `OperationCatalogue` finds the arguments malformed.
  public mutating func refuse(
    _ opnum: NfsOpnum4, _ status: Nfsstat4 = .NFS4ERR_NOTSUPP
  ) throws(OperationFailure) {
    do throws(XDRError) {
      try OperationCatalogue.skipArguments(of: opnum, from: &decoder)
    } catch {
      throw OperationFailure(.NFS4ERR_BADXDR)
    }
    throw OperationFailure(status)
  }
}

extension NfsOpnum4 {
  /// Whether this is one of the extension operations between peers and the MDS.
  public var isPeerExtension: Bool { rawValue >= Self.OP_REGISTER_DS.rawValue }

  /// Operations after RECLAIM_COMPLETE were added in minor version 2 (RFC 7862, RFC 8276).
  func exists(in minorversion: UInt32) -> Bool {
    switch rawValue {
    case 3...58: true
    case 59...75: minorversion >= 2
    case NfsOpnum4.OP_ILLEGAL.rawValue: false
    default: true
    }
  }
}
