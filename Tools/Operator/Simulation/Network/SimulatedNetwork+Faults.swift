// Broken connections, paused nodes and partitions.

extension SimulatedNetwork {
  /// Returns whether a connection has a path in both directions, as TCP needs for its ACKs.
  func hasPath(_ index: Int) -> Bool {
    let connection = connections[index]
    return isReachable(connection.source, connection.destination)
      && isReachable(connection.destination, connection.source)
  }

  /// Marks a connection that has data but no path as stalled, and starts its stall timeout.
  mutating func stall(_ index: Int, _ queue: inout EventQueue) {
    guard !connections[index].isStalled else { return }
    connections[index].isStalled = true
    connections[index].stalledSince = queue.nowNanoseconds
    queue.schedule(
      SimulatedEvent(
        kind: .stalled, a: Int32(index), generation: connections[index].generation),
      at: queue.nowNanoseconds + stallNanoseconds)
  }

  /// Returns whether a connection's stall timeout has expired.
  func isStalledTooLong(_ index: Int, nowNanoseconds: Int64) -> Bool {
    connections[index].isStalled
      && connections[index].stalledSince + stallNanoseconds <= nowNanoseconds
  }

  /// Resumes the stalled connections that have a path again.
  mutating func resumeStalled(_ queue: inout EventQueue) {
    for index in connections.indices where connections[index].isStalled && hasPath(index) {
      connections[index].isStalled = false
      if connections[index].state == .opening {
        queue.schedule(
          SimulatedEvent(
            kind: .established, a: Int32(index), generation: connections[index].generation),
          at: queue.nowNanoseconds)
      }
      offerAll(index, &queue)
    }
  }

  private mutating func offerAll(_ index: Int, _ queue: inout EventQueue) {
    let first = connections[index].firstFlow
    for flow in first..<first + connections[index].flowCount { offer(flow, &queue) }
  }

  // MARK: - Breaking

  /// Breaks all connections between two nodes.
  /// - Returns: whether there were any.
  mutating func breakPair(_ one: Int32, _ other: Int32) -> Bool {
    var any = false
    for channel in 0..<UInt8(PairTable.channelCount) {
      for (source, destination) in [(one, other), (other, one)] {
        guard let index = pairs.find(source, destination, channel) else { continue }
        if breakConnection(Int(index)) { any = true }
      }
    }
    return any
  }

  /// Breaks all connections of a node.
  /// - Returns: the nodes that were connected to it, sorted.
  mutating func breakAll(_ node: Int32) -> [Int32] {
    var peers: Set<Int32> = []
    for index in connections.indices {
      let connection = connections[index]
      guard connection.source == node || connection.destination == node else { continue }
      if breakConnection(index) {
        peers.insert(connection.source == node ? connection.destination : connection.source)
      }
    }
    return peers.sorted()
  }

  private mutating func breakConnection(_ index: Int) -> Bool {
    guard connections[index].state != .closed else { return false }
    connections[index].state = .closed
    connections[index].isStalled = false
    connections[index].generation &+= 1
    connections[index].enqueued = 0
    connections[index].consumed = 0
    connections[index].sendLimit = .max
    var slot = connections[index].head
    while slot >= 0 {
      lost.append(slot)
      slot = envelopes[Int(slot)].next
    }
    connections[index].head = -1
    connections[index].tail = -1
    while connections[index].noticeHead >= 0 {
      connections[index].noticeHead = notices.take(connections[index].noticeHead)?.next ?? -1
    }
    connections[index].noticeTail = -1
    // Flows stay in their links' queues and are skipped when their turn comes.
    let first = Int(connections[index].firstFlow)
    for flow in first..<first + Int(connections[index].flowCount) { flows[flow].forwarded = 0 }
    return true
  }

  // MARK: - Stopping

  /// Pauses a process. Its kernel still sends buffered data and receives up to one window.
  mutating func stop(_ node: Int32) {
    isStopped[Int(node)] = true
    for index in connections.indices
    where connections[index].source == node && connections[index].state != .closed {
      limitToKernel(index)
    }
  }

  /// Limits a connection to the data that could already be in its socket buffer.
  mutating func limitToKernel(_ index: Int) {
    connections[index].sendLimit =
      flows[Int(connections[index].firstFlow)].forwarded + settings.windowBytes
  }

  /// Resumes a paused process.
  mutating func resume(_ node: Int32, _ queue: inout EventQueue) {
    isStopped[Int(node)] = false
    for index in connections.indices {
      if connections[index].source == node {
        connections[index].sendLimit = .max
      } else if connections[index].destination == node {
        connections[index].consumed = flows[Int(connections[index].lastFlow)].forwarded
      } else {
        continue
      }
      offer(connections[index].firstFlow, &queue)
    }
  }
}
