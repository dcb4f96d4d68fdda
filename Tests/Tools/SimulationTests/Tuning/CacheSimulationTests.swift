import Foundation
import Testing

@testable import Simulation

/// The caches of a cluster add up.
@Suite struct CacheSimulationTests {
  /// Returns a cluster with caches of these sizes in MiB, and incompressible files of 1 MiB.
  private func cluster(_ caches: [Int], files count: Int, blockBytes: Int = 256 << 10)
    -> CacheSimulation
  {
    let files = (0..<count).map {
      FileSet.File(name: "\($0)", bytes: blockBytes == 256 << 10 ? 1 << 20 : blockBytes)
    }
    return CacheSimulation(
      files: FileSet(files, blockBytes: blockBytes), cacheBytes: caches.map { $0 << 20 })
  }

  /// Returns the hit rates of some epochs.
  private func hitRates(_ cluster: inout CacheSimulation, _ files: Range<Int>, epochs: Int)
    -> [Double]
  {
    (0..<epochs).map { _ in cluster.runEpoch(of: files).hitRate }
  }

  @Test(
    "a data set that fills 80% of the caches comes from the MDS once",
    arguments: [[512], [512, 512, 512, 512], [128, 256, 512, 1024]])
  func fits(caches: [Int]) {
    let count = caches.reduce(0, +) * 8 / 10
    var cluster = cluster(caches, files: count)
    #expect(hitRates(&cluster, 0..<count, epochs: 6).dropFirst().allSatisfy { $0 >= 0.98 })
  }

  @Test(
    "so it does with 1,000 nodes",
    .enabled(if: ProcessInfo.processInfo.environment["P2PNFS_TEST_SCALE"] == "full"))
  func thousand() {
    var cluster = cluster(Array(repeating: 256, count: 1000), files: 204_800, blockBytes: 1 << 20)
    #expect(hitRates(&cluster, 0..<204_800, epochs: 3).dropFirst().allSatisfy { $0 >= 0.98 })
  }

  @Test("a data set that does not fit hits in proportion", arguments: [(1, 1.2), (4, 2), (4, 4)])
  func proportion(nodes: Int, ratio: Double) {
    let count = Int(Double(nodes * 512) * ratio)
    var cluster = cluster(Array(repeating: 512, count: nodes), files: count)
    #expect(hitRates(&cluster, 0..<count, epochs: 4).dropFirst(2).allSatisfy { $0 >= 0.7 / ratio })
  }

  @Test("only the share of a node that leaves is fetched again, and a new node takes its own")
  func membership() {
    var cluster = cluster([512, 512, 512, 512], files: 1100)
    cluster.runEpoch(of: 0..<1100)
    cluster.replace(0, cacheBytes: nil)
    #expect(hitRates(&cluster, 0..<1100, epochs: 4).reduce(4, -) <= 0.28)
    cluster.replace(4, cacheBytes: 512 << 20)
    #expect(hitRates(&cluster, 0..<1100, epochs: 4).reduce(4, -) <= 0.28)
  }

  @Test("one epoch of a large data set does not evict the software", arguments: [1, 4])
  func software(nodes: Int) {
    var cluster = cluster(Array(repeating: 512, count: nodes), files: 1500 * nodes)
    _ = hitRates(&cluster, 0..<24, epochs: 8 * nodes)
    cluster.runEpoch(of: 40..<1500 * nodes)
    #expect(cluster.runEpoch(of: 0..<24).localBytes == 24 << 20)
  }

  @Test("a new data set takes the place of one that is no longer read")
  func replacement() {
    var cluster = cluster([512, 512, 512, 512], files: 3000)
    _ = hitRates(&cluster, 0..<1500, epochs: 3)
    #expect(hitRates(&cluster, 1500..<3000, epochs: 5)[4] >= 0.95)
    // After an hour without use, it gives way at once.
    for _ in 0..<61 { cluster.runEpoch(of: 0..<0) }
    #expect(hitRates(&cluster, 0..<1500, epochs: 4).reduce(4, -) <= 1.05)
  }
}
