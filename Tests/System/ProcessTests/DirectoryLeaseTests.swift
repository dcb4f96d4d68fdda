import Foundation
import Lab
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  /// A peer serves /env, while another client changes the same directory through /rw.
  @Suite("Writers next to a peer's mount", .timeLimit(.minutes(2)))
  struct DirectoryLeaseTests {
    private static let loaded = #"mount_objects_loaded_total{kind="directory"}"#

    /// - Parameter isUsed: whether a client uses the peer's mount.
    private func start(isUsed: Bool = true) async throws -> (
      cluster: Cluster, mds: Daemon, peer: Daemon
    ) {
      let cluster = try await Cluster.create()
      try FileManager.default.createDirectory(
        atPath: cluster.exportPath + "/project/tree/old", withIntermediateDirectories: true)
      try Noise.write(Cluster.largeBytes, seed: 1, to: cluster.exportPath + "/project/cold")
      let mds = try await cluster.mds.start {
        $0.serveMetadata()
        $0.leaseSeconds = 90
        $0.exports.append(
          Export(
            path: cluster.exportPath, pseudo: "/rw", isWritable: true, squash: .none,
            overrides: ["serve: {exclude: ['*.tmp']}"]))
      }
      let peer = try await cluster.peer.start()
      guard isUsed else { return (cluster, mds, peer) }
      try await eventually("the peer uses the directory's object") {
        try await Self.look(cluster)
        return try await peer.metric(Self.loaded) > 0
      }
      return (cluster, mds, peer)
    }

    private static func look(_ cluster: Cluster) async throws {
      try await cluster.peerNode.inside {
        guard let client = try? RawClient(to: cluster.peerNode.address) else { return }
        _ = try? client.lookup("small", in: client.lookup("env"))
      }
    }

    /// Sends one RENAME, and throws if it gets NFS4ERR_DELAY.
    private func rename(_ name: String, in path: String, _ cluster: Cluster) async throws {
      try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address)
        let directory = try client.lookup(path)
        let results = try client.compound {
          $0.append(PUTFH.self, PUTFH4args(object: directory))
          $0.append(SAVEFH.self, Void4())
          $0.append(RENAME.self, RENAME4args(oldname: Array(name.utf8), newname: Array("new".utf8)))
        }
        guard results.status == .NFS4_OK else { throw LabError("\(results.status)") }
      }
    }

    @Test("a change is held, not refused, while the short lease of a dead peer runs out")
    func deadPeer() async throws {
      let (cluster, _, peer) = try await start()
      await peer.kill()
      try await rename("small", in: "rw", cluster)
    }

    @Test("a dead peer that was never used holds no change for a lease, also after a reload")
    func unusedPeer() async throws {
      let (cluster, _, peer) = try await start(isUsed: false)
      peer.stop()
      try await rename("small", in: "rw", cluster)
      let path = cluster.directory + "/unrelated"
      try FileManager.default.createDirectory(
        atPath: path + "/old", withIntermediateDirectories: true)
      try await cluster.mds.apply {
        $0.exports.append(Export(path: path, pseudo: "/other", isWritable: true, squash: .none))
      }
      try await rename("old", in: "other", cluster)
      await peer.kill()
    }

    @Test("a change does not wait for a node's cold reads over a slow link")
    func slowReader() async throws {
      let (cluster, _, peer) = try await start()
      let node = cluster.peerNode
      try await eventually("the peer uses the object of the file's directory") {
        try await node.inside {
          let client = try RawClient(to: node.address)
          _ = try client.lookup("project/cold", in: client.lookup("env"))
        }
        return try await peer.metric(Self.loaded) > 1
      }
      // At this rate, the reads take half a minute.
      try await node.limit(megabitsPerSecond: 1)
      let (isSent, isRead) = (Flag(), Flag())
      async let reads: Void = node.inside {
        let client = try RawClient(to: node.address, seconds: 60)
        let file = try client.open("env/project/cold")
        client.connection.onSent = { isSent.set() }
        for offset in stride(from: 0, to: UInt64(Cluster.largeBytes), by: 1 << 20) {
          try client.read(file.handle, file.stateid, offset: offset, count: 1 << 20)
        }
        isRead.set()
      }
      try await eventually("a READ is in progress") { isSent.isSet }
      try await rename("tree", in: "rw/project", cluster)
      #expect(!isRead.isSet)
      try await node.limit(megabitsPerSecond: 1000)
      try await reads
    }

    @Test("a directory that is renamed in an export with serve rules costs peers no other object")
    func renamedDirectory() async throws {
      let (cluster, _, peer) = try await start()
      let before: Double = try await peer.metric(Self.loaded)
      try await rename("old", in: "rw/project/tree", cluster)
      // The MDS applies the rules to renamed directories every five seconds.
      for _ in 0..<7 {
        try await Task.sleep(for: .seconds(1))
        try await Self.look(cluster)
      }
      #expect(try await peer.metric(Self.loaded) == before)
    }
  }
}
