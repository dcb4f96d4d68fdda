import Support

/// A lower bound on the clock of another machine: it has passed each ctime that it has reported.
///
/// The clock has been set back if an object gets a ctime that the bound had already passed. From
/// then on, a ctime that it may be showing settles only when the object has kept it a while.
package struct RemoteClock: Sendable {
  /// The ctimes of recently used objects, with the uptimes at which each was first and last seen.
  package var sightings = BoundedCache<Int, (time: Double, first: Double, last: Double)>(
    capacity: 16_384)
  /// The possible leads of the clock over the uptime since it was last set back.
  private var setBack: (leads: ClosedRange<Double>, seenAt: Double)?
  /// How far that clock may be behind this machine's, in seconds. A file that has changed within
  /// this time can be unsettled when it is first seen.
  package static let skewLimit = 3600.0
  /// Its lowest speed relative to this machine's.
  private static let rate = 0.999
  /// The bound at uptime zero. Ctimes in the future have one of their own, because they may stem
  /// from a wrong clock that has since been corrected.
  private var origins = [-Double.infinity, -Double.infinity]

  package init() {}

  /// Whether the clock may still show a ctime, however far it is behind this machine's.
  package func mayShow(_ changed: SettlingClock.Time, uptime: Instant) -> Bool {
    let tickEnd = Double(changed.nanoseconds) / 1e9 + Self.coarseStep(of: changed) + 0.1
    return Double(changed.seconds) + tickEnd > origins[0] + uptime.sinceOrigin / .seconds(1)
      * Self.rate
  }

  /// Without nanoseconds, the file system may count in steps of this many seconds.
  private static func coarseStep(of changed: SettlingClock.Time) -> Double {
    changed.nanoseconds == 0 ? Double(ClockTick.coarseSeconds) : 0
  }

  /// Records a ctime, and returns whether the clock has certainly left it behind.
  package mutating func isSettled(
    _ changed: SettlingClock.Time, of object: Int, now: SettlingClock.Time, uptime: Instant
  ) -> Bool {
    let time = Double(changed.seconds) + Double(changed.nanoseconds) / 1e9
    let age = Double(now.seconds) + Double(now.nanoseconds) / 1e9 - time
    let seconds = uptime.sinceOrigin / .seconds(1)
    let elapsed = seconds * Self.rate
    let index = age < -0.5 ? 1 : 0
    origins[index] = max(origins[index], time - elapsed)
    let wait = Double(SettlingClock.settlingNanoseconds) / 1e9 + Self.coarseStep(of: changed)
    let settledFor = max(age - Self.skewLimit, origins[index] + elapsed - time - wait)
    var first = seconds
    if let known = sightings[object] {
      let gap = max(0, seconds - known.last)
      if known.time == time {
        first = known.first
      } else if settledFor >= gap {
        setBack = (time - seconds...time - seconds + gap, seconds)
      }
    }
    sightings[object] = (time, first, seconds)
    if let setBack, seconds - first < wait {
      let error = wait + abs(seconds - setBack.seenAt) * (1 - Self.rate)
      if setBack.leads.overlaps(time - seconds - error...time - seconds + error) { return false }
    }
    return settledFor >= 0
  }
}
