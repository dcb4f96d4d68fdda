import NFSv4
import Support
import Synchronization
import TestMemoryTree
import TestSupport

/// Sets up the `MemoryTree` of a simulated history, and changes it as a local process would. There
/// are a few regular files, and each write stores a unique number in an eight-byte block.
final class CoherenceTree: Sendable {
  typealias Object = MemoryTree.Object

  static let blockBytes = 8
  /// The user of the simulated clients.
  static let owner: UInt32 = 1000

  let memory: MemoryTree
  /// The files that exist from the start. Their IDs begin at 2.
  let files: [Object]
  private let storage: CoherenceStorage

  init(_ world: CoherenceWorld, fileCount: Int, blockCount: Int, localBound: Duration) {
    storage = CoherenceStorage(world, localBound: localBound)
    let memory = MemoryTree(simulation: storage)
    self.memory = memory
    memory.exports.withLock { $0[MemoryTree.rootID] = 1 }
    memory.isAtHand.store(false, ordering: .relaxed)
    files = (0..<fileCount).map { memory.add("\($0)", content: [], uid: Self.owner) }
    for file in files {
      for index in 0..<blockCount { set(file.id, index, isLocal: false) }
      memory.change(file) {
        $0.change = 1
        $0.isWorldReadable = world.chance(3, in: 4)
      }
    }
  }

  /// Simulates a shortage of descriptors, during which the server recalls delegations.
  func makeDescriptorsScarce(until end: Instant) { storage.scarceUntil = end }

  var wallClock: UInt64 { storage.wallClock }

  /// Gives access to the oracle, which records every version of every block.
  func withOracle<Value>(_ body: (inout CoherenceOracle) -> Value) -> Value {
    body(&storage.oracle)
  }

  /// Writes a new number into a block.
  func set(_ file: UInt64, _ index: Int, isLocal: Bool) {
    change(file, isLocal: isLocal) {
      $0.content.write(storage.nextBlock(), at: index * Self.blockBytes)
    }
  }

  func truncate(_ file: UInt64, to count: Int, isLocal: Bool) {
    change(file, isLocal: isLocal) { $0.content.resize(to: count * Self.blockBytes) }
  }

  func changeAttribute(of id: UInt64) -> UInt64? { memory.nodes.withLock { $0.all[id]?.change } }

  /// Changes an object and updates its change attribute.
  func change(_ id: UInt64, isLocal: Bool = false, _ body: (inout MemoryTree.Node) -> Void) {
    storage.isLocal = isLocal
    defer { storage.isLocal = false }
    memory.change(Object(id: id)) { node in
      body(&node)
      node.change = storage.change(after: node.change)
    }
  }
}

extension MemoryTree.Object {
  /// Names an object by its file ID. Its type is right only for a regular file.
  init(id: UInt64) { self.init(id: id, type: .NF4REG, exportID: 1) }
}
