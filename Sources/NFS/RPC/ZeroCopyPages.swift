import Dispatch
import Glibc
@_spi(CustomByteBufferAllocator) public import NIOCore
import ONCRPC
import Synchronization

/// Memory that is sent to sockets without a copy (vmsplice), which halves the cost of sending.
///
/// A socket may reference such a page indefinitely, on loopback until the receiver has read it, and
/// gives no notification. A page is therefore never written twice: it is filled, made read-only,
/// and unmapped when its last buffer is released. The next buffer in that slot gets fresh pages,
/// and the kernel frees the old ones when no socket references them.
///
/// All slots lie in one address range, which is how a buffer is recognised as zero-copy.
public enum ZeroCopyPages {
  /// Smaller buffers are faster to copy than to splice.
  public static let leastBytes = 64 << 10
  /// The maximum size of one buffer.
  static let limitBytes = 1 << 20
  /// The number of slots. Each takes two of the 65,530 mappings that a process may have by default.
  private static let slotCount = 16_384
  static let pageBytes = Int(getpagesize())

  private struct SlotPool {
    var free: [Int] = []
    var usedCount = 0
    /// The size of each buffer in use, by address.
    var sizes: [Int: Int] = [:]
  }

  private static let pool = Mutex(SlotPool())
  static let maintenance = DispatchQueue(label: "p2pnfs.ZeroCopyPages")
  /// The reserved address range, with no memory behind it. Empty if it could not be reserved.
  private static let addresses: Range<Int> = {
    let byteCount = slotCount * limitBytes
    let start = mmap(nil, byteCount, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0)
    guard start != MAP_FAILED else { return 0..<0 }
    return Int(bitPattern: start)..<Int(bitPattern: start) + byteCount
  }()

  /// Copies the readable bytes into a read-only zero-copy buffer. This takes about a millisecond
  /// per megabyte, so do not call it on an event loop.
  /// - Returns: nil unless the size is a whole number of pages between `leastBytes` and 1 MiB. Also
  ///   nil if all 16,384 slots are in use or memory is exhausted.
  public static func copy(of bytes: ByteBuffer) -> ByteBuffer? {
    let byteCount = bytes.readableBytes
    guard (leastBytes...limitBytes).contains(byteCount), byteCount % pageBytes == 0,
      let start = allocateSlot()
    else { return nil }
    let destination = UnsafeMutableRawBufferPointer(start: start, count: byteCount)
    guard mprotect(start, byteCount, PROT_READ | PROT_WRITE) == 0 else {
      release(start)
      return nil
    }
    bytes.withUnsafeReadableBytes { destination.copyMemory(from: $0) }
    _ = mprotect(start, byteCount, PROT_READ)
    pool.withLock { $0.sizes[Int(bitPattern: start)] = byteCount }
    BufferPool.charge(byteCount)
    return ByteBuffer(takingOwnershipOf: destination, allocator: allocator)
  }

  /// Whether a buffer can be sent without a copy and is large enough to benefit.
  static func wantsZeroCopy(_ piece: iovec) -> Bool {
    piece.iov_len >= leastBytes && contains(piece.iov_base)
  }

  /// Returns the total size of the pages that a buffer touches.
  static func spannedBytes(_ piece: iovec) -> Int {
    let end = Int(bitPattern: piece.iov_base) % pageBytes + piece.iov_len
    return (end + pageBytes - 1) / pageBytes * pageBytes
  }

  private static func contains(_ start: UnsafeMutableRawPointer?) -> Bool {
    addresses.contains(Int(bitPattern: start))
  }

  /// NIO copies a buffer with that buffer's allocator, so this one allocates ordinary memory.
  private static let allocator = ByteBufferAllocator(
    allocate: { malloc($0) },
    reallocate: { start, _, byteCount in
      precondition(!ZeroCopyPages.contains(start), "attempt to modify zero-copy pages")
      return realloc(start, byteCount)
    },
    deallocate: { ZeroCopyPages.contains($0) ? ZeroCopyPages.release($0) : free($0) },
    copy: { $0.copyMemory(from: $1, byteCount: $2) })

  private static func allocateSlot() -> UnsafeMutableRawPointer? {
    guard !addresses.isEmpty else { return nil }
    let address = pool.withLock { pool -> Int? in
      if let free = pool.free.popLast() { return free }
      guard pool.usedCount < slotCount else { return nil }
      defer { pool.usedCount += 1 }
      return addresses.lowerBound + pool.usedCount * limitBytes
    }
    return address.flatMap { UnsafeMutableRawPointer(bitPattern: $0) }
  }

  /// Frees a slot on a background queue, because the caller may hold a lock and be releasing
  /// thousands of buffers.
  private static func release(_ start: UnsafeMutableRawPointer) {
    let address = Int(bitPattern: start)
    BufferPool.charge(-(pool.withLock { $0.sizes.removeValue(forKey: address) } ?? 0))
    maintenance.async {
      let start = UnsafeMutableRawPointer(bitPattern: address)
      // Do not reuse a slot that may still have its old pages.
      guard madvise(start, limitBytes, MADV_DONTNEED) == 0 else { return }
      _ = mprotect(start, limitBytes, PROT_NONE)
      pool.withLock { $0.free.append(address) }
    }
  }
}
