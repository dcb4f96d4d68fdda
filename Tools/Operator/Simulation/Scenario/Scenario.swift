import Membership
import Placement
import Settings
import Support

/// One experiment, as described by a file: machines and links, files, readers and faults.
///
/// The MDS is node 0. Peers are nodes 1, 2, … in the order of racks and zones.
public struct Scenario: Hashable, Sendable {
  /// The display title.
  public var title: String
  /// The seeds, one per run. There is at least one.
  public var seeds: [UInt64]
  /// The machines and links.
  public var topology: Topology
  /// The network parameters.
  public var network: NetworkSettings
  /// The gossip preset, or nil to skip gossip and let members exchange their load directly.
  public var gossip: SwimPreset?
  /// The file specification, before random files are generated.
  public var files: FilePlan
  /// How applications read.
  public var readers: ReaderSettings
  /// When readers start.
  public var arrival: ArrivalPattern
  /// The faults, in file order. One entry in the file may expand to several faults.
  public var faults: [ScheduledFault]
  /// The simulated time after which the run is aborted.
  public var limit: Instant
  /// The placement settings that the nodes run. The policy of a run overrides them.
  public var policy: Policy

  /// A fault and its time.
  public struct ScheduledFault: Hashable, Sendable {
    /// The time since the run began.
    public var at: Instant
    /// The fault to inject.
    public var fault: Fault

    /// Creates a scheduled fault.
    public init(at: Instant, _ fault: Fault) {
      self.at = at
      self.fault = fault
    }
  }

  /// The node of the metadata server: always 0.
  public var mds: Int { NodeNames.mds }

  /// The nodes that are peers.
  public var peers: Range<Int> { 1..<topology.nodes.count }

  private static let keys = [
    "title", "seeds", "topology", "mds", "network", "gossip", "files", "readers", "arrival",
    "faults", "limit", "placement",
  ]
  private static let recordingKeys = keys + ["recorded"]
  /// The maximum number of peers.
  static let peerLimit = 100_000

  /// Loads a scenario of at most 1 MiB and the trace that it names, or a recording of at most 256
  /// MiB, which contains both.
  /// - Throws: an error that lists all problems: malformed YAML; unknown, missing or duplicate
  ///   keys; invalid values; and malformed trace lines.
  public static func load(file: String) throws(ConfigurationError) -> Scenario {
    let bytes = try FileContents.configuration(file, limit: RecordedRead.fileByteLimit)
    if bytes.count > YAMLDocument.byteLimit, Recording.split(bytes) == nil {
      let limit = ByteSize(bytes: YAMLDocument.byteLimit)
      throw ConfigurationError(problems: [
        .init(
          file: file, line: nil, key: nil, found: "more than \(limit)",
          expected: "a scenario of at most \(limit), or a recording")
      ])
    }
    return try read(bytes, file: file)
  }

  /// Parses the content of a file. `file` is used in error messages and to resolve a relative trace
  /// path.
  /// - Throws: every problem that was found, such as invalid YAML, an unknown key or a value out of
  ///   range.
  public static func read(
    _ bytes: [UInt8], file: String
  ) throws(ConfigurationError) -> Scenario {
    let log = ProblemLog(file: file)
    let parts = Recording.split(bytes)
    if parts == nil, Recording.isForeign(bytes) {
      log.add(
        line: 1, key: nil, found: "JSON lines without a recording header",
        expected:
          "the output of 'p2pnfs-tune record'; to use a plain trace, name it in a scenario as "
          + "'files: {trace: FILE}'")
      throw ConfigurationError(problems: log.problems)
    }
    let document: YAMLDocument
    do {
      document = try YAMLDocument(parts.map { Array($0.first) } ?? bytes)
    } catch {
      log.add(line: error.line, key: nil, found: error.found, expected: error.expected)
      throw ConfigurationError(problems: log.problems)
    }
    for problem in document.problems {
      log.add(line: problem.line, key: nil, found: problem.found, expected: problem.expected)
    }
    guard let root = document.root, case .mapping(let entries) = root.content else {
      log.add(
        line: document.root?.line, key: nil,
        found: Section.describe(document.root?.content ?? .null),
        expected: "a mapping with 'topology' and 'files'")
      throw ConfigurationError(problems: log.problems)
    }
    let section = Section(
      entries, line: root.line, path: "", keys: parts == nil ? keys : recordingKeys, log: log)
    let traceLog = TraceLog()
    let recording = parts.map {
      Recording(section.section("recorded", keys: Recording.keys), $0.lines)
    }
    let scenario = Scenario(section, file: file, recording, traceLog)
    let problems = log.problems + traceLog.problems
    guard problems.isEmpty else { throw ConfigurationError(problems: problems) }
    return scenario
  }

  private init(
    _ root: Section, file: String, _ recording: Recording?, _ traceLog: TraceLog
  ) {
    title = root.optional("title", .text("a line of text")) ?? ""
    seeds =
      root.list("seeds", .number("a number", 0...Int.max), orOne: true, limit: 1000)?
      .map(UInt64.init) ?? [1]
    if !root.has("topology") {
      root.missing("topology", "a mapping with 'racks', 'peers' and 'link'")
    }
    let plan = TopologyPlan(root)
    let topology = plan.topology
    self.topology = topology
    network = NetworkSettings(root.section("network", keys: NetworkSettings.keys))
    gossip = root.optional("gossip", .word())
    if !root.has("files") {
      root.missing("files", "a mapping with 'list', 'generate' or 'trace'")
    }
    files = FilePlan(
      root.section("files", keys: FilePlan.keys), file: file, peerCount: plan.nodeNames.peerCount,
      recording: recording, traceLog)
    readers = ReaderSettings(root.section("readers", keys: ReaderSettings.keys))
    arrival = ArrivalPattern(
      root.section("arrival", keys: ArrivalPattern.keys), plan.nodeNames)
    faults = root.sections("faults", keys: ScheduledFault.keys, mayBeEmpty: true).flatMap {
      section in
      ScheduledFault.read(section, plan.nodeNames, topology)
    }
    policy = PlacementSettings(in: root).policy
    limit = Instant(sinceOrigin: root.duration("limit") ?? .seconds(3600))
  }
}

/// Collects the problems of a recorded trace, which is a separate file from the scenario.
final class TraceLog {
  var problems: [ConfigurationError.Problem] = []
}
