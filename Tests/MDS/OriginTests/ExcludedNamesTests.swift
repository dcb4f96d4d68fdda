import Support
import Testing

@testable import LocalDisk
@testable import Origin

@Suite struct ExcludedNamesTests {
  private func file(_ number: UInt64) -> FileID { FileID(high: number, low: 0) }

  @Test("a nearly full table requests a scan, and after an overflow allows nothing until then")
  func overflow() {
    var names = ExcludedNames(limit: 4)
    let exports: Set<UInt32> = [file(100).export]
    names.found([], in: exports, since: names)
    for number: UInt64 in 1...3 { names.insert(file(number)) }
    #expect(names.needsWalk && names.allow(file(100)))
    let beforeOverflow = names
    for number: UInt64 in 4...5 { names.insert(file(number)) }
    names.found([1, 2, 3], in: exports, since: beforeOverflow)
    #expect(names.needsWalk && !names.allow(file(100)) && !names.allow(file(1)))
    names.found([1, 2, 3, 4, 5], in: exports, since: names)
    #expect(!names.needsWalk && names.allow(file(100)) && !names.allow(file(5)))
  }
}
