import Lab
import TestHistory
import Testing

extension StockClients {
  @Suite("Scattered rows of one file", .serialized, .timeLimit(.minutes(10)))
  struct ScatteredReaderTests {
    private static let rowCount = 300
    private static let rowBytes = 17 << 10

    /// Reads different rows in each turn, as llama.cpp does with a table that it loads lazily.
    private static func reader(turn: Int) -> String {
      """
      /usr/bin/python3 -S - <<'END'
      import hashlib, mmap, os, random
      table = mmap.mmap(os.open('table', os.O_RDONLY), 0, prot=mmap.PROT_READ)
      table.madvise(mmap.MADV_RANDOM)
      rows = list(range(len(table) // \(rowBytes)))
      random.Random(1).shuffle(rows)
      digest = hashlib.md5()
      for row in rows[\(turn * rowCount):][:\(rowCount)]:
        start = row * \(rowBytes)
        table.madvise(mmap.MADV_WILLNEED, start - start % 4096, start % 4096 + \(rowBytes))
        digest.update(table[start:start + \(rowBytes)])
      print(digest.hexdigest())
      END
      """
    }

    /// The last node but one takes all turns for which there is no node. The first may read
    /// directly and leave no pages, so the tenth reader that uses a peer has the eleventh turn.
    @Test(
      "no node costs the MDS much more than without peers, and the tenth costs far less",
      arguments: TestLength.isLong ? [true, false] : [true])
    func tenNodes(mountsPeers: Bool) async throws {
      try await Network.temporary { network in
        let cluster = try await Cluster(on: network, nodeCount: TestLength.isLong ? 10 : 5)
        let mds = cluster.mds
        try await mds.node.run([
          "sh", "-c", "head -c 272M /dev/urandom > $0/table", cluster.exportPath,
        ])
        let settled = ContinuousClock.now + Cluster.settlingTime

        func counts() async throws -> (requests: Int, bytes: Int) {
          let daemon = try mds.daemon
          let requests = try await daemon.series().reduce(0) { sum, sample in
            let (name, count) = (sample.key, Int(sample.value))
            // The calls that every peer sends periodically depend only on how long a turn takes.
            if name.hasPrefix("p2pnfs_nfs_operations_total"), name.contains("PROXY_SYNC") {
              return sum - count
            }
            let isCall =
              name.hasPrefix("p2pnfs_member_calls_received_total") && !name.contains("COMPOUND")
              && !name.contains("REPORT") && !name.contains("KEEP") && !name.contains("TRUST")
            return isCall || name.hasPrefix("p2pnfs_compounds_total") ? sum + count : sum
          }
          return (requests, try await daemon.status().blockBytes)
        }
        func cost(ofTurn turn: Int, on guest: Guest) async throws -> (requests: Int, bytes: Int) {
          let script = Self.reader(turn: turn)
          let expected = try await mds.node.run([
            "sh", "-c", "cd $0; " + script, cluster.exportPath,
          ])
          let before = try await counts()
          try await cluster.mount(on: guest)
          #expect(try await guest.check("cd \(mountPoint); " + script) == expected)
          try await guest.unmount()
          let after = try await counts()
          return (after.requests - before.requests, after.bytes - before.bytes)
        }
        func boot(_ index: Int) async throws -> Guest {
          try await cluster.boot(
            "client\(index)", on: cluster.nodes[index], userland: .whole, sharesNodeAddress: true)
        }

        var guest = try await boot(0)
        try await mds.start { $0.grantsLayouts = false }
        let plain = Double(try await cost(ofTurn: 11, on: guest).requests)
        try await mds.stop()
        try await mds.start {
          $0.grantsLayouts = true
          $0.exports[0].servesMetadata = mountsPeers
        }
        try await cluster.startPeers()
        try await Task.sleep(until: settled)
        let last = cluster.nodes.count - 1
        for turn in 0...10 {
          let index = turn == 10 ? last : min(turn, last - 1)
          if guest.node.name != cluster.nodes[index].name {
            await guest.powerOff()
            guest = try await boot(index)
          }
          let (requests, bytes) = try await cost(ofTurn: turn, on: guest)
          print("cost of turn \(turn): \(requests) requests of \(plain), \(bytes >> 10) KiB")
          // With layouts, the first reader asks for one before each of its direct READs.
          let limit = turn == 10 ? 0.3 : turn == 0 && !mountsPeers ? 1.2 : 1.1
          // A peer's reports of reads, for the access times, take a few further requests.
          #expect(Double(requests) <= limit * plain + 8, "[cost] turn \(turn)")
          if turn < 2 { #expect(bytes < 4 * Self.rowCount * Self.rowBytes) }
        }
      }
    }
  }
}
