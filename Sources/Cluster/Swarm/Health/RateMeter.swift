import Support

/// Estimates the capacity of this member's link from its traffic.
///
/// There are two sources of evidence. The link is at least as fast as the download rate in any half
/// second, and while blocks are uploaded back to back, the upload rate equals the capacity. Neither
/// is enough alone: a member with a slow parent receives and sends little without being slow
/// itself, and a member with a slow child sends slowly but receives fast.
///
/// The capacity is therefore unknown until the member has uploaded back to back for half a second,
/// and is then the higher of both rates. Later, slower upload periods make the estimate decay, by
/// half in about a minute of uploading. If both directions stay below half of the estimate four
/// times in a row, it is reset to the current rates. An idle link keeps its estimate.
///
/// The meter also reports the best download rate of the last three seconds, which can disprove
/// another member's report that this one is slow.
public struct RateMeter: Sendable {
  private struct Mark: Sendable {
    var received: Int
    var at: Instant
  }

  private var last: (sent: Int, at: Instant)?
  private var steady = SteadySending()
  private var bestSent = 0.0
  private var bestReceived = 0.0
  private var latestReceived = 0.0
  /// The download rates at recent samples.
  private var recentRates: [(rate: Double, at: Instant)] = []
  private static let recentSeconds = Timing.recentRate.inSeconds
  /// The received byte counts over about the last half second.
  private var marks: [Mark] = []
  /// The minimum measurement period. On a slow link, one of the five samples per second contains a
  /// whole block and the others none.
  private static let leastSeconds = Timing.ratePeriod.inSeconds
  /// A single sample interval with more than this many bytes also counts. If a slow member is first
  /// in a chain, the others receive only a few blocks quickly, and without this all would seem
  /// equally slow.
  private static let burstBytes = 512 << 10
  /// The decay factor applied to the best rates after each upload period.
  private static let fading = 0.995
  /// The number of consecutive periods with less than half of the estimated rate.
  private var slowerCount = 0
  private static let slowerLimit = 4

  public init() {}

  /// Updates the estimates from cumulative byte counts. Call it about five times a second.
  /// - Parameters:
  ///   - steady: the exchange's totals of back-to-back uploads.
  ///   - blockScale: see ``Exchange/blockScale``. Larger blocks need longer measurements.
  /// - Returns: in bytes per second, the recent upload rate, the link capacity (0 while unknown)
  ///   and the best recent download rate. The last is rounded down to a power of two, so that small
  ///   changes are not gossiped.
  public mutating func sample(
    sentBytes: Int, receivedBytes: Int, steady: SteadySending, blockScale: Int = 1, now: Instant
  ) -> (egress: Double, capacity: Double, received: Double) {
    takeSent(steady)
    takeReceived(Mark(received: receivedBytes, at: now), blockScale: blockScale)
    let capacity = steady.slowUplink ?? (bestSent > 0 ? max(bestSent, bestReceived) : 0)
    let received = (recentRates.map(\.rate).max() ?? 0).powerOfTwoBelow
    defer { last = (sentBytes, now) }
    guard let last, now > last.at else { return (0, capacity, received) }
    let egress = Double(max(0, sentBytes - last.sent)) / (now - last.at).inSeconds
    return (egress, capacity, received)
  }

  private mutating func takeSent(_ latest: SteadySending) {
    let seconds = latest.seconds - steady.seconds
    guard seconds >= Self.leastSeconds else { return }
    let rate = Double(max(0, latest.bytes - steady.bytes)) / seconds
    let isSlower = 2 * max(rate, latestReceived) < max(bestSent, bestReceived)
    slowerCount = isSlower ? slowerCount + 1 : 0
    if slowerCount >= Self.slowerLimit {
      bestSent = rate
      bestReceived = latestReceived
    } else {
      bestSent = max(rate, bestSent * Self.fading)
      bestReceived *= Self.fading
    }
    steady = latest
  }

  private mutating func takeReceived(_ mark: Mark, blockScale: Int) {
    let leastSeconds = Self.leastSeconds * Double(blockScale)
    if let last = marks.last, mark.at <= last.at || mark.received < last.received { marks = [] }
    if let last = marks.last, mark.received - last.received > Self.burstBytes * blockScale {
      recentRates.append(
        (Double(mark.received - last.received) / (mark.at - last.at).inSeconds, mark.at))
    }
    marks.append(mark)
    while marks.count > 2, (mark.at - marks[1].at).inSeconds >= leastSeconds {
      marks.removeFirst()
    }
    let seconds = (mark.at - marks[0].at).inSeconds
    guard seconds >= leastSeconds else { return }
    latestReceived = Double(mark.received - marks[0].received) / seconds
    bestReceived = max(bestReceived, latestReceived)
    recentRates.removeAll { (mark.at - $0.at).inSeconds > Self.recentSeconds }
    recentRates.append((latestReceived, mark.at))
  }
}

/// The total bytes and time of back-to-back uploads, during which the link was never idle.
public struct SteadySending: Hashable, Sendable {
  public var bytes = 0
  public var seconds = 0.0
  /// The upload rate in bytes per second, if the link is far slower in that direction.
  var slowUplink: Double?

  public init() {}
}
