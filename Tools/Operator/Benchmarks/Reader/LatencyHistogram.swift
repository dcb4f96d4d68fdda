import Histogram

/// Latencies from one microsecond to one hour, with a precision of 1%.
public struct LatencyHistogram: Equatable, Codable, Sendable {
  private static let microsecondsLimit: UInt64 = 3_600_000_000

  private var microseconds = Histogram<UInt32>(
    lowestDiscernibleValue: 1, highestTrackableValue: microsecondsLimit,
    numberOfSignificantValueDigits: .two)

  /// The exact maximum.
  public private(set) var longest = Duration.zero

  /// Creates an empty histogram.
  public init() {}

  /// The number of recorded latencies.
  public var count: Int { Int(microseconds.totalCount) }

  /// Records a latency. Values outside the range are clamped.
  public mutating func record(_ duration: Duration) {
    let value = min(max(0, duration / .microseconds(1)), Double(Self.microsecondsLimit))
    _ = microseconds.record(UInt64(value.rounded()))
    longest = max(longest, duration)
  }

  /// Adds all latencies of another histogram.
  public mutating func add(_ other: LatencyHistogram) {
    microseconds.add(other.microseconds)
    longest = max(longest, other.longest)
  }

  /// Returns the quantile for `share` (0 to 1), or zero if the histogram is empty.
  public func percentile(_ share: Double) -> Duration {
    min(longest, .microseconds(microseconds.valueAtPercentile(share * 100)))
  }
}
