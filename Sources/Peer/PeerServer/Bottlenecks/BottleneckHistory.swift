import AdminAPI
import Support

/// Finds the limit that recent samples agree on, and remembers it after the reads have ended.
struct BottleneckHistory: Sendable {
  /// A limit must hold for half of the reading in this time. A longer time gives a steadier
  /// result, and follows a change later.
  private static let window = Duration.seconds(10)
  /// Shorter bursts are not slow reads.
  private static let leastSeconds = 2.5
  private static let memory = Duration.seconds(600)

  private var recent: [(end: Instant, limit: ReadLimit?, seconds: Double, bytes: Int)] = []
  private var latest: Bottleneck?

  /// - Parameter now: the peer's uptime at the end of the sample.
  mutating func add(_ sample: ReadSample, now: Instant) {
    let verdict = sample.verdict
    recent.removeAll { now - $0.end >= Self.window }
    recent.append((now, verdict?.limit, sample.seconds, sample.readBytes))
    guard let verdict else { return }
    let agreeing = recent.filter { $0.limit == verdict.limit }
    let seconds = agreeing.reduce(0) { $0 + $1.seconds }
    let allSeconds = recent.reduce(0) { $0 + $1.seconds }
    guard seconds >= max(Self.leastSeconds, allSeconds / 2) else { return }
    latest = Bottleneck(
      limit: verdict.limit.rawValue, detail: verdict.detail, remedy: verdict.limit.remedy,
      bytesPerSecond: Int(Double(agreeing.reduce(0) { $0 + $1.bytes }) / seconds),
      uptimeSeconds: Int(now.sinceOrigin.inSeconds))
  }

  func bottleneck(now: Instant) -> Bottleneck? {
    latest.flatMap { now < Instant.seconds($0.uptimeSeconds) + Self.memory ? $0 : nil }
  }
}
