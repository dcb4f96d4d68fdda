import AdminAPI
import ArgumentParser
import Commands
import Foundation
import Glibc
import Reports

/// The options and logic shared by all commands that run a job on peers through the MDS.
struct JobOptions: ParsableArguments {
  @OptionGroup var node: NodeOption

  @Option(
    name: .customLong("peers"),
    help: ArgumentHelp(
      "A comma-separated list of target peers, by name, address, node, rack or zone/rack. "
        + "An unresponsive peer receives the job when it is back.",
      valueName: "PEER,…"))
  var peerList: String?

  @Flag(help: "Print the job ID and return without waiting.")
  var background = false

  @Flag(help: "Print the result as JSON.")
  var json = false

  /// The help text about unresponsive peers, shared by all file jobs.
  static let unresponsivePeersHelp = """
    The command does not wait for a peer that is listed as 'unresponsive', and exits with \
    status 1. That peer runs the job when it is back, provided that 'p2pnfs jobs' still lists \
    the job and it has not been cancelled.
    """

  /// The selected peers. An empty list selects all peers.
  var peers: [String] { (peerList ?? "").split(separator: ",").map(String.init) }

  /// Rejects an empty `--peers`, so that an unset shell variable does not select all peers.
  func validate() throws {
    guard peerList == nil || !peers.isEmpty else {
      throw ValidationError("--peers must not be empty. Omit it to select all peers.")
    }
  }

  /// Submits a job and shows its progress. Exits with status 1 unless every peer completed it.
  /// - Returns: the job's final state, or nil with --background.
  @discardableResult
  func run(
    _ action: JobAction, _ paths: [String], configure: (inout JobRequest) -> Void = { _ in }
  ) async throws -> JobDocument? {
    guard let job = try await submit(action, paths, configure: configure) else { return nil }
    try conclude(job)
    return job
  }

  /// Submits the job and waits for its end, without printing the result.
  /// - Parameter deadline: when to stop waiting.
  /// - Returns: its last state; nil with --background.
  func submit(
    _ action: JobAction, _ paths: [String], deadline: ContinuousClock.Instant? = nil,
    configure: (inout JobRequest) -> Void = { _ in }
  ) async throws -> JobDocument? {
    var request = JobRequest(action: action, paths: paths, peers: peerList == nil ? nil : peers)
    configure(&request)
    let bytes = try request.json()
    let isTerminal = isatty(STDERR_FILENO) == 1
    let issued = try await node.body { () throws(AdminClient.Failure) in
      if isTerminal, action.takesFiles { show("listing the files") }
      defer { if isTerminal { show("\r\u{1b}[K") } }
      // Except for `warm`, the MDS lists all files before it replies.
      return try await node.client(of: node.node, timeout: .seconds(60))
        .post("/v1/jobs", json: bytes)
    }
    var job = try node.decoded(issued) { try JobDocument(json: $0) }
    guard !background else {
      print(json ? String(decoding: try job.json(), as: UTF8.self) : job.id)
      return nil
    }
    while !job.hasEnded, deadline.map({ .now < $0 }) ?? true {
      if isTerminal { show("\r\u{1b}[K\(JobReport(job).progress)") }
      try await Task.sleep(for: .milliseconds(500))
      job = try await node.get("/v1/jobs/\(job.id)") {
        try JobDocument(json: $0)
      }
    }
    if isTerminal { show("\r\u{1b}[K") }
    return job
  }

  /// Prints a job as a table or as JSON.
  func printResult(_ job: JobDocument) throws {
    print(json ? String(decoding: try job.json(), as: UTF8.self) : JobReport(job).table)
  }

  /// Prints a job, and ends the program with status 1 unless every peer completed it.
  func conclude(_ job: JobDocument) throws {
    try printResult(job)
    guard job.isComplete else {
      printError("p2pnfs: the job did not complete on every peer")
      if job.peers.contains(where: { $0.state == "unresponsive" }) {
        printError(
          "p2pnfs: unresponsive peers will run the job when they are back; to prevent that, run: "
            + "p2pnfs jobs --cancel \(job.id)")
      }
      throw Exit.failed
    }
    if job.peers.contains(where: { $0.blocksCorrupt > 0 }) {
      printError(
        "p2pnfs: corrupt blocks were evicted and will be refetched on demand; check the disks")
      throw Exit.failed
    }
  }

  /// Prints the new state of the node at --admin, for commands that were run without --peers.
  func printState(_ state: NodeState, _ text: String) throws {
    print(
      try formatResult(
        "\(node.node): \(text)", ["node": "\(node.node)", "state": state.rawValue], isJSON: json))
  }

  /// The state of a node after an action.
  enum NodeState: String {
    case draining, drained, off, registering, serving
  }

  private func show(_ text: String) {
    _ = text.withCString { write(STDERR_FILENO, $0, strlen($0)) }
  }
}

/// Returns `text`, or `members` as a JSON object if `isJSON` is true.
func formatResult(_ text: String, _ members: [String: String], isJSON: Bool) throws -> String {
  guard isJSON else { return text }
  let encoder = JSONEncoder()
  encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
  return String(decoding: try encoder.encode(members), as: UTF8.self)
}

/// The path arguments of a command: files and directories, named as clients see them.
struct PathArguments: ParsableArguments {
  static var help: ArgumentHelp {
    ArgumentHelp(
      "Absolute paths that start with the export's name, not with a mount point. Directories are "
        + "processed recursively, and symbolic links are followed within the export.",
      valueName: "PATH")
  }

  @Argument(help: Self.help)
  var paths: [String]
}
