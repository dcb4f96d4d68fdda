import Foundation
import Lab
import Testing

extension ProcessTests {
  @Suite("Large blocks", .timeLimit(.minutes(3)))
  struct LargeBlockTests {
    @Test("peers share a file of 1 GiB in blocks of 1 MiB")
    func shared() async throws {
      let cluster = try await Cluster.create()
      let path = cluster.exportPath + "/model"
      let tail = Array(Cluster.large.prefix(1 << 20))
      // The last MiB straddles a whole block and a short one.
      let offset: UInt64 = (1023 << 20) + 4096
      try cluster.write("", to: path)
      let file = try FileHandle(forWritingTo: URL(filePath: path))
      try file.seek(toOffset: offset)
      try file.write(contentsOf: tail)
      try file.close()
      let mds = try await cluster.mds.start()
      func readsTail(at peer: Daemon) async throws -> Bool {
        try await peer.node.inside {
          try PeerReader(cluster, file: "model", at: peer.node)
            .read(offset: offset, count: 1 << 20) == tail
        }
      }
      #expect(try await readsTail(at: cluster.peer.start()))
      let second = try await cluster.strangerPeer.start()
      try await eventually("the second peer knows what the first holds") {
        try await second.entries("availability_versions") >= 1
      }
      #expect(try await readsTail(at: second))
      #expect(try await mds.metric("blocks_served_total") == 2)
    }
  }
}
