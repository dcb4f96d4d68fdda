import Foundation
import Glibc

/// Two MDS hosts with one configuration, each with keepalived, and a record of which one leads.
final class FailoverServers {
  /// A process that serves.
  struct Leader: Equatable {
    var host: Int
    var pid: pid_t
  }

  private struct Status: Decodable {
    struct Failover: Decodable {
      var leader: String?
      var standbys: [String]
    }
    struct Peer: Decodable { var state: String }

    var failover: Failover?
    var peers: [Peer]?
  }

  private static let adminPort: UInt16 = 9701

  let nodes: [Node]
  private(set) var daemons: [Daemon] = []
  private var keepalived: [Keepalived] = []
  private let configuration: String
  private let recorder: HistoryRecorder
  private var frozen: Leader?

  /// - Parameter configuration: the settings other than `state_dir`, `locality` and `admin`.
  init(
    on nodes: [Node], serviceAddress: String, configuration: String, recorder: HistoryRecorder
  ) async throws {
    self.nodes = nodes
    self.configuration = configuration
    self.recorder = recorder
    for node in nodes {
      let router = try await Keepalived.start(
        on: node, serviceAddress: serviceAddress, admin: "127.0.0.1:\(Self.adminPort)")
      let daemon = try await start(on: node)
      keepalived.append(router)
      daemons.append(daemon)
    }
  }

  private func start(on node: Node) async throws -> Daemon {
    let state = "\(node.network.directory)/state-\(node.name)"
    try FileManager.default.createDirectory(atPath: state, withIntermediateDirectories: true)
    return try await Daemon.start(
      node.name, on: node,
      configuration: """
        \(configuration)
        state_dir: \(state)
        locality: {node: \(node.name)}
        admin: {listen: "127.0.0.1:\(Self.adminPort)"}
        """)
  }

  /// Starts a daemon that was killed with its supervisor.
  func restart(_ host: Int) async throws {
    let daemon = try await start(on: nodes[host])
    daemons[host] = daemon
  }

  /// Stops the leader, which counts as leading for as long as its process exists.
  func freeze(_ leader: Leader) {
    frozen = leader
    kill(leader.pid, SIGSTOP)
  }

  func thaw() {
    if let frozen { daemons[frozen.host].resume() }
    frozen = nil
  }

  var logTails: String { daemons.map { "--- \($0.name):\n\($0.logTail)" }.joined() }

  /// Returns the processes that lead now, and adds them to the history.
  func leaders() async -> [Leader] {
    var found: [Leader] = []
    for (host, daemon) in daemons.enumerated() where daemon.isRunning {
      let (start, candidate) = (recorder.now, Leader(host: host, pid: daemon.pid))
      if candidate != frozen {
        guard await get("/readyz", from: host) != nil, daemon.pid == candidate.pid else { continue }
      }
      recorder.add("\(daemon.name)/\(candidate.pid)", .lead, "", from: start)
      found.append(candidate)
    }
    return found
  }

  /// Whether the leader has the service address, a standby and all its peers.
  func isComplete(under leader: Leader, peerCount: Int) async throws -> Bool {
    guard let own = await status(of: leader.host), own.failover?.standbys.isEmpty == false,
      (own.peers ?? []).filter({ $0.state == "registered" }).count == peerCount,
      await status(of: 1 - leader.host)?.failover?.leader == nodes[leader.host].name,
      try await keepalived[leader.host].hasAddress()
    else { return false }
    return try await !keepalived[1 - leader.host].hasAddress()
  }

  func isInGrace(_ leader: Leader) async -> Bool {
    let metrics = await get("/metrics", from: leader.host) ?? []
    let name = "p2pnfs_grace_seconds_left "
    return String(decoding: metrics, as: UTF8.self).split(separator: "\n").contains {
      $0.hasPrefix(name) && (Double($0.dropFirst(name.count)) ?? 0) > 0
    }
  }

  private func status(of host: Int) async -> Status? {
    guard let body = await get("/v1/status", from: host) else { return nil }
    return try? JSONDecoder().decode(Status.self, from: Data(body))
  }

  /// Returns the body of a successful response. Unlike `Daemon.get`, it fails without delay.
  private func get(_ path: String, from host: Int) async -> [UInt8]? {
    let response = try? await daemons[host].response(to: path)
    return response?.status == 200 ? response?.body : nil
  }
}
