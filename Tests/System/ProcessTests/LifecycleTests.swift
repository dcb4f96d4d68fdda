import Foundation
import Glibc
import Lab
import NFSv4
import NIOCore
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Signals and restarts", .timeLimit(.minutes(2)))
  struct LifecycleTests {
    @Test("on SIGTERM, a daemon with connected clients exits with status 0 within seconds")
    func terminate() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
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
      #expect(try await peer.terminate(with: SIGTERM, within: .seconds(8)) == .code(0))
      #expect(try await mds.terminate(within: .seconds(8)) == .code(0))
      withExtendedLifetime((reader, other)) {}
    }

    enum Loss: CaseIterable, Sendable {
      case killed, killedAndNoticed, hanging
    }

    @Test(
      "a peer exits on SIGTERM even if its MDS is down or hung",
      arguments: Loss.allCases)
    func terminateAlone(loss: Loss) async throws {
      let (_, mds, peer) = try await Cluster.start()
      switch loss {
      case .killed: await mds.kill()
      case .killedAndNoticed:
        await mds.kill()
        try await eventually("the peer retries") { peer.logTail.contains("trying again") }
      case .hanging: mds.stop()
      }
      // Each pending request to the MDS times out after a few seconds, one after another.
      #expect(try await peer.terminate(with: SIGTERM, within: .seconds(25)) == .code(0))
    }

    @Test("a hung peer is killed, which resets its connections, and restarts automatically")
    func hanging() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      let previous = peer.pid
      try await cluster.stranger.inside {
        let connection = try RawConnection(to: cluster.peerNode.address)
        _ = try PeerReader(cluster, owner: "reader").read()
        kill(previous, SIGSTOP)
        #expect(try connection.isClosedByOtherSide())
      }
      try await eventually("the peer has registered again") {
        (try? await peer.peerDetail().registered) ?? false
      }
      #expect(peer.pid != previous && peer.isRunning)
      #expect(peer.logTail.contains("stopped sending heartbeats"))
      try await cluster.stranger.inside {
        let read = try PeerReader(cluster, owner: "reader").read()
        #expect(read.count == 64)
      }
      #expect(try await peer.terminate(with: SIGTERM, within: .seconds(8)) == .code(0))
      #expect(mds.isRunning)
    }

    @Test("killing the parent process also stops the process that serves clients")
    func killed() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      try await cluster.stranger.inside {
        let connection = try RawConnection(to: cluster.peerNode.address)
        peer.killAlone()
        #expect(try connection.isClosedByOtherSide())
      }
      #expect(mds.isRunning)
    }

    @Test("SIGHUP rotates the cluster key without downtime, and the old key stops working")
    func keyRotation() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      let (old, new) = (Cluster.key, Cluster.otherKey)
      for (stage, keys) in [[old, new], [new, old], [new]].enumerated() {
        let lines = keys.map { Data($0).base64EncodedString() + "\n" }
        try cluster.write(lines.joined(), to: cluster.keyFile)
        for daemon in [mds, peer] {
          daemon.reload()
          try await eventually("\(daemon.name) has read the keys again") {
            daemon.logCount("cluster keys reloaded") > stage
          }
        }
        #expect(try await peer.peerDetail().registered)
      }
      let oldFile = try cluster.writeKeys(old, to: cluster.directory + "/old.key")
      let ended = try await cluster.strangerPeer.run(until: "cluster's key") {
        $0.gossip.keyFile = oldFile
      }
      let late = try await cluster.strangerPeer.start()
      #expect(!ended.text.contains("ready role="))
      #expect(mds.isRunning && peer.isRunning && late.isRunning)
    }

    @Test("a reload with an invalid file logs the error and changes nothing")
    func wrongReload() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      try cluster.write("no key\n", to: cluster.keyFile)
      for daemon in [mds, peer] {
        daemon.reload()
        try await eventually("\(daemon.name) has logged the error") {
          daemon.logTail.contains("cannot reload the configuration")
        }
        #expect(daemon.logTail.contains("\(cluster.keyFile):1:"))
        try await eventually("\(daemon.name) lists the problem") {
          try await daemon.status().problems.contains { $0.kind == "configuration_rejected" }
        }
      }
      try cluster.write("role: mds\nmisspelled: 1\n", to: cluster.mds.writeConfiguration())
      mds.reload()
      try await eventually("the problem names the file only once") {
        try await mds.status().problems.contains {
          $0.detail.contains("line 2") && !$0.detail.contains($0.subject)
        }
      }
      #expect(try await peer.peerDetail().registered)
      try await cluster.stranger.inside {
        let read = try PeerReader(cluster, owner: "reader").read()
        #expect(read.count == 64)
      }
    }

    @Test("SIGHUP does not interrupt clients or stop a daemon")
    func hangUp() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      try await cluster.stranger.inside {
        let reader = try PeerReader(cluster, owner: "reader")
        for _ in 0..<20 {
          mds.reload()
          peer.reload()
          #expect(try reader.read().count == 64)
        }
      }
      #expect(mds.isRunning && peer.isRunning)
    }

    @Test("filehandles remain valid after kill -9 and a restart of the MDS")
    func filehandles() async throws {
      let (cluster, first) = try await Cluster.startMDS()
      let names = ["small", "large", "dir"]
      let handles = try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "a")
        return try names.map { try client.lookup($0) }
      }
      await first.kill()
      let second = try await cluster.mds.start()
      try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "a")
        #expect(try client.read(handles[0]) == Array("small".utf8))
        #expect(try client.read(handles[1]) == Array(Cluster.large.prefix(64)))
        _ = try client.lookup("49", in: handles[2])
        // A filehandle with one flipped bit is rejected.
        var forged = Array(handles[1].bytes.readableBytesView)
        forged[forged.count - 1] ^= 1
        let handle = NfsFh4(ByteBuffer(bytes: forged))
        #expect(throws: (any Error).self) { _ = try client.read(handle) }
      }
      #expect(second.isRunning)
    }

    @Test(
      "after kill -9, a peer restarts with a warm cache and fetches nothing from the MDS")
    func warm() async throws {
      let (cluster, mds, first) = try await Cluster.start()
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "a").readWhole() }
      try await first.waitUntilLargeIsOnDisk()
      await first.kill()
      let second = try await cluster.peer.start()
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "b").readWhole() }
      let sources = try await second.status().bytesBySource
      #expect(sources["mds"] == 0)
      #expect((sources["disk"] ?? 0) + (sources["ram"] ?? 0) == Cluster.largeBytes)
      #expect(mds.isRunning && second.isRunning)
    }
  }
}
