import NIOCore
import Support

/// A buffer pool for replies to large READs. Fresh memory costs a page fault per 4 KiB, which takes
/// longer than filling it.
///
/// Holds at most `limit` buffers and frees any further ones that are returned. Thread-safe.
public final class ReplyBuffers: Sendable {
  /// Smaller READs do not use the pool.
  static let leastBytes = 128 << 10
  private static let limit = 16

  private let spares = TableLock<[ByteBuffer]>([])
  private let capacity: Int

  /// - Parameter readBytes: the size of the largest READ.
  init(readBytes: Int) { capacity = readBytes + 1024 }

  /// Returns an empty buffer that fits the largest READ and the results before it.
  func take() -> ByteBuffer {
    spares.withLock { $0.popLast() } ?? ByteBufferAllocator().buffer(capacity: capacity)
  }

  /// Returns a sent buffer to the pool if it is large enough and uniquely referenced.
  /// - Parameter buffer: empty afterwards.
  public func takeBack(_ buffer: inout ByteBuffer) {
    var returned = ByteBuffer()
    swap(&returned, &buffer)
    guard returned.storageCapacity >= capacity else { return }
    // If the storage is shared, this leaves it to the other owner and yields an empty buffer.
    returned.clear(minimumCapacity: 0)
    guard returned.storageCapacity >= capacity else { return }
    spares.withLock { [returned] spares in
      if spares.count < Self.limit { spares.append(returned) }
    }
  }

  /// Whether a piece of a reply should be returned to the pool.
  public func isOwn(_ piece: ByteBuffer) -> Bool { piece.storageCapacity >= capacity }
}
