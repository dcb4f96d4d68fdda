/// A message that nodes send to each other.
public protocol SimulatedMessage {
  /// The non-negative size in bytes, including the message's own protocol headers. The network adds
  /// the TCP, UDP and IP headers.
  var wireBytes: Int { get }
  /// A number that distinguishes messages of equal size in the ``EventTrace``. The default is 0.
  var traceCode: UInt32 { get }
}

extension SimulatedMessage {
  /// The default, 0. The trace then identifies a message only by sender, receiver and size.
  public var traceCode: UInt32 { 0 }
}

/// A node of a simulated cluster: a state machine, and a thin shell that executes its directives in
/// the simulator instead of on sockets.
///
/// The engine makes one call at a time and never re-enters a node. The node appends effects to the
/// context, and the engine executes them in order after the call. Define node types for large runs
/// in this module, because only here can the compiler specialise the engine for them.
public protocol SimulatedNode {
  /// The type of both reliable messages and datagrams.
  associatedtype Message: SimulatedMessage
  /// The value that identifies a timer's purpose.
  associatedtype Timer
  /// The environment and effects of one call.
  typealias Context = NodeContext<Message, Timer>

  /// Called when the node starts. After a restart, it is called on a new value.
  mutating func start(_ context: inout Context)
  /// Called when a complete message or datagram arrives. `peer` is the unauthenticated sender.
  mutating func received(_ message: Message, from peer: Int, _ context: inout Context)
  /// Called when a timer fires. Timers cannot be cancelled, so a node ignores obsolete ones.
  mutating func timer(_ timer: Timer, _ context: inout Context)
  /// Returns the nodes whose progress ``NodeContext/heard`` should report when `timer` fires.
  func listenedTo(at timer: Timer) -> [Int]
  /// Called when a disk operation completes or fails.
  mutating func diskDone(_ completion: DiskCompletion, _ context: inout Context)
  /// Called when the last byte of a message that was sent with a token has left this node's link.
  mutating func sent(_ token: UInt64, to peer: Int, _ context: inout Context)
  /// Called when the connections with `peer` have broken or could not be opened. Undelivered
  /// messages are lost, and the next message reconnects. It may be called more than once.
  mutating func disconnected(_ peer: Int, _ context: inout Context)
}

extension SimulatedNode {
  /// The default returns no nodes, for nodes that only handle complete messages.
  public func listenedTo(at timer: Timer) -> [Int] { [] }
  /// The default does nothing, for nodes without a disk.
  public mutating func diskDone(_ completion: DiskCompletion, _ context: inout Context) {}
  /// The default does nothing, for nodes that do not pace their sending.
  public mutating func sent(_ token: UInt64, to peer: Int, _ context: inout Context) {}
  /// The default does nothing, for nodes that only send datagrams.
  public mutating func disconnected(_ peer: Int, _ context: inout Context) {}
}
