import Support

// Reliable messages: from the sender's queue over the links to the receiver.

extension SimulatedNetwork {
  /// Enqueues a message on a connection, opening the connection if necessary.
  /// - Returns: the envelope's number.
  mutating func send(
    bytes: Int, from source: Int32, to destination: Int32, channel: UInt8, token: UInt64?,
    _ queue: inout EventQueue
  ) -> Int32 {
    precondition(bytes >= 0 && bytes <= 1 << 40, "a message of \(bytes) bytes")
    if source == destination {
      return sendToItself(bytes: bytes, source, token: token, &queue)
    }
    let index = connection(source, destination, channel)
    if connections[index].state == .closed { open(index, &queue) }
    connections[index].enqueued += wireBytes(bytes)
    let end = connections[index].enqueued
    let slot = allocate(
      Envelope(
        source: source, destination: destination, connection: Int32(index),
        generation: connections[index].generation, messageBytes: bytes, end: end))
    if connections[index].tail >= 0 {
      envelopes[Int(connections[index].tail)].next = slot
    } else {
      connections[index].head = slot
    }
    connections[index].tail = slot
    if let token { addNotice(index, end: end, token: token) }
    offer(connections[index].firstFlow, &queue)
    return slot
  }

  private mutating func sendToItself(
    bytes: Int, _ node: Int32, token: UInt64?, _ queue: inout EventQueue
  ) -> Int32 {
    let slot = allocate(
      Envelope(
        source: node, destination: node, connection: -1, generation: 0, messageBytes: bytes,
        end: 0))
    if let token {
      let notice = SentNotice(connection: -1 - node, generation: 0, end: 0, token: token)
      queue.schedule(
        SimulatedEvent(kind: .sent, a: notices.insert(notice)), at: queue.nowNanoseconds)
    }
    queue.schedule(
      SimulatedEvent(kind: .delivery, a: slot),
      at: queue.nowNanoseconds + latencyNanoseconds.sameNode)
    return slot
  }

  private mutating func addNotice(_ index: Int, end: Int, token: UInt64) {
    let notice = notices.insert(
      SentNotice(
        connection: Int32(index), generation: connections[index].generation, end: end,
        token: token))
    if connections[index].noticeTail >= 0 {
      notices.update(connections[index].noticeTail) { $0.next = notice }
    } else {
      connections[index].noticeHead = notice
    }
    connections[index].noticeTail = notice
  }

  /// Returns the connection's index, creating the connection on first use.
  private mutating func connection(
    _ source: Int32, _ destination: Int32, _ channel: UInt8
  ) -> Int {
    if let index = pairs.find(source, destination, channel) { return Int(index) }
    precondition(Int(channel) < PairTable.channelCount, "channel \(channel)")
    let index = Int32(connections.count)
    let tier = topology.tier(Int(source), Int(destination))
    var path = path(from: Int(source), to: Int(destination), tier)
    // The sender's uplink stays first, because send notices follow the first hop.
    path.insert(contentsOf: processing(on: Int(source), .sending), at: 1)
    path += processing(on: Int(destination), .receiving)
    connections.append(
      SimulatedConnection(
        source: source, destination: destination, channel: channel, tier: tier,
        firstFlow: Int32(flows.count), flowCount: Int32(path.count)))
    for link in path { flows.append(SimulatedFlow(connection: index, link: link)) }
    pairs.insert(source, destination, channel, index)
    return Int(index)
  }

  /// Starts a handshake, unless the reverse direction is already open.
  private mutating func open(_ index: Int, _ queue: inout EventQueue) {
    let connection = connections[index]
    if let back = pairs.find(connection.destination, connection.source, connection.channel),
      connections[Int(back)].state == .open
    {
      connections[index].state = .open
    } else {
      connections[index].state = .opening
      let roundTrip = 2 * latencyNanoseconds[connection.tier]
      let delay = [connection.source, connection.destination].reduce(0) {
        $0 + compute(\.perHandshake, on: $1, now: queue.nowNanoseconds)
      }
      queue.schedule(
        SimulatedEvent(
          kind: .established, a: Int32(index), generation: connection.generation),
        at: queue.nowNanoseconds + Int64(settings.connectRoundTrips) * roundTrip + delay)
    }
    if isStopped[Int(connection.source)] { limitToKernel(index) }
  }

