import Support
import Testing

@testable import BlockCache

/// The trade-off between S3-FIFO and SIEVE.
@Suite struct EvictionTests {
  /// Reads through a cache of 16 MiB, which holds about 780 of these blocks.
  private func run(
    _ eviction: Eviction, _ indices: some Sequence<UInt32>
  ) -> (hitCount: Int, rewritten: Double) {
    var disk = ModelDisk(quotaBytes: 16 << 20, segmentBytes: 256 << 10, eviction: eviction)
    var hitCount = 0
    for index in indices {
      if disk.index.visit(key(1, index)) != nil {
        hitCount += 1
      } else {
        disk.store(key(1, index), recordBytes: 20_000)
      }
    }
    disk.checkLocations()
    return (hitCount, Double(disk.movedBytes) / Double(disk.storedBytes))
  }

  @Test("on a skewed workload, SIEVE has as many hits as S3-FIFO and rewrites less")
  func skewed() {
    var generator = SplitMix64(seed: 5)
    let indices = (0..<30_000).map { _ in
      UInt32.random(in: 0..<1 << UInt32.random(in: 0...13, using: &generator), using: &generator)
    }
    let (usual, sieve) = (run(.s3FIFO, indices), run(.sieve, indices))
    #expect(Double(sieve.hitCount) >= 0.98 * Double(usual.hitCount))
    #expect(sieve.rewritten <= 0.75 * usual.rewritten)
  }

  @Test("on a repeated scan larger than the cache, S3-FIFO has hits and SIEVE has none")
  func turns() {
    let indices = (0..<20).flatMap { _ in 0..<1200 as Range<UInt32> }
    #expect(run(.s3FIFO, indices).hitCount >= indices.count / 4)
    #expect(run(.sieve, indices).hitCount <= indices.count / 100)
  }
}
