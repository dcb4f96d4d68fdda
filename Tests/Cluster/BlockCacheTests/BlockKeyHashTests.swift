import Support
import Testing

@Suite struct BlockKeyHashTests {
  @Test("keys whose fields cancel under XOR are hashed evenly", arguments: 1..<16)
  func spread(varied: Int) {
    let places = (0..<4096 as Range<UInt64>).map { number in
      let part = { (bit: Int) in varied >> bit & 1 == 1 ? number : 0 }
      let version = FileVersion(file: FileID(high: part(0), low: part(1) << 32), change: part(2))
      return BlockKey(version: version, index: UInt32(part(3))).quickHash(seed: 12) & 4095
    }
    // A random hash would give 2,589 distinct values.
    #expect(Set(places).count > 2400)
  }
}
