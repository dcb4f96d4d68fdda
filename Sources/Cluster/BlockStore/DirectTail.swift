import Glibc
import NIOCore
import Synchronization

/// Appends to a segment with O_DIRECT. The data was just received and is already in RAM, so a
/// second copy in the page cache would waste both memory and time.
///
/// Direct writes must cover whole pages. The last partial page is therefore padded with zeros,
/// which also end a scan, and is kept in memory to be rewritten with the next record.
///
/// Only one thread uses an instance at a time; the lock enforces this.
final class DirectTail: Sendable {
  /// The alignment of the offset and length of each write.
  static let pageBytes = 4096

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

  /// Appends records to the segment.
  /// - Parameters:
  ///   - file: the segment, open for reading and writing.
  ///   - scratch: the buffer in which pages are assembled.
  /// - Returns: false if the file system does not support direct writes. Nothing was written then.
  func append(
    _ records: [RecordBytes], to file: OpenFile, at offset: Int, scratch: inout PageBuffer
  ) throws(BlockFileError) -> Bool {
    try state.withLock { state throws(BlockFileError) in
      guard state.isPossible, let descriptor = file.direct else { return false }
      let headBytes = offset % Self.pageBytes
      let start = offset - headBytes
      let recordBytes = records.reduce(0) {
        $0 + $1.header.readableBytes + $1.payload.readableBytes
      }
      let usedBytes = headBytes + recordBytes
      let writtenBytes = (usedBytes + Self.pageBytes - 1) / Self.pageBytes * Self.pageBytes
      let pages = scratch.pages(byteCount: writtenBytes)
      if headBytes > 0 {
        let head = UnsafeMutableRawBufferPointer(rebasing: pages[..<headBytes])
        if state.end == offset {
          head.copyBytes(from: state.bytes)
        } else if pread(file.descriptor, head.baseAddress, headBytes, start) != headBytes {
          return false
        }
      }
      var end = headBytes
      for piece in records.flatMap({ [$0.header, $0.payload] }) {
        piece.withUnsafeReadableBytes {
          UnsafeMutableRawBufferPointer(rebasing: pages[end...]).copyMemory(from: $0)
        }
        end += piece.readableBytes
      }
      pages[usedBytes..<writtenBytes].initializeMemory(as: UInt8.self, repeating: 0)
      guard try Self.write(pages[..<writtenBytes], to: descriptor, at: start, &state) else {
        return false
      }
      state.end = offset + recordBytes
      state.bytes = Array(pages[(usedBytes - state.end % Self.pageBytes)..<usedBytes])
      return true
    }
  }

  private static func write(
    _ pages: Slice<UnsafeMutableRawBufferPointer>, to descriptor: CInt, at start: Int,
    _ state: inout State
  ) throws(BlockFileError) -> Bool {
    let pages = UnsafeRawBufferPointer(rebasing: pages)
    var done = 0
    while done < pages.count {
      let rest = UnsafeRawBufferPointer(rebasing: pages[done...])
      let count = pwrite(descriptor, rest.baseAddress, rest.count, start + done)
      if count > 0 {
        // After a short write, resume at the last page boundary.
        done += count / pageBytes * pageBytes
        if count < pageBytes { throw BlockFileError(operation: "pwrite", errno: EIO) }
      } else if count == 0 {
        throw BlockFileError(operation: "pwrite", errno: EIO)
      } else if errno == EINVAL, done == 0 {
        state.isPossible = false
        return false
      } else if errno != EINTR {
        throw BlockFileError(operation: "pwrite", errno: errno)
      }
    }
    return true
  }
}

/// Page-aligned memory that is reused across writes, because faulting in fresh pages costs more
/// than filling them. It asks for huge pages, with which a direct write reaches the device as a few
/// contiguous ranges instead of hundreds.
struct PageBuffer: ~Copyable {
  private static let hugeBytes = 2 << 20

  private var memory = UnsafeMutableRawBufferPointer(start: nil, count: 0)

  mutating func pages(byteCount: Int) -> UnsafeMutableRawBufferPointer {
    if memory.count < byteCount {
      memory.deallocate()
      let rounded = (byteCount + Self.hugeBytes - 1) / Self.hugeBytes * Self.hugeBytes
      memory = .allocate(byteCount: rounded, alignment: Self.hugeBytes)
      // Discard the small pages that malloc may have used here before. Both calls are only hints.
      _ = madvise(memory.baseAddress, rounded, MADV_DONTNEED)
      _ = madvise(memory.baseAddress, rounded, MADV_HUGEPAGE)
    }
    return UnsafeMutableRawBufferPointer(rebasing: memory[..<byteCount])
  }

  deinit { memory.deallocate() }
}
