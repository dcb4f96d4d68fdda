import Lab
import Testing

extension StockClients {
  /// `p2pnfs doctor` on a client that has neither a configuration nor the key.
  @Suite(
    "Doctor", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(fileCount: 20, byteCount: 1_000_000))
  struct DoctorTests {
    @Test("doctor reports a mount's pNFS state, an unreachable peer and a missing module")
    func client() async throws {
      let cluster = try SharedCluster.get()
      try await cluster.peer(0)
      let guest = try await cluster.client(0)
      _ = try await cluster.seen(Look.checksums, by: guest)
      let program = try guest.install("p2pnfs")
      func doctor() async throws -> String { try await guest.run("\(program) doctor").output }

      let healthy = try await doctor()
      #expect(healthy.contains("uses pNFS (LAYOUT_NFSV4_1_FILES)"), "\(healthy)")
      #expect(healthy.contains("1 data server(s) reply") && healthy.contains("about 12 minutes"))

      let node = cluster.nodes[0]
      try await node.setFirewall(
        input: ["ip saddr \(guest.address) tcp flags syn reject with tcp reset"])
      let blocked = try await doctor()
      try await node.setFirewall()
      #expect(blocked.contains("BAD    the data server \(node.address):2049"), "\(blocked)")

      let other = cluster.guests[1]
      try await other.check("/bin/busybox rmmod nfs_layout_nfsv41_files")
      try await other.mount(cluster.mds.node.address, path: "/export")
      let copy = try other.install("p2pnfs")
      let plain = try await other.run("\(copy) doctor").output
      try await other.unmount()
      #expect(plain.contains("does not use pNFS, so all reads go"), "\(plain)")
    }
  }
}
