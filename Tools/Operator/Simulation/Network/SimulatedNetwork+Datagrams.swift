// Datagram delivery. Each datagram needs one event, however many links it crosses.

extension SimulatedNetwork {
  /// Sends a datagram. On each link it goes ahead of unstarted pieces and delays them, as under a
  /// queueing discipline that is fair to small flows.
  /// - Returns: the envelope's number, or nil if the datagram is lost.
  mutating func sendDatagram(
    bytes: Int, from source: Int32, to destination: Int32, _ queue: inout EventQueue
  ) -> Int32? {
    let wireBytes = max(0, bytes) + settings.datagramHeaderBytes
    traffic[Int(source)].sentDatagramBytes += wireBytes
    let tier = topology.tier(Int(source), Int(destination))
    var moment = queue.nowNanoseconds
    if tier != .sameNode {
      guard isReachable(source, destination),
        let through = cross(tier, from: source, to: destination, wireBytes, moment)
      else {
        traffic[Int(source)].lostDatagramCount += 1
        return nil
      }
      moment = through
      for node in [source, destination] {
        moment += compute(\.perMessage, on: node, now: queue.nowNanoseconds)
      }
    }
    let slot = allocate(
      Envelope(
        source: source, destination: destination, connection: -1, generation: 0,
        messageBytes: max(0, bytes), end: 0))
    queue.schedule(SimulatedEvent(kind: .datagram, a: slot), at: moment + latency(tier))
    return slot
  }

  /// Sends a datagram over every link of its path. Returns when it clears the last, or nil if it is
  /// lost.
  private mutating func cross(
    _ tier: Tier, from source: Int32, to destination: Int32, _ bytes: Int, _ start: Int64
  ) -> Int64? {
    var moment = start
    func cross(_ link: Int) -> Bool { self.cross(link, bytes, sentAt: start, &moment) }
    guard cross(2 * Int(source)) else { return nil }
    if tier > .sameRack {
      let rack = topology.nodes[Int(source)].rack
      let otherRack = topology.nodes[Int(destination)].rack
      guard cross(index(of: .up(.rack(rack)))) else { return nil }
      if tier > .sameZone {
        let (zone, otherZone) = (topology.racks[rack].zone, topology.racks[otherRack].zone)
        guard cross(index(of: .up(.zone(zone)))) else { return nil }
        guard cross(index(of: .down(.zone(otherZone)))) else { return nil }
      }
      guard cross(index(of: .down(.rack(otherRack)))) else { return nil }
    }
    return cross(2 * Int(destination) + 1) ? moment : nil
  }

  /// Sends a datagram over one link and advances `moment` to the time at which it clears the link.
  ///
  /// The link's time is reserved as if the datagram arrived when it was sent. Reserving it at the
  /// real arrival time would idle a rack's link while any node's datagram is queued upstream.
  @inline(__always)
  private mutating func cross(
    _ index: Int, _ bytes: Int, sentAt: Int64, _ moment: inout Int64
  ) -> Bool {
    let link = links[index]
    if link.bytesPerSecond > 0 {
      // Wait for the piece in progress and for earlier datagrams.
      let busyUntil = link.current >= 0 ? link.busyUntil : 0
      let start = max(sentAt, link.reservedUntil, busyUntil)
      guard start - moment <= datagramQueueNanoseconds else {
        links[index].droppedDatagramCount += 1
        return false
      }
      let time = transferNanoseconds(bytes, bytesPerSecond: link.bytesPerSecond)
      links[index].reservedUntil = start + time
      moment = max(moment, start) + time
    }
    links[index].datagramBytes += bytes
    if link.lossProbability > 0, random.unit() < link.lossProbability {
      links[index].droppedDatagramCount += 1
      return false
    }
    return true
  }

  /// Counts the arrival of a datagram and returns its envelope.
  mutating func arriveDatagram(_ slot: Int32) -> Envelope {
    let envelope = envelopes[Int(slot)]
    traffic[Int(envelope.destination)].receivedDatagramCount += 1
    traffic[Int(envelope.destination)].receivedDatagramBytes +=
      envelope.messageBytes + settings.datagramHeaderBytes
    return envelope
  }
}
