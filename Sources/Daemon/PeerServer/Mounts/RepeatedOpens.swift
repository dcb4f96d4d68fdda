import Support

/// Finds the small files that a node opens again and again. The peer relays one OPEN of such a
/// file, so that the client gets the MDS's delegation and needs no calls for further opens.
struct RepeatedOpens: Sendable {
  /// The number of opens after which a delegation is worth its three calls to the MDS.
  private static let threshold = 32
  /// One OPEN is relayed in this time, after a first `burst`. Without a limit, a node that starts
  /// a program on each of its cores would open every file of that program at the MDS.
  private static let interval = Duration.seconds(1)
  private static let burst = 8

  private var opens = BoundedCache<FileID, Int>(capacity: 256)
  private var nextAt: Instant?

  var count: Int { opens.count }

  /// Records an OPEN, and returns whether to relay it.
  mutating func wantsDelegation(_ file: FileID, now: Instant) -> Bool {
    opens[file, default: 0] += 1
    guard opens[file] ?? 0 >= Self.threshold, nextAt ?? now <= now else { return false }
    let earliest = now - Self.interval * (Self.burst - 1)
    nextAt = max(nextAt ?? earliest, earliest) + Self.interval
    opens[file] = nil
    return true
  }

  /// Call it about once a second.
  mutating func expire(now: Instant) { opens.expire(now: now) }
}
