import Foundation
import Lab
import Testing

/// An MDS and a peer whose admin APIs accept jobs.
struct AdminCluster {
  let cluster: Cluster
  let mds: Daemon
  let peer: Daemon
  var tokenPath: String { cluster.directory + "/token" }

  static func start() async throws -> AdminCluster {
    let cluster = try await Cluster.create()
    try cluster.writeKey([UInt8](repeating: 9, count: 32), to: cluster.directory + "/token")
    let token = "  token_file: \(cluster.directory)/token"
    let place = "\nlocality: {zone: a, rack: r1, node: n1}"
    let mds = try await cluster.startMDS(cluster.mds(more: token))
    let peer = try await cluster.startPeer(cluster.peer(more: token + place))
    return AdminCluster(cluster: cluster, mds: mds, peer: peer)
  }

  /// Runs a program to completion, by default on the MDS's node.
  func run(
    _ program: String, _ arguments: [String], on node: Node? = nil
  ) async throws -> Cluster.Ended {
    try await script(Cluster.statusAndOutput, program, arguments, on: node)
  }

  /// Runs a script with a program and its arguments. The script must print an exit status, then the
  /// output.
  func script(
    _ script: String, _ program: String, _ arguments: [String], on node: Node? = nil
  ) async throws -> Cluster.Ended {
    let command = ["sh", "-c", script, "sh", try Daemon.program(program)] + arguments
    return try Cluster.ended(
      try await (node ?? cluster.mdsNode).run(command, within: .seconds(90)))
  }

  /// Waits until the peer has sent a report to the MDS.
  func reported() async throws {
    var peers = Cluster.Ended(status: 0, output: "")
    for _ in 0..<500 where !peers.output.contains("a/r1") {
      peers = try await run("p2pnfs", ["peers"])
    }
  }

  func close() async throws {
    #expect(try await peer.terminate() == .code(0))
    #expect(try await mds.terminate() == .code(0))
    await cluster.close()
  }
}
