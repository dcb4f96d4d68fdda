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
      With --wait, the command returns when no client reads from the peer with a layout.

      Existing mounts that the peer serves (serve.metadata) keep using it, and block while it is \
      stopped. Unmount them before you remove the peer. New mounts use the metadata server.

      The peer stays drained until 'p2pnfs undrain' or, without --persistent, a restart. By \
      default, the command drains the node at --admin. With --peers, it asks the metadata server \
      to drain the listed peers.
      """)

  private static let mountsNotice =
    "p2pnfs: a drained peer keeps any mounts that it serves; they block while it is stopped"

  @OptionGroup var options: JobOptions

  @Flag(help: "Keep the peer drained across restarts. Its state is then listed as 'off'.")
  var persistent = false

  @Flag(help: "Wait until no client reads from the peer with a layout.")
  var wait = false

  @Option(help: ArgumentHelp("The maximum time to wait.", valueName: "SECONDS"))
  var timeout = 60

  func validate() throws {
    guard timeout > 0 else { throw ValidationError("--timeout must be greater than 0.") }
    guard !wait || !options.background else {
      throw ValidationError("--wait and --background cannot be used together.")
    }
  }

  func run() async throws {
    let node = options.node
    let deadline = ContinuousClock.now + .seconds(timeout)
    guard options.peers.isEmpty else { return try await drainPeers(until: deadline) }
    try await node.perform(persistent ? .drainPersistent : .drain)
    if try await node.status().detail["serves_mounts"] == .bool(true) {
      printError(Self.mountsNotice)
    }
    guard wait else {
      return try options.printState(
        persistent ? .off : .draining,
        "draining; to wait for it, run: p2pnfs drain --wait --admin \(node.node)")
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
    try options.printState(.drained, "drained; no client reads from this peer with a layout")
  }

  /// A peer completes the job as soon as it starts to drain. It is shown as done only when no
  /// client reads from it any more.
  private func drainPeers(until deadline: ContinuousClock.Instant) async throws {
    let action: JobAction = persistent ? .drainPersistent : .drain
    guard let job = try await options.submit(action, [], deadline: wait ? deadline : nil) else {
      return
    }
    printError(Self.mountsNotice)
    while true {
      let cluster = try await options.node.get("/v1/cluster") { try ClusterDocument(json: $0) }
      var shown = job
      for index in job.peers.indices where job.peers[index].state == "done" {
        let peer = cluster.peers.first { $0.address == job.peers[index].address }
        guard let reason = peer.flatMap(Self.obstacle) else { continue }
        shown.peers[index].state = "draining"
        shown.peers[index].reason = reason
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
    abstract: "Return a drained peer to service, even after a persistent drain.")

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
