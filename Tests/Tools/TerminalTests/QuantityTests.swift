import Terminal
import Testing

@Suite struct QuantityTests {
  @Test(
    "sizes have one decimal place",
    arguments: [(0, "0 B"), (1023, "1023 B"), (1536, "1.5 KiB"), (1 << 20, "1.0 MiB")])
  func bytes(count: Int, text: String) { #expect(Quantity.bytes(count) == text) }

  @Test(
    "latencies are formatted in a suitable unit",
    arguments: [
      (0.000_04, "40 us"), (0.0014, "1.4 ms"), (0.0123, "12 ms"), (0.949, "949 ms"),
      (2.46, "2.5 s"),
    ])
  func latency(seconds: Double, text: String) { #expect(Quantity.latency(seconds) == text) }

  @Test("missing and non-finite values are formatted as a dash")
  func nothing() {
    #expect(Quantity.latency(nil) == "-")
    #expect(Quantity.latency(.nan) == "-")
    #expect(Quantity.rate(0) == "-")
    #expect(Quantity.rate(.infinity) == "-")
    #expect(Quantity.percent(.nan) == "-")
    #expect(Quantity.percent(0.9861) == "98.6%")
  }
}
