import Lab
import Testing

extension StockClients {
  /// Counts the messages between a peer and the MDS while a stock client reads small files.
  @Suite(
    "Signed grants", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(
      fileCount: 150, byteCount: 3_000_000, isWritable: true, squash: .none,
      files: [
        MadeFile(path: "other/first", byteCount: 2_000_000, mode: 0o644),
        MadeFile(path: "other/private", byteCount: 2_000_000, mode: 0o640),
        MadeFile(path: "other/public", byteCount: 2_000_000, mode: 0o644),
      ], nodeCount: 1, prepare: { $0.mds.configuration.exports[0].servesPrivate = true }))
  struct SignedGrantTests {
    @Test("only private files take a PROXY_OPEN, and revocations share callbacks")
    func smallFiles() async throws {
      let cluster = try SharedCluster.get()
      let peer = try await cluster.peer(0)
      let guest = try await cluster.client(0)
      func count(_ name: String) async throws -> Int {
        try #require(try await peer.status().counters[name])
      }
      func read(_ command: String, in folder: String) async throws {
        let expected = try await cluster.expected(command, in: folder)
        #expect(try await cluster.seen(command, by: guest, in: folder) == expected)
      }

      // The first grant shows the MDS that the client reaches the peer.
      try await read("md5sum first", in: "other")
      let first = try await count("proxy_opens")
      #expect(first > 0)
      try await read("md5sum private", in: "other")
      let opens = try await count("proxy_opens")
      #expect(opens > first)
      #expect(try await count("signed_grants") == 0)

      try await read("md5sum public", in: "other")
      #expect(try await count("signed_grants") > 0)
      #expect(try await count("proxy_opens") == opens)

      // The second pass reads through the peer even the files that the MDS served at first.
      for _ in 0..<2 {
        try await read(Look.checksums, in: "tree")
        try await guest.dropCaches()
      }
      let signed = try await count("signed_grants")
      #expect(signed >= 100)
      #expect(try await count("proxy_opens") - opens <= signed / 10, "[cost]")

      // Linux reads for a mount of the other minor version in the session that it already has.
      try await cluster.base.mount(on: guest, at: "/mnt/older", options: "vers=4.1")
      let served = try await peer.served {
        try await guest.check("cd /mnt/older/other; md5sum private public")
      }
      #expect(served >= 4_000_000)
      try await guest.unmount("/mnt/older")

      // A change of the mode makes a new version, for which the permissions are checked again.
      try await guest.check("chmod 600 \(mountPoint)/other/public")
      let refused = try await guest.run(
        "cat \(mountPoint)/other/public", as: Guest.User(uid: 1235, gid: 1235))
      #expect(refused.error.contains("Permission denied"))

      try await guest.unmount(mountPoint)
      try await eventually("the peer's grants are revoked") {
        try await cluster.mds.status().counters["grants"] ?? 0 == 0
      }
      let callbacks = try await count("revocation_callbacks")
      #expect(callbacks > 0 && callbacks < signed, "\(callbacks) for \(signed) grants")
    }
  }
}
