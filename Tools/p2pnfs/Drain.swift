import AdminAPI
import ArgumentParser
import Commands
import Settings

/// `p2pnfs drain`
struct Drain: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Move clients and other peers away from a peer before maintenance.",
    discussion: """
      The metadata server recalls the layouts that refer to the peer and issues no new ones, and \
      other peers stop downloading from it. Reads in progress complete, and the cache is kept. \
      With --wait, the command returns when no client uses the peer, so that it is safe to stop.

      Mounts that the peer serves (serve.metadata) move to the metadata server and stay there. On \
      the peer's own node, the command always waits for them. They do not move while locks are \
      held, because the locks would be lost.

      The peer stays drained until 'p2pnfs undrain' or a restart. By default, the command drains \
      the node at --admin. With --peers, it asks the metadata server to drain the listed peers.
      """)

  @OptionGroup var options: JobOptions

  @Flag(help: "Wait until no client uses the peer.")
  var wait = false

  @Flag(help: "Move mounts to the metadata server even if they lose their locks.")
  var force = false

  @Option(help: ArgumentHelp("The maximum time to wait.", valueName: "SECONDS"))
  var timeout = 60

  func validate() throws {
    guard timeout > 0 else { throw ValidationError("--timeout must be greater than 0.") }
    guard !force || options.peers.isEmpty else {
      throw ValidationError("--force cannot be used with --peers. Run it on the peer's node.")
    }
    guard !wait || !options.background else {
      throw ValidationError("--wait and --background cannot be used together.")
    }
  }

  func run() async throws {
    let node = options.node
    let deadline = ContinuousClock.now + .seconds(timeout)
    guard options.peers.isEmpty else { return try await drainPeers(until: deadline) }
    try await node.perform(force ? .forceDrain : .drain)
    var summary = "draining; to wait for it"
    if !options.background, try await awaitMounts(until: deadline) {
      printError("p2pnfs: all mounts have moved to the metadata server")
      summary = "draining; to wait for readers with layouts too"
    }
    guard wait else {
      return try options.printState(
        .draining, "\(summary), run: p2pnfs drain --wait --admin \(node.node)")
    }
    while true {
      let detail = try await node.status().detail
      let grants = if case .int(let count)? = detail["grants"] { count } else { 0 }
      if grants == 0, detail["registered"] == .bool(false) { break }
      guard ContinuousClock.now < deadline else {
        try options.printState(.draining, "still draining")
        throw timedOut(grants > 0 ? "\(grants) grants are left" : "the peer is still registered")
      }
      try await Task.sleep(for: .milliseconds(200))
    }
    try options.printState(.drained, "drained; no client reads from this peer")
  }

  /// Waits until the node's mounts have moved to the MDS, and prints what they are waiting for.
  /// - Returns: whether there was anything to wait for.
  private func awaitMounts(until deadline: ContinuousClock.Instant) async throws -> Bool {
    var shown = ""
    while case .object(let migration)? = try await options.node.status().detail["migration"],
      case .int(let count)? = migration["clients"], count > 0
    {
      if case .array(let locks)? = migration["locks"], !locks.isEmpty {
        printError("p2pnfs: the mounts stay on this peer until these locks are released:")
        for case .string(let lock) in locks { printError("  \(lock)") }
        printError("p2pnfs: to move them now and lose the locks, run: p2pnfs drain --force")
        throw Exit.failed
      }
      var progress = "clients that may still mount this peer: \(count)"
      if case .string(let reason)? = migration["obstacle"], !reason.isEmpty {
        guard migration["is_permanent"] != .bool(true) else {
          printError("p2pnfs: a mount stays on this peer: \(reason)")
          throw Exit.failed
        }
        progress += "; \(reason)"
      }
      guard ContinuousClock.now < deadline else {
        printError("p2pnfs: timed out after \(timeout) s; the peer keeps serving; \(progress)")
        throw Exit.failed
      }
      if progress != shown { printError("p2pnfs: \(progress)") }
      shown = progress
      try await Task.sleep(for: .milliseconds(200))
    }
    return !shown.isEmpty
  }

  /// A peer completes the job as soon as it starts to drain. It is shown as done only when no
  /// client reads from it any more.
  private func drainPeers(until deadline: ContinuousClock.Instant) async throws {
    guard let job = try await options.submit(.drain, [], deadline: wait ? deadline : nil) else {
      return
    }
    while true {
      let cluster = try await options.node.get("/v1/cluster") { try ClusterDocument(json: $0) }
      var shown = job
      for index in job.peers.indices where job.peers[index].state == "done" {
        let peer = cluster.peers.first { $0.address == job.peers[index].address }
        guard let reason = peer.flatMap(Self.obstacle) else { continue }
        (shown.peers[index].state, shown.peers[index].reason) = ("draining", reason)
      }
      guard job.isComplete else { return try options.conclude(shown) }
      if shown.isComplete || !wait { return try options.printResult(shown) }
      guard ContinuousClock.now < deadline else {
        try options.printResult(shown)
        throw timedOut("\(shown.peers.count { $0.state != "done" }) peers are still draining")
      }
      try await Task.sleep(for: .milliseconds(200))
    }
  }

  /// Returns the reason why a peer cannot be stopped yet, or nil if it can.
  private static func obstacle(_ peer: ClusterDocument.Peer) -> String? {
    if let count = peer.migrating, count > 0 {
      return (["\(count) clients may still mount it"] + peer.warnings).joined(separator: "; ")
    }
    if let grants = peer.grants, grants > 0 { return "\(grants) grants are left" }
    return ["serving", "unresponsive"].contains(peer.state) ? "its state is \(peer.state)" : nil
  }

  private func timedOut(_ reason: String) -> ExitCode {
    printError(
      "p2pnfs: timed out after \(timeout) s: \(reason). Unresponsive clients keep their grants "
        + "until their leases end. Wait longer with --timeout.")
    return Exit.failed
  }
}

/// `p2pnfs undrain`
struct Undrain: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Return a drained peer to service.")

  @OptionGroup var options: JobOptions

  func run() async throws {
    guard options.peers.isEmpty else {
      try await options.run(.undrain, [])
      return
    }
    let node = options.node
    try await node.perform(.undrain)
    let isRegistered = try await node.status().detail["registered"] == .bool(true)
    try options.printState(
      isRegistered ? .serving : .registering,
      isRegistered
        ? "serving again" : "will serve as soon as it has registered with the metadata server")
  }
}
