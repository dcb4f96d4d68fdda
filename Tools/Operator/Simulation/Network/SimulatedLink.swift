/// One direction of a link. It serves its flows round-robin, one piece at a time.
struct SimulatedLink {
  /// The bandwidth. 0 means unlimited, so data passes immediately.
  var bytesPerSecond: Int
  var lossProbability: Double
  /// The queue of waiting flows, linked by ``SimulatedFlow/next``; −1 if it is empty.
  var head: Int32 = -1
  var tail: Int32 = -1
  /// The flow whose piece is being sent, or −1.
  var current: Int32 = -1
  var currentBytes = 0
  /// The connection's generation when the piece was started. The piece is discarded if the
  /// connection has broken since.
  var currentGeneration: UInt32 = 0
  var busyUntil: Int64 = 0
  /// The time until which datagrams occupy the link. They take priority over unstarted pieces.
  var reservedUntil: Int64 = 0
  var streamBytes = 0
  var datagramBytes = 0
  var droppedDatagramCount = 0
}

/// One hop of a connection. A single counter describes it, like a TCP sequence number: the bytes
/// that the previous hop has forwarded and this one has not are queued here.
struct SimulatedFlow {
  let connection: Int32
  let link: Int32
  /// The number of the connection's bytes that have crossed this link.
  var forwarded = 0
  /// The next flow that waits for the same link.
  var next: Int32 = -1
  /// Whether the flow is queued for the link or is being sent.
  var isScheduled = false
}

/// A one-way stream of messages between two nodes on one channel. The reverse direction is a
/// separate connection that opens and breaks together with it.
struct SimulatedConnection {
  enum State {
    case closed, opening, open
  }

  let source: Int32
  let destination: Int32
  let channel: UInt8
  let tier: Tier
  let firstFlow: Int32
  let flowCount: Int32
  var state = State.closed
  /// Whether the connection has had no path since ``stalledSince``.
  var isStalled = false
  var stalledSince: Int64 = 0
  /// The number of times the connection has broken.
  var generation: UInt32 = 0
  /// The total bytes enqueued, including packet headers.
  var enqueued = 0
  /// The bytes that have crossed the receiver's link and been read from its socket.
  var consumed = 0
  /// For a paused sender, the end of the data that it had already passed to its kernel.
  var sendLimit = Int.max
  /// The queue of messages in flight, linked by ``Envelope/next``; −1 if it is empty.
  var head: Int32 = -1
  var tail: Int32 = -1
  /// The first and last pending send notice; −1 if there is none.
  var noticeHead: Int32 = -1
  var noticeTail: Int32 = -1
  /// The last time at which bytes crossed the receiver's link.
  var lastHeard: Int64 = 0
  /// The arrival time of the latest message, which keeps later messages in order.
  var lastArrival: Int64 = 0
  var deliveredBytes = 0
  var deliveredCount = 0

  var lastFlow: Int32 { firstFlow + flowCount - 1 }
}

/// The metadata of a message or datagram in flight.
struct Envelope {
  var source: Int32
  var destination: Int32
  /// The connection's index, or −1 for a datagram or a node's message to itself.
  var connection: Int32
  var generation: UInt32
  /// The message's size without packet headers.
  var messageBytes: Int
  /// The offset of the message's end in the connection's stream.
  var end: Int
  var next: Int32 = -1
}

/// A request to notify the sender when a message has left its link.
struct SentNotice {
  var connection: Int32
  var generation: UInt32
  var end: Int
  var token: UInt64
  var next: Int32 = -1
}
