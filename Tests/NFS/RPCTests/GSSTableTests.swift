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
    table.add(true, as: 0, of: [])
    let fits = table.confirm(0) == nil
    for handle: UInt128 in 1...10 { table.add(true, as: handle, of: []) }
    #expect(fits && (0...10).filter { table[$0] != nil } == [0, 9, 10])
    let fitsToo = table.confirm(10) == nil
    table.expire(now: .zero + .seconds(301))
    #expect(!fitsToo && (0...10).filter { table[$0] != nil } == [10])
  }

  @Test(
    "a principal that creates contexts in a loop displaces only its own", arguments: [false, true])
  func fairness(confirms: Bool) {
    var table = ContextTable<Bool>(pendingLimit: 6, establishedLimit: 6)
    let flood = (0..<20).map { ["bob", "Bob", "bOb", "BOB"][$0 % 4] }
    for (handle, name) in (["alice", "alice"] + flood + ["carol"] + flood).enumerated() {
      table.add(true, as: UInt128(handle), of: Array(name.utf8))
      if confirms { _ = table.confirm(UInt128(handle)) }
    }
    let kept: [UInt128] = (0...42).filter { table[$0] != nil }
    #expect(kept == [0, 1, 22, 40, 41, 42])
  }

  @Test("idle contexts make room for a busy principal, until it has over a quarter of the table")
  func idleContexts() {
    var table = ContextTable<Bool>(establishedLimit: 8)
    for handle: UInt128 in 0..<20 {
      if handle == 8 { table.expire(now: .zero + .seconds(601)) }
      table.add(true, as: handle, of: [UInt8(min(handle, 8))])
      _ = table.confirm(handle)
    }
    let kept: [UInt128] = (0..<20).filter { table[$0] != nil }
    #expect(kept == [3, 4, 5, 6, 7, 17, 18, 19])
  }
}
