import Support
import Testing

@Suite struct BlockGeometryTests {
  @Test("files from 4,096 blocks get blocks that are four times as large, up to 1 MiB")
  func sizes() {
    let sizes: [UInt64] = [0, 1_073_741_823, 1_073_741_824, .max]
    func kibibytes(base: Int) -> [Int] {
      sizes.map { BlockGeometry(baseBytes: base << 10).blockBytes(forFileOf: $0) >> 10 }
    }
    #expect(kibibytes(base: 64) == [64, 256, 256, 256])
    #expect(kibibytes(base: 256) == [256, 256, 1024, 1024])
    #expect(kibibytes(base: 512) == [512, 512, 512, 1024])
  }
}
