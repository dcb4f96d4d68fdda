import Support

/// A cluster of simulated nodes and its virtual clock.
///
/// It is single-threaded and deterministic: the topology, settings, seed and the caller's actions
/// determine every byte of its ``trace``. It is a value type, so a copy is an independent cluster
/// that continues from the same point.
public struct Cluster<Node: SimulatedNode> {
  /// The state of a node's process.
  public enum Status: Hashable, Sendable {
    /// The node has not started, was killed, or has lost power.
    case down
    /// The node is running.
    case running
    /// The node's process is paused (SIGSTOP).
    case stopped
  }

  struct NodeState {
    var status = Status.down
    /// The number of starts. Events for an earlier incarnation are dropped.
    var incarnation: UInt32 = 0
    var random: SeededGenerator
    var wallOffsetNanoseconds: Int64 = 0
    var disk: SimulatedDisk
    /// The events that wait for a paused process.
    var held: [SimulatedEvent] = []
    var heldDatagramCount = 0
  }

  struct PendingTimer {
    var node: Int32
    var incarnation: UInt32
    var timer: Node.Timer
  }

  struct PendingDisk {
    var node: Int32
    var incarnation: UInt32
    var completion: DiskCompletion
  }

  /// The trace of all events so far.
  public internal(set) var trace: EventTrace
  /// The nodes. A killed node keeps the state that it had when it was killed.
  public internal(set) var nodes: ContiguousArray<Node> = []
  let make: (Int, Node?) -> Node
  var nodeStates: [NodeState] = []
  var queue = EventQueue()
  var network: SimulatedNetwork
  /// The messages in flight, indexed by envelope number.
  var messages: ContiguousArray<Node.Message?> = []
  var timers = Slab<PendingTimer>()
  var diskOperations = Slab<PendingDisk>()
  var faults: [Fault] = []
  var context = NodeContext<Node.Message, Node.Timer>()

  /// Creates a cluster whose nodes are all down. Schedule their starts with ``start(_:at:)``.
  /// - Parameters:
  ///   - seed: the source of every random choice in the run.
  ///   - text: an optional destination for the trace as text.
  ///   - make: creates the node with a given index, initially and at every restart. On a restart it
  ///     receives the previous node, of which only the disk's contents should survive.
  public init(
    _ topology: Topology, settings: NetworkSettings = NetworkSettings(), seed: UInt64,
    text: TraceText? = nil, make: @escaping (Int, Node?) -> Node
  ) {
    var random = SeededGenerator(seed: seed)
    network = SimulatedNetwork(topology, settings, random.split())
    self.make = make
    trace = EventTrace(text: text)
    nodes.reserveCapacity(topology.nodes.count)
    for (index, node) in topology.nodes.enumerated() {
      nodeStates.append(NodeState(random: random.split(), disk: SimulatedDisk(node.disk)))
      nodes.append(make(index, nil))
    }
  }

  // MARK: - Inspection

  /// The time since the run began.
  public var now: Instant { .nanoseconds(queue.nowNanoseconds) }

  /// The machines and links.
  public var topology: Topology { network.topology }

  /// The number of events processed so far.
  public var eventCount: Int { trace.eventCount }

  /// Returns the state of a node's process.
  public func status(of node: Int) -> Status { nodeStates[node].status }

  // MARK: - Running

  /// Schedules a fault. A time in the past means now.
  public mutating func inject(_ fault: Fault, at moment: Instant) {
    queue.schedule(
      SimulatedEvent(kind: .fault, a: Int32(faults.count)), at: moment.wholeNanoseconds)
    faults.append(fault)
  }

  /// Schedules the start of a node.
  public mutating func start(_ node: Int, at moment: Instant = .zero) {
    inject(.start(node), at: moment)
  }

  /// Runs all events that are due by `limit`, and advances the clock to it.
  public mutating func run(until limit: Instant) {
    let limit = limit.wholeNanoseconds
    while let event = queue.next(notAfter: limit) { apply(event) }
    queue.advance(to: limit)
  }

  /// Runs events until a condition holds, checking it after every `interval`.
  /// - Parameter meanwhile: called every few thousand events to report progress, because one
  ///   simulated second of a large cluster takes minutes.
  /// - Returns: false if the condition still does not hold when the clock reaches `limit`.
  public mutating func run(
    until limit: Instant, every interval: Duration, _ condition: (Cluster) -> Bool,
    meanwhile: (Cluster) -> Void = { _ in }
  ) -> Bool {
    var count = 0
    while !condition(self) {
      guard now < limit else { return false }
      let end = min(limit, now + interval).wholeNanoseconds
      while let event = queue.next(notAfter: end) {
        apply(event)
        count += 1
        if count % 8192 == 0 { meanwhile(self) }
      }
      queue.advance(to: end)
    }
    return true
  }

  /// Runs the next event.
  /// - Returns: false if there are no events left.
  @discardableResult
  public mutating func step() -> Bool {
    guard let event = queue.next(notAfter: .max) else { return false }
    apply(event)
    return true
  }

  /// Calls a node immediately and executes its effects. Does nothing if the node is not running.
  public mutating func perform(
    on node: Int, _ body: (inout Node, inout Node.Context) -> Void
  ) {
    guard nodeStates[node].status == .running else { return }
    call(node, body)
  }

  // MARK: - Events

