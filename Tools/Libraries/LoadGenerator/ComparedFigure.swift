import Terminal

/// The result of one run of a load against one server.
public struct ComparedRun: Codable, Hashable, Sendable {
  public var turnsPerSecond: Double
  public var bytesPerSecond: Double
  /// Latencies in seconds.
  public var p50: Double
  public var p99: Double
  public var p999: Double
  /// The server's CPU time per 10^9 bytes read or, for a load without reads, per 100,000 turns.
  public var serverCPUSeconds: Double
  /// The server's peak resident memory.
  public var peakBytes: Int

  /// - Parameter serverCPUSeconds: the server's total CPU time during the load.
  public init(_ result: LoadResult, serverCPUSeconds: Double, peakBytes: Int) {
    turnsPerSecond = result.turnsPerSecond
    bytesPerSecond = result.bytesPerSecond
    p50 = result.latencySeconds(50)
    p99 = result.latencySeconds(99)
    p999 = result.latencySeconds(99.9)
    let work =
      result.allBytes > 0 ? Double(result.allBytes) / 1e9 : Double(result.allTurns) / 1e5
    self.serverCPUSeconds = work > 0 ? serverCPUSeconds / work : 0
    self.peakBytes = peakBytes
  }

  /// Creates the result of a single transfer. Latencies and memory are not measured and are 0.
  /// - Parameter serverCPUSeconds: the total CPU time of all servers that took part.
  public init(byteCount: Int, seconds: Double, serverCPUSeconds: Double) {
    turnsPerSecond = 1 / seconds
    bytesPerSecond = Double(byteCount) / seconds
    (p50, p99, p999, peakBytes) = (0, 0, 0, 0)
    self.serverCPUSeconds = serverCPUSeconds / Double(byteCount) * 1e9
  }
}

/// The results of running the same load against several servers.
public struct ComparedFigure: Codable, Hashable, Sendable {
  /// The quantity that is compared.
  public enum Measure: String, Codable, Sendable {
    case bytesPerSecond
    case turnsPerSecond
    /// The p50 latency, in seconds.
    case latency
    /// Bytes per second of server CPU time.
    case bytesPerCPUSecond
    /// Seconds of server CPU time per 10^9 bytes.
    case cpuSeconds
    /// The p99.9 latency divided by the p50 latency.
    case tail

    /// Whether a higher value is worse.
    public var isCost: Bool { self == .latency || self == .cpuSeconds || self == .tail }
  }

  /// A performance target for a p2pnfs server, either absolute or relative to another server.
  public struct Demand: Codable, Hashable, Sendable {
    /// The server to compare with, or nil for an absolute target.
    public var other: String?
    /// The quantity to compare, or nil for the benchmark's own.
    public var measure: Measure?
    /// The required value, or nil if there is only a goal.
    public var must: Double?
    public var aim: Double

    public init(
      _ measure: Measure? = nil, over other: String? = nil, must: Double? = nil, aim: Double
    ) {
      self.measure = measure
      self.other = other
      self.must = must
      self.aim = aim
    }
  }

  public struct Server: Codable, Hashable, Sendable {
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
  /// The servers, with p2pnfs first.
  public var servers: [Server]
  public var demands: [Demand]

  public init(
    _ key: String, _ title: String, _ measure: Measure, servers: [Server], demands: [Demand]
  ) {
    self.key = key
    self.title = title
    self.measure = measure
    self.servers = servers
    self.demands = demands
  }

  /// Returns the display name of a target.
  public func title(of demand: Demand) -> String {
    title + (demand.measure == .cpuSeconds ? ", CPU s/GB" : "")
      + (demand.other.map { " / \($0)" } ?? "")
  }

  /// Returns whether a higher value is worse for a target.
  public func isCost(_ demand: Demand) -> Bool { (demand.measure ?? measure).isCost }

  /// Returns one value per run, in `measure` or else in the benchmark's own measure.
  public func values(_ server: Server, in measure: Measure? = nil) -> [Double] {
    server.runs.map { run in
      switch measure ?? self.measure {
      case .cpuSeconds: run.serverCPUSeconds
      case .bytesPerSecond: run.bytesPerSecond
      case .turnsPerSecond: run.turnsPerSecond
      case .latency: run.p50
      case .bytesPerCPUSecond:
        run.serverCPUSeconds > 0 ? 1e9 / run.serverCPUSeconds : 0
      case .tail: run.p50 > 0 ? run.p999 / run.p50 : 0
      }
    }
  }

  /// Returns a target's value for each round: the ratio to the other server, or the absolute value.
  /// The result is empty if the other server did not run.
  public func values(_ demand: Demand) -> [Double] {
    guard let ours = servers.first else { return [] }
    guard let name = demand.other else { return values(ours, in: demand.measure) }
    guard let other = servers.first(where: { $0.name == name }) else { return [] }
    return zip(values(ours, in: demand.measure), values(other, in: demand.measure)).filter {
      $1 > 0
    }.map { $0 / $1 }
  }
}

/// The median and variability of repeated measurements.
public struct Spread: Hashable, Sendable {
  public var median: Double
  /// Half the interquartile range, divided by the median.
  public var noise: Double

  /// Returns nil if there are no values.
  public init?(_ values: [Double]) {
    guard !values.isEmpty else { return nil }
    let sorted = values.sorted()
    let quantile = { (share: Double) -> Double in
      let at = share * Double(sorted.count - 1)
      let (low, high) = (Int(at), min(Int(at) + 1, sorted.count - 1))
      return sorted[low] + (sorted[high] - sorted[low]) * (at - Double(low))
    }
    median = quantile(0.5)
    noise = median > 0 ? (quantile(0.75) - quantile(0.25)) / 2 / median : 0
  }
}

extension ComparedRun {
  /// The result as text.
  public var text: String {
    var lines = ["\(Text.fixed(turnsPerSecond, digits: 0)) per second"]
    if bytesPerSecond > 0 { lines[0] += ", \(Text.fixed(bytesPerSecond / 1e9, digits: 2)) GB/s" }
    let latencies = [("p50", p50), ("p99", p99), ("p99.9", p999)]
    lines.append(
      latencies.map { "\($0) \(Text.microseconds($1))" }.joined(separator: ", "))
    if peakBytes > 0 {
      let work = bytesPerSecond > 0 ? "GB" : "100,000"
      lines.append(
        "server: \(Text.fixed(serverCPUSeconds, digits: 2)) CPU seconds per \(work),"
          + " at most \(Quantity.bytes(peakBytes)) resident")
    }
    return lines.joined(separator: "\n")
  }
}

extension ComparedFigure.Measure {
  /// Formats a value with its unit.
  public func text(_ value: Double) -> String {
    switch self {
    case .bytesPerSecond, .bytesPerCPUSecond: "\(Text.fixed(value / 1e9, digits: 2)) GB/s"
    case .turnsPerSecond: "\(Text.fixed(value, digits: 0))/s"
    case .latency: Text.microseconds(value)
    case .cpuSeconds: "\(Text.fixed(value, digits: 2)) s/GB"
    case .tail: Text.fixed(value, digits: 1)
    }
  }
}
