import Simulation
import Testing

/// Membership at cluster scale: idle traffic, propagation time and false failure detections.
@Suite struct GossipReportTests {
  @Test("64 members idle below 1 kB/s, reach 95% in 300 ms, and declare no live member dead")
  func sixtyFour() throws {
    let report = GossipReport(members: 64, settings: .lan, seed: 1)
    #expect(report.convergedSeconds != nil)
    #expect(report.worstRestBytesPerSecond < 1000, "\(report.worstRestBytesPerSecond)")
    let known = try #require(report.broadcast95Seconds)
    #expect(known <= 0.3, "\(known)")
    #expect(report.crashKnownSeconds != nil)
    #expect(report.falseDeaths == 0)
  }

  @Test("1,000 members converge and have no more idle traffic each than 64")
  func thousand() {
    let report = GossipReport(members: 1000, settings: .lan, seed: 1, rest: .seconds(10))
    #expect(report.convergedSeconds != nil)
    #expect(report.worstRestBytesPerSecond < 1000, "\(report.worstRestBytesPerSecond)")
    #expect(report.falseDeaths == 0)
  }

  @Test("the same seed produces the same run")
  func deterministic() {
    let first = GossipReport(members: 16, settings: .local, seed: 3, rest: .seconds(1))
    #expect(GossipReport(members: 16, settings: .local, seed: 3, rest: .seconds(1)) == first)
  }
}
