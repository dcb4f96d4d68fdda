import Support
import Testing

@testable import Availability

@Suite struct BlockBitmapTests {
  @Test(
    "a bitmap behaves like a Set at both ends of the index range",
    arguments: [0, UInt32.max - 79])
  func model(lowest: UInt32) {
    var generator = SplitMix64(seed: 1)
    var bitmap = BlockBitmap()
    var model = Set<UInt32>()
    func index() -> UInt32 { lowest + .random(in: 0..<80, using: &generator) }
    for step in 0..<1000 {
      let indices = Set((0...step % 7).map { _ in index() })
      var other = BlockBitmap()
      for block in indices { other.insert(block) }
      switch step % 3 {
      case 0:
        bitmap.formUnion(other)
        model.formUnion(indices)
      case 1:
        bitmap.subtract(other)
        model.subtract(indices)
      default:
        let block = index()
        #expect(bitmap.contains(block) == model.contains(block))
        bitmap.remove(block)
        model.remove(block)
      }
      #expect(bitmap.indices == model.sorted() && bitmap.count == model.count)
      #expect(zip(bitmap.runs, bitmap.runs.dropFirst()).allSatisfy { $1.first - $0.last > 1 })
      let range = (lowest + 20)...(lowest + 50)
      let part = bitmap.intersection(BlockRun(first: range.lowerBound, last: range.upperBound))
      #expect(part.indices == model.filter(range.contains).sorted())
    }
  }

  @Test("a file that was cached in any order is a single run")
  func whole() {
    var generator = SplitMix64(seed: 5)
    var bitmap = BlockBitmap()
    for index in (UInt32(0)..<2000).shuffled(using: &generator) { bitmap.insert(index) }
    #expect(bitmap == blocks(0...1999))
  }
}
