import Testing

@testable import NFSState

@Suite struct ShareCombinationsTests {
  /// Opens with the given access and deny pairs, then returns whether each successive downgrade is
  /// allowed.
  private func narrowed(
    _ opened: [(UInt32, UInt32)], _ wanted: [(UInt32, UInt32)]
  ) -> [Bool] {
    var combinations = ShareCombinations(access: opened[0].0, deny: opened[0].1)
    for (access, deny) in opened { combinations.insert(access: access, deny: deny) }
    return wanted.map { combinations.narrow(access: $0.0, deny: $0.1) }
  }

  @Test("a downgrade must equal the union of some of the earlier OPENs")
  func narrowing() {
    #expect(narrowed([(3, 2)], [(1, 2), (3, 0), (3, 2)]) == [false, false, true])
    // After the downgrade, the wider combination is no longer available.
    #expect(narrowed([(3, 2), (1, 0)], [(3, 2), (1, 0), (3, 2)]) == [true, true, false])
    #expect(narrowed([(1, 1), (2, 2)], [(1, 2), (3, 3), (2, 2)]) == [false, true, true])
  }
}
