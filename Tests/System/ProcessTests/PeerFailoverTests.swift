import Foundation
import Glibc
import Lab
import NFSv4
import RawNFS
import Testing

extension ServiceTests {
  /// A peer that serves metadata, two metadata servers and etcd. The NFS lease outlasts the tests,
  /// so a grace period ends only when everything has been reclaimed.
  @Suite("Peers in a failover", .timeLimit(.minutes(3)))
  struct PeerFailoverTests {
    @Test("writers wait for a lease holder across two failovers, and a new lease waits for writers")
    func waitsForLeaseHolder() async throws {
      let site = try await PeerSite.start()
      defer { site.etcd.stop() }
      site.peer.stop()
      var leader = try await site.leader()
      for _ in 0..<2 {
        kill(leader.daemon.pid, SIGKILL)
        leader = try await site.leader(after: leader.epoch)
        #expect(try await site.openForWriting(at: leader.daemon) == .NFS4ERR_GRACE)
      }
      site.peer.resume()
      let server = leader.daemon
      try await eventually("the grace period ends") {
        try await site.openForWriting(at: server) == .NFS4_OK
      }

      // That writer never reclaims its open, so the peer has to forward its calls.
      kill(server.pid, SIGKILL)
      leader = try await site.leader(after: leader.epoch)
      let epoch = leader.epoch
      try await eventually("the peer serves under the new leader") {
        let status = try await site.peer.status(as: PeerSite.Status.self)
        return status.detail.epoch == epoch && status.detail.registered
      }
      try await site.readLarge()
      let metrics = String(decoding: try await leader.daemon.get("/metrics"), as: UTF8.self)
      #expect(metrics.contains(#"directory_leases"} 0"#))
      await site.cluster.close()
    }

    @Test("a peer leaves a leader that is cut off, and keeps its cache, its locks and gossip")
    func followsLeader() async throws {
      let site = try await PeerSite.start()
      defer { site.etcd.stop() }
      #expect(try await site.doctor().contains("as a standby does"))
      try await site.atPeer("holder") { try $0.lock($0.open("env/small"), .READ_LT) }
      let former = try await site.leader()
      try await former.daemon.node.cut()
      let (server, epoch) = try await site.leader(after: former.epoch)
      try await eventually("the grace period ends") {
        try await site.openForWriting(at: server) == .NFS4_OK
      }
      let status = try await site.peer.status(as: PeerSite.Status.self)
      #expect(status.detail.mds == server.node.address + ":2049" && status.detail.epoch == epoch)
      let conflict = try await site.outcome(at: server) {
        try $0.lock($0.open("writable/small", access: OPEN4.SHARE_ACCESS_BOTH), .WRITE_LT)
      }
      #expect(conflict == .NFS4ERR_DENIED)

      try await site.readLarge()
      let after = try await site.peer.status(as: PeerSite.Status.self)
      // Only directory objects are fetched again.
      #expect(after.fetchedBytes - status.fetchedBytes < 65_536 && status.fetchedBytes > 65_536)
      try await eventually("gossip replaces the former leader") {
        let metrics = String(decoding: try await site.peer.get("/metrics"), as: UTF8.self)
        return metrics.contains(#"gossip_members{state="alive"} 1"#)
          && !metrics.contains(#"gossip_members_gone_total{how="failed"} 0"#)
      }
      #expect(try await site.migrationTarget() == [PeerSite.serviceAddress])
      await site.cluster.close()
    }
  }
}

private struct PeerSite: Sendable {
  struct Status: Decodable {
    struct Detail: Decodable {
      enum CodingKeys: String, CodingKey {
        case mds, registered
        case epoch = "mds_epoch"
      }

      var mds: String
      var registered: Bool
      var epoch: Int
    }

    var detail: Detail
    var counters: [String: Int]
    var fetchedBytes: Int { counters["fetched_bytes"] ?? 0 }
  }

  private struct ServerStatus: Decodable {
    struct Failover: Decodable { var epoch: Int }

    var role: String
    var failover: Failover
  }

  static let serviceAddress = "192.0.2.9"
  private static let noise = Data((0..<300_000).map { _ in UInt8.random(in: 0...255) })

  let cluster: Cluster
  let etcd: EtcdCluster
  let servers: [Daemon]
  let peer: Daemon

