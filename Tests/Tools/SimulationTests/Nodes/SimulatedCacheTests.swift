import Placement
import Settings
import Support
import Testing

@testable import Simulation

@Suite struct SimulatedCacheTests {
  private func key(_ index: UInt32) -> BlockKey {
    BlockKey(version: FileVersion(file: FileID(high: 1, low: 1), change: 1), index: index)
  }

  @Test("a cache stays within its quota and reports evictions")
  func quota() {
    var cache = SimulatedCache(quotaBytes: 16 << 20)
    var held: Set<BlockKey> = []
    for index in 0..<200 {
      held.insert(key(UInt32(index)))
      held.subtract(cache.insert(key(UInt32(index)), storedBytes: 256 << 10))
      #expect(held.count <= 64)
    }
    #expect(held.count > 32)
    #expect(held.contains(key(199)))
  }

  @Test("blocks that were reread survive a scan")
  func scan() {
    var cache = SimulatedCache(quotaBytes: 16 << 20)
    var gone: Set<BlockKey> = []
    for index in UInt32(0)..<8 { gone.formUnion(cache.insert(key(index), storedBytes: 256 << 10)) }
    for index in UInt32(0)..<8 { cache.read(key(index)) }
    for index in UInt32(8)..<300 {
      gone.formUnion(cache.insert(key(index), storedBytes: 256 << 10))
    }
    #expect(gone.isDisjoint(with: (UInt32(0)..<8).map(key)))
  }

  @Test("readers finish with caches smaller than the working set, but fetch more")
  func smallCaches() throws {
    var scenario = try Scenario.load(file: "\(scenarioFolder)/storm-16.yml")
    scenario.files.generator = nil
    scenario.files.list = [FileSet.File(name: "a", bytes: 48 << 20)]
    let large = StormReport(Workload(scenario, seed: 1).run(Policy()).counters)
    let small = StormReport(
      Workload(
        scenario.with(PolicyFile(policy: Policy(), cacheBytes: 16 << 20)), seed: 1
      ).run(Policy()).counters)
    #expect(small.finishedCount == 16)
    #expect(small.mdsEgressOverUnique >= large.mdsEgressOverUnique)
  }
}
