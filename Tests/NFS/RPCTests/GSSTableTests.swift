import Support
import Testing

@testable import RPC

/// The tables of RPCSEC_GSS. `ProcessTests.KerberosTests` tests the protocol with a real KDC.
@Suite struct GSSTableTests {
  @Test(
    "the window admits each number once, unless it is too old",
    arguments: [3, 300, 9000] as [UInt32])
  func window(stride: UInt32) {
    var window = SequenceWindow()
    var random = SplitMix64(seed: 1)
    var seen = Set<UInt32>()
    var highest = UInt32(0)
    let mistakes = (0..<3000).count { _ in
      let number = UInt32.random(in: max(highest, 4200) - 4200...highest + stride, using: &random)
      highest = max(highest, number)
      return window.admit(number) != (seen.insert(number).inserted && highest - number < 4096)
    }
    #expect(mistakes == 0)
  }

  @Test("only a context that has verified a call can evict an established one")
  func eviction() {
    var table = ContextTable<Bool>(pendingLimit: 2, establishedLimit: 1)
    table.add(true, as: 0)
    let fits = table.confirm(0)
    for handle: UInt128 in 1...10 { table.add(true, as: handle) }
    #expect(fits && (0...10).filter { table[$0] != nil } == [0, 9, 10])
    let fitsToo = table.confirm(10)
    table.expire(now: .zero + .seconds(301))
    #expect(!fitsToo && (0...10).filter { table[$0] != nil } == [10])
  }
}
