import Benchmarks
import Testing

@Suite struct StateCostTests {
  @Test("every kind of client state is measured without hitting a limit")
  func kinds() throws {
    let costs = try StateCost.measured(count: 2000)
    #expect(
      costs.map(\.name) == [
        "client", "session with 64 slots", "open", "delegation", "layout",
        "lock-owner with a lock", "further lock of an owner",
      ])
  }
}
