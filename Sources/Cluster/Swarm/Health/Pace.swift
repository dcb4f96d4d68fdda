import Support

/// A lower bound on the capacity of a link in one direction: the best recent rate of transfers.
struct Pace: Sendable {
  /// The bytes that socket buffers can absorb or release at once. They are not counted, and neither
  /// is a larger first block, whose transfer began before the measurement.
  private static let bufferedBytes = 512 << 10
  /// The size of one measurement. It is complete at the lower bound if `Timing.ratePeriod` has
  /// passed, and at the upper bound regardless of the time.
  private static let sampleBytes = (2 << 20)...(8 << 20)
  /// The least time over which a smaller sample is spread.
  private static let leastTime = Timing.ratePeriod / 2

  /// The rate, or 0 while it is unknown.
  private(set) var bytesPerSecond = 0.0
  private var measuredAt = Instant.zero
  private var sample = (since: Instant.zero, last: Instant.zero, bytes: 0)

  /// Records a completed transfer.
  mutating func count(_ bytes: Int, now: Instant) {
    if now - sample.last > Timing.recentRate || sample.bytes == 0 { sample = (now, now, 0) }
    sample = (sample.since, now, sample.bytes + bytes)
    let elapsed = now - sample.since
    let isLarge = sample.bytes >= Self.sampleBytes.upperBound && elapsed > .zero
    let isComplete =
      isLarge || sample.bytes >= Self.sampleBytes.lowerBound && elapsed >= Timing.ratePeriod
    let time = isLarge ? elapsed : max(elapsed, Self.leastTime)
    let rate = Double(sample.bytes - max(bytes, Self.bufferedBytes)) / time.inSeconds
    if rate >= bytesPerSecond || isComplete && now - measuredAt >= Timing.memory {
      bytesPerSecond = rate
      measuredAt = now
    }
    if isComplete { sample.bytes = 0 }
  }
}
