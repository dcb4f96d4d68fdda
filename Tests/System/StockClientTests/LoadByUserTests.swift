import AdminAPI
import Lab
import Telemetry
import Testing

extension StockClients {
  @Suite(
    "Who causes the load", .serialized, .timeLimit(.minutes(3)),
    .enabled(if: Prerequisites.hasOtherUsers, "only root can act as other users"))
  struct LoadByUserTests {
    private static let files = [
      MadeFile(path: "models/weights", byteCount: 8 << 20),
      MadeFile(path: "notes/small", byteCount: 3000),
    ]

    @Test(
      "top charges fetches, relayed writes and a direct mount to users and directories",
      SharedCluster(
        fileCount: 20, byteCount: 100_000, isWritable: true, files: files, nodeCount: 1,
        mountsPeers: true))
    func twoUsers() async throws {
      let cluster = try SharedCluster.get()
      let guest = try await cluster.client(0)
      let peer = try await cluster.peer(0)
      let mds = try cluster.mds.daemon
      let (reader, writer) = (Guest.User(uid: 1001, gid: 1001), Guest.User(uid: 1002, gid: 1002))
      try await cluster.onHost("mkdir -m 777 logs direct")
      try await guest.mount(cluster.mds.node.address, path: "/.direct/export", at: "/mnt/direct")
      #expect(try await mds.metric(#"table="load_paths""#) == 0)

      repeat {
        _ = try await mds.get("/v1/load?by=directory")
        try await guest.check(
          "dd if=\(mountPoint)/notes/small iflag=direct of=/dev/null; sleep 0.2")
      } while try await peer.metric(#"table="fetch_users""#) == 0
      try await guest.check("cat \(mountPoint)/models/weights > /dev/null", as: reader)
      try await guest.check(
        """
        for n in $(seq 20); do head -c 1000 /dev/zero > \(mountPoint)/logs/$n; done
        head -c 1M /dev/zero > /mnt/direct/direct/file; ls /mnt/direct/tree
        """, as: writer)

      func top(by grouping: String) async throws -> [LoadDocument.Row] {
        let text = try await cluster.mds.command(
          "top", "--by", grouping, "--once", "--json", "--interval", "0.5")
        return try JSONText.decoded(LoadDocument.self, from: Array(text.utf8)).rows
      }
      let users = try await top(by: "user")
      let first = try #require(users.first { $0.user == "1001" })
      #expect(first.directory == "/export/models" && first.reasons.first?.name == "not_cached")
      #expect(Double(first.bytes) > 0.99 * Double(try await mds.status().compressedBlockBytes))
      let second = try #require(users.first { $0.user == "1002" }).reasons
      #expect(second.first { $0.name == "write" }?.bytes == 20_000 + 1 << 20)
      #expect(second.contains { $0.name == "direct_mount" })
      let logs = try #require(
        try await top(by: "directory").first { $0.directory == "/export/logs" })
      #expect(logs.requests >= 40 && logs.reasons.first { $0.name == "write" }?.bytes == 20_000)
      let table = try await cluster.mds.command("top", "--by", "user", "--interval", "0.5")
      #expect(table.contains("/export/models") && table.contains("no peer had the data"))
    }
  }
}
