import NFSv4
import Support
import TestMemoryTree
import VFS

/// Connects a `MemoryTree` to the clock, the events and the oracle of a history.
///
/// Change attributes come from a wall clock that can jump and is as coarse as a kernel's. A change
/// through the server always gets a new value, but a direct change may repeat the previous one.
///
/// It is `Sendable` for the same reason as `CoherenceWorld`.
final class CoherenceStorage: MemoryTreeSimulation, @unchecked Sendable {
  /// The granularity of a kernel's timestamps.
  private static let tickNanoseconds: UInt64 = 4_000_000
  private static let settling: UInt64 = 2_000_000_000

  var oracle: CoherenceOracle
  /// The end of a shortage of descriptors.
  var scarceUntil = Instant.zero
  /// Whether the current change bypasses the server.
  var isLocal = false
  private let world: CoherenceWorld
  private var lastStamp: UInt64 = 0

  init(_ world: CoherenceWorld, localBound: Duration) {
    self.world = world
    oracle = CoherenceOracle(localBound: localBound)
  }

  var wallClock: UInt64 {
    let (seconds, attoseconds) = (world.now.sinceOrigin + world.wallClockOffset).components
    return UInt64(seconds) * 1_000_000_000 + UInt64(attoseconds / 1_000_000_000)
  }

  var descriptorQuotaPerHost: Int? { world.now < scarceUntil ? 16 : nil }

  func interleave() { world.interleave() }

  func change(after previous: Changeid4) -> Changeid4 {
    let clock = wallClock
    let tick = clock - clock % Self.tickNanoseconds
    return isLocal || tick > previous ? tick : previous + 1
  }

  func version(change: Changeid4, size: UInt64) -> ContentVersion {
    ContentVersion(change: change, size: size, isSettled: wallClock >= change + Self.settling)
  }

  func nextBlock() -> [UInt8] {
    lastStamp += 1
    return withUnsafeBytes(of: lastStamp.bigEndian) { Array($0) }
  }

  func contentChanged(of file: UInt64, from old: [UInt8], to new: [UInt8]) {
    let moment = world.tick()
    for index in 0..<max(old.count, new.count) / CoherenceTree.blockBytes {
      let stamp = Self.stamp(index, in: new)
      guard stamp != Self.stamp(index, in: old) else { continue }
      world.note("file \(file), block \(index): \(stamp ?? 0)\(isLocal ? ", locally" : "")")
      oracle.changed(file, UInt32(index), to: stamp, at: moment, time: world.now, isLocal: isLocal)
    }
  }

  private static func stamp(_ index: Int, in content: [UInt8]) -> UInt64? {
    let block = content.dropFirst(index * CoherenceTree.blockBytes).prefix(CoherenceTree.blockBytes)
    guard !block.isEmpty else { return nil }
    return block.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
  }
}
