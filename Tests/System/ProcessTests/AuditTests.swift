import Foundation
import Glibc
import Lab
import NFSv4
import RawNFS
import Testing

extension Daemon {
  /// Returns the number of audit records of an event that contain all of `texts`.
  func auditCount(_ event: String, _ texts: String...) throws -> Int {
    let wanted = texts + ["audit=\(event) "]
    return try String(contentsOfFile: logPath, encoding: .utf8).components(separatedBy: "\n")
      .count { line in wanted.allSatisfy { line.contains($0) } }
  }
}

extension ServiceTests {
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
        for _ in 0..<300 where refusals < times {
          let status = try? nfsStatus { try client.open("data/secret") }
          if status == .NFS4ERR_ACCESS || status == .NFS4ERR_NOENT {
            refusals += 1
          } else {
            usleep(100_000)
          }
        }
        guard refusals == times else { throw ProcessTestError("the OPEN was not refused") }
      }
    }

    @Test("both roles record mounts and refusals, whatever the log level and despite a flood")
    func records() async throws {
      let cluster = try await Cluster.create()
      let (own, stranger) = (cluster.peerNode, cluster.stranger)
      try cluster.writeKey([1], to: cluster.exportPath + "/secret", mode: 0)
      let mds = try await cluster.startMDS(
        cluster.mds(more: "log_level: error")
          .replacing("pseudo: /\n", with: "pseudo: /data\n    serve: {metadata: true}\n")
          .replacing("0.0.0.0/0, '::/0'", with: own.address + "/32"))
      try await Self.refuse(stranger, at: cluster.mdsNode, times: 100)
      let caller = "caller=\(own.address) "
      func use(_ daemon: Daemon) async throws {
        try await Self.refuse(own, at: daemon.node, times: 2)
        try await Self.refuse(own, at: daemon.node, fromReservedPort: false)
        #expect(try daemon.auditCount("mount", caller, "data") == 1, "\(daemon.logTail)")
        #expect(try daemon.auditCount("open_refused", caller, "/secret uid=") == 2)
      }
      // Once the peer runs, the MDS refers the node's clients to it.
      try await use(mds)
      let peer = try await cluster.startPeer()
      try await use(peer)
      try await Self.refuse(stranger, at: own)
      #expect(try peer.auditCount("host_refused", "caller=\(stranger.address) ") == 1)
      #expect(try mds.auditCount("open_refused", "object=/data/secret ") >= 2)
      #expect(try mds.auditCount("port_refused", caller, "object=export /data") >= 2)
      #expect(try await mds.terminate() == .code(0))
      let flood = "caller=\(stranger.address) "
      let logged = try mds.auditCount("host_refused", flood, "object=export /data")
      #expect(logged >= 20 && logged < 100)
      #expect(try mds.auditCount("host_refused", flood, "suppressed=") >= 1)
      #expect(try mds.auditCount("mount", flood) == 0)
      await cluster.close()
    }
  }
}
