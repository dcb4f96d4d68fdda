import Foundation
import Lab
import Testing

/// Set LAB_TREE_FILES to 20000 for a tree of the size of a Python environment.
private let fileCount =
  ProcessInfo.processInfo.environment["LAB_TREE_FILES"].flatMap(Int.init) ?? 1500

extension StockClients {
  /// Tests a kernel client that keeps its delegations and shares an address with its peer.
  @Suite(
    "Descriptor limit", .serialized, .timeLimit(.minutes(10)),
    SharedCluster(
      fileCount: fileCount, byteCount: 10_000_000, nodeCount: 1, sharesAddresses: true,
      prepare: { $0.mds.prefix = ["prlimit", "--nofile=1024:1024"] }))
  struct DescriptorLimitTests {
    @Test("tar reads a tree with more files than the MDS has descriptors")
    func archive() async throws {
      let cluster = try SharedCluster.get()
      let peer = try await cluster.peer(0)
      let guest = try await cluster.client(0)
      let command = "tar --sort=name --hard-dereference -cf - . 2>/dev/null | md5sum"
      #expect(
        try await cluster.seen(command, by: guest, within: .seconds(540))
          == cluster.expected(command))
      #expect(try await peer.readBytes() >= cluster.tree.largeFileBytes)
    }
  }
}
