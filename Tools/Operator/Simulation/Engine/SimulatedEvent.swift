/// A scheduled event: a kind and small integer operands. Larger payloads are kept in a ``Slab``, so
/// that heap entries are 32 bytes for any node type.
struct SimulatedEvent {
  /// The kinds of events. The trace uses the same names.
  enum Kind: UInt8 {
    /// A node starts. `a` is the node.
    case start
    /// A link has finished sending a piece. `a` is the link.
    case forwarded
    /// A reliable message arrives. `a` is its envelope.
    case delivery
    /// A datagram arrives. `a` is its envelope.
    case datagram
    /// A timer fires. `a` is its slot.
    case timer
    /// A disk operation completes. `a` is its slot.
    case disk
    /// A message has left its sender. `a` is the slot of the notice.
    case sent
    /// A node learns of a broken connection. `a` is the node, `b` the peer, and `generation` the
    /// node's incarnation.
    case disconnected
    /// A handshake completes. `a` and `generation` identify the connection.
    case established
    /// A stall timeout expires. `a` and `generation` identify the connection.
    case stalled
    /// A fault is injected. `a` is its index.
    case fault
  }

  var kind: Kind
  var a: Int32
  var b: Int32 = 0
  var generation: UInt32 = 0
}
