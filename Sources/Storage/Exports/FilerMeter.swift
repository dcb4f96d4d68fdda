import Support
import Synchronization

/// Counts and measures the calls to one filer. It sends none of its own.
public final class FilerMeter: Sendable {
  /// The best of the samples in this period and in the last one that had any.
  private struct Best<Value: Comparable & Sendable>: Sendable {
    var current: Value?
    var last: Value?
    var since = Instant.zero

    mutating func record(_ sample: Value, now: Instant, by better: (Value, Value) -> Value) {
      if now - since >= FilerMeter.period { self = Best(last: current, since: now) }
      current = better(sample, current ?? sample)
    }

    var samples: [Value] { [current, last].compactMap { $0 } }
  }

  private struct State: Sendable {
    var roundTrip = Best<Duration>()
    var rate = Best<Double>()
    var stalledAt: Instant?
    /// When the last stall ended.
    var resumedAt: Instant?
    var movedAt: Instant?
    /// The threads that wait for a reply, and those among them for which a job waits.
    var threadCount = 0
    var demandCount = 0
    var demandSince = Instant.zero
    var waitTime = Duration.zero
    /// When a call for which a job waited last began or ended.
    var demandedAt: Instant?
  }

  /// Whether the current thread does work for which no job waits.
  @TaskLocal public static var isPrefetching = false

  /// For how long a filer may be silent before it counts as out of reach.
  package static let stallTime = Duration.seconds(2)
  /// A shorter period follows a new route sooner, and mistakes more queues for distance.
  private static let period = Duration.seconds(300)
  /// Fewer bytes in one round trip say nothing about the link's rate.
  private static let rateSampleBytes = 256 << 10
  /// The number of threads that may wait for a stalled filer while others serve cached state.
  private static let stalledThreadLimit = 8

  /// For how long prefetches may queue on a link that no job needs. A longer time lets more of
  /// them leave together, and delays the first call of the next job.
  private static let idleLinkTime = Duration.milliseconds(400)
  /// The range of `prefetchBytes`.
  private static let prefetchLimits = Double(1 << 20)...Double(32 << 20)

  /// The RPCs that were sent, including repeated ones.
  public let requests = Atomic<Int>(0)
  /// The file data in replies to READ.
  public let readBytes = Atomic<Int>(0)
  /// The file data in WRITEs.
  public let writtenBytes = Atomic<Int>(0)
  /// Whether cached state lasts long enough to answer calls during an outage.
  package let servesOutages = Atomic<Bool>(false)
  private let state = Mutex(State())

  package init() {}

  /// The shortest time that a call has recently taken; nil before the first reply.
  public var roundTrip: Duration? { state.withLock { $0.roundTrip }.samples.min() }

  /// Whether `roundTrip` is at least `Duration.farRoundTrip`.
  public var isFar: Bool { roundTrip ?? .zero >= .farRoundTrip }

  /// The highest rate at which replies have recently arrived; nil until much has been read. The
  /// link may allow more than the MDS has asked for.
  public var bytesPerSecond: Double? { state.withLock { $0.rate }.samples.max() }

  /// The number of prefetched bytes that may be in flight. While jobs are calling the filer, it is
  /// twice the bandwidth-delay product, which fills the link and lets the measured rate grow.
  public var prefetchBytes: Int { prefetchBytes(at: MonotonicClock.now()) }

  func prefetchBytes(at now: Instant) -> Int {
    let roundTrip = roundTrip ?? .zero
    let isNeeded = state.withLock { state in
      state.demandCount > 0 || state.demandedAt.map { now - $0 < roundTrip * 4 } == true
    }
    let time = isNeeded ? roundTrip * 2 : roundTrip * 4 + Self.idleLinkTime
    let limits = Self.prefetchLimits
    let bytes = bytesPerSecond.map { $0 * time.inSeconds } ?? 2 * limits.lowerBound
    return Int(min(max(bytes, limits.lowerBound), limits.upperBound))
  }

  /// The total time during which at least one job was waiting for the filer.
  public var waitTime: Duration {
    let now = MonotonicClock.now()
    return state.withLock { $0.waitTime + ($0.demandCount > 0 ? now - $0.demandSince : .zero) }
  }

  /// When a call had waited for `stallTime`; nil if a reply has arrived since.
  public var stalledAt: Instant? { state.withLock { $0.stalledAt } }

  /// Whether the filer does not reply, and cached state answers in its place.
  public var isOutOfReach: Bool { servesOutages.load(ordering: .relaxed) && stalledAt != nil }

  /// Whether data has moved on a connection within `stallTime`. On a slow link, one call can take
  /// longer than that.
  package var isMoving: Bool {
    state.withLock { $0.movedAt }.map { MonotonicClock.now() - $0 < Self.stallTime } ?? false
  }

  package func recordMovement() { state.withLock { $0.movedAt = MonotonicClock.now() } }

  /// Records the reply to a call.
  /// - Parameter byteCount: all bytes that have arrived on its connection since it was sent.
  package func recordReply(sentAt: Instant, byteCount: Int) {
    let now = MonotonicClock.now()
    let time = now - sentAt
    guard time > .zero else { return }
    state.withLock { state in
      if byteCount >= Self.rateSampleBytes {
        state.rate.record(Double(byteCount) / time.inSeconds, now: now, by: max)
      } else if time < Self.stallTime {
        // A longer call has outlasted an outage, and says nothing about the distance.
        state.roundTrip.record(time, now: now, by: min)
      }
    }
  }

  package func setStalled(_ isStalled: Bool) {
    state.withLock { state in
      guard isStalled != (state.stalledAt != nil) else { return }
      state.stalledAt = isStalled ? MonotonicClock.now() : nil
      if !isStalled { state.resumedAt = MonotonicClock.now() }
    }
  }

  /// Runs a call that blocks until the filer has replied.
  package func waiting<Value>(_ body: () -> Value) -> Value {
    let demand = Self.isPrefetching ? 0 : 1
    func count(_ sign: Int) {
      state.withLock { state in
        let now = MonotonicClock.now()
        if state.demandCount > 0 { state.waitTime += now - state.demandSince }
        state.demandSince = now
        if demand > 0 { state.demandedAt = now }
        state.threadCount += sign
        state.demandCount += sign * demand
      }
    }
    count(1)
    defer { count(-1) }
    return body()
  }

  /// Whether a call that has not changed anything must end with NFS4ERR_DELAY now, so that cached
  /// state is served. One that began before the stall may be answered from it when it is repeated,
  /// and too many others would take all of the export's threads.
  package func mustYield(since start: Instant) -> Bool {
    guard servesOutages.load(ordering: .relaxed) else { return false }
    return state.withLock { state in
      guard let stalledAt = state.stalledAt else { return false }
      // A filer that is merely slow stalls again and again, and its calls must get their replies.
      let isFirst = state.resumedAt.map { stalledAt - $0 > Self.stallTime * 5 } ?? true
      // The further calls of an operation that has just met the stall end too.
      let isRevealing = isFirst && start < stalledAt + .seconds(1)
      // If a program is killed during a call, Linux holds back its node's other calls until that
      // ends.
      let now = MonotonicClock.now()
      let isLasting = now - stalledAt > Self.stallTime * 5 && now - start > Self.stallTime
      return isRevealing || isLasting
        || state.threadCount > Self.stalledThreadLimit
    }
  }
}
