import Foundation
import Lab
import Testing

extension StockClients {
  @Suite(
    "A peer's host that goes silent", .timeLimit(.minutes(3)),
    SharedCluster(
      fileCount: 5, byteCount: 100_000, files: [MadeFile(path: "large", byteCount: 8 << 20)],
      nodeCount: 1))
  struct SilentPeerTests {
    @Test("with the watchdog, a READ goes to the MDS long before the kernel's timeout")
    func watchdog() async throws {
      let cluster = try SharedCluster.get()
      let peer = try await cluster.peer(0)
      let guest = try await cluster.client(0)
      let script =
        URL(filePath: #filePath).deletingLastPathComponent().path
        + "/../../../Configs/systemd/watch-data-servers.sh"
      _ = try guest.start("sh " + guest.put(copyOf: script, as: "watchdog"))
      let reader = try guest.start(
        """
        exec <\(mountPoint)/large; dd bs=1M count=2 iflag=direct of=/tmp/copy; touch /run/begun
        /run/wait-for /run/cut; dd bs=1M iflag=direct >>/tmp/copy; md5sum </tmp/copy
        """)
      try await guest.check("/run/wait-for /run/begun")
      try #require(try await peer.readBytes() > 0)
      try await peer.node.setFirewall(input: ["ip saddr \(guest.address) drop"])
      try await guest.check("touch /run/cut")
      let expected = try await cluster.expected("md5sum <large", in: ".")
      #expect(try await reader.check(within: .seconds(100)) == expected)
    }
  }
}
