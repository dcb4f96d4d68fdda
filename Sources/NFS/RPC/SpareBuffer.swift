import NIOCore
import NIOPosix

/// A buffer that the connections of one event loop share. Each fills it with small replies and
/// returns it once they are sent, usually before yielding to the loop. Replies therefore need no
/// allocation, and idle connections hold no memory.
///
/// The buffer grows as needed, up to `limitBytes`. A connection that cannot send its contents keeps
/// it, and the next one starts with a new, small buffer.
///
/// Each instance is confined to one thread, which justifies `@unchecked Sendable`.
final class SpareBuffer: @unchecked Sendable {
  /// Enough for one 4 KiB READ reply per session slot.
  static let limitBytes = 320 << 10

  private static let ofThread = ThreadSpecificVariable<SpareBuffer>()
  private var spare: ByteBuffer?

  /// The calling thread's instance.
  static var here: SpareBuffer { ofThread.value(making: SpareBuffer.init) }

  /// Returns an empty buffer.
  /// - Parameter byteCount: the minimum capacity.
  func take(_ byteCount: Int) -> ByteBuffer {
    spare.take() ?? ByteBufferAllocator().buffer(capacity: byteCount)
  }

  /// Keeps a buffer for reuse, unless part of it is still waiting to be sent.
  /// - Parameter buffer: empty afterwards. Only the channel may hold another reference to it.
  func takeBack(_ buffer: inout ByteBuffer) {
    defer { buffer = ByteBuffer() }
    guard spare == nil, buffer.storageCapacity > 0 else { return }
    // If the storage is shared, this leaves it to the other owner and yields an empty buffer.
    buffer.clear(minimumCapacity: 0)
    guard buffer.storageCapacity > 0 else { return }
    spare = buffer
  }
}
