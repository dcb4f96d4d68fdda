import CLinux
import DequeModule
import Glibc
import NIOCore

/// Sends replies only before a deadline. While the socket is full it holds them here, where they
/// can still be dropped.
///
/// NIO sends its buffered data as soon as the socket is writable, before any of our code runs. That
/// would happen even after the process was suspended for an hour and its lease had expired. The
/// gate therefore writes to the socket itself, right after checking the clock. If the socket
/// accepts only part of a reply, NIO gets some more of it, but never its last bytes, so that NIO
/// reports when the socket is writable again.
///
/// Under TLS the gate handles ciphertext and withholds the end of a TLS record instead, without
/// which the client cannot decrypt any part of that record.
///
///     written → held → sent, when the socket is writable
///                    → dropped with the connection, when the deadline has passed
final class ReplyGate: ChannelOutboundHandler {
  typealias OutboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  /// Writes to the socket unless the deadline, in nanoseconds since boot, has passed.
  /// - Returns: the number of bytes written, or a negative errno (ETIME if the deadline has
  ///   passed).
  typealias Sending = (ChannelHandlerContext, UnsafeBufferPointer<iovec>, Int64) -> Int

  private struct Piece {
    var bytes: ByteBuffer
    var promise: EventLoopPromise<Void>?
  }

  /// The number of bytes withheld from the end of a record that is passed to NIO.
  private static var endBytes: Int { 4 }
  /// The maximum number of bytes passed to NIO, which copies them. It exceeds what a full socket
  /// may still accept.
  private static var passedLimitBytes: Int { 64 << 10 }
  /// The high and low watermarks of held bytes, at which reading requests pauses and resumes.
  private static var heldLimitBytes: Int { 8 << 20 }
  private static var heldLowBytes: Int { 1 << 20 }
  private static var maxBuffersPerWrite: Int { 64 }

  private let isEncrypted: Bool
  private let timeLeft: () -> TimeAmount
  private let send: Sending
  private var held = Deque<Piece>()
  private(set) var heldBytes = 0
  /// Whether too many bytes are held to accept more requests.
  private(set) var isFull = false
  private var sentBytes = 0
  /// The stream offset at which the last reply that is subject to the deadline ends.
  var lastReplyEnd = 0
  /// The held remainder of a partly sent record, in bytes.
  private var leftBytes = 0
  /// Whether the gate is waiting for NIO or for a timer before it writes again.
  private var isWaiting = false
  private var isSending = false

  /// - Parameters:
  ///   - isEncrypted: whether the stream consists of TLS records rather than RPC records.
  ///   - timeLeft: returns how much longer replies may be sent.
  ///   - send: replaces the write to the channel's socket in tests.
  init(isEncrypted: Bool = false, timeLeft: @escaping () -> TimeAmount, send: Sending? = nil) {
    self.isEncrypted = isEncrypted
    self.timeLeft = timeLeft
    self.send = send ?? Self.sendingBySocket()
  }

  /// Moves `lastReplyEnd` back to the end of the data that has reached the gate.
  func limitDeadlineToWrittenBytes() { lastReplyEnd = min(lastReplyEnd, sentBytes + heldBytes) }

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

  func handlerRemoved(context: ChannelHandlerContext) {
    let dropped = held
    held = []
    heldBytes = 0
    isFull = false
    for piece in dropped { piece.promise?.fail(ChannelError.ioOnClosedChannel) }
  }

  // MARK: Sending

  private func sendHeld(_ context: ChannelHandlerContext) {
    guard !isSending else { return }
    isSending = true
    defer { isSending = false }
    while heldBytes > 0, !isWaiting {
      let (count, offeredBytes) = offer(context)
      if count >= 0 { drop(count) }
      guard count >= 0 || count == -Int(EAGAIN) || count == -Int(EINTR) else {
        return context.close(promise: nil)
      }
      if count < offeredBytes { waitForCapacity(context) }
    }
  }

