import Foundation
import Glibc
import Lab
import NFSv4
import RawNFS
import Testing

extension ServiceTests {
  /// Exports whose file system is replaced, read through a real peer.
  @Suite("Replaced images", .timeLimit(.minutes(2)))
  struct ImageTests {
    private static let canMountImages =
      access("/usr/bin/mksquashfs", X_OK) == 0 && access("/dev/loop-control", W_OK) == 0

    /// A cluster whose MDS exports a file system that is mounted in a private mount namespace.
    private struct Site {
      let cluster: Cluster
      /// Keeps the namespace alive.
      private let keeper: Daemon
      private let enter: [String]

      init() async throws {
        cluster = try await Cluster.create()
        keeper = try await Daemon.start(
          "mounts", on: cluster.mdsNode,
          command: [
            "unshare", "--mount", "sh", "-c", "echo ready role=mounts; exec sleep infinity",
          ]
        )
        enter = ["nsenter", "--mount=/proc/\(keeper.pid)/ns/mnt", "--"]
      }

      @discardableResult
      func shell(_ script: String) async throws -> String {
        try await cluster.mdsNode.run(enter + ["sh", "-ec", "cd \(cluster.directory)\n" + script])
      }

      /// Replaces the export with an image whose files have equal sizes and times. Each file
      /// contains its name.
      func mountImage(of names: [String]) async throws {
        try await shell(
          """
          rm -rf source image; mkdir source
          for name in \(names.joined(separator: " ")); do printf $name > source/$name; done
          mksquashfs source image -quiet -no-progress -processors 1 -all-time 1000 -mkfs-time 1000
          if mountpoint -q export; then umount -l export; fi
          mount -o loop image export
          """)
      }

      /// - Parameter isolated: whether the MDS gets its own mount namespace, as it does under
      ///   systemd.
      func startMDS(isolated: Bool, atime: String? = nil) async throws -> Daemon {
        let path = cluster.directory + "/mds.yml"
        let option = atime.map { ", atime: \($0)" } ?? ""
        try cluster.write(
          """
          role: mds
          state_dir: \(cluster.directory)/state
          exports: [{path: \(cluster.exportPath), pseudo: /, clients: 0.0.0.0/0\(option)}]
          gossip: {key_file: \(cluster.keyPath)}
          admin: {listen: 127.0.0.1:9701}

          """, to: path)
        return try await Daemon.start(
          "mds", on: cluster.mdsNode,
          command: enter + (isolated ? ["unshare", "--mount"] : [])
            + [try Daemon.program("p2pnfsd"), "--config", path])
      }

      /// Reads files at the peer as a new client, and checks that each contains its name.
      /// - Returns: their change attributes.
      @discardableResult
      func read(_ names: [String]) async throws -> [Changeid4] {
        let (cluster, owner) = (cluster, UUID().uuidString)
        let found = try await cluster.stranger.inside {
          let atMDS = try RawClient(to: cluster.mdsNode.address, owner: owner)
          return try names.map { try Self.read($0, atMDS, cluster, owner: owner) }
        }
        #expect(found.map(\.content) == names)
        return found.map(\.change)
      }

      private static func read(
        _ name: String, _ atMDS: RawClient, _ cluster: Cluster, owner: String
      ) throws -> (content: String, change: Changeid4) {
        let file = try atMDS.open(name)
        // The peer may still be registering.
        for _ in 0..<600 {
          if let routed = try atMDS.layout(of: file)?.file,
            let atPeer = try? RawClient(to: cluster.peerNode.address, owner: owner),
            let bytes = try? atPeer.read(routed.handle, routed.stateid)
          {
            return (String(decoding: bytes, as: UTF8.self), try atMDS.change(of: file.handle))
          }
          usleep(50_000)
        }
        throw ProcessTestError("the peer does not serve \(name)")
      }
    }

    @Test(
      "a peer serves a rebuilt image's new data, and keeps its cache over a plain restart",
      .enabled(if: canMountImages, "needs mksquashfs and loop devices"))
    func rebuilt() async throws {
      let site = try await Site()
      var names = ["c", "d", "e", "f"]
      try await site.mountImage(of: names)
      var mds = try await site.startMDS(isolated: true)
      let peer = try await site.cluster.startPeer()
      let changes = try await site.read(names)

      _ = try await mds.terminate()
      mds = try await site.startMDS(isolated: true)
      #expect(try await site.read(names) == changes)
      let metrics = String(decoding: try await mds.get("/metrics"), as: UTF8.self)
      #expect(metrics.contains("blocks_served_total 0\n"))

      _ = try await mds.terminate()
      names.insert("b", at: 0)
      try await site.mountImage(of: names)
      mds = try await site.startMDS(isolated: false)
      try await site.read(names)

      names.insert("a", at: 0)
      try await site.mountImage(of: names)
      mds.reload()
      try await eventually("the MDS has reloaded") { [path = mds.logPath] in
        try String(contentsOfFile: path, encoding: .utf8).contains("reloaded the exports")
      }
      try await site.read(names)
      #expect(mds.isRunning && peer.isRunning)
      await site.cluster.close()
    }

    @Test("with relatime, reads at a peer and at the MDS update the atime but not the ctime")
    func accessTimes() async throws {
      let site = try await Site()
      try await site.shell(
        """
        mount -t tmpfs -o relatime tmpfs export; cd export
        for name in a b c; do printf $name > $name; done; touch -d @1000 a b c
        """)
      let ctimes = try await site.shell("stat -c %z export/?")
      let mds = try await site.startMDS(isolated: false, atime: "relatime")
      let peer = try await site.cluster.startPeer()
      try await site.read(["a"])
      try await site.cluster.stranger.inside { [address = site.cluster.mdsNode.address] in
        let client = try RawClient(to: address, owner: "direct")
        let (handle, stateid) = try client.open("b")
        _ = try client.read(handle, stateid)
        try client.open("c")
      }
      let atimes = try await site.shell("stat -c %X export/?").split(separator: "\n")
      #expect(atimes.map { $0 != "1000" } == [true, true, false])
      #expect(try await site.shell("stat -c %z export/?") == ctimes)
      #expect(mds.isRunning && peer.isRunning)
      await site.cluster.close()
    }
  }
}