  private mutating func apply(_ event: SimulatedEvent) {
    switch event.kind {
    case .forwarded:
      trace.record(.forwarded, at: queue.nowNanoseconds, Int64(event.a))
      network.forward(Int(event.a), &queue)
    case .delivery: deliver(event)
    case .datagram: deliverDatagram(event)
    case .timer: fire(event)
    case .disk: completeDisk(event)
    case .sent: notifySent(event)
    case .disconnected: notifyDisconnected(event)
    case .established: establish(event)
    case .stalled: giveUp(event)
    case .fault:
      let fault = faults[Int(event.a)]
      trace.record(.fault, at: queue.nowNanoseconds, Int64(event.a), Int64(fault.subject))
      apply(fault)
    case .start: startNode(event)
    }
  }

  private mutating func deliver(_ event: SimulatedEvent) {
    let destination = Int(network.envelopes[Int(event.a)].destination)
    guard !hold(event, destination) else { return }
    guard let envelope = network.arrive(event.a) else {
      forget(event.a)
      return
    }
    receive(.delivery, event.a, envelope)
  }

  private mutating func deliverDatagram(_ event: SimulatedEvent) {
    let destination = Int(network.envelopes[Int(event.a)].destination)
    guard nodeStates[destination].status != .down else {
      forget(event.a)
      return
    }
    if nodeStates[destination].status == .stopped {
      guard nodeStates[destination].heldDatagramCount < network.settings.heldDatagramLimit else {
        forget(event.a)
        return
      }
      nodeStates[destination].heldDatagramCount += 1
    }
    guard !hold(event, destination) else { return }
    receive(.datagram, event.a, network.arriveDatagram(event.a))
  }

  private mutating func receive(
    _ kind: SimulatedEvent.Kind, _ slot: Int32, _ envelope: Envelope
  ) {
    let destination = Int(envelope.destination)
    guard let message = messages[Int(slot)] else { return }
    forget(slot)
    trace.record(
      kind, at: queue.nowNanoseconds, Int64(envelope.source), Int64(envelope.destination),
      Int64(envelope.messageBytes), Int64(message.traceCode))
    guard nodeStates[destination].status == .running else { return }
    call(destination) { $0.received(message, from: Int(envelope.source), &$1) }
  }

  private mutating func fire(_ event: SimulatedEvent) {
    guard let pending = timers[event.a] else { return }
    let node = Int(pending.node)
    let isCurrent = nodeStates[node].incarnation == pending.incarnation
    if isCurrent, hold(event, node) { return }
    _ = timers.take(event.a)
    guard isCurrent, nodeStates[node].status == .running else { return }
    trace.record(.timer, at: queue.nowNanoseconds, Int64(node))
    for other in nodes[node].listenedTo(at: pending.timer) {
      if let heard = network.heard(from: other, by: node) { context.heard.append(heard) }
    }
    call(node) { $0.timer(pending.timer, &$1) }
    context.heard.removeAll(keepingCapacity: true)
  }

  private mutating func completeDisk(_ event: SimulatedEvent) {
    guard let pending = diskOperations[event.a] else { return }
    let node = Int(pending.node)
    let isCurrent = nodeStates[node].incarnation == pending.incarnation
    if isCurrent, hold(event, node) { return }
    _ = diskOperations.take(event.a)
    guard isCurrent, nodeStates[node].status == .running else { return }
    trace.record(
      .disk, at: queue.nowNanoseconds, Int64(node),
      Int64(bitPattern: pending.completion.token), pending.completion.succeeded ? 1 : 0)
    call(node) { $0.diskDone(pending.completion, &$1) }
  }

  private mutating func notifySent(_ event: SimulatedEvent) {
    guard let notice = network.notices[event.a] else { return }
    var (node, peer) = (-1 - Int(notice.connection), -1 - Int(notice.connection))
    if notice.connection >= 0 {
      let connection = network.connections[Int(notice.connection)]
      guard connection.generation == notice.generation else {
        _ = network.notices.take(event.a)
        return
      }
      node = Int(connection.source)
      peer = Int(connection.destination)
    }
    guard !hold(event, node) else { return }
    _ = network.notices.take(event.a)
    guard nodeStates[node].status == .running else { return }
    trace.record(
      .sent, at: queue.nowNanoseconds, Int64(node), Int64(bitPattern: notice.token))
    call(node) { $0.sent(notice.token, to: peer, &$1) }
  }

  private mutating func notifyDisconnected(_ event: SimulatedEvent) {
    let node = Int(event.a)
    guard nodeStates[node].incarnation == event.generation else { return }
    guard !hold(event, node), nodeStates[node].status == .running else { return }
    trace.record(.disconnected, at: queue.nowNanoseconds, Int64(node), Int64(event.b))
    call(node) { $0.disconnected(Int(event.b), &$1) }
  }

  private mutating func startNode(_ event: SimulatedEvent) {
    let node = Int(event.a)
    guard nodeStates[node].incarnation == event.generation else { return }
    guard !hold(event, node), nodeStates[node].status == .running else { return }
    trace.record(.start, at: queue.nowNanoseconds, Int64(node), Int64(event.generation))
    call(node) { $0.start(&$1) }
  }

  /// Holds an event if the node is paused. Returns whether it did.
  private mutating func hold(_ event: SimulatedEvent, _ node: Int) -> Bool {
    guard nodeStates[node].status == .stopped else { return false }
    nodeStates[node].held.append(event)
    return true
  }

  /// Releases a message that was delivered or lost.
  mutating func forget(_ slot: Int32) {
    messages[Int(slot)] = nil
    network.release(slot)
  }
}
