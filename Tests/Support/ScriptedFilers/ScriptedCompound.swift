import NFSv4
import NIOCore
import Support
import XDR

/// A COMPOUND that a ``ScriptedNFSv4Server`` is running.
struct ScriptedCompound: Sendable {
  /// The failure of an operation whose result has more than a status.
  struct Refusal: Error {
    var status: Nfsstat4
    var body: ByteBuffer
  }

  /// Sees each operation before the server does. It returns the results or throws a status to
  /// answer in the server's place, and returns nil to let the server run the operation.
  typealias Hook = (NfsOpnum4, inout ScriptedCompound) throws -> (any XDRCodable)?

  let header: CompoundArguments
  let connection: ConnectionID
  let requestBytes: Int
  /// Positioned at the next operation, or at the arguments of the running one.
  var input: XDRDecoder
  var status = Nfsstat4.NFS4_OK
  /// The client whose session it runs in.
  var client: Clientid4?
  /// The SEQUENCE with which it has taken a slot.
  var sequence: SEQUENCE4args?
  /// The cached reply, if it repeats a request.
  var replay: ByteBuffer?
  /// Whether it repeats a request whose reply is not cached.
  var isUncachedRetry = false
  private(set) var resultCount = 0
  private var results = ByteBuffer()

  init(_ call: ByteBuffer, on connection: ConnectionID) throws(XDRError) {
    var input = XDRDecoder(call)
    header = try CompoundArguments(from: &input)
    self.input = input
    self.connection = connection
    requestBytes = call.readableBytes
  }

  var hasMore: Bool { status == .NFS4_OK && replay == nil && resultCount < header.operationCount }
  var isAtLastOperation: Bool { resultCount + 1 == header.operationCount }

  /// Returns the size of the reply with one more result, including the headers of RPC and COMPOUND.
  func replyBytes(adding body: ByteBuffer) -> Int {
    24 + 12 + header.tag.readableBytes + results.readableBytes + 8 + body.readableBytes
  }

  mutating func append(_ opnum: NfsOpnum4, _ status: Nfsstat4, _ body: ByteBuffer) {
    results.writeInteger(opnum.rawValue)
    results.writeInteger(status.rawValue)
    results.writeImmutableBuffer(body)
    resultCount += 1
    self.status = status
  }

  var reply: ByteBuffer {
    if let replay { return replay }
    var encoder = XDREncoder()
    status.encode(to: &encoder)
    encoder.opaque(header.tag)
    encoder.uint32(UInt32(resultCount))
    encoder.encoded(results)
    return encoder.finishContiguous()
  }

  /// Returns the arguments of the running operation, and leaves them for the server.
  func peek<Op: NfsOperation>(_: Op.Type) throws(XDRError) -> Op.Arguments {
    var input = input
    return try Op.Arguments(from: &input)
  }

  /// Answers the running operation in a hook.
  mutating func answer<Op: NfsOperation>(
    _: Op.Type, _ meaning: (Op.Arguments) throws -> Op.Resok
  ) throws -> any XDRCodable {
    let arguments = try Op.Arguments(from: &input)
    // Trailing bytes are fields that the client should not have sent.
    if isAtLastOperation { try input.finish() }
    do {
      return try meaning(arguments)
    } catch let status as Nfsstat4 {
      var encoder = XDREncoder()
      Op.encodeRefusal(status, to: &encoder)
      throw Refusal(status: status, body: encoder.finishContiguous())
    }
  }
}
