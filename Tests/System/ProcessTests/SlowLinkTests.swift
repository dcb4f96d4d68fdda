import AdminAPI
import Foundation
import Glibc
import Lab
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Slow links", .timeLimit(.minutes(2)))
  struct SlowLinkTests {
    /// The length of the prefix of `large` that is read repeatedly while it changes.
    private static let beginBytes = 256 << 10

    @Test("over slow links to the MDS and between peers, no read returns wrong or stale data")
    func slow() async throws {
      let cluster = try await Cluster.create(peerCount: 2)
      let far = cluster.nodes[1]
      let path = cluster.exportPath + "/large"
      // Use incompressible data, so that it loads the link.
      try Noise.write(Cluster.largeBytes, seed: 1, to: path)
      chmod(path, 0o666)
      let mds = try await cluster.mds.start { $0.export.isWritable = true }
      let peers = [try await cluster.peer.start(), try await cluster.peers[1].start()]
      // At this rate, the whole file takes one second.
      for node in [cluster.peerNode, far] { try await node.limit(megabitsPerSecond: 32) }

      let begin = Array(try Data(contentsOf: URL(fileURLWithPath: path)).prefix(Self.beginBytes))
      let (isReadHere, isReadThere, isWritten) = (Flag(), Flag(), Flag())
      async let here: Void = cluster.stranger.inside {
        try Self.read(cluster, at: cluster.peerNode, begin, isReadHere, until: isWritten)
      }
      async let there: Void = cluster.stranger.inside {
        try Self.read(cluster, at: far, begin, isReadThere, until: isWritten)
      }
      defer { isWritten.set() }
      try await eventually("both clients have read the file") {
        isReadHere.isSet && isReadThere.isSet
      }
      try await cluster.mdsNode.inside {
        defer { isWritten.set() }
        try RawClient(to: cluster.mdsNode.address, owner: "writer")
          .overwrite("large", with: [1, 2, 3, 4])
      }
      _ = try await (here, there)
      var exchanged = 0
      for peer in peers {
        exchanged += try await peer.status().bytesBySource["peer"] ?? 0
      }
      #expect(exchanged > 0)
      #expect(mds.isRunning)
    }

    @Test("the status of a peer and of the MDS names a slow link, and lists no problem")
    func bottleneck() async throws {
      let cluster = try await Cluster.create()
      try Noise.write(32 << 20, seed: 1, to: cluster.exportPath + "/large")
      let daemons = [try await cluster.mds.start(), try await cluster.peer.start()]
      try await cluster.peerNode.limit(megabitsPerSecond: 8)
      let isNamed = Flag()
      async let reading: Void = cluster.peerNode.inside {
        let reader = try PeerReader(cluster)
        for index in UInt64(0)..<128 where !isNamed.isSet {
          _ = try reader.read(offset: index << 18, count: 1 << 18)
        }
      }
      defer { isNamed.set() }
      for daemon in daemons {
        try await eventually("the link is named") {
          try await daemon.status().bottlenecks?.first?.limit == "link"
        }
        isNamed.set()
        #expect(try await daemon.status().problems.isEmpty)
      }
      try await reading
    }

    @Test("the MDS names a peer whose slow uplink delays another, and not the one that waits")
    func culprit() async throws {
      let cluster = try await Cluster.create(peerCount: 3)
      let mds = try await cluster.mds.start()
      for peer in cluster.peers { _ = try await peer.start() }
      try await cluster.peerNode.run(
        "tc qdisc replace dev eth0 root tbf rate 4mbit burst 72k latency 25ms"
          .split(separator: " ").map(String.init))
      let waiting = cluster.nodes[1]
      // The reader may leave the slow peer so soon that one file causes too short a delay.
      var fileCount: UInt64 = 0
      try await eventually("the MDS lists a slow node", within: .seconds(80)) {
        fileCount += 1
        let file: String = "part\(fileCount)"
        try Noise.write(Cluster.largeBytes, seed: fileCount, to: cluster.exportPath + "/" + file)
        try await cluster.peerNode.inside { try PeerReader(cluster, file: file).readWhole() }
        try await waiting.inside { try PeerReader(cluster, file: file, at: waiting).readWhole() }
        return try await !mds.problems("node_slow").isEmpty
      }
      let name = try await cluster.peer.status().name
      let document = try ClusterDocument(json: try await mds.get("/v1/cluster"))
      // An unoptimized MDS that compresses several files can be listed for its processors.
      let culprits: [Bottleneck] = document.culprits.filter { $0.culprit?.kind != .mds }
      #expect(culprits.map(\.node) == [name])
      // Which end is slow shows only if the reader has tried another source.
      #expect(culprits.allSatisfy { ["uplink", "link"].contains($0.limit) })
      #expect(document.peers.filter { !$0.warnings.isEmpty }.map(\.name) == [name])
    }

    @Test("32 clients that start on one cold peer are all served by it")
    func crowd() async throws {
      let cluster = try await Cluster.create()
      for number in 0..<32 {
        try Noise.write(1 << 20, seed: UInt64(number), to: cluster.exportPath + "/part\(number)")
      }
      _ = try await (cluster.mds.start(), cluster.peer.start())
      // The last READ waits for longer than one without progress may, and in the long form for
      // longer than a mount's call may.
      let isLong = ProcessInfo.processInfo.environment["P2PNFS_TEST_LONG"]?.isEmpty == false
      try await cluster.mdsNode.limit(megabitsPerSecond: isLong ? 6 : 34)
      let byteCounts: [Int] = try await (0..<32).concurrentMap { number in
        try await cluster.stranger.inside {
          let reader = try PeerReader(cluster, file: "part\(number)")
          reader.atPeer.connection.setTimeout(.seconds(90))
          return try reader.read(count: 1 << 20).count
        }
      }
      for byteCount in byteCounts { #expect(byteCount == 1 << 20) }
    }

    /// Reads all of `large`, then its prefix until that changes, then all of it again.
    /// - Throws: if a READ fails, returns wrong data, or returns old data although it was sent
    ///   after the write.
    private static func read(
      _ cluster: Cluster, at node: Node, _ previous: [UInt8], _ isRead: Flag, until isWritten: Flag
    ) throws {
      // A client that forgets its layouts gets no new ones for a while, so each reader is new.
      func open() throws -> PeerReader { try PeerReader(cluster, at: node) }
      let changed = [1, 2, 3, 4] + previous.dropFirst(4)
      var reader = try open()
      try reader.readWhole()
      while true {
        let mustBeChanged = isWritten.isSet
        guard let bytes = try? reader.read(count: UInt32(beginBytes)) else {
          reader = try open()
          continue
        }
        if bytes == changed { break }
        guard bytes == previous, !mustBeChanged else {
          throw LabError("\(bytes == previous ? "old" : "wrong") bytes at \(node.name)")
        }
        isRead.set()
      }
      try open().readWhole()
    }
  }
}
