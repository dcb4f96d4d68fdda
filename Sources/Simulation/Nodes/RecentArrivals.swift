/// The blocks that came to a peer last, which it has in RAM: others have to be read from its disk.
struct RecentArrivals {
  /// As in the daemons.
  private static let limitBytes = 64 << 20

  private var order: [(block: Int, storedBytes: Int)] = []
  private var bytes = 0
  /// Of each one, whether it is on the disk too.
  private var isWritten: [Int: Bool] = [:]

  func contains(_ block: Int) -> Bool { isWritten[block] != nil }

  /// A block came.
  /// - Returns: those that made room for it and are not on the disk, which is full or behind.
  mutating func insert(_ block: Int, storedBytes: Int) -> [Int] {
    guard isWritten.updateValue(false, forKey: block) == nil else { return [] }
    order.append((block, storedBytes))
    bytes += storedBytes
    var lost: [Int] = []
    while bytes > Self.limitBytes {
      let oldest = order.removeFirst()
      bytes -= oldest.storedBytes
      if isWritten.removeValue(forKey: oldest.block) == false { lost.append(oldest.block) }
    }
    return lost
  }

  /// The disk has a block now.
  mutating func written(_ block: Int) { if contains(block) { isWritten[block] = true } }
}

extension Scenario {
  /// Whether a node's disk takes time or goes wrong.
  func diskMatters(at node: Int) -> Bool {
    let disk = topology.nodes[node].disk
    return disk.readBytesPerSecond != nil || disk.writeBytesPerSecond != nil
      || disk.operationLatency > .zero
      || faults.contains { if case .disk(node, _) = $0.fault { true } else { false } }
  }
}
