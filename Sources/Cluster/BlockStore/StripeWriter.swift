import CLinux
import Glibc
import NIOCore
import Synchronization

/// Consecutive buffers that belong at a page boundary of a file, followed by zeros.
struct AppendedBytes: Sendable {
  private let pieces: [ByteBuffer]
  /// The offsets of the buffers in the file.
  let range: Range<Int>

  init(_ pieces: [ByteBuffer], at start: Int) {
    self.pieces = pieces
    range = start..<pieces.reduce(start) { $0 + $1.readableBytes }
  }

  /// Fills `target` with the bytes that belong at `offset` in the file.
  func copy(from offset: Int, to target: UnsafeMutableRawBufferPointer) {
    var skipped = offset - range.lowerBound
    var rest = target
    for piece in pieces where !rest.isEmpty {
      piece.withUnsafeReadableBytes { bytes in
        let part = UnsafeRawBufferPointer(rebasing: bytes.dropFirst(skipped).prefix(rest.count))
        rest.copyMemory(from: part)
        rest = UnsafeMutableRawBufferPointer(rebasing: rest[part.count...])
      }
      skipped = max(0, skipped - piece.readableBytes)
    }
    rest.initializeMemory(as: UInt8.self, repeating: 0)
  }
}

/// Assembles and writes the pages of a ``DirectTail``.
final class StripeWriter: Sendable {
  /// The signature of pwrite(2), which tests replace.
  typealias Write = @Sendable (CInt, UnsafeRawBufferPointer, _ offset: Int) -> Int

  private let threads = WriterThreads()
  /// At most one for each thread. The last one may still be in the processor's cache.
  private let spareBuffers = Mutex<[StripeBuffer]>([])
  private let writeOnce: Write

  init(writeOnce: @escaping Write = { pwrite($0, $1.baseAddress, $1.count, $2) }) {
    self.writeOnce = writeOnce
  }

  func write(_ content: AppendedBytes, to descriptor: CInt) throws(BlockFileError) {
    let page = DirectTail.pageBytes
    var pages = content.range.lowerBound..<(content.range.upperBound + page - 1) / page * page
    let count = DirectTail.stripeCount(for: pages.count)
    if count > 1 {
      let length = (pages.count / page + count - 1) / count * page
      // ext4 and XFS perform the writes that extend a file one at a time. If there is no space,
      // the writes report that.
      _ = clinux_fallocate(descriptor, 0, Int64(pages.lowerBound), Int64(pages.count))
      let results = threads.map(pages.dropFirst(page), by: length) { stripe in
        Result { () throws(BlockFileError) in try self.write(stripe, of: content, to: descriptor) }
      }
      for result in results { try result.get() }
      pages = pages.prefix(page)
    }
    try write(pages, of: content, to: descriptor)
  }

  private func write(
    _ stripe: Range<Int>, of content: AppendedBytes, to descriptor: CInt
  ) throws(BlockFileError) {
    let buffer = spareBuffers.withLock { $0.popLast() } ?? StripeBuffer()
    defer { spareBuffers.withLock { $0.append(buffer) } }
    let pages = UnsafeMutableRawBufferPointer(rebasing: buffer.memory[..<stripe.count])
    content.copy(from: stripe.lowerBound, to: pages)
    var done = 0
    while done < pages.count {
      let rest = UnsafeRawBufferPointer(rebasing: pages[done...])
      let count = writeOnce(descriptor, rest, stripe.lowerBound + done)
      if count >= DirectTail.pageBytes {
        // After a short write, resume at the last page boundary.
        done += count - count % DirectTail.pageBytes
      } else if count >= 0 || errno != EINTR {
        throw BlockFileError(operation: "pwrite", errno: count < 0 ? errno : EIO)
      }
    }
  }
}

/// Page-aligned memory that is reused across writes, because faulting in fresh pages costs more
/// than filling them. It asks for a huge page, with which a direct write reaches the device as one
/// contiguous range instead of hundreds. It is `Sendable` because one thread has it at a time.
private final class StripeBuffer: @unchecked Sendable {
  let memory = UnsafeMutableRawBufferPointer.allocate(
    byteCount: DirectTail.stripeBytes, alignment: DirectTail.stripeBytes)

  init() {
    // Discard the small pages that malloc may have used here before. Both calls are only hints.
    _ = madvise(memory.baseAddress, memory.count, MADV_DONTNEED)
    _ = madvise(memory.baseAddress, memory.count, MADV_HUGEPAGE)
  }

  deinit { memory.deallocate() }
}
