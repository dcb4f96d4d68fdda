import LoadGenerator
import Terminal

/// The results of running the same load against several servers.
public struct ComparedMetric: Encodable, Sendable {
  /// The quantity that is compared.
  public enum Measure: String, Encodable, Sendable {
    case bytesPerSecond
    case turnsPerSecond
    /// The p50 latency, in seconds.
    case latency

    /// Returns this quantity of a run.
    func value(of run: ComparedRun) -> Double {
      switch self {
      case .bytesPerSecond: run.bytesPerSecond
      case .turnsPerSecond: run.turnsPerSecond
      case .latency: run.p50
      }
    }

    /// Formats a value with its unit.
    func text(_ value: Double) -> String {
      switch self {
      case .bytesPerSecond: "\(Text.fixed(value / 1e9, digits: 2)) GB/s"
      case .turnsPerSecond: "\(Text.fixed(value, digits: 0))/s"
      case .latency: Text.microseconds(value)
      }
    }
  }

  /// The results of one server.
  public struct Server: Encodable, Sendable {
    public var name: String
    /// The runs, in order. Runs with the same index belong to the same round on all servers.
    public var runs: [ComparedRun]

    public init(name: String, runs: [ComparedRun] = []) {
      self.name = name
      self.runs = runs
    }
  }

  public var key: String
  public var title: String
  public var measure: Measure
  /// The servers, with this build of p2pnfs first.
  public var servers: [Server]

  public init(_ key: String, _ title: String, _ measure: Measure, servers: [Server]) {
    self.key = key
    self.title = title
    self.measure = measure
    self.servers = servers
  }

  /// Returns the compared quantity for each run of a server.
  func values(_ server: Server) -> [Double] { server.runs.map(measure.value(of:)) }

  /// Divides a quantity of the first server by that of another, round by round, so that drift in
  /// the machine's speed cancels out. Returns nil if the other server has no value above zero.
  func ratio(of value: (ComparedRun) -> Double, over other: Server) -> Spread? {
    let pairs = zip((servers.first?.runs ?? []).map(value), other.runs.map(value))
    return Spread(pairs.filter { $0.1 > 0 }.map { $0.0 / $0.1 })
  }
}
