import Foundation
import Glibc
import Lab
import LabTraits
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  /// A peer that serves metadata, two metadata servers and etcd. The NFS lease outlasts the tests,
  /// so a grace period ends only when everything has been reclaimed.
  @Suite("Peers in a failover", .timeLimit(.minutes(3)), .needs("etcd"))
  struct PeerFailoverTests {
    @Test("writers wait for a lease holder across two failovers, and a new lease waits for writers")
    func waitsForLeaseHolder() async throws {
      let bed = try await PeerTestBed.start()
      bed.peer.stop()
      var leader = try await bed.leader()
      for _ in 0..<2 {
        kill(leader.daemon.pid, SIGKILL)
        leader = try await bed.leader(after: leader.epoch)
        #expect(try await bed.openForWriting(at: leader.daemon) == .NFS4ERR_GRACE)
      }
      bed.peer.resume()
      let server = leader.daemon
      try await eventually("the grace period ends") {
        try await bed.openForWriting(at: server) == .NFS4_OK
      }

      // The client that opened the file for writing above never reclaims its open after this
      // failover, so the peer has to relay its calls.
      kill(server.pid, SIGKILL)
      leader = try await bed.leader(after: leader.epoch)
      let epoch = leader.epoch
      try await eventually("the peer serves under the new leader") {
        let detail = try await bed.peer.peerDetail()
        return detail.mds_epoch == epoch && detail.registered
      }
      try await bed.readLarge()
      #expect(try await leader.daemon.entries("directory_leases") == 0)
    }

    @Test("a peer leaves a leader that is cut off, and keeps its cache, its locks and gossip")
    func followsLeader() async throws {
      let bed = try await PeerTestBed.start()
      #expect(try await bed.doctor().contains("as a standby does"))
      let locked = try await bed.atPeer("holder") { client in
        let file = try client.open("env/small")
        try client.lock(file, .READ_LT)
        return file.handle
      }
      let previous = try await bed.leader()
      try await previous.daemon.node.cut()
      let (server, epoch) = try await bed.leader(after: previous.epoch)
      try await bed.reclaimLock(on: locked, as: "holder")
      try await eventually("the grace period ends") {
        try await bed.openForWriting(at: server) == .NFS4_OK
      }
      let detail = try await bed.peer.peerDetail()
      let before = try await bed.fetchedBytes()
      #expect(detail.mds == server.node.address + ":2049" && detail.mds_epoch == epoch)
      let conflict = try await bed.outcome(at: server) {
        try $0.lock($0.open("writable/small", access: OPEN4.SHARE_ACCESS_BOTH), .WRITE_LT)
      }
      #expect(conflict == .NFS4ERR_DENIED)

      try await bed.readLarge()
      let after = try await bed.fetchedBytes()
      // Only directory objects are fetched again.
      #expect(after - before < 65_536 && before > 65_536)
      try await eventually("gossip replaces the previous leader") {
        let metrics = try await bed.peer.text("/metrics")
        return metrics.contains(#"gossip_members{state="alive"} 1"#)
          && !metrics.contains(#"gossip_members_gone_total{how="failed"} 0"#)
      }
    }
  }
}

private struct PeerTestBed: Sendable {
  static let serviceAddress = "192.0.2.9"
  private static let noise = Data((0..<300_000).map { _ in UInt8.random(in: 0...255) })

  let cluster: Cluster
  let servers: [Daemon]
  let peer: Daemon

  /// Starts the daemons, and fills the peer's cache.
  static func start() async throws -> PeerTestBed {
    let cluster = try await Cluster.create()
    try noise.write(to: URL(fileURLWithPath: cluster.exportPath + "/large"))
    cluster.mds.configuration.serveMetadata()
    cluster.mds.configuration.exports.insert(
      Export(path: cluster.exportPath, pseudo: "/writable", isWritable: true, squash: .none), at: 0)
    cluster.mds.configuration.leaseSeconds = 300
    cluster.mds.configuration.advertise = serviceAddress
    let second = try await cluster.prepareFailover().second
    let servers = [try await cluster.mds.start(), try await second.start()]
    let bed = PeerTestBed(cluster: cluster, servers: servers, peer: try await cluster.peer.start())
    try await eventually("the peer has cached the file") {
      try? await bed.readLarge()
      return try await bed.fetchedBytes() > 65_536
    }
    try await bed.readLarge()
    return bed
  }

  func fetchedBytes() async throws -> Int { try await peer.status().counters["fetched_bytes"] ?? 0 }

  /// Waits until a server with a higher epoch serves.
  func leader(after epoch: UInt64 = 0) async throws -> (daemon: Daemon, epoch: UInt64) {
    while true {
      for server in servers {
        if let status = try? await server.status(), status.role == "mds",
          let current = status.failover?.epoch, current > epoch
        {
          return (server, current)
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

  /// Recovers an open and its read lock through the peer, as a client does after a failover.
  func reclaimLock(on file: NfsFh4, as owner: String) async throws {
    let node = cluster.peerNode
    try await node.inside {
      let connection = try RawConnection(to: node.address, fromReservedPort: true)
      connection.setTimeout(.seconds(60))
      let identity = ClientOwner4(verifier: 1, ownerid: Array(owner.utf8))
      let client = try RawClient(connection, parameters: RawClient.parameters(identity))
      var open = client.opening("")
      open.claim = .previous(.OPEN_DELEGATE_NONE)
      let stateid = try client.perform(OPEN.self, open, on: file).stateid
      try client.lock((file, stateid), .READ_LT, reclaims: true)
      try client.completeReclaims()
    }
  }

  func readLarge() async throws {
    let bytes = try await atPeer { client -> [UInt8] in
      // An open would make the next leader wait for this client.
      let file = try client.lookup("large", in: client.lookup("env"))
      var bytes: [UInt8] = []
      for offset in stride(from: 0, to: UInt64(Self.noise.count), by: 1 << 18) {
        bytes += try client.read(file, offset: offset, count: 1 << 18)
      }
      return bytes
    }
    guard Data(bytes) == Self.noise else { throw LabError("wrong bytes") }
  }

  // MARK: Operators

  func doctor() async throws -> String {
    try await peer.node.tool(
      "p2pnfs doctor --json --no-disk --config \(cluster.peer.writeConfiguration())"
    ).text
  }
}
