import Histogram

/// The measurements of one run of a load.
public struct LoadResult: Sendable {
  /// The number of turns that completed during the measurement period.
  public var turns: Int
  /// The bytes of file data read during the measurement period.
  public var bytes: Int
  public var seconds: Double
  /// The number of turns including the warm-up, which is the basis for the server's CPU cost.
  public var allTurns: Int
  /// The bytes of file data read, including the warm-up.
  public var allBytes: Int
  public var latencies: Histogram<UInt32>
  /// The number of requests that the server delayed with NFS4ERR_DELAY or NFS4ERR_GRACE.
  public var delays: Int

  public var turnsPerSecond: Double { seconds > 0 ? Double(turns) / seconds : 0 }
  public var bytesPerSecond: Double { seconds > 0 ? Double(bytes) / seconds : 0 }

  /// Returns a percentile of the turns' latency.
  /// - Parameter percentile: 0 to 100.
  public func latencySeconds(_ percentile: Double) -> Double {
    Double(latencies.valueAtPercentile(percentile)) / 1e9
  }
}

/// Histograms of turn latency in nanoseconds, with 1% precision and a maximum of one minute.
enum LoadLatencies {
  static var empty: Histogram<UInt32> {
    Histogram(
      lowestDiscernibleValue: 1, highestTrackableValue: 60_000_000_000,
      numberOfSignificantValueDigits: .two)
  }
}