  /// Occupies one of a node's cores, ahead of unstarted pieces.
  /// - Returns: the nanoseconds until the work is done.
  mutating func compute(_ work: KeyPath<ProcessorCost, Duration>, on node: Int32, now: Int64)
    -> Int64
  {
    guard let cost = topology.nodes[Int(node)].processor else { return 0 }
    let link = firstProcessor + Int(node)
    let time = cost[keyPath: work].wholeNanoseconds
    let start = max(now, links[link].reservedUntil)
    links[link].reservedUntil = start + time / Int64(cost.cores)
    if now >= cpuCountedFrom { traffic[Int(node)].cpuNanoseconds += time }
    return start + time - now
  }

  /// Completes a handshake.
  /// - Returns: false if the destination is down.
  mutating func establish(_ index: Int, _ queue: inout EventQueue) -> Bool {
    let connection = connections[index]
    guard connection.state == .opening, !connection.isStalled else { return true }
    guard hasPath(index) else {
      stall(index, &queue)
      return true
    }
    guard !isDown[Int(connection.destination)] else { return false }
    connections[index].state = .open
    offer(connection.firstFlow, &queue)
    return true
  }

  // MARK: - Links

  /// Returns the number of bytes that are queued for a flow's link.
  @inline(__always)
  private func available(_ flow: SimulatedFlow, _ index: Int32) -> Int {
    let connection = connections[Int(flow.connection)]
    guard !connection.isStalled else { return 0 }
    guard index == connection.firstFlow else {
      return flows[Int(index) - 1].forwarded - flow.forwarded
    }
    guard connection.state == .open else { return 0 }
    let window = min(connection.enqueued, connection.consumed + settings.windowBytes)
    return min(window, connection.sendLimit) - flow.forwarded
  }

  /// Queues a flow on its link if it has data to send. Unlimited links are crossed immediately.
  mutating func offer(_ start: Int32, _ queue: inout EventQueue) {
    var index = start
    while true {
      let flow = flows[Int(index)]
      guard !flow.isScheduled else { return }
      let bytes = available(flow, index)
      guard bytes > 0 else { return }
      let link = Int(flow.link)
      guard links[link].bytesPerSecond == 0 else {
        append(index, to: link)
        if links[link].current < 0 { begin(link, &queue) }
        return
      }
      guard cuts.isEmpty || hasPath(Int(flow.connection)) else {
        stall(Int(flow.connection), &queue)
        return
      }
      links[link].streamBytes += bytes
      flows[Int(index)].forwarded += bytes
      index = passed(index, &queue)
    }
  }

  /// Completes the piece that a link was sending.
  mutating func forward(_ link: Int, _ queue: inout EventQueue) {
    let index = links[link].current
    let connection = Int(flows[Int(index)].connection)
    links[link].current = -1
    links[link].streamBytes += links[link].currentBytes
    flows[Int(index)].isScheduled = false
    let isWhole = connections[connection].generation == links[link].currentGeneration
    if isWhole { flows[Int(index)].forwarded += links[link].currentBytes }
    // Requeue this flow first, then start the next one.
    offer(index, &queue)
    if links[link].current < 0 { begin(link, &queue) }
    if isWhole { offer(passed(index, &queue), &queue) }
  }

  /// Updates a connection after one of its flows has forwarded data.
  /// - Returns: the flow that may now be able to send.
  @inline(__always)
  private mutating func passed(_ index: Int32, _ queue: inout EventQueue) -> Int32 {
    let connection = Int(flows[Int(index)].connection)
    if index == connections[connection].firstFlow, connections[connection].noticeHead >= 0 {
      notify(connection, &queue)
    }
    guard index == connections[connection].lastFlow else { return index + 1 }
    drain(connection, &queue)
    return connections[connection].firstFlow
  }

  private mutating func append(_ flow: Int32, to link: Int) {
    flows[Int(flow)].isScheduled = true
    flows[Int(flow)].next = -1
    if links[link].tail >= 0 {
      flows[Int(links[link].tail)].next = flow
    } else {
      links[link].head = flow
    }
    links[link].tail = flow
  }

