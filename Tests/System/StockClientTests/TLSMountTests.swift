import Foundation
import Lab
import Testing

extension StockClients {
  /// Linux silently reads from the MDS if a data server's TLS fails, so every test counts the bytes
  /// at the peer. Clients are set up only with the output of `p2pnfs tls`.
  @Suite(
    "RPC-with-TLS", .serialized, .timeLimit(.minutes(4)),
    .enabled(if: Guest.supportsTLS, "needs Tools/test --kernel newest"),
    SharedCluster(
      fileCount: 20, byteCount: 100_000,
      files: [
        MadeFile(path: "data/one", byteCount: 3_000_000),
        MadeFile(path: "data/two", byteCount: 1_000_000),
      ], nodeCount: 1, sharesAddresses: true,
      prepare: { cluster in
        for mode in ["tls", "mtls"] {
          cluster.mds.configuration.exports += ["", "-env"].map { (suffix: String) in
            Export(
              path: cluster.exportPath + "/data", pseudo: "/" + mode + suffix,
              servesMetadata: !suffix.isEmpty, overrides: ["xprtsec: [\(mode)]"])
          }
        }
      }))
  struct TLSMountTests {
    /// Starts the peer and tlshd, once.
    private func prepare() async throws -> (StockCluster, Guest) {
      let cluster = try SharedCluster.get()
      let guest = cluster.guests[0]
      let directory = cluster.network.directory + "/tls"
      if FileManager.default.fileExists(atPath: directory) { return (cluster, guest) }
      try await cluster.peer(0)
      try await cluster.base.startTLSDaemon(on: guest)
      return (cluster, guest)
    }

    private func mount(_ export: String, _ mode: String, _ cluster: StockCluster) async throws {
      try await cluster.guests[0].mount(
        cluster.mds.node.address, path: "/\(export)", at: "/mnt/\(export)",
        options: "vers=4.2,xprtsec=\(mode)")
    }

    /// Reads both files of a directory below /mnt, and returns how many bytes the peer served.
    private func read(_ directory: String, _ cluster: StockCluster) async throws -> Int {
      let peer = try await cluster.peer(0)
      let before = try await peer.readBytes()
      let seen = try await cluster.guests[0].check("cd /mnt/\(directory) && md5sum *")
      let expected = try await cluster.expected("md5sum *", in: "data")
      #expect(seen == expected)
      return try await peer.readBytes() - before
    }

    private func mountFromPeer(_ mode: String, _ cluster: StockCluster) async throws {
      try await cluster.guests[0].mountFromPeer(
        cluster.mds.node.address, path: "/\(mode)-env", at: "/mnt/\(mode)-env",
        options: "vers=4.2,xprtsec=\(mode)")
    }

    @Test("a client with TLS reads through its peer", arguments: ["tls", "mtls"])
    func throughPeer(mode: String) async throws {
      let (cluster, guest) = try await prepare()
      try await mount(mode, mode, cluster)
      #expect(try await read(mode, cluster) == 4_000_000)
      try await guest.unmount("/mnt/\(mode)")
    }

    @Test("a client with TLS gets names and data from its peer", arguments: ["tls", "mtls"])
    func metadataOnPeer(mode: String) async throws {
      let (cluster, guest) = try await prepare()
      try await mountFromPeer(mode, cluster)
      #expect(try await read("\(mode)-env", cluster) == 4_000_000)
      try await guest.unmount("/mnt/\(mode)-env")
    }

    @Test("a mount fails if the export does not list its xprtsec")
    func refused() async throws {
      let (cluster, _) = try await prepare()
      for (export, mode) in [("tls", "none"), ("mtls", "tls"), ("mtls-env", "none")] {
        let error = await #expect(throws: LabError.self) { try await mount(export, mode, cluster) }
        // This is how busybox reports EPERM.
        #expect(String(describing: error).contains("are you root?"))
      }
      #expect(try cluster.mds.daemon.logTail.contains("export /tls does not accept xprtsec=none"))
    }

    @Test("a mount with TLS uses no connection of the same host's mount without TLS")
    func mixed() async throws {
      let (cluster, guest) = try await prepare()
      try await mount("export", "none", cluster)
      #expect(try await read("export/data", cluster) == 4_000_000)
      try await mount("tls", "tls", cluster)
      // Linux has one connection per data server, here without TLS, so the peer must refuse.
      #expect(try await read("tls", cluster) == 0)
      for export in ["tls", "export"] { try await guest.unmount("/mnt/\(export)") }
    }

    @Test("a mount with TLS survives a restart of its peer")
    func peerRestart() async throws {
      let (cluster, guest) = try await prepare()
      try await mountFromPeer("mtls", cluster)
      try await cluster.peers[0].stop()
      #expect(try await read("mtls-env", cluster) > 0)
      try await guest.unmount("/mnt/mtls-env")
    }
  }
}