  /// Starts the daemons, and fills the peer's cache.
  static func start() async throws -> PeerSite {
    let cluster = try await Cluster.create()
    try noise.write(to: URL(fileURLWithPath: cluster.exportPath + "/large"))
    let etcd = try await EtcdCluster.start(on: [cluster.stranger])
    let writable =
      "  - {path: \(cluster.exportPath), pseudo: /writable, clients: [0.0.0.0/0], access: rw,"
      + " squash: none}\n"
    let more = "lease_seconds: 300\nadvertise: \(serviceAddress)\n" + etcd.failoverSection()
    var servers: [Daemon] = []
    let second = try await cluster.network.node("second")
    for node in [cluster.mdsNode, second] {
      let configuration = cluster.mds(state: cluster.directory + "/state-" + node.name, more: more)
        .replacing("pseudo: /\n", with: "pseudo: /env\n    serve: {metadata: true}\n")
        .replacing("exports:\n", with: "exports:\n" + writable)
      servers.append(try await Daemon.start(node.name, on: node, configuration: configuration))
    }
    try cluster.writeKey(Array(repeating: 9, count: 32), to: cluster.directory + "/token")
    let peer = try await cluster.startPeer(
      cluster.peer(
        mds: "[\(second.address), \(cluster.mdsNode.address)]",
        more: "  token_file: \(cluster.directory)/token"))
    let site = PeerSite(cluster: cluster, etcd: etcd, servers: servers, peer: peer)
    try await eventually("the peer has cached the file") {
      try? await site.readLarge()
      return try await peer.status(as: Status.self).fetchedBytes > 65_536
    }
    try await site.readLarge()
    return site
  }

  /// Waits until a server with a higher epoch serves.
  func leader(after epoch: Int = 0) async throws -> (daemon: Daemon, epoch: Int) {
    while true {
      for server in servers {
        if let status = try? await server.status(as: ServerStatus.self), status.role == "mds",
          status.failover.epoch > epoch
        {
          return (server, status.failover.epoch)
        }
      }
      try await Task.sleep(for: .milliseconds(100))
    }
  }

  // MARK: Clients

  func atPeer<Value: Sendable>(
    _ owner: String = "\(UUID())", _ body: @escaping @Sendable (RawClient) throws -> Value
  ) async throws -> Value {
    let node = cluster.peerNode
    return try await node.inside {
      try body(try RawClient(to: node.address, owner: owner))
    }
  }

  func outcome(
    at server: Daemon, _ body: @escaping @Sendable (RawClient) throws -> Void
  ) async throws -> Nfsstat4 {
    try await cluster.stranger.inside {
      try nfsStatus { try body(RawClient(to: server.node.address)) }
    }
  }

  func openForWriting(at server: Daemon) async throws -> Nfsstat4 {
    try await outcome(at: server) { try $0.open("writable/small", access: OPEN4.SHARE_ACCESS_BOTH) }
  }

  func readLarge() async throws {
    let bytes = try await atPeer { client -> [UInt8] in
      let file = try client.open("env/large")
      var bytes: [UInt8] = []
      for offset in stride(from: 0, to: UInt64(Self.noise.count), by: 1 << 18) {
        bytes += try client.read(file.handle, file.stateid, offset: offset, count: 1 << 18)
      }
      return bytes
    }
    guard Data(bytes) == Self.noise else { throw ProcessTestError("wrong bytes") }
  }

  // MARK: Operators

  private func command(_ arguments: [String]) async throws -> String {
    let program = try Daemon.program("p2pnfs")
    return try await cluster.peerNode.run(
      ["sh", "-c", Cluster.statusAndOutput, "sh", program] + arguments)
  }

  func doctor() async throws -> String {
    try await command([
      "doctor", "--json", "--no-disk", "--config", cluster.directory + "/peer.yml",
    ])
  }

  /// Drains the peer, and returns the servers to which it then sends a mount.
  func migrationTarget() async throws -> [String] {
    _ = try await command([
      "drain", "--force", "--background", "--admin", "127.0.0.1:9702", "--token-file",
      cluster.directory + "/token",
    ])
    return try await atPeer { client -> [String] in
      let root = try client.lookup("env")
      _ = try nfsStatus { try client.lookup("", in: root) }
      let attributes = try client.attributes(FATTR4.FS_LOCATIONS, of: root)
      return attributes.fsLocations?.locations.flatMap(\.servers) ?? []
    }
  }
}
