/// The CPU time that a node spends on communication.
///
/// All of a node's connections share its cores, in both directions, as they would share a link. A
/// received message is also delayed by the time that one core needs for it, because a block is
/// verified only when it is complete. Local reads cost nothing.
public struct ProcessorCost: Hashable, Sendable {
  /// The number of cores, at least 1.
  public var cores: Int
  /// The time of one core for each GiB sent, including packet headers.
  public var sendPerGiB: Duration = .zero
  /// The time of one core for each GiB received, including packet headers.
  public var receivePerGiB: Duration = .zero
  /// The additional time of one core for each message or datagram sent or received.
  public var perMessage: Duration = .zero
  /// The time of one core for the TLS handshake of a connection, at each end.
  public var perHandshake: Duration = .zero

  /// Returns the time that one core needs.
  func nanoseconds(bytes: Int, messages: Int, isReceiving: Bool) -> Int64 {
    let perGiB = (isReceiving ? receivePerGiB : sendPerGiB).wholeNanoseconds
    return Int64(Double(bytes) * Double(perGiB) / 0x1p30)
      + Int64(messages) * perMessage.wholeNanoseconds
  }

  /// Returns the throughput of all cores for messages of one size, or nil if they are free.
  func bytesPerSecond(messageBytes: Int, isReceiving: Bool) -> Double? {
    let each = nanoseconds(bytes: messageBytes, messages: 1, isReceiving: isReceiving)
    return each > 0 ? 1e9 * Double(cores * messageBytes) / Double(each) : nil
  }
}
