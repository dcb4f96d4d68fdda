import Support

/// Sizes a sequential reader's window of outstanding blocks by the bandwidth-delay product.
struct FetchWindow: Sendable {
  /// A large chunk for each of 32 connections. A longer lead only takes more memory.
  private static let leadLimitBytes = Double(128 << 20)
  private static let limits = Double(4 << 20)...Double(256 << 20)

  /// The shortest time from a request to its first block, in this period and in the last one.
  private var latency: (current: Duration, last: Duration, since: Instant)?

  /// The largest block size of the files that were fetched recently.
  private var largest = (bytes: 0, at: Instant.zero)

  /// How many times larger than 256 KiB the recent blocks are, at least 1.
  var blockScale: Int { max(1, largest.bytes >> 18) }

  /// Records the block size of a file that is being fetched.
  mutating func record(blockBytes: Int, now: Instant) {
    if blockBytes >= largest.bytes || now - largest.at > Timing.recentRate {
      largest = (blockBytes, now)
    }
  }

  /// Records the time from a request to one of its blocks.
  mutating func record(latency sample: Duration, now: Instant) {
    let known = latency ?? (sample, sample, now)
    latency =
      now - known.since < Timing.memory
      ? (min(sample, known.current), known.last, known.since) : (sample, known.current, now)
  }

  /// Returns the window for a download rate, which is 0 if unknown.
  func bytes(at bytesPerSecond: Double) -> Int {
    guard let latency else { return Int(Self.limits.lowerBound) }
    // A chunk takes two round trips, LOCATE and FETCH. The bandwidth-delay product is then doubled
    // so that the rate can grow. A long latency of large blocks is their wait in a chain, which a
    // larger window would only prolong.
    let delay = min(min(latency.current, latency.last) * 4, Timing.recentRate / blockScale)
    let lead = min(bytesPerSecond * ReadAhead.leadTime.inSeconds, Self.leadLimitBytes)
    let product = max(bytesPerSecond * delay.inSeconds, lead)
    let chainBytes: Double = Double(ReadAhead.usualWindowBytes)
    // On a slow link, a longer window would commit other members to this one for too long.
    let bytes = min(max(chainBytes, product), bytesPerSecond * Timing.recentRate.inSeconds)
    return Int(min(max(bytes, Self.limits.lowerBound), Self.limits.upperBound))
  }
}
