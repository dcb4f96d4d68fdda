import AdminAPI
import Foundation
import Glibc

/// Two MDS hosts with one configuration, each with keepalived, and a record of which one leads.
final class FailoverServers {
  /// A process that serves.
  struct Leader: Equatable {
    var host: Int
    var pid: pid_t
  }

  let candidates: [Cluster.Server<MDSConfiguration>]
  private var keepalived: [Keepalived] = []
  private let recorder: HistoryRecorder
  private var frozen: Leader?

  var nodes: [Node] { candidates.map(\.node) }
  private var daemons: [Daemon] { candidates.compactMap { try? $0.daemon } }

  /// Starts the servers.
  init(
    _ candidates: [Cluster.Server<MDSConfiguration>], serviceAddress: String,
    recorder: HistoryRecorder
  ) async throws {
    self.candidates = candidates
    self.recorder = recorder
    for mds in candidates {
      let router = try await Keepalived.start(
        on: mds.node, serviceAddress: serviceAddress, admin: mds.configuration.admin.listen)
      keepalived.append(router)
      try await mds.start()
    }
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
      let start = recorder.now
      let candidate = Leader(host: host, pid: daemon.pid)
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
    guard let local = await status(of: leader.host), local.failover?.standbys.isEmpty == false,
      local.registeredAddresses.count == peerCount,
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

  private func status(of host: Int) async -> StatusDocument? {
    guard let body = await get("/v1/status", from: host) else { return nil }
    return try? StatusDocument(json: body)
  }

  /// Returns the body of a successful response. Unlike `Daemon.get`, it fails without delay.
  private func get(_ path: String, from host: Int) async -> [UInt8]? {
    // Another build can have its admin socket elsewhere.
    let token: String? = candidates[host].configuration.admin.tokenFile.flatMap {
      try? String(contentsOfFile: $0, encoding: .utf8).trimmingCharacters(in: .newlines)
    }
    let response = try? await daemons[host].response(to: path, token: token)
    return response?.status == 200 ? response?.body : nil
  }
}
