import AdminAPI
import ClusterRPC
import ClusterWire
import Foundation
import Lab
import LabTraits
import NFSv4
import ONCRPC
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Reports of what is not shared", .timeLimit(.minutes(3)))
  struct SharingTests {
    @Test("a client's own question is answered only for what its user may read")
    func clientQuestion() async throws {
      let cluster = try await Cluster.create()
      let root = cluster.exportPath
      let script = """
        chmod 755 .; mkdir -m 700 own; echo x >own/file; ln -s own/file link; echo x >secret
        chmod 600 secret; chown -R 1000 own secret
        """
      _ = try await cluster.mdsNode.run(["sh", "-c", "cd \(root); " + script])
      _ = try await cluster.mds.start { $0.exports = [Export(path: root)] }
      func ask(_ name: String, as uid: UInt32) async throws -> String {
        try await cluster.stranger.inside {
          let connection = try RawClient(to: cluster.mdsNode.address).connection
          let question = ChoiceDocument.Question(path: "/export/" + name, mountAddress: nil)
          var call = connection.blockCall(.EXPLAIN, REPORT1(encoding: question).xdr)
          call.cred = AuthsysParms(uid: uid, gid: uid).credential
          let reply: ChoiceDocument.Reply? = REPORT1.decode(try connection.call(call).results)
          switch try #require(reply) {
          case .explained(let document): return document.path
          case .refused(let reason): return reason
          }
        }
      }
      #expect(try await ask("link", as: 1000) == "/export/own/file")
      #expect(try await ask("own/missing", as: 1000) == "no such file")
      for name in ["link", "own", "own/file", "own/missing", "secret"] {
        for uid: UInt32 in [0, 1001] {
          #expect(try await ask(name, as: uid).contains("may not read it"), "\(name)")
        }
      }
    }

    @Test("status and why name the settings that a group-only tree lacks, until it has them")
    func groupOnly() async throws {
      let cluster = try await Cluster.create()
      let root = cluster.exportPath
      let client = cluster.peerNode.address
      let script = "head -c 1M /dev/zero >file; chgrp 500 . file; chmod 2770 .; chmod 640 file"
      _ = try await cluster.mdsNode.run(["sh", "-c", "cd \(root); " + script])
      let mds = try await cluster.mds.start { $0.exports = [Export(path: root, isWritable: true)] }
      try await cluster.peer.start()
      let top = try await cluster.stranger.inside {
        try RawClient(to: cluster.mdsNode.address).lookup("export")
      }
      @Sendable func work(at server: Node) async throws -> SharingDocument? {
        try await cluster.peerNode.inside {
          let client = try RawClient(to: server.address)
          client.credential = AuthsysParms(uid: 1000, gid: 1000, gids: [500]).credential
          for _ in 0..<40 { try client.read(client.lookup("file", in: top), count: 1 << 20) }
          _ = try nfsStatus {
            try client.perform(REMOVE.self, REMOVE4args(target: [0x78]), on: top)
          }
        }
        return try await mds.status().sharing?.first
      }
      @Sendable func why(_ groups: String) async throws -> String {
        try await cluster.mds.command(
          "why", "/export/file", "--client", client, "--user", "1000", "--groups", groups)
      }

      #expect(try await work(at: cluster.mdsNode)?.changes ?? 0 > 0)
      let status = try await cluster.mds.command("status")
      #expect(status.contains("DEGRADED") && status.contains("/export: private, 100% of bytes"))
      #expect(
        status.contains("no_metadata, 0%") && status.contains("{metadata: true, private: true}"))

      try await cluster.mds.apply { $0.exports[0].servesMetadata = true }
      try await eventually("the peer accepts mounts") { try await why("500").contains("referred") }
      let relayed = try await work(at: cluster.peerNode)?.reasons.first
      #expect(relayed?.name == "private" && relayed?.calls ?? 0 > 0.8)
      #expect(try await why("500").contains("may read it; peers relay"))
      let brief = try await cluster.mds.command("why", "/export")
      for text in [brief, try await why("500"), try await cluster.mds.command("status")] {
        #expect(text.contains(#/RECENTLY AT THE MDS.*\n +/export/file .* private /#))
      }

      try await cluster.mds.apply { $0.exports[0].servesPrivate = true }
      #expect(try await mds.problems("export_not_shared").isEmpty)
      try await eventually("the peer answers") { try await why("500").contains("answers for them") }
      try await eventually("the peer has reported that it serves the reads") {
        guard let export = try await work(at: cluster.peerNode) else { return false }
        return export.readBytes > 0 && export.reasons.allSatisfy { $0.bytes < 0.5 }
      }
      #expect(try await why("501").contains("may not read it"))
    }
  }
}
