import Foundation
import Lab
import LabTraits
import Testing

/// The main features in one real cluster. StockClientTests covers each of them in depth.
@Suite("Smoke test with a stock client", .timeLimit(.minutes(3)), .needsGuests, .explainsFailures)
struct StockClientSmokeTests {
  private static let fileBytes = 1 << 20

  @Test("Linux reads through a layout, mounts its peer, writes, and outlives a killed peer")
  func features() async throws {
    try await Network.temporary { try await run(Cluster(on: $0, nodeCount: 1)) }
  }

  private func run(_ cluster: Cluster) async throws {
    let node = cluster.nodes[0]
    let root = cluster.exportPath
    for (seed, name) in ["layout", "mounted", "killed"].enumerated() {
      try Noise.write(Self.fileBytes, seed: UInt64(seed), to: root + "/" + name)
    }
    let settled = ContinuousClock.now + Cluster.settlingTime
    async let booted = cluster.boot("client", on: node, sharesNodeAddress: true)
    let mds = try await cluster.mds.start {
      $0.exports = [
        Export(path: root, isWritable: true, squash: .none),
        Export(path: root, pseudo: "/env", servesMetadata: true),
      ]
    }
    try await cluster.startPeers()
    let guest = try await booted
    let peer = try cluster.peers[0].daemon
    try await Task.sleep(until: settled)
    func digest(_ name: String) async throws -> String {
      try await node.run(["sh", "-c", "md5sum < \"$0\"", root + "/" + name])
    }

    // The client would fall back to the MDS silently, so the servers' counters must be checked.
    try await cluster.mount(on: guest)
    #expect(try await guest.check("md5sum < /mnt/nfs/layout") == digest("layout"))
    #expect(try await peer.readBytes() == Self.fileBytes)

    try await guest.mountFromPeer(mds.node.address, path: "/env", at: "/mnt/env")
    #expect(try await guest.check("ls /mnt/env") == "killed\nlayout\nmounted\n")
    #expect(try await guest.check("md5sum < /mnt/env/mounted") == digest("mounted"))
    #expect(try await peer.readBytes() == 2 * Self.fileBytes)
    #expect(try await mds.readBytes() == 0)
    try await guest.unmount("/mnt/env")

    try await guest.check("cat /mnt/nfs/layout > /mnt/nfs/written")
    #expect(try await digest("written") == digest("layout"))

    // The file stays open, with its layout, while the peer dies.
    let reader = try guest.start(
      """
      exec 3< /mnt/nfs/killed; head -c 1 /mnt/nfs/killed > /tmp/first; touch /tmp/opened
      /run/wait-for /tmp/killed
      echo 1 > /proc/sys/vm/drop_caches; md5sum <&3
      """)
    try await guest.check("/run/wait-for /tmp/opened")
    #expect(try await peer.readBytes() > 2 * Self.fileBytes)
    await peer.kill()
    try await guest.check("touch /tmp/killed")
    #expect(try await reader.output().output == digest("killed"))
    #expect(try await mds.readBytes() > 0)
  }
}
