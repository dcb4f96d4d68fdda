import Glibc
import Lab
import NFSv4
import NIOCore
import ONCRPC
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Many connections and slow ones", .timeLimit(.minutes(2)))
  struct ConnectionTests {
    /// The resident bytes that an idle connection may use.
    static let bytesPerConnection = 16 << 10
    static let idleCount = 10_000

    private static let null = RPCCall(
      xid: 1, prog: NFS4.program, vers: NFS4.version, proc: NFS4.PROC_NULL, arguments: ByteBuffer())

    /// Opens connections, with an occasional call to make sure that the server has accepted them.
    private static func open(_ count: Int, to address: String) throws -> [RawConnection] {
      var connections: [RawConnection] = []
      connections.reserveCapacity(count)
      for number in 1...count {
        let connection = try RawConnection(to: address, fromReservedPort: false)
        connections.append(connection)
        if number % 256 == 0 || number == count { _ = try connection.call(null) }
      }
      return connections
    }

    @Test(
      "10,000 idle connections use little memory, and other clients are still served",
      .enabled(if: Descriptors.raiseLimit() > 11_000, "needs 11,000 file descriptors (ulimit -Hn)"),
      arguments: Target.allCases
    )
    func idle(target: Target) async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      let daemon = target == .mds ? mds : peer
      let address = cluster.node(of: target).address
      let grown = try await cluster.withBystander(at: target) {
        try await cluster.stranger.inside {
          // Exclude the one-time allocations that the first connections cause.
          let first = try Self.open(100, to: address)
          let before = try daemon.residentBytes()
          let connections = try Self.open(Self.idleCount, to: address)
          let after = try daemon.residentBytes()
          for index in stride(from: 0, to: connections.count, by: 97) {
            _ = try connections[index].call(Self.null)
          }
          withExtendedLifetime(first) {}
          return after - before
        }
      }
      #expect(grown / Self.idleCount < Self.bytesPerConnection, "\(grown) bytes")
      #expect(daemon.isRunning)
    }

    @Test(
      "only connections beyond the limit are closed, and closing others frees capacity",
      arguments: Target.allCases)
    func limit(target: Target) async throws {
      let limit = "limits.connections: 40"
      let (cluster, mds) = try await Cluster.startMDS { if target == .mds { $0.merge(limit) } }
      // The MDS probes the peer, and its connections would compete for the slots counted here.
      let rule = "ip saddr \(cluster.mdsNode.address) tcp dport 2049 drop"
      try await cluster.peerNode.setFirewall(input: [rule])
      let peer = target == .peer ? try await cluster.peer.start { $0.merge(limit) } : nil
      let address = cluster.node(of: target).address
      try await cluster.stranger.inside {
        var served = try Self.open(40, to: address)
        for _ in 0..<20 {
          let refused = try RawConnection(to: address)
          #expect(try refused.isClosedByOtherSide())
        }
        for connection in served { #expect(try connection.call(Self.null).status == .success) }
        served.removeLast(10)
        // The server notices the closed connections asynchronously, then accepts as many new ones.
        var again: [RawConnection] = []
        for _ in 0..<2000 where again.count < 10 {
          let connection = try RawConnection(to: address)
          if (try? connection.call(Self.null))?.status == .success {
            again.append(connection)
          } else {
            usleep(5_000)
          }
        }
        #expect(again.count == 10)
        for connection in served { #expect(try connection.call(Self.null).status == .success) }
      }
      #expect(mds.isRunning && peer?.isRunning != false)
    }

    /// Sends READs of 1 MiB in all slots of all sessions on a connection until the server stops
    /// accepting data. It never reads a reply.
    private static func pour(_ clients: [RawClient], _ handle: NfsFh4, _ stateid: Stateid4) {
      var silent = 0
      for round in 0..<50_000 where silent < 250 {
        let client = clients[round % clients.count]
        var record = RawConnection.marked(
          client.call(
            client.request(slot: round / clients.count % client.session.slots.count) {
              $0.append(PUTFH.self, PUTFH4args(object: handle))
              $0.append(READ.self, READ4args(stateid: stateid, offset: 0, count: 1 << 20))
            }
          ).record)
        while record.readableBytes > 0, silent < 250 {
          let sent = client.connection.sendWithoutWaiting(record)
          if sent > 0 {
            record.moveReaderIndex(forwardBy: sent)
            silent = 0
          } else {
            silent += 1
            usleep(2_000)
          }
        }
      }
    }

    @Test(
      "a client that sends many READs and never reads the replies uses bounded memory",
      arguments: Target.allCases)
    func deaf(target: Target) async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      let daemon = target == .mds ? mds : peer
      let before = try daemon.residentBytes()
      let after = try await cluster.withBystander(at: target) {
        try await cluster.stranger.inside {
          let address = cluster.node(of: target).address
          let reader = try PeerReader(cluster, owner: "deaf")
          let handle = target == .peer ? reader.handle : try reader.atMDS.lookup("large")
          // Eight sessions on one connection, with all their slots.
          let connection = try RawConnection(to: address, receiveBytes: 4096)
          let first = try RawClient(connection, owner: target == .peer ? "deaf" : "deaf 0")
          let stateid = target == .peer ? reader.stateid : .anonymous
          if target == .peer { _ = try first.read(handle, stateid, count: 1 << 20) }
          let others = try (1..<8).map { try RawClient(connection, owner: "deaf \($0)") }
          Self.pour([first] + others, handle, stateid)
          return try daemon.residentBytes()
        }
      }
      #expect(after - before < 160 << 20, "\(before) → \(after) bytes")
      #expect(daemon.isRunning)
    }
  }
}
