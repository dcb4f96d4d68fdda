import NIOCore

/// How a block's bytes are stored and sent. docs/internals/protocols.md specifies the formats.
public enum BlockEncoding: UInt8, Sendable, CaseIterable {
  /// Uncompressed.
  case plain = 0
  /// A raw LZ4 block without a frame. The uncompressed length is stored separately.
  case lz4 = 1
  /// Two-byte values such as bf16 weights, with their bytes grouped by significance and each high
  /// byte reduced to four bits.
  case grouped2 = 2
  /// The same for four-byte values such as fp32 weights.
  case grouped4 = 3
}

extension BlockEncoding {
  /// With more than ten evenly spaced pieces, a sample meets every contiguous region that is large
  /// enough to make compression worthwhile.
  private static let samplePieces = 16
  private static let samplePieceBytes = 256
  /// What LZ4 must save on a sample. It is far below 10%, because short pieces contain few of the
  /// repeats that the whole block has.
  private static let sampleSavingBytes = 32

  /// Returns the smallest of the encodings that a sample suggests, or `data` itself if none of them
  /// saves 10%.
  static func encode(_ data: ByteBuffer) -> (encoding: BlockEncoding, bytes: ByteBuffer) {
    var best = (encoding: BlockEncoding.plain, bytes: data)
    var limitBytes = data.readableBytes * 9 / 10
    let sample = sample(of: data)
    let hasRepeats = sample.map {
      lz4Compress($0, limitBytes: $0.readableBytes - sampleSavingBytes) != nil
    }
    if hasRepeats ?? true, let packed = lz4Compress(data, limitBytes: limitBytes) {
      best = (.lz4, packed)
      limitBytes = packed.readableBytes - 1
    }
    // Grouping saves at most a quarter.
    guard limitBytes > data.readableBytes * 3 / 4 else { return best }
    return groupBytes(data, sample: sample ?? data, limitBytes: limitBytes) ?? best
  }

  /// Returns evenly spaced pieces of `data`, or nil if it is too short for sampling to save time.
  private static func sample(of data: ByteBuffer) -> ByteBuffer? {
    // A multiple of 4 keeps each byte's position within its value.
    let spacing = data.readableBytes / samplePieces / 4 * 4
    guard spacing > 4 * samplePieceBytes else { return nil }
    var sample = ByteBufferAllocator().buffer(capacity: samplePieces * samplePieceBytes)
    var rest = data
    while var part = rest.readSlice(length: spacing) {
      part.moveWriterIndex(to: samplePieceBytes)
      sample.writeImmutableBuffer(part)
    }
    return sample
  }
}
