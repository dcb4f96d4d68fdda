import NFSState
import NFSv4
import NIOCore
import XDR

/// The arguments of a COMPOUND that is about to be relayed, with the position of each operation.
struct RelayedCompound: Sendable {
  struct Operation: Sendable {
    let opnum: NfsOpnum4
    /// The operation's arguments as the client has sent them, and everything that follows.
    fileprivate let rest: XDRDecoder

    func arguments<Op: NfsOperation>(_ operation: Op.Type) -> Op.Arguments? {
      var decoder = rest
      return opnum == Op.opnum ? try? Op.Arguments(from: &decoder) : nil
    }
  }

  /// A copy of the start of the arguments, up to the last field that has been rewritten.
  private var rewritten = ByteBuffer()
  /// The rest, which is not copied because it can hold the data of a WRITE.
  private var unchanged: ByteBuffer
  private let byteCount: Int
  let minorversion: UInt32
  /// The operations up to the first one that cannot be decoded.
  private(set) var operations: [Operation] = []
  /// Whether a client may send it in a session. A peer's operations would give the client rights
  /// that it lacks, and the results that create a session are only rewritten outside one.
  private(set) var isAllowedInSession = true

  /// - Returns: nil if the header is malformed.
  init?(_ arguments: ByteBuffer) {
    var decoder = XDRDecoder(arguments)
    guard let header = try? CompoundArguments(from: &decoder) else { return nil }
    (unchanged, byteCount, minorversion) = (arguments, arguments.readableBytes, header.minorversion)
    let countIndex = index(of: decoder) - 4
    while operations.count < header.operationCount {
      let opnum = (try? decoder.uint32()).flatMap(NfsOpnum4.init) ?? .OP_ILLEGAL
      if opnum.isPeerExtension && opnum != .OP_ILLEGAL || opnum == .OP_EXCHANGE_ID
        || opnum == .OP_CREATE_SESSION
      {
        isAllowedInSession = false
      }
      let operation = Operation(opnum: opnum, rest: decoder)
      guard (try? OperationCatalogue.skipArguments(of: opnum, from: &decoder)) == true else {
        // The MDS reports the error. It must not run anything that the peer has not seen.
        replace(at: countIndex, with: ByteBuffer(integer: UInt32(operations.count + 1)))
        break
      }
      operations.append(operation)
    }
    // The peer keeps a slot for its own calls.
    if let first = operations.first, let wanted = first.arguments(CREATE_SESSION.self) {
      let slots = wanted.foreChanAttrs.maxrequests
      replace(
        at: index(of: first.rest) + 36,
        with: ByteBuffer(integer: slots == 0 ? 0 : max(slots, slots &+ 1)))
    }
  }

  /// The bytes to send.
  var arguments: [ByteBuffer] { [rewritten, unchanged] }

  /// Whether the COMPOUND changes nothing, so that it does no harm if it runs late.
  var isReadOnly: Bool {
    operations.allSatisfy {
      switch $0.opnum {
      case .OP_SEQUENCE, .OP_PUTFH, .OP_PUTROOTFH, .OP_GETFH, .OP_LOOKUP, .OP_LOOKUPP, .OP_GETATTR,
        .OP_ACCESS, .OP_READ, .OP_READ_PLUS, .OP_READDIR, .OP_READLINK:
        true
      default: false
      }
    }
  }

  /// Whether the COMPOUND changes a file, a name or a lock.
  var isChange: Bool {
    operations.contains { $0.opnum.isChange || $0.arguments(OPEN.self)?.isChange == true }
  }

  /// Replaces every stateid that can be that of an open.
  mutating func translate(_ stateid: (Stateid4, NfsOpnum4) throws(Detour) -> Stateid4)
    throws(Detour)
  {
    for operation in operations {
      for offset in Self.stateidOffsets(of: operation) {
        let rest = operation.rest.remainder
        guard let bytes = rest.getSlice(at: rest.readerIndex + offset, length: 16),
          let sent = try? Stateid4(xdr: bytes), case let new = try stateid(sent, operation.opnum),
          new != sent
        else { continue }
        replace(at: index(of: operation.rest) + offset, with: new.xdr)
      }
    }
  }

  /// Returns the positions of stateids in an operation's arguments, in bytes.
  private static func stateidOffsets(of operation: Operation) -> [Int] {
    switch operation.opnum {
    case .OP_READ, .OP_READ_PLUS, .OP_WRITE, .OP_SETATTR, .OP_OPEN_DOWNGRADE, .OP_SEEK,
      .OP_ALLOCATE, .OP_DEALLOCATE, .OP_IO_ADVISE, .OP_FREE_STATEID:
      [0]
    case .OP_CLOSE: [4]
    case .OP_COPY, .OP_CLONE: [0, 16]
    case .OP_LOCK: if case .openOwner = operation.arguments(LOCK.self)?.locker { [32] } else { [] }
    case .OP_TEST_STATEID:
      (operation.arguments(TEST_STATEID.self)?.stateids ?? []).indices.map { 4 + 16 * $0 }
    default: []
    }
  }

  private func index(of decoder: XDRDecoder) -> Int { byteCount - decoder.remainingBytes }

  private mutating func replace(at index: Int, with bytes: ByteBuffer) {
    let missing = max(0, index + bytes.readableBytes - rewritten.readableBytes)
    guard let start = unchanged.readSlice(length: missing) else { return }
    rewritten.writeImmutableBuffer(start)
    rewritten.setBuffer(bytes, at: index)
  }
}
