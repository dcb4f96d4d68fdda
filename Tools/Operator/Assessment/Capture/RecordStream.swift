import NIOCore

/// The beginning of an RPC message.
package struct Record: Sendable {
  /// The first bytes, without record marks. They end at the first byte that the capture lacks.
  package var head = ByteBuffer()
  /// The length on the wire.
  var byteCount = 0

  var xid: UInt32? { head.getInteger(at: 0) }
  var isCall: Bool { word(1) == 0 && word(2) == 2 }
  var isReply: Bool { word(1) == 1 }

  func word(_ index: Int) -> UInt32? { head.getInteger(at: 4 * index) }
}

/// Finds the RPC messages (RFC 5531 §11) in one direction of a TCP connection.
///
/// tshark could do that, but keeps every reassembled byte in memory until it exits. This type keeps
/// only the beginning of the current message. After a gap that hides a record mark, it searches for
/// the next RPC header.
package struct RecordStream: Sendable {
  /// Given a message's XID, returns how many of its bytes to keep.
  package typealias Keep = (UInt32) -> Int

  private enum Position {
    case searching
    /// Some bytes of a record mark have been read.
    case mark(value: UInt32, count: Int)
    case fragment(remaining: Int, isLast: Bool)

    static let start = mark(value: 0, count: 0)
  }

  /// No NFS implementation sends a longer fragment, so a mark that announces one is not a mark.
  private static let fragmentLimitBytes = 1 << 24
  /// How many segments may wait for an earlier one. TCP's retransmission fills a gap within one
  /// window, and the receiver's ACK usually reveals sooner that only the capture has lost it.
  private static let earlyLimit = 4096
  /// The memory of such a segment, beside its data.
  private static let earlyOverheadBytes = 384
  /// How far before the stream's first byte a repeated segment can begin.
  private static let windowLimitBytes = 64 << 20

  /// The complete messages that have not been taken.
  package var records: [Record] = []
  /// The gaps in the sequence numbers.
  package private(set) var gapCount = 0
  /// The bytes, captured or not, that belong to no message in `records`.
  package private(set) var skippedBytes = 0
  /// Whether the skipped bytes are TLS records (RFC 9289).
  package private(set) var isEncrypted = false
  /// The sequence number of the SYN, if that was captured.
  private(set) var initialSequence: UInt32?

  private var next: UInt32?
  private var consumedBytes = 0
  private var acknowledged: UInt32?
  private var early: [Segment] = []
  private var earlyBytes = 0
  private var position = Position.searching
  private var record = Record()
  private var hasHole = false

  package init() {}

  /// The memory that the stream holds.
  var heldBytes: Int { earlyBytes + early.count * Self.earlyOverheadBytes + record.head.capacity }

  /// Adds a segment, which may be early or repeated.
  package mutating func add(_ segment: Segment, keeping keep: Keep) {
    if segment.flags.contains(.syn), next == nil {
      initialSequence = segment.sequence
      next = segment.sequence &+ 1
      position = .start
    }
    guard segment.byteCount > 0 else { return }
    // A new connection between the same ports, whose SYN is missing, can begin anywhere.
    if -distance(to: segment.sequence) > consumedBytes + Self.windowLimitBytes {
      finish(keeping: keep)
      gapCount += 1
      next = nil
      acknowledged = nil
      consumedBytes = 0
    }
    if distance(to: segment.sequence) <= 0 {
      consume(segment, keep)
    } else {
      var copy = segment
      copy.payload = ByteBuffer(bytes: segment.payload.readableBytesView)
      let index = early.lastIndex { distance(to: $0.sequence) <= distance(to: segment.sequence) }
      early.insert(copy, at: index.map { $0 + 1 } ?? 0)
      earlyBytes += copy.payload.capacity
    }
    consumeEarly(keep)
  }

  /// Records that the other end has received everything before `sequence`, so that no gap there
  /// will be filled.
  mutating func acknowledge(_ sequence: UInt32, keeping keep: Keep) {
    if !hasAcknowledgedBeyond(sequence) { acknowledged = sequence }
    consumeEarly(keep)
  }

  /// Whether a segment begins after a gap.
  func isAhead(_ segment: Segment) -> Bool { distance(to: segment.sequence) > 0 }

  /// Whether an ACK is lower than an earlier one.
  func hasAcknowledgedBeyond(_ sequence: UInt32) -> Bool {
    Int32(bitPattern: (acknowledged ?? sequence) &- sequence) > 0
  }

  /// Gives up on all gaps and on the incomplete message.
  /// - Parameter isInFlight: whether only the end of the capture makes that message incomplete.
  mutating func finish(isInFlight: Bool = false, keeping keep: Keep) {
    consumeEarly(keep, isFinal: true)
    if isInFlight { record = Record() }
    // A FIN takes one sequence number.
    if let acknowledged, (2...Self.windowLimitBytes).contains(distance(to: acknowledged)) {
      skipGap(to: acknowledged &- 1)
    }
    loseSynchronization()
  }

  private func distance(to sequence: UInt32) -> Int {
    Int(Int32(bitPattern: sequence &- (next ?? sequence)))
  }

  private mutating func consumeEarly(_ keep: Keep, isFinal: Bool = false) {
    while let first = early.first {
      let gap = distance(to: first.sequence)
      if gap > 0 {
        guard isFinal || early.count > Self.earlyLimit || acknowledged.map(distance) ?? 0 >= gap
        else { return }
        skipGap(to: first.sequence)
      }
      early.removeFirst()
      if early.isEmpty { early = [] }
      earlyBytes -= first.payload.capacity
      consume(first, keep)
    }
  }

  private mutating func skipGap(to sequence: UInt32) {
    gapCount += 1
    consumedBytes += distance(to: sequence)
    skip(distance(to: sequence))
    next = sequence
  }

  private mutating func consume(_ segment: Segment, _ keep: Keep) {
    let repeated = -distance(to: segment.sequence)
    guard repeated < segment.byteCount else { return }
    next = segment.sequence &+ UInt32(segment.byteCount)
    consumedBytes += segment.byteCount - repeated
    var bytes = segment.payload
    bytes.moveReaderIndex(to: min(repeated, bytes.writerIndex))
    while bytes.readableBytes > 0 { read(&bytes, keep) }
    skip(segment.byteCount - max(repeated, bytes.writerIndex))
  }

  private mutating func read(_ bytes: inout ByteBuffer, _ keep: Keep) {
    switch position {
    case .searching:
      isEncrypted = isEncrypted || bytes.peekInteger().map(Self.beginsTLSRecord) == true
      // In TLS, check only the segment's start, in case file data was mistaken for a TLS record.
      let end = isEncrypted ? bytes.readerIndex + 1 : bytes.writerIndex
      let start = (bytes.readerIndex..<end).first { Self.beginsMessage(bytes, at: $0) }
      skippedBytes += (start ?? bytes.writerIndex) - bytes.readerIndex
      bytes.moveReaderIndex(to: start ?? bytes.writerIndex)
      guard start != nil else { return }
      isEncrypted = false
      position = .start
    case .mark(let value, let count):
      let value = value << 8 | UInt32(bytes.readInteger(as: UInt8.self) ?? 0)
      record.byteCount += 1
      guard count == 3 else { return position = .mark(value: value, count: count + 1) }
      let length = Int(value & 0x7fff_ffff)
      isEncrypted = Self.beginsTLSRecord(value)
      guard (1...Self.fragmentLimitBytes).contains(length) else { return loseSynchronization() }
      position = .fragment(remaining: length, isLast: value >> 31 == 1)
    case .fragment(let remaining, _):
      let wanted = hasHole ? 0 : (record.xid.map(keep) ?? 4) - record.head.readableBytes
      let count = min(remaining, bytes.readableBytes, wanted > 0 ? wanted : .max)
      if let part = bytes.readSlice(length: count), wanted > 0 {
        record.head.writeImmutableBuffer(part)
      } else {
        hasHole = true
      }
      advance(count)
    }
  }

  /// Moves past bytes that the capture lacks.
  private mutating func skip(_ count: Int) {
    var count = count
    if case .fragment(let remaining, _) = position, count > 0 {
      hasHole = true
      advance(min(count, remaining))
      count -= remaining
    }
    guard count > 0 else { return }
    skippedBytes += count
    loseSynchronization()
  }

  private mutating func advance(_ count: Int) {
    guard case .fragment(let remaining, let isLast) = position else { return }
    record.byteCount += count
    position = count < remaining ? .fragment(remaining: remaining - count, isLast: isLast) : .start
    guard count == remaining, isLast else { return }
    records.append(exchange(&record, with: Record()))
    hasHole = false
  }

  private mutating func loseSynchronization() {
    skippedBytes += exchange(&record, with: Record()).byteCount
    hasHole = false
    position = .searching
  }

  /// Recognizes a handshake or application data of TLS 1.0 to 1.3 (RFC 8446 §5.1).
  private static func beginsTLSRecord(_ word: UInt32) -> Bool {
    [0x16_0301, 0x16_0303, 0x17_0303].contains(word >> 8)
  }

  /// Recognizes a record mark that is followed by a call of NFS or by a successful reply.
  private static func beginsMessage(_ bytes: ByteBuffer, at offset: Int) -> Bool {
    guard bytes.getInteger(at: offset, as: UInt8.self) == 0x80,
      let type = bytes.getInteger(at: offset + 8, as: UInt64.self),
      let rest = bytes.getInteger(at: offset + 16, as: UInt64.self)
    else { return false }
    let (first, second) = (rest >> 32, rest & 0xffff_ffff)
    if type == 2 { return first == RPCExchange.nfsProgram && second <= 4 }
    // The verifier is AUTH_NONE, followed by SUCCESS, or RPCSEC_GSS.
    return type == 1 << 32
      && (rest == 0 && bytes.getInteger(at: offset + 24, as: UInt32.self) == 0
        || first == 6 && (16...400).contains(second))
  }
}
