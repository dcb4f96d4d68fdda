import NIOCore

/// Chooses the number of connections for one member's blocks from the rate at which they arrive.
///
/// Because each member's own rate counts, the further connections of a downloader or an uploader
/// are bounded by its bandwidth, however many members there are.
struct StripeCount: Sendable {
  /// The rate for which a member gets one more connection, in bytes per second. It is about a
  /// quarter of what one thread can decrypt and verify.
  static let bytesPerSecond: Int64 = 100_000_000
  /// The bytes over which the rate of a single connection is measured. The result must be known
  /// before a reader's window grows, or that whole window waits for one thread.
  static let firstSampleBytes: Int64 = 2 << 20
  /// The same for several connections, whose blocks can arrive at the same instant.
  static let sampleBytes: Int64 = 16 << 20
  /// How long a rate counts. A shorter time makes a reader that pauses start slowly again.
  static let lifetime = TimeAmount.seconds(3)

  private var best = (count: 1, until: NIODeadline.distantPast)
  private var sample = (bytes: Int64(0), start: NIODeadline.distantPast)

  func value(at now: NIODeadline) -> Int { now < best.until ? best.count : 1 }

  /// - Parameter isFar: whether the member is far. Its blocks arrive in bursts, which would cause
  ///   connections that start slowly and then idle.
  mutating func received(_ byteCount: Int, at now: NIODeadline, isFar: Bool = false) {
    let wanted = value(at: now) == 1 && !isFar ? Self.firstSampleBytes : Self.sampleBytes
    // Start again as soon as the sample is too slow to give a second connection.
    let elapsed = max(1, (now - sample.start).nanoseconds)
    let timeAtRate = wanted * 1_000_000_000 / Self.bytesPerSecond
    guard elapsed <= timeAtRate else { return sample = (0, now) }
    sample.bytes += Int64(byteCount)
    guard sample.bytes >= wanted else { return }
    let count = 1 + Int(timeAtRate / elapsed)
    if count >= value(at: now) { best = (count, now + Self.lifetime) }
    sample = (0, now)
  }
}