  /// Starts sending a piece of the next flow that has data.
  private mutating func begin(_ link: Int, _ queue: inout EventQueue) {
    while links[link].head >= 0 {
      let index = links[link].head
      let flow = flows[Int(index)]
      links[link].head = flow.next
      if flow.next < 0 { links[link].tail = -1 }
      let bytes = min(settings.pieceBytes, available(flow, index))
      if bytes > 0, cuts.isEmpty || hasPath(Int(flow.connection)) {
        let now = queue.nowNanoseconds
        links[link].current = index
        links[link].currentBytes = bytes
        links[link].currentGeneration = connections[Int(flow.connection)].generation
        let time = nanoseconds(forNext: bytes, of: flow, now: now)
        links[link].busyUntil = max(now, links[link].reservedUntil) + time
        queue.schedule(
          SimulatedEvent(kind: .forwarded, a: Int32(link)), at: links[link].busyUntil)
        return
      }
      flows[Int(index)].isScheduled = false
      if bytes > 0 { stall(Int(flow.connection), &queue) }
    }
  }

  /// Returns how long a piece occupies its link or processor.
  private mutating func nanoseconds(forNext bytes: Int, of flow: SimulatedFlow, now: Int64) -> Int64
  {
    let node = Int(flow.link) - firstProcessor
    guard node >= 0, let cost = topology.nodes[node].processor else {
      return transferNanoseconds(bytes, bytesPerSecond: links[Int(flow.link)].bytesPerSecond)
    }
    let connection = connections[Int(flow.connection)]
    var slot = Int(connection.head)
    var messages = 0
    while slot >= 0, envelopes[slot].end <= flow.forwarded + bytes {
      if envelopes[slot].end > flow.forwarded { messages += 1 }
      slot = Int(envelopes[slot].next)
    }
    let isReceiving = node == Int(connection.destination)
    let time = cost.nanoseconds(bytes: bytes, messages: messages, isReceiving: isReceiving)
    if now >= cpuCountedFrom { traffic[node].cpuNanoseconds += time }
    return time / Int64(cost.cores)
  }

  // MARK: - Endpoints

  /// Schedules delivery of the messages that have completely crossed the receiver's link.
  private mutating func drain(_ index: Int, _ queue: inout EventQueue) {
    let through = flows[Int(connections[index].lastFlow)].forwarded
    connections[index].lastHeard = queue.nowNanoseconds
    if !isStopped[Int(connections[index].destination)] { connections[index].consumed = through }
    while connections[index].head >= 0 {
      let slot = connections[index].head
      let envelope = envelopes[Int(slot)]
      guard envelope.end <= through else { return }
      connections[index].head = envelope.next
      if envelope.next < 0 { connections[index].tail = -1 }
      var arrival = queue.nowNanoseconds + latency(connections[index].tier)
      if let cost = topology.nodes[Int(envelope.destination)].processor {
        arrival += cost.nanoseconds(bytes: envelope.messageBytes, messages: 1, isReceiving: true)
      }
      connections[index].lastArrival = max(connections[index].lastArrival, arrival)
      queue.schedule(
        SimulatedEvent(kind: .delivery, a: slot), at: connections[index].lastArrival)
    }
  }

  /// Returns the receive progress from `source`, or nil if nothing has arrived.
  func heard(from source: Int, by destination: Int) -> Heard? {
    var last = Int64(0)
    var byteCount = 0
    for channel in 0..<UInt8(PairTable.channelCount) {
      guard let index = pairs.find(Int32(source), Int32(destination), channel) else { continue }
      last = max(last, connections[Int(index)].lastHeard)
      if channel == 0 { byteCount = flows[Int(connections[Int(index)].lastFlow)].forwarded }
    }
    return last > 0 ? Heard(node: source, at: .nanoseconds(last), byteCount: byteCount) : nil
  }

  /// Schedules the send notices for messages that have left the sender's link.
  private mutating func notify(_ index: Int, _ queue: inout EventQueue) {
    let through = flows[Int(connections[index].firstFlow)].forwarded
    while connections[index].noticeHead >= 0 {
      let slot = connections[index].noticeHead
      guard let notice = notices[slot], notice.end <= through else { return }
      connections[index].noticeHead = notice.next
      if notice.next < 0 { connections[index].noticeTail = -1 }
      queue.schedule(SimulatedEvent(kind: .sent, a: slot), at: queue.nowNanoseconds)
    }
  }

  /// Counts the arrival of a reliable message.
  /// - Returns: its envelope, or nil if its connection broke while it was in flight.
  mutating func arrive(_ slot: Int32) -> Envelope? {
    let envelope = envelopes[Int(slot)]
    let index = Int(envelope.connection)
    if index >= 0 {
      guard connections[index].generation == envelope.generation else { return nil }
      connections[index].deliveredBytes += envelope.messageBytes
      connections[index].deliveredCount += 1
    }
    return envelope
  }
}
