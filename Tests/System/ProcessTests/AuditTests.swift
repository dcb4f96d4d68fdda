import Foundation
import Lab
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Audit log", .timeLimit(.minutes(2)))
  struct AuditTests {
    /// Waits until a new client on `node` has been refused the file `secret`, `times` times.
    private static func refuse(
      _ node: Node, at server: Node, fromReservedPort: Bool = true, times: Int = 1
    ) async throws {
      try await node.inside {
        let client = try RawClient(
          to: server.address, owner: "\(node.address) \(fromReservedPort)",
          fromReservedPort: fromReservedPort)
        var refusals = 0
        try blockUntil("the OPEN is refused") {
          while refusals < times {
            let status = try? nfsStatus { try client.open("data/secret") }
            guard status == .NFS4ERR_ACCESS || status == .NFS4ERR_NOENT else { return false }
            refusals += 1
          }
          return true
        }
      }
    }

    @Test(
      "mounts and refusals are recorded, also through a peer, at any log level and in a flood"
    )
    func records() async throws {
      let cluster = try await Cluster.create()
      let local = cluster.peerNode
      let stranger = cluster.stranger
      try cluster.writeKeys([1], to: cluster.exportPath + "/secret", mode: 0)
      let mds = try await cluster.mds.start {
        $0.merge("log_level: error")
        $0.export = Export(path: cluster.exportPath, pseudo: "/data", servesMetadata: true)
        $0.export.clients = [local.address + "/32"]
      }
      try await Self.refuse(stranger, at: cluster.mdsNode, times: 100)
      let caller = "caller=\(local.address) "
      func use(_ daemon: Daemon, clientCount: Int) async throws {
        try await Self.refuse(local, at: daemon.node, times: 2)
        try await Self.refuse(local, at: daemon.node, fromReservedPort: false)
        #expect(mds.logCount("audit=mount ", caller, "data") == clientCount, "\(mds.logTail)")
        #expect(mds.logCount("audit=open_refused ", caller, "/secret uid=") == 2 * clientCount)
      }
      // Once the peer runs, the MDS refers the node's clients to it.
      try await use(mds, clientCount: 1)
      let peer = try await cluster.peer.start()
      try await use(peer, clientCount: 2)
      try await Self.refuse(stranger, at: local)
      #expect(peer.logCount("audit=host_refused ", "caller=\(stranger.address) ") == 1)
      #expect(mds.logCount("audit=open_refused ", "object=/data/secret ") >= 2)
      #expect(mds.logCount("audit=port_refused ", caller, "object=export /data") >= 2)
      #expect(try await mds.terminate() == .code(0))
      let flood = "caller=\(stranger.address) "
      let logged = mds.logCount("audit=host_refused ", flood, "object=export /data")
      #expect(logged >= 20 && logged < 100)
      #expect(mds.logCount("audit=host_refused ", flood, "suppressed=") >= 1)
      #expect(mds.logCount("audit=mount ", flood) == 0)
    }
  }
}
