import AdminAPI
import ArgumentParser
import Commands
import Support

extension Duration: @retroactive ExpressibleByArgument {
  /// Parses a duration in configuration file syntax, such as `90s`.
  public init?(argument: String) {
    self.init(configurationText: argument)
  }

  /// The duration in whole seconds. No default value has a fractional part.
  public var defaultValueDescription: String { "\(Int64(self / .seconds(1)))s" }
}

/// Options for querying a live cluster through its metadata server's admin API.
struct LiveOptions: ParsableArguments {
  @OptionGroup var node: NodeOption

  func counts() async throws -> CountsDocument {
    try await node.get("/v1/counts") { try CountsDocument(json: $0) }
  }

  func policy() async throws -> PolicyDocument {
    try await node.get("/v1/policy") { try PolicyDocument(json: $0) }
  }

  /// - Parameter after: the cursor from the previous response, or nil to start a recording.
  func reads(after: Int?) async throws -> ReadsDocument {
    let query = after.map { "?after=\($0)" } ?? ""
    return try await node.get("/v1/reads" + query) {
      try ReadsDocument(json: $0)
    }
  }

  /// Returns the next batch of reads, or nil if the server does not respond.
  func readsIfReachable(after: Int) async -> ReadsDocument? {
    await fetch("/v1/reads?after=\(after)").flatMap { try? ReadsDocument(json: $0) }
  }

  /// Returns the cluster's counters, or nil if the server does not respond.
  func countsIfReachable() async -> CountsDocument? {
    await fetch("/v1/counts").flatMap { try? CountsDocument(json: $0) }
  }

  /// Returns the server's status, or nil if it does not respond.
  func statusIfReachable() async -> StatusDocument? { try? await node.client.status() }

  private func fetch(_ path: String) async -> [UInt8]? {
    let response = try? await node.client.get(path)
    return response?.status == 200 ? response?.body : nil
  }

  /// Returns the cluster's counters. Prints an error and exits if no peer is reporting.
  func aliveCounts() async throws -> CountsDocument {
    let counts = try await counts()
    guard counts.peers.contains(where: { !$0.isUnresponsive }) else {
      printError("\(programName): no peer is reporting to \(node.node); check 'p2pnfs peers'")
      throw Exit.failed
    }
    return counts
  }
}

/// The user pressed Ctrl-C.
struct Interrupted: Error {}

extension Interrupt {
  /// Sleeps for `duration`. Throws `Interrupted` as soon as a signal arrives.
  func sleep(_ duration: Duration, _ show: (Duration) -> Void = { _ in }) async throws {
    let end = ContinuousClock.now + duration
    while true {
      if hasFired { throw Interrupted() }
      let left = end - ContinuousClock.now
      guard left > .zero else { return }
      show(left)
      try await Task.sleep(for: min(left, .milliseconds(200)))
    }
  }
}
