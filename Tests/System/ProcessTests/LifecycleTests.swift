import Glibc
import Lab
import NFSv4
import NIOCore
import RawNFS
import Testing

extension ServiceTests {
  @Suite("Signals and restarts", .timeLimit(.minutes(2)))
  struct LifecycleTests {
    @Test("on SIGTERM, a daemon with connected clients exits with status 0 within seconds")
    func terminate() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      try await cluster.stranger.inside {
        let reader = try PeerReader(cluster, owner: "reader")
        #expect(try reader.read().count == 64)
        let idle = try (0..<20).map { index in
          try RawConnection(
            to: index % 2 == 0 ? cluster.mdsNode.address : cluster.peerNode.address)
        }
        withExtendedLifetime((reader, idle)) {}
      }
      let reader = try await cluster.stranger.connect(to: cluster.mdsNode.address, port: 2049)
      let other = try await cluster.stranger.connect(to: cluster.peerNode.address, port: 2049)
      #expect(try await peer.terminate(within: .seconds(8)) == .code(0))
      #expect(try await mds.terminate(within: .seconds(8)) == .code(0))
      withExtendedLifetime((reader, other)) {}
      await cluster.close()
    }

    enum Loss: CaseIterable, Sendable {
      case killed, killedAndNoticed, hanging
    }

