import Glibc
import Lab
import LabTraits
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Client entries", .timeLimit(.minutes(2)), .needsOtherUsers)
  struct ClientEntryTests {
    /// Root's sessions at the MDS and the peer. The test uses them from one thread at a time.
    private struct Sessions: @unchecked Sendable {
      let reader: PeerReader
      let file: NfsFh4
      let directory: NfsFh4

      /// Reads at the MDS and at the peer, and lists the directory.
      func use(_ mds: RawClient, _ peer: RawClient) throws -> [Nfsstat4] {
        let listing = READDIR4args(
          cookie: 0, cookieverf: 0, dircount: 0, maxcount: 4096, attrRequest: Bitmap4())
        return try [
          nfsStatus { try mds.read(file, reader.stateid) },
          nfsStatus { try peer.read(reader.handle, reader.stateid) },
          nfsStatus { try mds.perform(READDIR.self, listing, on: directory) },
        ]
      }
    }

    @Test("a squashed host gets nothing from the open, the grant or the listing of another entry")
    func sharedSession() async throws {
      let cluster = try await Cluster.create()
      #expect(chmod(cluster.exportPath + "/large", 0o600) == 0)
      #expect(mkdir(cluster.exportPath + "/closed", 0o700) == 0)
      try await cluster.mds.start {
        $0.export.servesPrivate = true
        $0.export.squash = .root
        $0.export.overrides = ["clients: ['*', {host: \(cluster.peerNode.address), squash: none}]"]
      }
      try await cluster.peer.start()
      let sessions = try await cluster.peerNode.inside {
        let reader = try PeerReader(cluster)
        let mds = reader.atMDS
        let sessions = try Sessions(
          reader: reader, file: mds.lookup("large"), directory: mds.lookup("closed"))
        #expect(try sessions.use(mds, reader.atPeer) == [.NFS4_OK, .NFS4_OK, .NFS4_OK])
        return sessions
      }
      let statuses = try await cluster.mdsNode.inside {
        try sessions.use(
          RawClient(RawConnection(to: cluster.mdsNode.address), sharing: sessions.reader.atMDS),
          RawClient(RawConnection(to: cluster.peerNode.address), sharing: sessions.reader.atPeer))
      }
      #expect(statuses == [.NFS4ERR_ACCESS, .NFS4ERR_ACCESS, .NFS4ERR_ACCESS])
    }
  }
}
