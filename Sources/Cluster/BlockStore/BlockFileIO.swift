import CLinux
import Glibc
import NIOCore
import ONCRPC
import Synchronization

/// A failed operation on a cache file.
struct BlockFileError: Error, Hashable {
  var operation: String
  var errno: CInt
}

/// The encoded header and payload of a record.
typealias RecordBytes = (header: ByteBuffer, payload: ByteBuffer)

/// The file operations that the block store uses. Tests substitute an implementation that injects
/// failures. The cost is one dynamic call per block, on threads that wait for the disk anyway.
protocol BlockFileIO: Sendable {
  /// Writes `header` and `payload` at `offset`. Throws unless both are written completely.
  func write(
    _ header: ByteBuffer, _ payload: ByteBuffer, to file: CInt, at offset: Int
  ) throws(BlockFileError)
  /// Appends records to a segment, starting at `offset`. Throws like `write`.
  /// - Parameter allowsBuffering: true if the disk is falling behind, so the write may be buffered
  ///   in the page cache.
  func append(
    _ records: [RecordBytes], to file: OpenFile, at offset: Int, allowsBuffering: Bool
  ) throws(BlockFileError)
  /// Reads `byteCount` bytes at `offset`, or fewer at the end of the file.
  func read(_ byteCount: Int, from file: CInt, at offset: Int) throws(BlockFileError) -> ByteBuffer
  /// Like `read`, but bypasses the page cache if the file system allows that.
  func readDirect(_ byteCount: Int, from file: OpenFile, at offset: Int) throws(BlockFileError)
    -> ByteBuffer
  /// Reads `byteCount` bytes at `offset` from the page cache. Returns nil if the read would block.
  func readCached(_ byteCount: Int, from file: CInt, at offset: Int) -> ByteBuffer?
  /// Truncates the file at `offset`.
  func truncate(_ file: CInt, to offset: Int) throws(BlockFileError)
  /// Returns the bytes available to this process on the file system that contains `file`.
  func freeBytes(of file: CInt) throws(BlockFileError) -> Int
}

extension BlockFileIO {
  func append(
    _ records: [RecordBytes], to file: OpenFile, at offset: Int, allowsBuffering: Bool
  ) throws(BlockFileError) {
    try writeThroughCache(records, to: file, at: offset)
  }

  func readDirect(_ byteCount: Int, from file: OpenFile, at offset: Int) throws(BlockFileError)
    -> ByteBuffer
  {
    try read(byteCount, from: file.descriptor, at: offset)
  }

  func readCached(_ byteCount: Int, from file: CInt, at offset: Int) -> ByteBuffer? { nil }

  /// Performs a buffered write to a segment that may also receive O_DIRECT appends.
  func writeThroughCache(
    _ records: [RecordBytes], to file: OpenFile, at offset: Int
  ) throws(BlockFileError) {
    defer { file.tail.forget(from: offset) }
    var end = offset
    for (header, payload) in records {
      try write(header, payload, to: file.descriptor, at: end)
      end += header.readableBytes + payload.readableBytes
    }
  }

  /// Zeroes a range, and deallocates it if the file system supports punching holes.
  func erase(_ range: Range<Int>, of file: OpenFile) {
    guard !range.isEmpty else { return }
    let mode = CInt(CLINUX_FALLOC_FL_PUNCH_HOLE | CLINUX_FALLOC_FL_KEEP_SIZE)
    let (offset, byteCount) = (Int64(range.lowerBound), Int64(range.count))
    if clinux_fallocate(file.descriptor, mode, offset, byteCount) != 0 {
      var zeros = ByteBuffer()
      zeros.writeRepeatingByte(0, count: range.count)
      try? write(zeros, ByteBuffer(), to: file.descriptor, at: range.lowerBound)
    }
    // The tail caches the last appended page, which may now be stale.
    file.tail.forget(from: range.upperBound - 1)
  }
}

/// The implementation that uses real system calls.
final class SystemBlockFileIO: BlockFileIO {
  private let stripes: StripeWriter

  init(stripes: StripeWriter = StripeWriter()) {
    self.stripes = stripes
  }

