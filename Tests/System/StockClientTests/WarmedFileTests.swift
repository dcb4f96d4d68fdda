import Lab
import Testing

extension StockClients {
  @Suite("Warmed files", .timeLimit(.minutes(4)))
  struct WarmedFileTests {
    private static let fileBytes = 32 << 20

    @Test(
      "private files that `warm` has spread come from peers whose own users have never read them",
      SharedCluster(
        fileCount: 10, byteCount: 1000,
        files: ["a", "b"].map { MadeFile(path: "model/\($0)", byteCount: fileBytes) },
        nodeCount: 3, mountsPeers: true))
    func privateFiles() async throws {
      let cluster = try SharedCluster.get()
      try await cluster.onHost("chown \(UserShell.id) a b && chmod 600 a b", in: "model")
      let settled = ContinuousClock.now + Cluster.settlingTime
      for peer in cluster.peers {
        try await peer.start()
      }
      let owner = try await cluster.user(0)
      try await Task.sleep(until: settled)
      let mds = cluster.mds.node
      try await cluster.onHost("\(Daemon.program("p2pnfs")) warm /export/model --copies 1")
      let before = try await mds.counters().sentBytes
      let sums = try await owner.check("cd \(mountPoint)/model && md5sum a b")
      let sent = Int(try await mds.counters().sentBytes - before)
      #expect(try await cluster.expected("md5sum a b", in: "model") == sums)
      let copies = Double(sent) / Double(2 * Self.fileBytes)
      print("copies from the MDS after warm: \(copies)")
      #expect(copies <= 0.02, "[cost]")
    }
  }
}
