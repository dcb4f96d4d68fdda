import Foundation
import Glibc
import Lab
import LabTraits
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  /// Faults of the export's disk and of the disk that holds the MDS's client recovery records.
  @Suite("MDS disk faults", .timeLimit(.minutes(2)))
  struct MetadataDiskTests {
    private static func client(_ cluster: Cluster, _ owner: String) throws -> RawClient {
      try RawClient(to: cluster.mdsNode.address, owner: owner)
    }

    /// Writes a few bytes and returns the status.
    private static func write(_ client: RawClient, _ name: String) throws -> Nfsstat4 {
      try nfsStatus {
        let opened = try client.open(name, access: OPEN4.SHARE_ACCESS_WRITE)
        defer { try? client.close(opened) }
        try client.write(opened, [1, 2, 3, 4])
      }
    }

    private static func warns(_ mds: Daemon) async throws -> Bool {
      try await mds.text("/healthz").contains("cannot be recorded")
    }

    @Test("with full disks, reads and new clients still work, and a restart loses nothing")
    func full() async throws {
      let cluster = try await Cluster.create()
      let export = cluster.exportPath
      let state = cluster.statePath
      let disks = try await MountNamespace(cluster)
      for (path, size) in [(export, "8m"), (state, "1m")] {
        try await disks.shell(
          "mkdir -p \(path); mount -t tmpfs -o size=\(size),mode=755 tmpfs \(path)")
      }
      try FileManager.default.copyItem(
        at: URL(fileURLWithPath: export + "/large"), to: disks.url(export + "/large"))
      try Data().write(to: disks.url(export + "/empty"))
      chmod(disks.url(export + "/empty").path, 0o666)
      cluster.mds.prefix = disks.prefix
      var mds = try await cluster.mds.start { $0.export.isWritable = true }
      let peer = try await cluster.peer.start()

      try disks.fill(export)
      try await cluster.stranger.inside {
        #expect(try Self.write(try Self.client(cluster, "one"), "empty") == .NFS4ERR_NOSPC)
        try PeerReader(cluster, owner: "two").readWhole()
      }
      try disks.free(export)
      try disks.fill(state)
      try await cluster.stranger.inside {
        #expect(try Self.write(try Self.client(cluster, "three"), "empty") == .NFS4_OK)
        try PeerReader(cluster, owner: "four").readWhole()
      }
      #expect(try await !Self.warns(mds))

      #expect(try await mds.terminate() == .code(0))
      // SQLite then needs free space to create this file again.
      try? FileManager.default.removeItem(at: disks.url(state + "/recovery.sqlite-shm"))
      try disks.fill(state)
      mds = try await cluster.mds.start()
      // The readers and the peer are recorded. The writers hold no state any more, so their records
      // may be gone.
      #expect(try await mds.status().counters["clients_recorded"] ?? 0 >= 3)
      try await cluster.stranger.inside {
        for owner in ["one", "two", "three", "four"] { _ = try Self.client(cluster, owner) }
      }
      try await eventually("all clients have reconnected") {
        try await mds.status().counters["grace_seconds_left"] == 0
      }
      let status = try await cluster.stranger.inside {
        try Self.write(try Self.client(cluster, "new"), "empty")
      }
      #expect(status == .NFS4_OK)
      #expect(try await !Self.warns(mds))
      #expect(mds.isRunning && peer.isRunning)
    }

    @Test(
      "while recovery records cannot be saved, all clients read but only known ones write",
      .needs("gcc"))
    func failing() async throws {
      let cluster = try await Cluster.create()
      chmod(cluster.exportPath + "/small", 0o666)
      let machine = try await FaultyMachine(cluster)
      cluster.mds.prefix = machine.prefix
      let mds = try await cluster.mds.start { $0.export.isWritable = true }
      let peer = try await cluster.peer.start()
      try await cluster.stranger.inside {
        let known = try Self.client(cluster, "known")
        #expect(try Self.write(known, "small") == .NFS4_OK)
        _ = try PeerReader(cluster, owner: "reader").read()
        try machine.begin(.writes)
        try PeerReader(cluster, owner: "new reader").readWhole()
        #expect(try Self.write(known, "small") == .NFS4_OK)
        #expect(try Self.write(try Self.client(cluster, "new"), "small") == .NFS4ERR_DELAY)
      }
      #expect(try await Self.warns(mds))
      #expect(mds.logTail.contains("cannot write client recovery records"))
      try machine.end(.writes)
      try await cluster.stranger.inside {
        try Self.client(cluster, "new").overwrite("small", with: [5])
      }
      #expect(try await !Self.warns(mds))
      #expect(mds.isRunning && peer.isRunning)
    }
  }
}
