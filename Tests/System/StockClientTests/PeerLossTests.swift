import Foundation
import Lab
import Testing

extension StockClients {
  /// Peers and connections fail and return, and readers see no error.
  @Suite(
    "Loss", .serialized, .timeLimit(.minutes(3)),
    SharedCluster(
      fileCount: 200, byteCount: 20_000_000,
      files: [
        // The MDS needs seconds to send these. Each test has its own file, because a client that
        // loses a data server during a read avoids it for that file.
        MadeFile(path: "large/killed", byteCount: 96 << 20),
        MadeFile(path: "large/terminated", byteCount: 96 << 20),
        MadeFile(path: "large/drained", byteCount: 96 << 20),
        MadeFile(path: "popular/file", byteCount: 3_000_000),
        MadeFile(path: "later/one", byteCount: 500_000),
        MadeFile(path: "later/two", byteCount: 500_000),
        MadeFile(path: "later/three", byteCount: 500_000),
      ], sharesAddresses: true))
  struct PeerLossTests {
    private static let largeBytes = 96 << 20
    private let cluster: StockCluster

    init() throws { cluster = try SharedCluster.get() }

    /// Starts to read a large file through a cold peer, and waits until the peer has sent part of
    /// it.
    private func startReading(
      _ name: String, by guest: Guest, through peer: Daemon
    ) async throws -> Guest.Job {
      // Throttle the link so that the read is still running when the test checks it.
      try await cluster.mds.node.limit(megabitsPerSecond: 50)
      let before = try await peer.readBytes()
      let job = try guest.start("md5sum \(name)", in: "large")
      try await eventually("\(peer.name) has sent a part of the file") {
        try await peer.readBytes() - before >= 8 << 20
      }
      #expect(!job.isDone)
      return job
    }

    @Test("two clients with four connections each read the tree at the same time")
    func connections() async throws {
      let expected = try await cluster.expected(Look.checksums)
      var jobs: [Guest.Job] = []
      for index in 0..<2 {
        try await cluster.peer(index, cold: true)
        let guest = try await cluster.client(index, options: "vers=4.2,nconnect=4")
        let mount = try await guest.check("grep ' \(mountPoint) ' /proc/mounts")
        #expect(mount.contains("nconnect=4"))
        jobs.append(
          try guest.start(Look.checksums, in: "tree"))
      }
      for job in jobs {
        #expect(try await job.quietOutput(within: .seconds(60)) == expected)
      }
      for index in 0..<2 {
        let table = try await cluster.guests[index].check("cat /proc/net/tcp")
        let target = Self.hexadecimal(cluster.mds.node.address) + ":0801"
        let established = table.split(separator: "\n").count { line in
          let words = line.split(separator: " ")
          return words.count > 3 && words[2] == target && words[3] == "01"
        }
        #expect(established == 4)
        #expect(try await cluster.peer(index).readBytes() >= cluster.tree.largeFileBytes)
      }
    }

    @Test("a hot file's data stays correct when the peer switches to zero-copy sends")
    func popular() async throws {
      let peer = try await cluster.peer(0)
      let guest = try await cluster.client(0)
      let expected = try await cluster.expected("md5sum file", in: "popular")
      let before = try await peer.readBytes()
      for _ in 0..<10 {
        let seen = try await guest.check(
          "echo 1 > /proc/sys/vm/drop_caches; cd \(mountPoint)/popular && md5sum file")
        #expect(seen.prefix(32) == expected.prefix(32))
      }
      #expect(try await peer.readBytes() - before >= 8 * 3_000_000)
    }

    @Test("a client continues after its connection to the MDS is briefly interrupted")
    func cut() async throws {
      let peer = try await cluster.peer(0)
      let guest = try await cluster.client(0)
      try await guest.dropCaches()
      let served = try await peer.readBytes()
      let expected = try await cluster.expected(Look.checksums)
      try await cluster.nodes[0].cut()
      let job = try guest.start(Look.checksums, in: "tree")
      // Wait until the client has retransmitted to the MDS.
      let before = try await guest.counters().sentPackets
      do {
        try await eventually("the client has retransmitted") {
          try await guest.counters().sentPackets - before >= 3
        }
      } catch {
        try await cluster.nodes[0].restore()
        throw error
      }
      #expect(!job.isDone)
      try await cluster.nodes[0].restore()
      #expect(try await job.quietOutput(within: .seconds(60)) == expected)
      #expect(try await peer.readBytes() - served >= cluster.tree.largeFileBytes)
    }

    @Test("a large file is read correctly although its peer gets kill -9 during the read")
    func killed() async throws {
      let expected = try await cluster.expected("md5sum killed", in: "large")
      let peer = try await cluster.peer(0, cold: true)
      try await cluster.peers[1].stop()
      let guest = try await cluster.client(0)
      let job = try await startReading("killed", by: guest, through: peer)
      let sent = try await peer.readBytes()
      await peer.kill()
      #expect(!job.isDone)
      #expect(sent < Self.largeBytes)
      try await cluster.mds.node.limit(megabitsPerSecond: 4000)
      #expect(try await job.quietOutput(within: .seconds(30)) == expected)
    }