    @Test(
      "a peer exits on SIGTERM even if its MDS is down or hung",
      arguments: Loss.allCases)
    func terminateAlone(loss: Loss) async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      switch loss {
      case .killed: await mds.kill()
      case .killedAndNoticed:
        await mds.kill()
        try await eventually("the peer retries") { peer.logTail.contains("trying again") }
      case .hanging: mds.stop()
      }
      // Each pending request to the MDS times out after a few seconds, one after another.
      #expect(try await peer.terminate(within: .seconds(25)) == .code(0))
      await cluster.close()
    }

    private struct Registration: Decodable {
      struct Detail: Decodable { var registered: Bool }
      var detail: Detail
    }

    @Test("a hung peer is killed, which resets its connections, and restarts automatically")
    func hanging() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      let former = peer.pid
      try await cluster.stranger.inside {
        let connection = try RawConnection(to: cluster.peerNode.address)
        _ = try PeerReader(cluster, owner: "reader").read()
        kill(former, SIGSTOP)
        #expect(try connection.isClosedByOtherSide())
      }
      try await eventually("the peer has registered again") {
        let status = try? await peer.status(as: Registration.self)
        return status?.detail.registered ?? false
      }
      #expect(peer.pid != former && peer.isRunning)
      #expect(peer.logTail.contains("stopped sending heartbeats"))
      try await cluster.stranger.inside {
        let read = try PeerReader(cluster, owner: "reader").read()
        #expect(read.count == 64)
      }
      #expect(try await peer.terminate(within: .seconds(8)) == .code(0))
      #expect(mds.isRunning)
      await cluster.close()
    }

    @Test("killing the parent process also stops the process that serves clients")
    func killed() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      try await cluster.stranger.inside {
        let connection = try RawConnection(to: cluster.peerNode.address)
        peer.killAlone()
        #expect(try connection.isClosedByOtherSide())
      }
      #expect(mds.isRunning)
      await cluster.close()
    }

    /// Returns the key lists for the three stages of a key rotation.
    private func rotation(_ former: [UInt8], _ next: [UInt8]) -> [[[UInt8]]] {
      [[former, next], [next, former], [next]]
    }

    @Test("SIGHUP rotates the cluster key without downtime, and the old key stops working")
    func keyRotation() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      let next = [UInt8](repeating: 8, count: 32)
      for keys in rotation(Cluster.key, next) {
        try cluster.writeKeys(keys, to: cluster.keyPath)
        for daemon in [mds, peer] {
          let count = daemon.logTail.components(separatedBy: "cluster keys reloaded").count
          daemon.reload()
          try await eventually("\(daemon.name) has read the keys again") {
            daemon.logTail.components(separatedBy: "cluster keys reloaded").count > count
          }
        }
        let status = try await peer.status(as: Registration.self)
        #expect(status.detail.registered)
      }
      let late = try await Daemon.start(
        "late", on: cluster.stranger,
        configuration: cluster.peer(cache: cluster.directory + "/late"))
      try cluster.writeKey(Cluster.key, to: cluster.directory + "/former.key")
      let ended = try await cluster.run(
        cluster.peer(
          listen: "0.0.0.0:2050", cache: cluster.directory + "/former", admin: "127.0.0.1:9703",
          key: cluster.directory + "/former.key", more: ""),
        on: cluster.peerNode, until: "cluster's key")
      #expect(!ended.output.contains("ready role="))
      #expect(mds.isRunning && peer.isRunning && late.isRunning)
      await cluster.close()
    }

    @Test("a reload with an invalid file logs the error and changes nothing")
    func wrongReload() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      try cluster.write("no key\n", to: cluster.keyPath)
      for daemon in [mds, peer] {
        daemon.reload()
        try await eventually("\(daemon.name) has logged the error") {
          daemon.logTail.contains("cannot reload the configuration")
        }
        #expect(daemon.logTail.contains("\(cluster.keyPath):1:"))
      }
      #expect(try await peer.status(as: Registration.self).detail.registered)
      try await cluster.stranger.inside {
        let read = try PeerReader(cluster, owner: "reader").read()
        #expect(read.count == 64)
      }
      await cluster.close()
    }

    @Test("SIGHUP does not interrupt clients or stop a daemon")
    func hangUp() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      try await cluster.stranger.inside {
        let reader = try PeerReader(cluster, owner: "reader")
        for _ in 0..<20 {
          mds.reload()
          peer.reload()
          #expect(try reader.read().count == 64)
        }
      }
      #expect(mds.isRunning && peer.isRunning)
      await cluster.close()
    }

    @Test("filehandles remain valid after kill -9 and a restart of the MDS")
    func filehandles() async throws {
      let cluster = try await Cluster.create()
      let first = try await cluster.startMDS()
      let names = ["small", "large", "dir"]
      let handles = try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "a")
        return try names.map { try client.lookup($0) }
      }
      await first.kill()
      let second = try await cluster.startMDS()
      try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "a")
        #expect(try client.read(handles[0]) == Array("small".utf8))
        #expect(try client.read(handles[1]) == (0..<64).map { Cluster.largeByte($0) })
        _ = try client.lookup("49", in: handles[2])
        // A filehandle with one flipped bit is rejected.
        var forged = Array(handles[1].bytes.readableBytesView)
        forged[forged.count - 1] ^= 1
        let handle = NfsFh4(ByteBuffer(bytes: forged))
        #expect(throws: (any Error).self) { _ = try client.read(handle) }
      }
      #expect(second.isRunning)
      await cluster.close()
    }

    private struct PeerStatus: Decodable {
      struct Detail: Decodable {
        struct Cache: Decodable {
          var blocks: Int
          var waiting_bytes: Int
        }
        var cache: Cache
      }
      var bytesBySource: [String: Int]
      var detail: Detail

      enum CodingKeys: String, CodingKey {
        case bytesBySource = "bytes_by_source"
        case detail
      }
    }

    @Test(
      "after kill -9, a peer restarts with a warm cache and fetches nothing from the MDS")
    func warm() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let first = try await cluster.startPeer()
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "a").readWhole() }
      // Wait until all blocks have been written.
      let blocks = Cluster.largeBytes / (256 << 10)
      try await eventually("all blocks are on disk") {
        let cache = try await first.status(as: PeerStatus.self).detail.cache
        return cache.blocks == blocks && cache.waiting_bytes == 0
      }
      await first.kill()
      let second = try await cluster.startPeer()
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "b").readWhole() }
      let sources = try await second.status(as: PeerStatus.self).bytesBySource
      #expect(sources["mds"] == 0)
      #expect((sources["disk"] ?? 0) + (sources["ram"] ?? 0) == Cluster.largeBytes)
      #expect(mds.isRunning && second.isRunning)
      await cluster.close()
    }
  }
}
