import NFSv4
import NIOCore
import XDR

/// The operations of a COMPOUND, up to the first one that cannot be decoded.
struct Operations: Sequence, IteratorProtocol {
  struct Operation: Sendable {
    let opnum: NfsOpnum4
    /// The operation's arguments as the client has sent them, and everything that follows.
    let rest: XDRDecoder

    @inline(__always) func arguments<Op: NfsOperation>(_ operation: Op.Type) -> Op.Arguments? {
      guard opnum == Op.opnum else { return nil }
      var decoder = rest
      return try? Op.Arguments(from: &decoder)
    }

    /// Returns the decoder at a fixed offset in the arguments.
    func field(at offset: Int) -> XDRDecoder {
      var decoder = rest
      if offset > 0 { _ = try? decoder.fixedOpaque(offset) }
      return decoder
    }
  }

  private var decoder: XDRDecoder
  private(set) var minorversion: UInt32 = 0
  /// The number of operations that have not been returned.
  private(set) var remainingCount = 0

  init(_ arguments: ByteBuffer) {
    decoder = XDRDecoder(arguments)
    guard let header = try? CompoundArguments(from: &decoder) else { return }
    minorversion = header.minorversion
    remainingCount = header.operationCount
  }

  mutating func next() -> Operation? {
    guard remainingCount > 0, let opnum = (try? decoder.uint32()).flatMap(NfsOpnum4.init) else {
      return nil
    }
    let operation = Operation(opnum: opnum, rest: decoder)
    guard (try? OperationCatalogue.skipArguments(of: opnum, from: &decoder)) == true else {
      return nil
    }
    remainingCount -= 1
    return operation
  }
}
