import Foundation
import Glibc
import Lab
import LabTraits
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  /// Exports whose file system is replaced, read through a real peer.
  @Suite("Replaced images", .timeLimit(.minutes(2)))
  struct ImageTests {
    /// Replaces the export with an image whose files have equal sizes and times. Each file contains
    /// its name.
    private func mountImage(of names: [String], in mounts: MountNamespace) async throws {
      try await mounts.shell(
        """
        rm -rf source image; mkdir source
        for name in \(names.joined(separator: " ")); do printf $name > source/$name; done
        mksquashfs source image -quiet -no-progress -processors 1 -all-time 1000 -mkfs-time 1000
        if mountpoint -q export; then umount -l export; fi
        mount -o loop image export
        """)
    }

    /// Reads files at the peer as a new client, and checks that each contains its name.
    /// - Returns: their change attributes.
    @discardableResult
    private func read(_ names: [String], _ cluster: Cluster) async throws -> [Changeid4] {
      try await cluster.stranger.inside {
        try names.map { name in
          var found: (bytes: [UInt8], change: Changeid4)?
          // The peer may still be registering.
          try blockUntil("the peer serves \(name)") {
            guard let reader = try? PeerReader(cluster, file: name), let bytes = try? reader.read()
            else { return false }
            found = (bytes, try reader.atMDS.change(of: reader.atMDS.lookup(name)))
            return true
          }
          #expect(found?.bytes == Array(name.utf8))
          return found?.change ?? 0
        }
      }
    }

    @Test(
      "a peer serves a rebuilt image's new data, and keeps its cache over a plain restart",
      .needs("mksquashfs"),
      .enabled(if: access("/dev/loop-control", W_OK) == 0, "needs loop devices"))
    func rebuilt() async throws {
      let cluster = try await Cluster.create()
      let mounts = try await MountNamespace(cluster)
      var names = ["c", "d", "e", "f"]
      try await mountImage(of: names, in: mounts)
      // At first the MDS has a mount namespace of its own, as it does under systemd.
      cluster.mds.prefix = mounts.prefix + ["unshare", "--mount"]
      var mds = try await cluster.mds.start()
      let peer = try await cluster.peer.start()
      let changes = try await read(names, cluster)

      mds = try await cluster.mds.start()
      #expect(try await read(names, cluster) == changes)
      let metrics = try await mds.text("/metrics")
      #expect(metrics.contains("blocks_served_total 0\n"))

      _ = try await mds.terminate()
      names.insert("b", at: 0)
      try await mountImage(of: names, in: mounts)
      cluster.mds.prefix = mounts.prefix
      mds = try await cluster.mds.start()
      try await read(names, cluster)

      names.insert("a", at: 0)
      try await mountImage(of: names, in: mounts)
      mds.reload()
      try await eventually("the MDS has reloaded") { mds.log.contains("reloaded the exports") }
      try await read(names, cluster)
      #expect(mds.isRunning && peer.isRunning)
    }

    @Test("with relatime, reads at a peer and at the MDS update the atime but not the ctime")
    func accessTimes() async throws {
      let cluster = try await Cluster.create()
      let mounts = try await MountNamespace(cluster)
      try await mounts.shell(
        """
        mount -t tmpfs -o relatime tmpfs export; cd export
        for name in a b c; do printf $name > $name; done; touch -d @1000 a b c
        """)
      let ctimes = try await mounts.shell("stat -c %z export/?")
      cluster.mds.prefix = mounts.prefix
      let mds = try await cluster.mds.start { $0.export.overrides = ["atime: relatime"] }
      let peer = try await cluster.peer.start()
      try await read(["a"], cluster)
      try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "direct")
        let (handle, stateid) = try client.open("b")
        _ = try client.read(handle, stateid)
        try client.open("c")
      }
      let atimes = try await mounts.shell("stat -c %X export/?").split(separator: "\n")
      #expect(atimes.map { $0 != "1000" } == [true, true, false])
      #expect(try await mounts.shell("stat -c %z export/?") == ctimes)
      #expect(mds.isRunning && peer.isRunning)
    }
  }
}
