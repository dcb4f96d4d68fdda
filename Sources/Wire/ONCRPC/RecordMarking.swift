import NIOCore
import XDR

/// A framing error in a stream of RPC records. The connection must be closed.
public enum RecordMarkingError: Error, Equatable, Sendable {
  /// A record's declared length exceeds the limit. No memory was allocated for the excess.
  case recordTooLong(claimedBytes: Int, limitBytes: Int)
  /// A record has more fragments than any reasonable sender uses.
  case tooManyFragments(limit: Int)
}

/// Splits a TCP stream into RPC records (RFC 5531 §11).
///
/// For each fragment, the assembler waits for the header and then for the body. The last fragment
/// completes the record. A single-fragment record is returned as a slice of the received bytes, and
/// multiple fragments are copied together. The record limit bounds memory use.
public struct RecordAssembler {
  /// The maximum number of fragments in a record, including empty ones. Most senders use one
  /// fragment, and some use one per write.
  static let fragmentLimit = 1024

  /// The minimum size of a fragment that gets a dedicated buffer.
  private static let longBytes = 16 << 10

  private let recordLimitBytes: Int
  private let trustsLengths: Bool
  private var received = ByteBuffer()
  /// Whether `received` is a dedicated buffer for one fragment. Later bytes are then in
  /// `following`.
  private var hasExactBuffer = false
  private var following = ByteBuffer()
  private var gathered: ByteBuffer?
  private var fragmentCount = 0

  /// Creates an assembler that rejects records longer than `recordLimitBytes`.
  /// - Parameter trustsLengths: whether a long fragment gets its buffer as soon as its mark
  ///   arrives. That saves copies, but lets four bytes tie up `recordLimitBytes` of memory.
  public init(recordLimitBytes: Int, trustsLengths: Bool = false) {
    self.recordLimitBytes = recordLimitBytes
    self.trustsLengths = trustsLengths
  }

  /// The number of bytes buffered for incomplete records.
  public var heldBytes: Int {
    received.readableBytes + following.readableBytes + (gathered?.readableBytes ?? 0)
  }

  /// The number of bytes still missing from the current fragment, or 0 between fragments.
  public var missingBytes: Int {
    let mark: UInt32? = received.integer(at: 0)
    return mark.map { max(0, 4 + Int($0 & 0x7fff_ffff) - received.readableBytes) } ?? 0
  }

  /// The memory held by the assembler's buffers, in bytes, including data that was already
  /// returned.
  public var capacityBytes: Int {
    received.storageCapacity + following.storageCapacity + (gathered?.storageCapacity ?? 0)
  }

  /// Appends bytes read from the socket.
  public mutating func append(_ bytes: ByteBuffer) {
    guard received.readableBytes > 0 else { return received = bytes }
    var bytes = bytes
    if allocateForFragment(adding: bytes.readableBytes),
      let part = bytes.readSlice(length: min(missingBytes, bytes.readableBytes))
    {
      received.writeImmutableBuffer(part)
      if bytes.readableBytes > 0 { following = bytes }
    } else if hasExactBuffer {
      Self.append(bytes, to: &following)
    } else {
      Self.append(bytes, to: &received)
    }
  }

  private static func append(_ bytes: ByteBuffer, to buffer: inout ByteBuffer) {
    guard buffer.readableBytes > 0 else { return buffer = bytes }
    // Discard consumed bytes first. Otherwise the buffer would grow without bound unless a socket
    // read happened to end on a record boundary.
    if buffer.readerIndex > 0 { buffer = ByteBuffer(bytes: buffer.readableBytesView) }
    buffer.writeImmutableBuffer(bytes)
  }

  /// Allocates a buffer of the right size for a long incoming fragment, so that it is
  /// copied only once and retaining it retains nothing else. Without `trustsLengths`, an eighth of
  /// the fragment must have arrived.
  /// - Returns: whether the fragment has a dedicated buffer and is still incomplete.
  private mutating func allocateForFragment(adding byteCount: Int) -> Bool {
    let missing = missingBytes
    guard missing > 0, !hasExactBuffer else { return missing > 0 }
    let whole = received.readableBytes + missing
    guard whole >= Self.longBytes, whole - 4 <= recordLimitBytes,
      trustsLengths || whole <= 8 * (received.readableBytes + byteCount),
      var exact = trustsLengths
        ? BufferPool.buffer(capacity: whole) : ByteBuffer(exactCapacity: whole)
    else { return false }
    exact.writeImmutableBuffer(received)
    received = exact
    hasExactBuffer = true
    return true
  }

  private mutating func advanceIfConsumed() {
    guard received.readableBytes == 0 else { return }
    received = exchange(&following, with: ByteBuffer())
    hasExactBuffer = false
  }

  /// Returns the next complete record, or nil if more bytes are needed.
  /// - Throws: `recordTooLong` or `tooManyFragments` if the record exceeds a limit.
  public mutating func next() throws(RecordMarkingError) -> ByteBuffer? {
    while let mark: UInt32 = received.integer(at: 0) {
      let isLast = mark & 0x8000_0000 != 0
      let fragmentBytes = Int(mark & 0x7fff_ffff)
      let heldBefore = gathered?.readableBytes ?? 0
      guard fragmentBytes <= recordLimitBytes - heldBefore else {
        throw .recordTooLong(
          claimedBytes: heldBefore + fragmentBytes, limitBytes: recordLimitBytes)
      }
      guard received.readableBytes - 4 >= fragmentBytes else {
        // Release the caller's buffer now. TLS would copy all of it before it decrypts more.
        if trustsLengths { _ = allocateForFragment(adding: 0) }
        return nil
      }
      received.moveReaderIndex(forwardBy: 4)
      guard let fragment = received.readSlice(length: fragmentBytes) else { return nil }
      advanceIfConsumed()
      fragmentCount += 1
      guard fragmentCount <= Self.fragmentLimit else {
        throw .tooManyFragments(limit: Self.fragmentLimit)
      }
      if isLast, gathered == nil {
        fragmentCount = 0
        return fragment
      }
      var record = gathered ?? ByteBuffer()
      gathered = nil
      record.writeImmutableBuffer(fragment)
      if isLast {
        fragmentCount = 0
        return record
      }
      gathered = record
    }
    return nil
  }
}

/// Returns the record mark that precedes a record sent as one fragment (RFC 5531 §11).
@inlinable public func recordMark(recordBytes: Int) -> UInt32 {
  precondition(recordBytes < 0x8000_0000, "record of \(recordBytes) bytes")
  return 0x8000_0000 | UInt32(truncatingIfNeeded: recordBytes)
}