  func append(
    _ records: [RecordBytes], to file: OpenFile, at offset: Int, allowsBuffering: Bool
  ) throws(BlockFileError) {
    if !allowsBuffering, try file.tail.append(records, to: file, at: offset, with: stripes) {
      return
    }
    file.hasBufferedRecords.store(true, ordering: .relaxed)
    try writeThroughCache(records, to: file, at: offset)
  }

  func write(
    _ header: ByteBuffer, _ payload: ByteBuffer, to file: CInt, at offset: Int
  ) throws(BlockFileError) {
    let byteCount = header.readableBytes + payload.readableBytes
    var done = 0
    while done < byteCount {
      let written = header.withUnsafeReadableBytes { first in
        payload.withUnsafeReadableBytes { second in
          Self.writeOnce(first, second, skipping: done, to: file, at: offset + done)
        }
      }
      if written > 0 {
        done += written
      } else if written == 0 {
        throw BlockFileError(operation: "pwritev", errno: EIO)
      } else if errno != EINTR {
        throw BlockFileError(operation: "pwritev", errno: errno)
      }
    }
  }

  private static func writeOnce(
    _ first: UnsafeRawBufferPointer, _ second: UnsafeRawBufferPointer, skipping done: Int,
    to file: CInt, at offset: Int
  ) -> Int {
    let head = UnsafeMutableRawBufferPointer(
      mutating: UnsafeRawBufferPointer(rebasing: first.dropFirst(done)))
    let tail = UnsafeMutableRawBufferPointer(
      mutating: UnsafeRawBufferPointer(rebasing: second.dropFirst(max(0, done - first.count))))
    let vectors = [
      iovec(iov_base: head.baseAddress, iov_len: head.count),
      iovec(iov_base: tail.baseAddress, iov_len: tail.count),
    ]
    return pwritev(file, vectors, 2, offset)
  }

  func read(
    _ byteCount: Int, from file: CInt, at offset: Int
  ) throws(BlockFileError) -> ByteBuffer {
    var buffer = BufferPool.buffer(capacity: byteCount)
    while buffer.readableBytes < byteCount {
      let position = offset + buffer.readableBytes
      let wanted = byteCount - buffer.readableBytes
      var failure: CInt = 0
      let count = buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: wanted) { target in
        let count = pread(file, target.baseAddress, wanted, position)
        if count < 0 { failure = errno }
        return max(0, count)
      }
      if count == 0, failure == 0 { break }
      if failure != 0, failure != EINTR {
        throw BlockFileError(operation: "pread", errno: failure)
      }
    }
    return buffer
  }

  func readDirect(_ byteCount: Int, from file: OpenFile, at offset: Int) throws(BlockFileError)
    -> ByteBuffer
  {
    let page = DirectTail.pageBytes
    let head = offset % DirectTail.pageBytes
    let wanted = (head + byteCount + page - 1) / page * page
    // A buffer of this size is normally aligned. If not, this falls back to a buffered read.
    // Long reads of several records get buffers of one size, which the pool can reuse.
    var buffer = BufferPool.buffer(capacity: wanted > 9 << 17 ? max(wanted, 2 << 20) : wanted)
    if let direct = file.direct {
      buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: wanted) {
        max(0, pread(direct, $0.baseAddress, wanted, offset - head))
      }
    }
    if let record = buffer.getSlice(at: head, length: byteCount) { return record }
    return try read(byteCount, from: file.descriptor, at: offset)
  }

  func readCached(_ byteCount: Int, from file: CInt, at offset: Int) -> ByteBuffer? {
    var buffer = BufferPool.buffer(capacity: byteCount)
    let count = buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: byteCount) { target in
      max(0, clinux_pread_nowait(file, target.baseAddress, byteCount, Int64(offset)))
    }
    return count == byteCount ? buffer : nil
  }

  func truncate(_ file: CInt, to offset: Int) throws(BlockFileError) {
    guard ftruncate(file, offset) == 0 else {
      throw BlockFileError(operation: "ftruncate", errno: errno)
    }
  }

  func freeBytes(of file: CInt) throws(BlockFileError) -> Int {
    var status = statvfs()
    guard fstatvfs(file, &status) == 0 else {
      throw BlockFileError(operation: "fstatvfs", errno: errno)
    }
    let (bytes, overflow) = UInt64(status.f_bavail)
      .multipliedReportingOverflow(by: UInt64(status.f_frsize))
    return overflow ? Int.max : Int(clamping: bytes)
  }
}
