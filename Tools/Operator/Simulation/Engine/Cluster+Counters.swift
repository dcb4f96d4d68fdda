extension Cluster {
  /// Returns the traffic so far on one direction of a link.
  public func traffic(_ direction: LinkDirection) -> LinkTraffic {
    let link = network.links[network.index(of: direction)]
    return LinkTraffic(
      streamBytes: link.streamBytes, datagramBytes: link.datagramBytes,
      droppedDatagramCount: link.droppedDatagramCount)
  }

  /// Returns the bandwidth of one direction of a link, or nil if it is unlimited.
  public func bytesPerSecond(_ direction: LinkDirection) -> Int? {
    let rate = network.links[network.index(of: direction)].bytesPerSecond
    return rate > 0 ? rate : nil
  }

  /// Returns a node's traffic so far.
  public func traffic(of node: Int) -> NodeTraffic { network.traffic[node] }

  /// The delivered reliable messages per pair of nodes, in order of first use.
  public var pairs: [PairTraffic] {
    var indices: [UInt64: Int] = [:]
    var result: [PairTraffic] = []
    for connection in network.connections {
      let key = UInt64(connection.source) << 32 | UInt64(connection.destination)
      let pair = PairTraffic(
        source: Int(connection.source), destination: Int(connection.destination),
        tier: connection.tier, bytes: connection.deliveredBytes,
        messageCount: connection.deliveredCount)
      if let index = indices[key] {
        result[index].bytes += pair.bytes
        result[index].messageCount += pair.messageCount
      } else {
        indices[key] = result.count
        result.append(pair)
      }
    }
    return result
  }

  /// The bytes of delivered reliable messages per tier. A node's messages to itself are not
  /// counted.
  public var deliveredBytes: Tiered<Int> {
    var sums = Tiered(sameNode: 0, sameRack: 0, sameZone: 0, elsewhere: 0)
    for connection in network.connections {
      switch connection.tier {
      case .sameNode: sums.sameNode += connection.deliveredBytes
      case .sameRack: sums.sameRack += connection.deliveredBytes
      case .sameZone: sums.sameZone += connection.deliveredBytes
      case .elsewhere: sums.elsewhere += connection.deliveredBytes
      }
    }
    return sums
  }

  /// Returns the bytes that a node's disk has read, has written and currently holds.
  public func disk(of node: Int) -> (readBytes: Int, writtenBytes: Int, usedBytes: Int) {
    let disk = nodeStates[node].disk
    return (disk.readBytes, disk.writtenBytes, disk.usedBytes)
  }
}
