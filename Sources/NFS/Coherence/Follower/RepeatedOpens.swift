import Support

/// Finds the small files that a node opens again and again. The peer relays one OPEN of such a
/// file, so that the client gets the MDS's delegation and needs no calls for further opens.
struct RepeatedOpens: Sendable {
  /// This many opens within `window` make a delegation worth its three calls to the MDS.
  private static let threshold = 32
  private static let window = Duration.seconds(5)
  /// One OPEN is relayed in this time, after a first `burst`. Without a limit, a node that starts
  /// a program on each of its cores would open every file of that program at the MDS.
  private static let interval = Duration.seconds(1)
  private static let burst = 8

  private var opens = BoundedCache<FileID, (count: Int, since: Instant)>(capacity: 256)
  private var nextAt: Instant?

  var count: Int { opens.count }

  /// Records an OPEN, and returns whether to relay it.
  mutating func wantsDelegation(_ file: FileID, now: Instant) -> Bool {
    var recent =
      opens[file].flatMap { now - $0.since < Self.window ? $0 : nil } ?? (count: 0, since: now)
    recent.count += 1
    opens[file] = recent
    guard recent.count >= Self.threshold, nextAt ?? now <= now else { return false }
    let earliest = now - Self.interval * (Self.burst - 1)
    nextAt = max(nextAt ?? earliest, earliest) + Self.interval
    opens[file] = nil
    return true
  }

  /// Call it about once a second.
  mutating func expire(now: Instant) { opens.expire(now: now) }
}
