import Support

/// Per-source token buckets in a fixed-size table. Sources that hash to the same slot share a
/// bucket, so an attacker cannot make the table grow.
package struct RateLimiter: Sendable {
  private struct Bucket {
    var tokens: Float
    var filledMilliseconds: Int64
  }

  private let perSecond: Float
  private let burst: Float
  private let seed: UInt64
  private var buckets: [Bucket]

  /// - Parameters:
  ///   - perSecond: the refill rate. A bucket holds at most `burstSeconds` worth of tokens.
  ///   - slotCount: a power of two.
  ///   - seed: random, so that an attacker cannot predict which sources share a slot.
  package init(perSecond: Int, burstSeconds: Float = 2, slotCount: Int = 1024, seed: UInt64) {
    self.perSecond = Float(max(1, perSecond))
    burst = max(1, self.perSecond * burstSeconds)
    self.seed = seed
    buckets = Array(
      repeating: Bucket(tokens: burst, filledMilliseconds: 0),
      count: max(1, slotCount))
  }

  /// Takes `count` tokens from a source's bucket.
  /// - Returns: false, without taking any, if the bucket has too few.
  package mutating func spend(_ count: Int = 1, of source: UInt64, now: Instant) -> Bool {
    let slot = Int(mix64(source ^ seed) % UInt64(buckets.count))
    let milliseconds = now.sinceOrigin.wholeMilliseconds
    var bucket = buckets[slot]
    if milliseconds > bucket.filledMilliseconds {
      let passed = Float(milliseconds - bucket.filledMilliseconds) / 1000
      bucket.tokens = min(burst, bucket.tokens + passed * perSecond)
      bucket.filledMilliseconds = milliseconds
    }
    let enough = bucket.tokens >= Float(count)
    if enough { bucket.tokens -= Float(count) }
    buckets[slot] = bucket
    return enough
  }
}

extension Duration {
  /// The duration in milliseconds, rounded towards zero and clamped to avoid overflow.
  package var wholeMilliseconds: Int64 {
    let (seconds, attoseconds) = components
    let (product, overflow) = seconds.multipliedReportingOverflow(by: 1000)
    guard !overflow, abs(product) < Int64.max / 2 else { return seconds > 0 ? .max / 2 : .min / 2 }
    return product + attoseconds / 1_000_000_000_000_000
  }

  /// The duration in microseconds, rounded towards zero and clamped to 32 bits.
  package var wholeMicroseconds: UInt32 {
    let (seconds, attoseconds) = components
    guard seconds < 4000 else { return .max }
    guard seconds >= 0, attoseconds >= 0 else { return 0 }
    return UInt32(seconds * 1_000_000 + attoseconds / 1_000_000_000_000)
  }

  /// A random duration from zero up to this one.
  package func randomPart(using random: inout some RandomNumberGenerator) -> Duration {
    self * Double.random(in: 0..<1, using: &random)
  }
}
