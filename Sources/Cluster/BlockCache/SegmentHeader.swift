import NIOCore
import Support

/// Which log of the cache a segment belongs to. The first two are S3-FIFO's queues.
public enum SegmentQueue: UInt8, Sendable, CaseIterable {
  /// The log for new blocks. A one-time scan of a large tree stays here and does not disturb the
  /// main log.
  case probation = 0
  /// The log for blocks that were read again or returned soon after eviction.
  case main = 1
  /// The log for blocks that this peer keeps for the cluster.
  case home = 2
}

/// The first bytes of a segment file.
///
///     0   magic "P2SG" (4)   4   version (2)   5   queue (1)   6   zero (2)
///     8   number (8)         16  salt (8)      24  XXH3-64 of bytes 0..<24 (8)
///
/// Integers are big-endian.
public struct SegmentHeader: Hashable, Sendable {
  /// The length of the header in bytes. The first record follows immediately.
  public static let encodedBytes = 32
  /// The format version. Older segments are deleted, and a cache with newer ones is refused.
  public static let formatVersion: UInt8 = 6
  static let magic: UInt32 = 0x5032_5347

  /// The segment's number. Numbers increase and are never reused within a directory.
  public var number: UInt64
  /// The log the segment was created for.
  public var queue: SegmentQueue
  /// A random number chosen for each segment. It seeds the checksums of the segment's records, so a
  /// user cannot craft file contents that would be mistaken for a record.
  public var salt: UInt64

  /// Creates the header of a new segment.
  public init(number: UInt64, queue: SegmentQueue, salt: UInt64) {
    self.number = number
    self.queue = queue
    self.salt = salt
  }

  /// The encoded header, which is ``encodedBytes`` long.
  public func encoded() -> ByteBuffer {
    var buffer = ByteBufferAllocator().buffer(capacity: Self.encodedBytes)
    buffer.writeInteger(Self.magic)
    buffer.writeInteger(Self.formatVersion)
    buffer.writeInteger(queue.rawValue)
    buffer.writeInteger(0 as UInt16)
    buffer.writeInteger(number)
    buffer.writeInteger(salt)
    buffer.writeInteger(xxh3Hash64(buffer, seed: 0))
    return buffer
  }

  /// Whether `bytes` begin with the intact header of a later format.
  public static func isTooNew(_ bytes: ByteBuffer) -> Bool {
    let start = bytes.readerIndex
    guard let covered = bytes.getSlice(at: start, length: 24),
      bytes.getInteger(at: start + 24, as: UInt64.self) == xxh3Hash64(covered, seed: 0)
    else { return false }
    return bytes.getInteger(at: start) == magic
      && bytes.getInteger(at: start + 4) ?? 0 > formatVersion
  }

  /// Reads a header from the first ``encodedBytes`` readable bytes.
  /// - Throws: ``RecordError`` if it is truncated or corrupt, or has another format version.
  public init(decoding buffer: inout ByteBuffer) throws(RecordError) {
    guard let covered = buffer.getSlice(at: buffer.readerIndex, length: 24),
      let magic = buffer.readInteger(as: UInt32.self),
      let version = buffer.readInteger(as: UInt8.self),
      let queueValue = buffer.readInteger(as: UInt8.self),
      let zero = buffer.readInteger(as: UInt16.self),
      let number = buffer.readInteger(as: UInt64.self),
      let salt = buffer.readInteger(as: UInt64.self),
      let checksum = buffer.readInteger(as: UInt64.self)
    else { throw .truncated }
    guard magic == Self.magic, version == Self.formatVersion else { throw .unrecognised }
    guard checksum == xxh3Hash64(covered, seed: 0) else { throw .checksumMismatch }
    // The bound leaves room to number later segments without overflow.
    guard zero == 0, number <= Int64.max, let queue = SegmentQueue(rawValue: queueValue) else {
      throw .fieldOutOfRange
    }
    self.init(number: number, queue: queue, salt: salt)
  }
}
