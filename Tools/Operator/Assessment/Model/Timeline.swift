/// The server's load over time, in intervals that grow with the length of the capture.
public struct Timeline: Codable, Sendable {
  /// The load in one interval.
  public struct Interval: Codable, Sendable {
    public var withoutPeers = Load()
    public var withPeers = Load()

    fileprivate mutating func add(_ other: Interval) {
      withoutPeers += other.withoutPeers
      withPeers += other.withPeers
    }
  }

  private static let intervalLimit = 240

  /// The time of the first call, since 1970.
  public private(set) var startSeconds: Double?
  /// The length of each interval.
  public private(set) var intervalSeconds = 0.25
  /// At most 240 consecutive intervals.
  public private(set) var intervals: [Interval] = []

  /// The time that the intervals cover.
  public var seconds: Double { intervalSeconds * Double(intervals.count) }

  /// Returns the highest rate per second in any interval.
  func peak(of load: KeyPath<Interval, Load>) -> Load {
    intervals.reduce(into: Load()) {
      $0.bytes = max($0.bytes, $1[keyPath: load].bytes)
      $0.requests = max($0.requests, $1[keyPath: load].requests)
    } * (1 / intervalSeconds)
  }

  mutating func add(_ load: Interval, at seconds: Double) {
    let offset = max(0, seconds - (startSeconds ?? seconds))
    startSeconds = startSeconds ?? seconds
    while offset >= intervalSeconds * Double(Self.intervalLimit) {
      intervals = stride(from: 0, to: intervals.count, by: 2).map {
        intervals[$0...].prefix(2).reduce(into: Interval()) { $0.add($1) }
      }
      intervalSeconds *= 2
    }
    let index = Int(offset / intervalSeconds)
    while intervals.count <= index { intervals.append(Interval()) }
    intervals[index].add(load)
  }
}
