import RPC
import Support

/// The share of its machine that the MDS uses to prepare and send blocks.
package struct OriginBudget: Sendable {
  /// The budget on this machine.
  package static let machine = OriginBudget(
    processors: MachineProcessors.count, machineBytes: MachineMemory.bytes ?? .max)

  /// The memory for the blocks that are cached, being prepared or being sent.
  package let memoryBytes: Int
  /// The maximum number of blocks in progress beyond those on the link.
  let extraSlots: Int

  init(processors: Int, machineBytes: Int) {
    memoryBytes = min(min(64, max(12, processors)) * (16 << 20), machineBytes / 8)
    extraSlots = min(128, max(16, 4 * processors))
  }

  /// The part of the memory for prepared blocks.
  var cacheBytes: Int { memoryBytes / 3 * 2 }
  /// The maximum size of the blocks in the extra slots.
  var extraBytes: Int { memoryBytes / 6 }

  /// The maximum size of the blocks that are prepared together, a power of two. More would save
  /// signatures, but 64 readers would then evict each other's blocks before they are sent.
  var batchBytes: Int { [8 << 20, 4 << 20].first { 64 * $0 <= cacheBytes } ?? 2 << 20 }
}
