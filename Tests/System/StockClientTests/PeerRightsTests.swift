import Foundation
import Lab
import LabTraits
import Testing

extension StockClients {
  /// A client and its node's peer have different addresses, and different entries.
  @Suite("A peer with fewer rights", .timeLimit(.minutes(3)), .needsOtherUsers)
  struct PeerRightsTests {
    @Test("no export is mounted through a peer that limits it, and a later limit is reported")
    func limitedPeer() async throws {
      try await Network.temporary { network in
        let cluster = try await Cluster(on: network, nodeCount: 1)
        let (node, mds) = (cluster.nodes[0], cluster.mds.node.address)
        func export(_ name: String, peer: String) -> Export {
          let entries = "{host: \(node.address), \(peer)}, {host: '*', access: rw, squash: none}"
          return Export(
            path: cluster.exportPath + name, pseudo: name, servesMetadata: true,
            overrides: ["clients: [\(entries)]"])
        }
        try await node.run(["sh", "-c", "cd \(cluster.exportPath); mkdir same squashed readonly"])
        cluster.mds.configuration.exports = [
          export("/same", peer: "access: rw, squash: none"),
          export("/squashed", peer: "access: rw, squash: all"),
          export("/readonly", peer: "access: ro, squash: none"),
        ]
        try await cluster.mds.start()
        try await cluster.peers[0].start()
        let guest = try await cluster.bootGuests()[0]
        func ownerOfNewFile(in name: String) async throws -> String {
          try await guest.check("printf $(stat -c %u $(mktemp /mnt\(name)/XXXXXX))")
        }
        try await guest.mountFromPeer(mds, path: "/same", at: "/mnt/same")
        for name in ["/squashed", "/readonly"] {
          try await guest.mount(mds, path: name, at: "/mnt" + name, options: "vers=4.2")
          #expect(try await ownerOfNewFile(in: name) == "0")
        }

        try await cluster.mds.apply { $0.exports[0] = export("/same", peer: "squash: none") }
        await #expect(throws: LabError.self) { try await guest.check("touch /mnt/same/refused") }
        let problems = try await cluster.mds.status().problems.map(\.kind)
        #expect(problems.contains("mount_limited"))
        try await guest.unmount("/mnt/same")
        try await guest.mount(mds, path: "/same", at: "/mnt/same", options: "vers=4.2")
        #expect(try await ownerOfNewFile(in: "/same") == "0")
      }
    }
  }
}
