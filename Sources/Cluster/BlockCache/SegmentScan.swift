import NIOCore
import Support

/// Finds the records in the part of a segment that no checkpoint covers. The caller reads the bytes
/// that ``step`` requests and passes them in:
///
///     header(at:) → take(header) ─ record ─┬→ payload(at:, bytes:) → take(payload) ─ keep → header
///         │                                └→ (not asked to verify) keep ─→ header
///         └ not a record, or beyond the end of the file → finished
///
/// A record with a valid header and a corrupt payload is skipped, since its length is known. An
/// invalid header ends the scan. The scan never searches for the next magic number, so data after a
/// torn record cannot be mistaken for a record.
public struct SegmentScan: Sendable {
  /// The read that the caller must perform next.
  public enum Step: Hashable, Sendable {
    /// Read ``RecordHeader/encodedBytes`` bytes at this offset and pass them to `take(header:)`.
    case header(offset: Int)
    /// Read the given byte range and pass it to ``take(payload:)``.
    case payload(offset: Int, bytes: Int)
    /// The scan is complete.
    case finished
  }

  /// The segment that is scanned.
  public let segment: SegmentHeader
  /// The blocks found so far, in record order, excluding those marked as removed.
  public private(set) var blocks: [SegmentCheckpoint.Block] = []
  /// The number of records found, including removed and corrupt ones.
  public private(set) var recordCount = 0
  /// The number of records with a valid header and a corrupt payload.
  public private(set) var corruptCount = 0
  /// The end of the last valid record. Anything beyond it is left over from a torn write.
  public private(set) var endOffset: Int
  /// The next read to perform.
  public private(set) var step: Step

  private let fileBytes: Int
  private var pending: RecordHeader?

  /// Starts a scan at `offset`, which must be a record boundary, in a segment of `fileBytes` bytes.
  public init(of segment: SegmentHeader, from offset: Int, fileBytes: Int) {
    self.segment = segment
    self.fileBytes = fileBytes
    endOffset = offset
    step = .finished
    advance()
  }

  /// Processes the bytes of a header. With `verifying`, the next step requests the payload.
  /// Otherwise the record is accepted now and verified when it is read.
  public mutating func take(header bytes: ByteBuffer, verifying: Bool) {
    var bytes = bytes
    guard case .header(let offset) = step,
      let header = try? RecordHeader(decoding: &bytes, in: segment),
      header.recordBytes <= fileBytes - offset
    else {
      step = .finished
      return
    }
    if verifying, header.state != .removed {
      pending = header
      step = .payload(
        offset: offset + RecordHeader.encodedBytes, bytes: header.manifestBytes + header.storedBytes
      )
    } else {
      keep(header, isGood: true)
    }
  }

  /// Verifies the payload that belongs to the preceding header.
  public mutating func take(payload: ByteBuffer) {
    guard let header = pending else {
      step = .finished
      return
    }
    pending = nil
    keep(header, isGood: (try? header.block(in: payload)) != nil)
  }

  private mutating func keep(_ header: RecordHeader, isGood: Bool) {
    recordCount += 1
    if !isGood {
      corruptCount += 1
    } else if header.state != .removed, let offset = UInt32(exactly: endOffset) {
      let nameless = BlockKey(version: BlockKey.namelessVersion, index: 0)
      var block = SegmentCheckpoint.Block(
        key: header.state == .live ? header.key : nameless, offset: offset,
        recordBytes: UInt32(header.recordBytes))
      block.content = header.content
      blocks.append(block)
    }
    endOffset += header.recordBytes
    advance()
  }

  private mutating func advance() {
    if endOffset <= fileBytes - RecordHeader.encodedBytes, endOffset <= Int(UInt32.max) {
      step = .header(offset: endOffset)
    } else {
      step = .finished
    }
  }
}
