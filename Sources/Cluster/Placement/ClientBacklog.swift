import Support

/// Estimates how long a new READ would wait for a data server's link, by applying Little's law to
/// the replies that clients have not yet received.
public struct ClientBacklog: Sendable {
  private var last: (repliedBytes: Int, at: Instant)?
  private var bytesPerSecond = 0.0

  public init() {}

  /// Returns the estimated wait in seconds. Call it several times a second.
  /// - Parameters:
  ///   - repliedBytes: the total size of all READ replies so far.
  ///   - linkBytesPerSecond: the assumed link bandwidth, which must be positive. A lower measured
  ///     rate is ignored, because one slow client does not delay the others.
  public mutating func seconds(
    of backlogBytes: Int, repliedBytes: Int, linkBytesPerSecond: Double, now: Instant
  ) -> Double {
    let since = last ?? (repliedBytes, now)
    last = since
    if now - since.at >= .seconds(1) {
      bytesPerSecond = Double(repliedBytes - since.repliedBytes) / (now - since.at).inSeconds
      last = (repliedBytes, now)
    }
    return Double(max(0, backlogBytes)) / max(bytesPerSecond, linkBytesPerSecond)
  }
}
