import Testing

@testable import Simulation

@Suite struct RateLimitTests {
  @Test(
    "rates parse in bits and bytes per second",
    arguments: [
      ("100Mbit", 12_500_000), ("10Gbit", 1_250_000_000), ("8bit", 1), ("64kbit", 8000),
      ("1Tbit", 125_000_000_000), ("12MB/s", 12_000_000), ("1KiB/s", 1024), ("100mbit", 12_500_000),
      ("2.5Gbit", 312_500_000), ("100Mbps", 12_500_000), ("unlimited", nil),
    ] as [(String, Int?)])
  func reads(text: String, expected: Int?) throws {
    #expect(try #require(RateLimit(text)).bytesPerSecond == expected)
  }

  @Test(
    "malformed rates are rejected",
    arguments: [
      "", "100", "Mbit", "-1Mbit", "1,5Gbit", "100MBps", "7bit", "0Mbit", "0B/s",
      "99999999999999999999Mbit", "9999999999Tbit", "9999999999GB/s",
    ])
  func refuses(text: String) {
    #expect(RateLimit(text) == nil)
  }
}
