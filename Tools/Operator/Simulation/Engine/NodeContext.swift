import Support

/// The receive progress on the connections from one node, including partial messages, as a socket
/// would report it.
public struct Heard: Hashable, Sendable {
  public var node: Int
  /// The time at which the last bytes arrived, since the start of the run.
  public var at: Instant
  /// The bytes received on channel 0 since it was opened, including packet headers.
  public var byteCount: Int
}

/// The environment of one call to a ``SimulatedNode``, and the effects that the node requests.
public struct NodeContext<Message, Timer> {
  enum Effect {
    case send(Message, to: Int, channel: UInt8, token: UInt64?)
    case datagram(Message, to: Int)
    case timer(Timer, nanoseconds: Int64)
    case disk(DiskOperation, bytes: Int, token: UInt64)
    case freeDisk(bytes: Int)
    case disconnect(Int)
    case note(UInt32, Int64)
  }

  /// The index of this node.
  public internal(set) var node = 0
  /// The monotonic clock, in nanoseconds since the run began.
  public internal(set) var nowNanoseconds: Int64 = 0
  /// The node's own stream of random numbers.
  public var random = SeededGenerator(seed: 0)
  /// During a timer call, the receive progress from each monitored node that has sent anything.
  public internal(set) var heard: [Heard] = []
  var wallOffsetNanoseconds: Int64 = 0
  var effects: ContiguousArray<Effect> = []

  /// The monotonic clock: the time since the run began.
  public var now: Instant { .nanoseconds(nowNanoseconds) }

  /// The wall clock of this node, which can jump; it agrees with ``now`` until it does.
  public var wallClock: Duration { .nanoseconds(nowNanoseconds &+ wallOffsetNanoseconds) }

  /// Sends a message over the connection to `peer`, opening it if necessary. Messages arrive in
  /// order and are lost only if the connection breaks.
  /// - Parameters:
  ///   - channel: the connection to use, 0 to 3. A node can use one for short requests and another
  ///     for blocks, for example.
  ///   - token: passed to ``SimulatedNode/sent(_:to:_:)`` once the message has left this node.
  public mutating func send(
    _ message: Message, to peer: Int, channel: UInt8 = 0, token: UInt64? = nil
  ) {
    effects.append(.send(message, to: peer, channel: channel, token: token))
  }

  /// Sends a datagram, which may be lost or reordered.
  public mutating func sendDatagram(_ message: Message, to peer: Int) {
    effects.append(.datagram(message, to: peer))
  }

  /// Calls ``SimulatedNode/timer(_:_:)`` at a monotonic time, or immediately if that time has
  /// passed.
  public mutating func setTimer(_ timer: Timer, at moment: Instant) {
    effects.append(.timer(timer, nanoseconds: moment.wholeNanoseconds))
  }

  /// Schedules a call of ``SimulatedNode/timer(_:_:)`` after a delay.
  public mutating func setTimer(_ timer: Timer, after delay: Duration) {
    let moment = nowNanoseconds.addingReportingOverflow(delay.wholeNanoseconds)
    effects.append(.timer(timer, nanoseconds: moment.overflow ? .max : moment.partialValue))
  }

  /// Schedules a call of ``SimulatedNode/timer(_:_:)`` at a time given in nanoseconds since the run
  /// began.
  public mutating func setTimer(_ timer: Timer, atNanoseconds moment: Int64) {
    effects.append(.timer(timer, nanoseconds: moment))
  }

  /// Queues a read on the node's disk.
  public mutating func readDisk(bytes: Int, token: UInt64) {
    effects.append(.disk(.read, bytes: bytes, token: token))
  }

  /// Queues a write on the node's disk. It fails if the disk is full.
  public mutating func writeDisk(bytes: Int, token: UInt64) {
    effects.append(.disk(.write, bytes: bytes, token: token))
  }

  /// Frees disk space that earlier writes used.
  public mutating func freeDisk(bytes: Int) {
    effects.append(.freeDisk(bytes: bytes))
  }

  /// Closes all connections with a peer and drops undelivered messages. The peer notices one
  /// latency later.
  public mutating func disconnect(_ peer: Int) {
    effects.append(.disconnect(peer))
  }

  /// Records a decision of the node in the trace, so that the trace shows where two runs diverge.
  public mutating func note(_ code: UInt32, _ value: Int64) {
    effects.append(.note(code, value))
  }
}
