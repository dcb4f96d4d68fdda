import Foundation
import Lab
import Testing

extension StockClients {
  /// Clients that cannot use the peers, or that disturb each other. One scenario covers them all,
  /// because the MDS takes 15 seconds to give up on a client.
  @Suite(
    "Client problems", .timeLimit(.minutes(5)),
    SharedCluster(
      fileCount: 10, byteCount: 1 << 20,
      prepare: { $0.mds.configuration.localities["10.77.0.0/16"] = nil }))
  struct ClientProblemTests {
    private func subjects(_ kind: String, _ cluster: StockCluster) async throws -> [String] {
      try await cluster.mds.status().problems.filter { $0.kind == kind }.map(\.subject)
    }

    private func wait(for kind: String, toList expected: [String], _ cluster: StockCluster)
      async throws
    {
      try await eventually("\(kind) lists \(expected)", within: .seconds(90)) {
        if try await subjects(kind, cluster) == expected { return true }
        try await Task.sleep(for: .milliseconds(200))
        return false
      }
    }

    /// Boots a client that no entry of `localities` covers, and mounts the export.
    private func stranger(
      _ name: String, hostName: String, hasLayoutModule: Bool = true, _ cluster: StockCluster
    ) async throws -> Guest {
      let guest = try await Guest.boot(name, on: cluster.nodes[1], memoryMiB: 96)
      try await guest.check("hostname \(hostName)")
      if !hasLayoutModule { try await guest.check("rmmod nfs_layout_nfsv41_files") }
      try await guest.mount(cluster.mds.node.address, path: "/export")
      return guest
    }

    @Test("the MDS reports the clients that have a problem and no others, and they keep reading")
    func scenario() async throws {
      let cluster = try SharedCluster.get()
      let content = Data((0..<(1 << 20)).map { UInt8(truncatingIfNeeded: $0 / 251) })
      for name in ["a", "b", "c"] {
        try content.write(to: URL(fileURLWithPath: cluster.exportPath + "/" + name))
      }
      let checksum = try await cluster.expected("md5sum < a", in: ".")
      func read(_ name: String) -> String { "md5sum < \(mountPoint)/\(name)" }
      // The only peer is remote for `blocked`, and local for `idle`.
      let peer = try await cluster.peer(0)
      let (idle, blocked) = (try await cluster.client(0), try await cluster.client(1))
      try await cluster.nodes[0].setFirewall(input: ["ip saddr \(blocked.address) drop"])
      try await eventually("the files are old enough for peers") {
        try await !cluster.mds.command("why", "/export/c", "--client", blocked.address).contains(
          "from mds")
      }
      try await idle.check("for name in a b c; do : < \(mountPoint)/$name; done")
      let stalled = try blocked.start(read("a"))

      // A client without the module. It then loses power and comes back at a new address.
      let first = try await stranger("first", hostName: "twin", hasLayoutModule: false, cluster)
      #expect(try await subjects("client_without_layouts", cluster).isEmpty)
      #expect(try await first.check(read("a")) == checksum)
      #expect(try await subjects("client_without_layouts", cluster) == [first.address])
      #expect(try await cluster.mds.command("clients").contains("asks for no layouts"))
      await first.powerOff()
      let rebooted = try await stranger("rebooted", hostName: "twin", cluster)
      #expect(try await rebooted.check(read("a")) == checksum)
      #expect(try await subjects("client_outside_localities", cluster) == [rebooted.address])
      #expect(try await peer.readBytes() == 0)

      try await wait(for: "client_cannot_reach_peer", toList: [blocked.address], cluster)
      #expect(try await blocked.check(read("b")) == checksum)
      #expect(
        try await cluster.mds.command("why", "/export/b", "--client", blocked.address).contains(
          "did not arrive"))
      try await cluster.nodes[0].setFirewall()

      #expect(try await subjects("duplicate_client_name", cluster).isEmpty)
      let twin = try await stranger("twin", hostName: "twin", cluster)
      try await wait(for: "duplicate_client_name", toList: ["Linux NFSv4.2 twin"], cluster)
      #expect(try await cluster.mds.command("clients").contains("duplicate name"))
      await twin.powerOff()

      // The stalled read retransmits its SYN, and its late arrival ends the restriction.
      #expect(try await stalled.output(within: .seconds(120)).output == checksum)
      try await wait(for: "client_cannot_reach_peer", toList: [], cluster)
      let before = try await peer.readBytes()
      #expect(try await blocked.check(read("c")) == checksum)
      #expect(try await peer.readBytes() == before + content.count)
      #expect(try await subjects("client_without_layouts", cluster) == [first.address])
    }
  }
}
