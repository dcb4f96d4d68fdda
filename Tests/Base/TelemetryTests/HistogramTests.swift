import Telemetry
import Testing

@Suite struct HistogramTests {
  @Test("a measurement is in the first bucket whose bound it does not exceed")
  func buckets() {
    let histogram = Histogram()
    histogram.record(.microseconds(50))
    histogram.record(.nanoseconds(50_001))
    histogram.record(.seconds(10))
    histogram.record(.seconds(11))
    histogram.record(.milliseconds(-1))
    let latencies = histogram.latencies
    #expect(latencies.counts.first == 2)
    #expect(latencies.counts[1] == 1)
    #expect(latencies.counts.suffix(2) == [1, 1])
    #expect(latencies.count == 5)
    #expect(abs(latencies.sumSeconds - 21.000_100_001) < 1e-6)
  }

  @Test("a duration that overflows is counted in the last bucket")
  func endless() {
    let histogram = Histogram()
    histogram.record(.seconds(Int64.max))
    #expect(histogram.latencies.counts.last == 1)
  }

  @Test("a quantile lies within the bucket that holds it")
  func quantiles() {
    var latencies = Latencies()
    #expect(latencies.quantile(0.5) == nil)
    latencies.counts[4] = 100  // from 0.5 to 1 ms
    #expect(latencies.quantile(0.5).map { abs($0 - 0.000_75) < 1e-9 } == true)
    latencies.counts[latencies.counts.count - 1] = 2
    #expect(latencies.quantile(0.999) == 10)
  }

  @Test("the difference between two snapshots is never negative")
  func difference() {
    let before = Latencies(counts: [5], sumSeconds: 2)
    let now = Latencies(counts: [1, 3], sumSeconds: 1)
    #expect((now - before).counts.prefix(2) == [0, 3])
    #expect((now - before).sumSeconds == 0)
  }

  @Test("the Prometheus output has cumulative buckets, a sum and a count")
  func exposition() {
    let family = MetricFamily(
      name: "read_seconds", help: "Reads.", label: "source",
      [("ram", Latencies(counts: [2, 1], sumSeconds: 0.5))])
    let lines = MetricFamily.exposition([family]).split(separator: "\n")
    #expect(lines[1] == "# TYPE read_seconds histogram")
    #expect(lines[2] == "read_seconds_bucket{source=\"ram\",le=\"5e-05\"} 2")
    #expect(lines[3] == "read_seconds_bucket{source=\"ram\",le=\"0.0001\"} 3")
    #expect(
      lines.suffix(3) == [
        "read_seconds_bucket{source=\"ram\",le=\"+Inf\"} 3", "read_seconds_sum{source=\"ram\"} 0.5",
        "read_seconds_count{source=\"ram\"} 3",
      ])
  }
}
