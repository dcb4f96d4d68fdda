import Glibc
import NIOCore
import Synchronization

/// Appends to a segment with O_DIRECT. The data was just received and is already in RAM, so a
/// second copy in the page cache would waste both memory and time.
///
/// Direct writes must cover whole pages. The last partial page is therefore padded with zeros,
/// which also end a scan, and is kept in memory to be rewritten with the next record.
///
/// A long append is divided into *stripes*, which several threads write in any order. Its first
/// page is written after all of them, so a scan after a crash ends before any gap.
///
/// Only one thread uses an instance at a time; the lock enforces this.
final class DirectTail: Sendable {
  /// The alignment of the offset and length of each write.
  static let pageBytes = 4096
  /// The maximum length of one write, which is that of a huge page.
  static let stripeBytes = 2 << 20

  /// Returns the number of equal stripes for an append. Below half of the maximum length, waking
  /// threads would cost more than it saves.
  static func stripeCount(for byteCount: Int) -> Int {
    byteCount <= stripeBytes / 2 ? 1 : max(2, (byteCount + stripeBytes - 1) / stripeBytes)
  }

  private struct State {
    var isPossible = true
    /// The end of the last record. `bytes` holds the contents of its page up to that point.
    var end = -1
    var bytes: [UInt8] = []
  }

  private let state = Mutex(State())

  /// Invalidates the cached page because the file changed at or after `offset`.
  func forget(from offset: Int) {
    state.withLock { state in
      if offset >= state.end - state.bytes.count { state.end = -1 }
    }
  }

  /// Appends records to the segment. No write is in flight any more when it returns or throws.
  /// - Parameter file: the segment, open for reading and writing.
  /// - Returns: false if the file system does not support direct writes.
  func append(
    _ records: [RecordBytes], to file: OpenFile, at offset: Int, with writer: StripeWriter
  ) throws(BlockFileError) -> Bool {
    try state.withLock { state throws(BlockFileError) in
      guard state.isPossible, let descriptor = file.direct else { return false }
      let headBytes = offset % Self.pageBytes
      let start = offset - headBytes
      var head = state.bytes
      if state.end != offset {
        head = [UInt8](repeating: 0, count: headBytes)
        guard pread(file.descriptor, &head, headBytes, start) == headBytes else { return false }
      }
      let content = AppendedBytes(
        [ByteBuffer(bytes: head)] + records.flatMap { [$0.header, $0.payload] }, at: start)
      do throws(BlockFileError) {
        try writer.write(content, to: descriptor)
      } catch {
        guard error.errno == EINVAL else { throw error }
        state.isPossible = false
        return false
      }
      let end = content.range.upperBound
      state.end = end
      state.bytes = [UInt8](repeating: 0, count: end % Self.pageBytes)
      state.bytes.withUnsafeMutableBytes { content.copy(from: end - $0.count, to: $0) }
      return true
    }
  }
}
