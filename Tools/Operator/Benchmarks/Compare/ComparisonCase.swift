import LoadGenerator
import ONCRPC

/// One load that is run against several servers in turn.
public struct ComparisonCase: Sendable {
  /// The kind of load that a server receives.
  public enum Way: Sendable {
    case read(ReadLoad)
    case meta(MetaLoad)
  }

  /// One of the servers under comparison.
  public struct Contestant: Sendable {
    public var name: String
    public var address: ServerAddress
    /// The process whose CPU time and memory are measured.
    public var process: ServerProcess
    public var way: Way

    public init(name: String, address: ServerAddress, process: ServerProcess, way: Way) {
      self.name = name
      self.address = address
      self.process = process
      self.way = way
    }
  }

  public var key: String
  public var title: String
  public var measure: ComparedMetric.Measure
  /// The servers, with p2pnfs first.
  public var contestants: [Contestant]
  /// A local copy of the file that is read.
  public var copyPath: String?
  /// See `ClientIdentity.kerberos`.
  public var kerberos: (server: String, cache: String, service: RpcGssSvc)?

  public init(
    _ key: String, _ title: String, _ measure: ComparedMetric.Measure,
    contestants: [Contestant], copyPath: String? = nil
  ) {
    self.key = key
    self.title = title
    self.measure = measure
    self.contestants = contestants
    self.copyPath = copyPath
  }

  /// Runs the load against each server for several rounds, blocking the calling thread. The order
  /// reverses each round, so that drift in the machine's speed affects all servers equally.
  /// - Parameter verifier: a client verifier that is unique to this run of the program.
  /// - Throws: `ClientError` if a server fails a request or returns wrong data.
  public func measure(rounds: Int, verifier: UInt64) throws -> ComparedMetric {
    let copy = try copyPath.map { try FileCopy(path: $0) }
    let loads = try contestants.map { contestant in
      var identity = ClientIdentity(name: "\(contestant.name)-\(key)", verifier: verifier)
      identity.kerberos = kerberos
      let load = try Self.load(contestant, identity, copy)
      try Self.warm(load)
      return load
    }
    var metric = ComparedMetric(
      key, title, measure, servers: contestants.map { ComparedMetric.Server(name: $0.name) })
    for round in 0..<rounds {
      let order = Array(loads.indices)
      for index in round % 2 == 0 ? order : order.reversed() {
        let process = contestants[index].process
        process.resetPeak()
        let before = process.cpuSeconds
        let result = try loads[index].run()
        metric.servers[index].runs.append(
          ComparedRun(
            result, serverCPUSeconds: process.cpuSeconds - before, peakBytes: process.peakBytes))
      }
    }
    return metric
  }

  private static func load(
    _ contestant: Contestant, _ identity: ClientIdentity, _ copy: FileCopy?
  ) throws -> Load {
    switch contestant.way {
    case .read(let read): return try read.prepare(contestant.address, as: identity, copy: copy)
    case .meta(let meta): return try meta.prepare(contestant.address, as: identity)
    }
  }

  /// Warms the server's caches with a sequential pass.
  private static func warm(_ load: Load) throws {
    let plan = load.plan
    defer { load.plan = plan }
    load.plan.access = .sequential
    load.plan.seconds = min(1, plan.seconds)
    _ = try load.run()
  }
}