    @Test("when a peer gets SIGTERM during a read, the client fails over immediately")
    func terminated() async throws {
      let expected = try await cluster.expected("md5sum terminated", in: "large")
      let (peer, other) = (try await cluster.peer(0, cold: true), try await cluster.peer(1))
      let guest = try await cluster.client(0)
      let job = try await startReading("terminated", by: guest, through: peer)
      let otherBefore = try await other.readBytes()
      #expect(try await peer.terminate(with: SIGTERM) == .code(0))
      #expect(
        try await cluster.mds.status().registeredAddresses == ["\(cluster.nodes[1].address):2049"])
      try await cluster.mds.node.limit(megabitsPerSecond: 4000)
      // This limit is far below any of the client's timeouts.
      #expect(try await job.quietOutput(within: .seconds(12)) == expected)

      // Files that are opened now go to the other peer.
      let read = try await cluster.seen(Look.checksums, by: guest, within: .seconds(30))
      #expect(read == (try await cluster.expected(Look.checksums)))
      let otherAfter = try await other.readBytes()
      #expect(otherAfter - otherBefore >= cluster.tree.largeFileBytes)
    }

    @Test("clients leave a drained peer during a read, and return when it is undrained")
    func drained() async throws {
      let expected = try await cluster.expected("md5sum drained", in: "large")
      let (peer, other) = (try await cluster.peer(0, cold: true), try await cluster.peer(1))
      let guest = try await cluster.client(0)
      let job = try await startReading("drained", by: guest, through: peer)
      let said = try await cluster.peers[0].command("drain", "--wait")
      #expect(said.hasSuffix("drained; no client reads from this peer with a layout\n"))
      #expect(
        try await cluster.mds.status().registeredAddresses == ["\(cluster.nodes[1].address):2049"])
      try await cluster.mds.node.limit(megabitsPerSecond: 4000)
      #expect(try await job.quietOutput(within: .seconds(30)) == expected)

      let drained = try await peer.readBytes()
      let before = try await other.readBytes()
      let tree = try await cluster.expected(Look.checksums)
      try await guest.check("sync; echo 1 > /proc/sys/vm/drop_caches")
      #expect(try await cluster.seen(Look.checksums, by: guest) == tree)
      #expect(try await peer.readBytes() == drained)
      #expect(try await other.readBytes() - before > 0)

      try await cluster.peers[0].command("undrain")
      try await eventually("the peer has registered again") {
        try await cluster.mds.status().registeredAddresses.count == 2
      }
      try await guest.check("sync; echo 1 > /proc/sys/vm/drop_caches")
      #expect(try await cluster.seen(Look.checksums, by: guest) == tree)
      #expect(try await peer.readBytes() > drained)
    }

    @Test("a peer that is started later is used by the next open")
    func startedLater() async throws {
      try await cluster.peers[0].stop()
      try await cluster.peers[1].stop()
      let guest = try await cluster.client(0)
      let expected = try await cluster.expected("md5sum one two three", in: "later")

      // No peer is running, so the MDS serves the files.
      let before = try await cluster.mds.status()
      let alone = try await cluster.seen("md5sum one two three", by: guest, in: "later")
      #expect(alone == expected)
      let served = try await cluster.mds.status()
      #expect(served.readBytes - before.readBytes == 1_500_000)

      // Once the peer is running, it serves the same files when the same client reopens them.
      let peer = try await cluster.peer(0)
      try await guest.check("sync; echo 1 > /proc/sys/vm/drop_caches")
      let now = try await cluster.seen("md5sum one two three", by: guest, in: "later")
      #expect(now == expected)
      #expect(try await peer.readBytes() == 1_500_000)
      #expect(try await cluster.mds.status().readBytes == served.readBytes)
    }

    @Test("a client unmounts promptly after the peer that it read from has been stopped")
    func unmounted() async throws {
      let (peer, _) = (try await cluster.peer(0), try await cluster.peer(1))
      let guest = try await cluster.client(0)
      let before = try await peer.readBytes()
      try await guest.dropCaches()
      _ = try await cluster.seen(Look.checksums, by: guest)
      #expect(try await peer.readBytes() > before)
      try await cluster.peers[0].stop()
      // The client reads from another server and drops its state for the stopped peer.
      _ = try await cluster.seen("md5sum one two three", by: guest, in: "later")
      try await cluster.unmount(0, within: .seconds(12))
    }

    /// Formats an IPv4 address as in /proc/net/tcp.
    private static func hexadecimal(_ address: String) -> String {
      address.split(separator: ".").reversed().map {
        String(format: "%02X", Int($0) ?? 0)
      }.joined()
    }
  }
}
