import CLinux
import Glibc
import NIOCore
import Telemetry

/// Tracks the output that the remote side has not received yet.
extension RPCChannelHandler {
  /// See `RPCConnection.enableZeroCopy`.
  func enableZeroCopy() {
    guard let pipeline = context?.pipeline.syncOperations, writer == nil, !isEncrypted else {
      return
    }
    // These calls fail only if the channel is already closed.
    writer = try? pipeline.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) {
      ZeroCopyWriter(socket: $0)
    }
    if let writer { try? pipeline.addHandler(writer, position: .first) }
  }

  /// See `RPCConnection.resetWhenStalled`.
  func resetWhenStalled(for silence: TimeAmount) {
    guard let context else { return }
    context.channel.resetWhenClosed()
    let limit = ChannelOptions.Types.SocketOption(
      level: .tcp, name: NIOBSDSocket.Option(rawValue: TCP_USER_TIMEOUT))
    context.channel.setOption(limit, value: .init(silence.nanoseconds / 1_000_000))
      .whenComplete { _ in }
  }

  /// Returns the bytes written to the channel but not yet to the socket.
  func unsentBytes(_ context: ChannelHandlerContext) -> Int {
    let buffered = (try? context.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
    return unencryptedBytes + buffered + (writer?.heldBytes ?? 0)
  }

  /// Returns how many of `writtenBytes` the remote TCP has acknowledged.
  ///
  /// Under TLS this is a lower bound until everything is acknowledged. Ciphertext is longer than
  /// its plaintext, and the acknowledged start of an incomplete record is not readable yet.
  func confirmedBytes(_ context: ChannelHandlerContext) -> Int {
    let unconfirmed = try? context.pipeline.syncOperations
      .withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) { clinux_unconfirmed($0) }
    let pending = unsentBytes(context) + Int(max(0, unconfirmed ?? 0))
    guard isEncrypted, pending > 0 else { return writtenBytes - pending }
    return max(allConfirmedBytes, writtenBytes - pending - TLSRecord.limitBytes)
  }

  /// See `RPCConnection.unconfirmedBytes`.
  func unconfirmedBytes() -> Int {
    guard let context, allConfirmedBytes != writtenBytes else { return 0 }
    let bytes = writtenBytes - confirmedBytes(context)
    if bytes == 0 { allConfirmedBytes = writtenBytes }
    return bytes
  }

  /// See `RPCConnection.resetUnlessConfirmed`.
  func resetUnlessConfirmed(within limit: TimeAmount) {
    guard let context, confirmationLimit == nil else { return }
    confirmationLimit = limit
    watchAcknowledgements(behind: confirmedBytes(context), within: limit, context)
  }

  /// Polls until the remote TCP has acknowledged all data. Call it before more data is written.
  /// - Parameter position: the number of bytes that are acknowledged already.
  func watchAcknowledgements(
    behind position: Int, within limit: TimeAmount, _ context: ChannelHandlerContext
  ) {
    guard !isWatchingAcknowledgements else { return }
    isWatchingAcknowledgements = true
    let round = Self.currentRound(for: limit)
    pollForAcknowledgement(behind: position, since: round, after: round, limit, context)
  }

  /// Returns the current time, rounded down to a multiple of `limit` / 8. All connections poll at
  /// these times, so more connections do not make an event loop wake up more often.
  private static func currentRound(for limit: TimeAmount) -> NIODeadline {
    let now = NIODeadline.now().uptimeNanoseconds
    return .uptimeNanoseconds(now - now % UInt64(max(1, limit.nanoseconds / 8)))
  }

  /// - Parameters:
  ///   - position: the number of bytes acknowledged in `round`.
  ///   - moment: when that number last grew, or when nothing was last outstanding.
  private func pollForAcknowledgement(
    behind position: Int, since moment: NIODeadline, after round: NIODeadline, _ limit: TimeAmount,
    _ context: ChannelHandlerContext
  ) {
    let next = round + .nanoseconds(limit.nanoseconds / 8)
    context.eventLoop.assumeIsolated().scheduleTask(deadline: next) {
      guard let context = self.context else { return }
      let confirmed = self.writtenBytes - self.unconfirmedBytes()
      guard confirmed < self.writtenBytes else {
        self.isWatchingAcknowledgements = false
        return
      }
      let now = Self.currentRound(for: limit)
      let since = confirmed > position ? now : moment
      guard now - since < limit else { return self.reset(context) }
      self.pollForAcknowledgement(behind: confirmed, since: since, after: now, limit, context)
    }
  }

  /// Resets the connection, which also discards the data in the socket's send buffer.
  private func reset(_ context: ChannelHandlerContext) {
    reportStall()
    context.channel.resetWhenClosed()
    context.channel.close(promise: nil)
  }

  func reportStall() {
    guard let host = connection?.remoteAddress?.ipAddress else { return }
    let problem = Problem(
      .connectionStalled, subject: host, detail: connection?.identity.member?.name ?? "")
    problems?.report(problem, for: Problem.recurrence)
  }
}
