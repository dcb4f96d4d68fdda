import CLinux
import DequeModule
import Glibc
import NIOCore

/// Writes a connection's output to its socket with `SocketSender`, because NIO would copy
/// `ZeroCopyPages`.
///
/// While the socket is full the output waits here. NIO does not report when a socket is writable
/// again, so it gets a small part of the output, and writing resumes when it has sent that part.
final class ZeroCopyWriter: ChannelOutboundHandler {
  typealias OutboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  private struct Piece {
    var bytes: ByteBuffer
    var promise: EventLoopPromise<Void>?
  }

  /// The maximum number of bytes passed to NIO. It exceeds what a full socket may still accept.
  private static var passedLimitBytes: Int { 64 << 10 }
  /// The high and low watermarks of held bytes, at which reading requests pauses and resumes.
  private static var heldLimitBytes: Int { 8 << 20 }
  private static var heldLowBytes: Int { 1 << 20 }
  private static var maxBuffersPerWrite: Int { 64 }

  /// The number can be reused once the connection closes, so it is valid only while that is active.
  private let socket: NIOBSDSocket.Handle
  private var held = Deque<Piece>()
  private(set) var heldBytes = 0
  /// Whether too many bytes are held to accept more requests.
  private(set) var isFull = false
  /// Whether NIO has output that it has not sent yet.
  private var isWaiting = false
  private var isSending = false

  init(socket: NIOBSDSocket.Handle) { self.socket = socket }

  func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
    let bytes = unwrapOutboundIn(data)
    heldBytes += bytes.readableBytes
    held.append(Piece(bytes: bytes, promise: promise))
    if heldBytes > Self.heldLimitBytes { isFull = true }
  }

  func flush(context: ChannelHandlerContext) {
    sendHeld(context)
    guard isFull, heldBytes <= Self.heldLowBytes else { return }
    isFull = false
    context.fireChannelWritabilityChanged()
  }

  /// Writes ordinary memory to the socket at once, unless earlier output is waiting.
  /// - Returns: the number of bytes written. The caller passes on the rest, which reports errors.
  func sendUnqueued(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) -> Int {
    guard held.isEmpty, !isWaiting, !isSending, context.channel.isActive else { return 0 }
    return bytes.withUnsafeReadableBytes { bytes in
      var vector = iovec(
        iov_base: UnsafeMutableRawPointer(mutating: bytes.baseAddress), iov_len: bytes.count)
      return max(0, clinux_send(socket, &vector, 1, 0))
    }
  }

  func handlerRemoved(context: ChannelHandlerContext) {
    heldBytes = 0
    isFull = false
    for piece in exchange(&held, with: []) { piece.promise?.fail(ChannelError.ioOnClosedChannel) }
  }

  private func sendHeld(_ context: ChannelHandlerContext) {
    guard !isSending else { return }
    isSending = true
    defer { isSending = false }
    while !held.isEmpty, !isWaiting, context.channel.isActive {
      let (count, offeredBytes) = offer()
      guard count >= 0 || count == -Int(EAGAIN) || count == -Int(EINTR) else {
        return context.close(promise: nil)
      }
      drop(max(0, count))
      if count < offeredBytes { waitForCapacity(context) }
    }
  }

  /// - Returns: the result of `SocketSender.send` and the number of bytes offered to it.
  private func offer() -> (count: Int, offeredBytes: Int) {
    let pieces = held.prefix(Self.maxBuffersPerWrite)
    return withUnsafeTemporaryAllocation(of: iovec.self, capacity: pieces.count) { vectors in
      var offeredBytes = 0
      for (index, piece) in pieces.enumerated() {
        // The pointer stays valid while the buffer is held.
        let bytes = piece.bytes.withUnsafeReadableBytes { $0 }
        offeredBytes += bytes.count
        vectors[index] = iovec(
          iov_base: UnsafeMutableRawPointer(mutating: bytes.baseAddress), iov_len: bytes.count)
      }
      return (SocketSender.here.send(UnsafeBufferPointer(vectors), to: socket), offeredBytes)
    }
  }

  /// Removes sent bytes from the queue.
  private func drop(_ byteCount: Int) {
    heldBytes -= byteCount
    var rest = byteCount
    while let first = held.first, first.bytes.readableBytes <= rest {
      rest -= first.bytes.readableBytes
      held.removeFirst()
      first.promise?.succeed()
    }
    // A promise's callback may have closed the connection.
    if rest > 0, !held.isEmpty { held[0].bytes.moveReaderIndex(forwardBy: rest) }
  }

  /// Passes the start of the output to NIO, and resumes writing when NIO has sent it.
  private func waitForCapacity(_ context: ChannelHandlerContext) {
    guard !held.isEmpty else { return }
    let sent = context.eventLoop.makePromise(of: Void.self)
    var part = held[0].bytes
    if part.readableBytes > Self.passedLimitBytes {
      part = held[0].bytes.readSlice(length: Self.passedLimitBytes) ?? part
    } else {
      sent.futureResult.cascade(to: held.removeFirst().promise)
    }
    heldBytes -= part.readableBytes
    isWaiting = true
    sent.futureResult.assumeIsolated().whenSuccess {
      self.isWaiting = false
      if !self.isSending { self.flush(context: context) }
    }
    context.writeAndFlush(wrapOutboundOut(part), promise: sent)
  }
}
