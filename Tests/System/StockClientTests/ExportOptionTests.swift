import Foundation
import Glibc
import Lab
import LabTraits
import Testing

extension StockClients {
  /// The options of exports(5) as a stock client sees them, at the MDS and through a peer.
  @Suite(
    "Export options", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(
      fileCount: 5, byteCount: 100_000, isWritable: true,
      files: [MadeFile(path: "large", byteCount: 500_000)]
        + (1...20).map { MadeFile(path: "groups/\($0)", byteCount: 50_000, mode: 0o640) },
      prepare: {
        $0.mds.configuration.exports[0].servesPrivate = true
        $0.mds.prefix = ["unshare", "--mount"]
      }))
  struct ExportOptionTests {
    private let cluster: StockCluster

    init() throws { cluster = try SharedCluster.get() }

    /// Reloads the MDS with these keys added to the export.
    private func configure(_ keys: String...) async throws {
      try await cluster.mds.apply { $0.exports[0].overrides = keys }
    }

    /// Runs a command with cold caches, and returns how many bytes the peer served meanwhile.
    private func bytesFromPeer(
      _ command: String, as user: Guest.User? = nil, _ guest: Guest, _ peer: Daemon
    ) async throws -> Int {
      try await guest.dropCaches()
      return try await peer.served { try await guest.check(command, as: user) }
    }

    @Test("a noresvport mount is refused by default, and reads through a peer with secure: false")
    func secure() async throws {
      let peer = try await cluster.peer(0)
      try await configure()
      // This guest has no other mount, whose connection it would share.
      await #expect(throws: LabError.self) {
        try await cluster.client(1, options: "vers=4.2,noresvport")
      }
      #expect(try cluster.mds.daemon.logTail.contains("client_mount_options"))
      try await configure("secure: false")
      let guest = try await cluster.client(1, options: "vers=4.2,noresvport")
      let read = "cat \(mountPoint)/large > /dev/null"
      #expect(try await bytesFromPeer(read, guest, peer) >= 500_000)
      try await cluster.unmount(1)
      try await configure()
    }

    @Test("writing sends no separate LAYOUTGET, and reads still go to the peer")
    func writeHint() async throws {
      try await configure("anonuid: 0", "anongid: 0")
      let peer = try await cluster.peer(0)
      let guest = try await cluster.client(0)
      let before = try await guest.operationCounts()
      try await guest.check("for n in $(seq 10); do echo $n > \(mountPoint)/hint$n; done")
      let after = try await guest.operationCounts()
      #expect((after["WRITE"] ?? 0) - (before["WRITE"] ?? 0) >= 10)
      #expect(after["LAYOUTGET"] == before["LAYOUTGET"])
      let read = "cat \(mountPoint)/large > /dev/null"
      #expect(try await bytesFromPeer(read, guest, peer) >= 500_000)
    }

    @Test(
      "only the read-write range can write, and root's files belong to anonuid and anongid",
      .needsOtherUsers)
    func accessByRange() async throws {
      #expect(chmod(cluster.exportPath, 0o777) == 0)
      try await configure(
        "clients: [0.0.0.0/0, {cidr: \(cluster.guests[1].address), access: ro}]",
        "anonuid: 4321", "anongid: 4322")
      let (writer, reader) = (try await cluster.client(0), try await cluster.client(1))
      let file = mountPoint + "/written"
      try await writer.check("umask 0; echo text > \(file)")
      #expect(try await reader.check("stat -c %u:%g \(file); cat \(file)") == "4321:4322\ntext\n")
      for command in ["echo more >> \(file)", "touch \(file)-new", "rm -f \(file)"] {
        #expect(try await reader.run(command).status != 0, "\(command)")
      }
      #expect(try await writer.check("cat \(file)*") == "text\n")
      try await cluster.unmount(1)
    }

    @Test(
      "with manage_gids a user in 20 groups reads the files of all of them through a peer",
      .needsOtherUsers)
    func manageGroups() async throws {
      let groups = (1...20).map { UInt32(5000 + $0) }
      for group in groups {
        #expect(chown(cluster.exportPath + "/groups/\(group - 5000)", 0, group) == 0)
      }
      let changed = ContinuousClock.now
      try await cluster.setGroupsOfMember(groups)
      let peer = try await cluster.peer(0)
      let guest = try await cluster.client(0)
      let member = Guest.User(uid: 1234, gid: 1234, groups: groups)
      let folder = mountPoint + "/groups"
      try await configure()
      #expect(try await guest.run("cat \(folder)/20", as: member).status != 0)

      try await configure("manage_gids: true")
      // Peers do not serve a file for two seconds after it has changed.
      try await Task.sleep(until: changed + Cluster.settlingTime)
      let read = "cat \(folder)/* > /dev/null"
      #expect(try await bytesFromPeer(read, as: member, guest, peer) >= 20 * 50_000)
      // Groups that only the client claims do not count.
      let claimant = Guest.User(uid: 1235, gid: 1235, groups: [5001])
      #expect(try await guest.run("cat \(folder)/1", as: claimant).status != 0)
    }
  }
}

extension StockCluster {
  /// Gives the MDS a user database in which the user 1234 has these groups. The MDS must run in a
  /// mount namespace of its own.
  func setGroupsOfMember(_ groups: [UInt32]) async throws {
    let directory = self.network.directory
    try "member:x:1234:1234::/:/bin/sh\n"
      .write(toFile: directory + "/passwd", atomically: false, encoding: .utf8)
    try groups.map { "group\($0):x:\($0):member\n" }.joined()
      .write(toFile: directory + "/group", atomically: false, encoding: .utf8)
    let pid = try self.mds.daemon.pid
    let namespaces = try ["self", "\(pid)"].map {
      try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\($0)/ns/mnt")
    }
    try #require(namespaces[0] != namespaces[1])
    for name in ["passwd", "group"] {
      try await self.mds.node.run([
        "nsenter", "-t", "\(pid)", "-m", "mount", "--bind", "\(directory)/\(name)",
        "/etc/\(name)",
      ])
    }
  }
}
