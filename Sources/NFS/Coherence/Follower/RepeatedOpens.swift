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
  /// A loop over this many files is recognized in its third pass, by the exact repetition of its
  /// order. Programs that run side by side have no such order. A higher limit would also move the
  /// opens of large programs to the MDS when a node runs them three times in a row.
  private static let loopLengths = 64...448
  /// Takes the place of `interval` in a loop, so that the longest one fits in a burst.
  private static let loopInterval = interval * (burst - 1) / loopLengths.upperBound

  private struct History {
    var count = 0
    var since: Instant
    /// The serial number and the time of the last OPEN.
    var last: (serial: Int, time: Instant)
  }

  private var opens = BoundedCache<FileID, History>(capacity: 1024)
  private var nextAt: Instant?
  private var serial = 0
  /// Each of the last `count` OPENs has repeated the one that came `length` before it.
  private var loop = (length: 0, count: 0)

  var count: Int { opens.count }

  /// Records an OPEN, and returns whether to relay it.
  mutating func wantsDelegation(_ file: FileID, now: Instant) -> Bool {
    serial += 1
    let fresh = History(since: now, last: (serial, now))
    var recent = opens[file] ?? fresh
    let length = now - recent.last.time < Self.window ? serial - recent.last.serial : 0
    loop = (length, length == loop.length ? loop.count + 1 : 1)
    if now - recent.since >= Self.window { recent = fresh }
    recent.count += 1
    recent.last = fresh.last
    opens[file] = recent
    let isInLoop = Self.loopLengths.contains(length) && loop.count > length
    guard isInLoop || recent.count >= Self.threshold, nextAt ?? now <= now else { return false }
    let earliest = now - Self.interval * (Self.burst - 1)
    nextAt = max(nextAt ?? earliest, earliest) + (isInLoop ? Self.loopInterval : Self.interval)
    opens[file] = nil
    return true
  }

  /// Call it about once a second.
  mutating func expire(now: Instant) { opens.expire(now: now) }
}
