/// Divides the memory for read-ahead among the runs that are being read. Beyond it, prefetched
/// blocks would leave the memory cache before their readers reach them.
struct WindowBudget: Sendable {
  /// The runs that have prefetched bytes ahead of them, and the sum of those bytes.
  struct Use: Sendable {
    var runCount = 0
    var bytes = 0
  }

  /// A reader's part of the total. It lapses if the reader pauses for a whole period.
  struct Claim: Sendable {
    fileprivate var use = Use()
    fileprivate var period = 0
  }

  private var period = 0
  /// The sums of the claims of this period and of the last one, at the index `period % 2`.
  private var totals = [Use(), Use()]

  /// Replaces a reader's claim.
  mutating func renew(_ claim: inout Claim, for use: Use) {
    if period - claim.period < 2 { add(claim, times: -1) }
    claim = Claim(use: use, period: period)
    add(claim, times: 1)
  }

  /// Returns the window for one more run: an equal share of `limitBytes`, if that much is left.
  func share(of limitBytes: Int) -> Int {
    let runCount = totals[0].runCount + totals[1].runCount + 1
    return min(limitBytes / runCount, limitBytes - totals[0].bytes - totals[1].bytes)
  }

  mutating func beginPeriod() {
    period += 1
    totals[period % 2] = Use()
  }

  private mutating func add(_ claim: Claim, times sign: Int) {
    totals[claim.period % 2].runCount += sign * claim.use.runCount
    totals[claim.period % 2].bytes += sign * claim.use.bytes
  }
}
