extension Cluster {
  mutating func apply(_ fault: Fault) {
    switch fault {
    case .kill(let node): kill(node, notifyPeers: true)
    case .powerOff(let node): powerOff(node)
    case .start(let node): start(node)
    case .stop(let node):
      guard nodeStates[node].status == .running else { return }
      nodeStates[node].status = .stopped
      network.stop(Int32(node))
    case .resume(let node): resume(node)
    case .cut(let from, let to, let bothWays):
      network.cuts.append(cut(from, to))
      if bothWays { network.cuts.append(cut(to, from)) }
    case .heal:
      network.cuts.removeAll { $0.cause == .partition }
      network.resumeStalled(&queue)
    case .rate(let direction, let bytesPerSecond):
      precondition(bytesPerSecond > 0, "\(direction) with \(bytesPerSecond) bytes a second")
      network.links[network.index(of: direction)].bytesPerSecond = bytesPerSecond
    case .loss(let direction, let probability):
      network.links[network.index(of: direction)].lossProbability = probability
    case .jumpClock(let node, let duration):
      nodeStates[node].wallOffsetNanoseconds &+= duration.wholeNanoseconds
    case .disk(let node, let speed):
      nodeStates[node].disk.speed = speed
    }
  }

  private func cut(_ from: [Int], _ to: [Int]) -> Cut {
    var cut = Cut(
      cause: .partition, from: Array(repeating: false, count: nodes.count),
      to: Array(repeating: false, count: nodes.count))
    for node in from { cut.from[node] = true }
    for node in to { cut.to[node] = true }
    return cut
  }

  // MARK: - Processes

  private mutating func start(_ node: Int) {
    guard nodeStates[node].status == .down else { return }
    network.cuts.removeAll { $0.cause == .power(Int32(node)) }
    // Connections that survived a power failure break when the node restarts.
    if nodeStates[node].incarnation > 0 {
      breakAll(node)
      nodes[node] = make(node, nodes[node])
    }
    nodeStates[node].status = .running
    nodeStates[node].incarnation += 1
    network.isDown[node] = false
    network.resumeStalled(&queue)
    queue.schedule(
      SimulatedEvent(kind: .start, a: Int32(node), generation: nodeStates[node].incarnation),
      at: queue.nowNanoseconds)
  }

  private mutating func kill(_ node: Int, notifyPeers: Bool) {
    guard nodeStates[node].status != .down else { return }
    nodeStates[node].status = .down
    let held = nodeStates[node].held
    nodeStates[node].held = []
    nodeStates[node].heldDatagramCount = 0
    network.isDown[node] = true
    network.isStopped[node] = false
    if notifyPeers { breakAll(node) }
    // Requeue the events held for a paused process, so that they are dropped as for a dead one.
    for event in held { queue.schedule(event, at: queue.nowNanoseconds) }
  }

  /// Breaks every connection of a node; its peers learn of it one latency later.
  private mutating func breakAll(_ node: Int) {
    for peer in network.breakAll(Int32(node)) {
      let tier = network.topology.tier(node, Int(peer))
      scheduleDisconnected(Int(peer), from: node, after: network.latencyNanoseconds[tier])
    }
    forgetLost()
  }

  private mutating func powerOff(_ node: Int) {
    guard nodeStates[node].status != .down else { return }
    kill(node, notifyPeers: false)
    var others = Array(repeating: true, count: nodes.count)
    others[node] = false
    let itself = others.map { !$0 }
    let cause = Cut.Cause.power(Int32(node))
    network.cuts.append(Cut(cause: cause, from: itself, to: others))
    network.cuts.append(Cut(cause: cause, from: others, to: itself))
  }

  private mutating func resume(_ node: Int) {
    guard nodeStates[node].status == .stopped else { return }
    nodeStates[node].status = .running
    let held = nodeStates[node].held
    nodeStates[node].held = []
    nodeStates[node].heldDatagramCount = 0
    for event in held { queue.schedule(event, at: queue.nowNanoseconds) }
    network.resume(Int32(node), &queue)
  }

  // MARK: - Connections

  /// Completes a handshake, or fails it if the destination is down.
  mutating func establish(_ event: SimulatedEvent) {
    let index = Int(event.a)
    let connection = network.connections[index]
    guard connection.generation == event.generation else { return }
    trace.record(
      .established, at: queue.nowNanoseconds, Int64(connection.source),
      Int64(connection.destination))
    guard !network.establish(index, &queue) else { return }
    _ = network.breakPair(connection.source, connection.destination)
    forgetLost()
    scheduleDisconnected(
      Int(connection.source), from: Int(connection.destination), after: 0)
  }

  /// Breaks a connection at both ends if it has been stalled for too long.
  mutating func giveUp(_ event: SimulatedEvent) {
    let index = Int(event.a)
    let connection = network.connections[index]
    guard connection.generation == event.generation,
      network.isStalledTooLong(index, nowNanoseconds: queue.nowNanoseconds)
    else { return }
    trace.record(
      .stalled, at: queue.nowNanoseconds, Int64(connection.source),
      Int64(connection.destination))
    _ = network.breakPair(connection.source, connection.destination)
    forgetLost()
    scheduleDisconnected(
      Int(connection.source), from: Int(connection.destination), after: 0)
    scheduleDisconnected(
      Int(connection.destination), from: Int(connection.source), after: 0)
  }

  mutating func scheduleDisconnected(_ node: Int, from peer: Int, after nanoseconds: Int64) {
    guard nodeStates[node].status != .down else { return }
    queue.schedule(
      SimulatedEvent(
        kind: .disconnected, a: Int32(node), b: Int32(peer),
        generation: nodeStates[node].incarnation),
      at: queue.nowNanoseconds + nanoseconds)
  }

  /// Drops the messages of connections that broke.
  mutating func forgetLost() {
    while let slot = network.lost.popLast() { forget(slot) }
  }
}