  /// - Returns: the result of `send` and the number of bytes offered to it.
  private func offer(_ context: ChannelHandlerContext) -> (count: Int, offeredBytes: Int) {
    // Replies without a fence tag, such as errors, have no deadline. Read the clock first, so that
    // a stall between the two reads can only shorten the deadline.
    let now = lastReplyEnd > sentBytes ? clinux_uptime() : 0
    let deadline = now > 0 ? now + timeLeft().nanoseconds : .max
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
      return (send(context, UnsafeBufferPointer(vectors), deadline), offeredBytes)
    }
  }

  /// Removes sent bytes from the queue.
  private func drop(_ byteCount: Int) {
    leftBytes = byteCount == heldBytes ? 0 : leftBytesOfRecord(at: byteCount)
    sentBytes += byteCount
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

  /// - Returns: the number of bytes from a position in the held data to the end of its record; 0 at
  ///   a record boundary.
  private func leftBytesOfRecord(at position: Int) -> Int {
    var end = leftBytes
    var start = 0
    for piece in held {
      let next = start + piece.bytes.readableBytes
      while end < position, end < next {
        end += recordBytes(at: piece.bytes.readerIndex + end - start, in: piece.bytes)
      }
      if end >= position { break }
      start = next
    }
    return end - position
  }

  /// Returns the size of the record that starts at `offset`. A header never spans two buffers.
  private func recordBytes(at offset: Int, in bytes: ByteBuffer) -> Int {
    guard isEncrypted else {
      return 4 + Int((bytes.getInteger(at: offset, as: UInt32.self) ?? 0) & 0x7fff_ffff)
    }
    let length = bytes.getInteger(at: offset + TLSRecord.headerBytes - 2, as: UInt16.self) ?? 0
    return TLSRecord.headerBytes + Int(length)
  }

  /// Waits until a full socket is writable again.
  private func waitForCapacity(_ context: ChannelHandlerContext) {
    isWaiting = true
    let recordBytes = leftBytes > 0 ? leftBytes : leftBytesOfRecord(at: 1) + 1
    guard recordBytes > Self.endBytes else {
      // Only the record's last bytes remain. NIO must not get them and so cannot notify us; poll
      // instead.
      context.eventLoop.assumeIsolated().scheduleTask(in: .microseconds(200)) {
        self.resumeSending(context)
      }
      return
    }
    let taken = context.eventLoop.makePromise(of: Void.self)
    taken.futureResult.assumeIsolated().whenSuccess { self.resumeSending(context) }
    let passedBytes = min(recordBytes - Self.endBytes, Self.passedLimitBytes)
    passOn(passedBytes, context, promise: taken)
    leftBytes = recordBytes - passedBytes
    context.flush()
  }

  private func resumeSending(_ context: ChannelHandlerContext) {
    isWaiting = false
    if !isSending { flush(context: context) }
  }

  /// Passes the first `byteCount` held bytes to NIO.
  /// - Parameter promise: completed when the last of these bytes is written.
  private func passOn(
    _ byteCount: Int, _ context: ChannelHandlerContext, promise: EventLoopPromise<Void>
  ) {
    sentBytes += byteCount
    heldBytes -= byteCount
    var rest = byteCount
    while rest > 0, !held.isEmpty {
      if held[0].bytes.readableBytes > rest, let part = held[0].bytes.readSlice(length: rest) {
        return context.write(wrapOutboundOut(part), promise: promise)
      }
      let piece = held.removeFirst()
      rest -= piece.bytes.readableBytes
      if rest == 0, let local = piece.promise { promise.futureResult.cascade(to: local) }
      context.write(wrapOutboundOut(piece.bytes), promise: rest == 0 ? promise : piece.promise)
    }
  }

  /// Returns a sender that caches the descriptor, because getting it from the channel takes longer
  /// than sending a small reply. The number can be reused once the connection closes, so the sender
  /// checks that the channel is active.
  private static func sendingBySocket() -> Sending {
    var socket: NIOBSDSocket.Handle?
    return { context, pieces, deadline in
      guard context.channel.isActive else { return -Int(EBADF) }
      if socket == nil {
        socket = try? context.pipeline.syncOperations
          .withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) { $0 }
      }
      guard let socket else { return -Int(EBADF) }
      return SocketSender.here.send(pieces, to: socket, before: deadline)
    }
  }
}
