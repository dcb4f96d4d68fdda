import Foundation
import Lab
import Testing

/// An MDS and three peers, on nodes whose firewall rules a test can change.
struct FirewalledCluster {
  struct Status: Decodable {
    struct Problem: Decodable {
      var kind: String
      var subject: String
    }

    var counters: [String: Int]
    var problems: [Problem]?
  }

  let cluster: Cluster
  let nodes: [Node]
  let mds: Daemon
  let peers: [Daemon]

  var daemons: [Daemon] { [mds] + peers }

  /// - Parameter input: firewall rules that all nodes have from the start.
  static func start(input: [String] = []) async throws -> FirewalledCluster {
    let cluster = try await Cluster.create()
    try Noise.write(Cluster.largeBytes, seed: 1, to: cluster.exportPath + "/large")
    let nodes =
      [cluster.peerNode] + [
        try await cluster.network.node("second"), try await cluster.network.node("third"),
      ]
    for node in nodes + [cluster.mdsNode] { try await node.setFirewall(input: input) }
    let mds = try await cluster.startMDS()
    var peers: [Daemon] = []
    for node in nodes {
      let configuration = cluster.peer(cache: cluster.directory + "/cache-" + node.name)
      peers.append(try await Daemon.start(node.name, on: node, configuration: configuration))
    }
    let site = FirewalledCluster(cluster: cluster, nodes: nodes, mds: mds, peers: peers)
    try await site.waitUntil("each peer knows all members") {
      try await site.counters("members") == [3, 3, 3]
    }
    return site
  }

  /// Waits for a condition, polling slowly to leave CPU time for the daemons.
  func waitUntil(_ what: String, _ condition: () async throws -> Bool) async throws {
    try await eventually(what, within: .seconds(60)) {
      if try await condition() { return true }
      try await Task.sleep(for: .milliseconds(250))
      return false
    }
  }

  /// Returns the value of a counter on each peer.
  func counters(_ name: String) async throws -> [Int] {
    var values: [Int] = []
    for peer in peers { values.append(try await peer.status(as: Status.self).counters[name] ?? 0) }
    return values
  }

  /// The subjects of a daemon's problems of one kind.
  func subjects(_ kind: String, at daemon: Daemon) async throws -> Set<String> {
    let problems = try await daemon.status(as: Status.self).problems ?? []
    return Set(problems.filter { $0.kind == kind }.map(\.subject))
  }

  func log(of daemon: Daemon) throws -> String {
    try String(contentsOfFile: daemon.logPath, encoding: .utf8)
  }
}

extension Cluster {
  /// Runs `p2pnfs doctor` on a node.
  /// - Returns: the findings at level `bad`, one per line, without those about the host's kernel.
  func faults(on node: Node, _ arguments: [String]) async throws -> String {
    struct Finding: Decodable {
      var level: String
      var text: String
    }
    let command = [try Daemon.program("p2pnfs"), "doctor", "--json", "--no-disk"] + arguments
    let output = try await node.run(
      ["sh", "-c", #""$@" || true"#, "sh"] + command, within: .seconds(60))
    return try JSONDecoder().decode([Finding].self, from: Data(output.utf8))
      .filter { $0.level == "bad" && !$0.text.contains("kernel") }.map(\.text)
      .joined(separator: "\n")
  }

  /// Runs `p2pnfs doctor` with a configuration for which no daemon is running.
  func faults(on node: Node, configuration: String) async throws -> String {
    let path = directory + "/doctor-\(node.name).yml"
    // The nodes share a file system, and this one must not find the running peer's identity.
    try write(configuration.replacing("/cache\n", with: "/cache-\(node.name)\n"), to: path)
    return try await faults(on: node, ["--config", path])
  }
}
