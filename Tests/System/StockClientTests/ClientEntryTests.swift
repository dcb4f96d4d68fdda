import Foundation
import Lab
import LabTraits
import Testing

extension StockClients {
  /// Two nodes of different entries, each with a mount of the MDS and one of its peer.
  @Suite(
    "Client entries", .serialized, .timeLimit(.minutes(4)), .needsOtherUsers,
    SharedCluster(
      fileCount: 5, byteCount: 100_000,
      files: [
        MadeFile(path: "public", byteCount: 400_000),
        MadeFile(path: "secret", byteCount: 400_000, mode: 0o600),
      ], sharesAddresses: true, prepare: { $0.mds.prefix = ["unshare", "--mount"] }))
  struct ClientEntryTests {
    private static let mounts = ["/mnt/layouts", "/mnt/peer"]
    private static let admin = "public secret closed 0 "
    private static let clients = """
      clients: [{host: "*", access: rw, anonuid: 99}, {host: "@guests", squash: all},
        {host: "*.lan.test", access: rw, anonuid: 77}, {host: admin, access: rw, squash: none}]
      """
    private let cluster: StockCluster
    private var etc: String { cluster.network.directory + "/mds-etc" }

    init() async throws {
      cluster = try SharedCluster.get()
      guard !FileManager.default.fileExists(atPath: etc) else { return }
      // No name server listens on the node's loopback interface.
      try await cluster.onHost(
        """
        mkdir -m 700 closed && mkdir -m 777 drop && mkdir \(etc) && cd \(etc) &&
        printf 'guests inner\\ninner (visitor,,)\\n' >netgroup &&
        echo nameserver 127.0.0.1 >resolv.conf
        """)
      let pid = try cluster.mds.daemon.pid
      let namespaces = try ["self", "\(pid)"].map {
        try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\($0)/ns/mnt")
      }
      try #require(namespaces[0] != namespaces[1])
      try await cluster.mds.node.run(["nsenter", "-t", "\(pid)", "-m", "mount", "-B", etc, "/etc"])
      try await name("admin.lan.test admin", "visitor")
      let exports = ["/layouts", "/peer"].map {
        var export = Export(
          path: cluster.exportPath, pseudo: $0, servesMetadata: $0 == "/peer",
          overrides: [Self.clients])
        export.servesPrivate = true
        return export
      }
      try await cluster.mds.apply { $0.exports = exports }
      let mds = cluster.mds.node.address
      for (index, guest) in cluster.guests.prefix(2).enumerated() {
        try await cluster.peer(index)
        try await guest.mount(mds, path: "/layouts", at: Self.mounts[0], options: "vers=4.2")
        try await guest.mountFromPeer(mds, path: "/peer", at: Self.mounts[1], options: "vers=4.2")
      }
    }

    /// Names the nodes. The reload changes no setting, but saves the wait for the next lookup.
    private func name(_ names: String..., sources: String = "files") async throws {
      let hosts = zip(cluster.guests, names).map { "\($0.node.address) \($1)\n" }.joined()
      try "hosts: \(sources)\nnetgroup: files\n"
        .write(toFile: etc + "/nsswitch.conf", atomically: true, encoding: .utf8)
      try hosts.write(toFile: etc + "/hosts", atomically: true, encoding: .utf8)
      try cluster.mds.reload()
    }

    /// Returns what root can read on each mount, and the owner of a file that it creates.
    private func rights(_ index: Int) async throws -> Set<String> {
      try await cluster.guests[index].dropCaches()
      let output = try await cluster.guests[index].check(
        """
        for m in \(Self.mounts.joined(separator: " ")); do
          for f in public secret; do cat $m/$f >/dev/null && printf "$f "; done
          ls $m/closed && printf 'closed '
          f=$(mktemp $m/drop/XXXXXX) && printf "$(stat -c %u $f) "; echo
        done 2>/dev/null
        """)
      return Set(output.components(separatedBy: "\n").dropLast())
    }

    @Test("each node has the rights of its entry, also when its peer serves the files")
    func ownRights() async throws {
      for (index, expected, byteCount) in [(0, Self.admin, 1_600_000), (1, "public ", 800_000)] {
        try await eventually("the peer serves both mounts", within: .seconds(60)) {
          try await cluster.peer(index).served {
            let seen = try await rights(index)
            #expect(seen == [expected])
          } >= byteCount
        }
      }
    }

    @Test("a peer's cached rights end when the name service moves its node to another entry")
    func moved() async throws {
      try await name("node.lan.test", "admin")
      try await eventually("the nodes have moved", within: .seconds(60)) {
        try await [rights(0), rights(1)] == [["public 77 "], [Self.admin]]
      }
    }

    @Test("a DNS outage that a later source hides is reported, and gives no node a laxer entry")
    func outage() async throws {
      try await name("admin", "visitor")
      try await eventually("the guest has its entry", within: .seconds(60)) {
        try await [rights(0), rights(1)] == [[Self.admin], ["public "]]
      }
      try await name(sources: "dns files")
      try await eventually("the lookups have been repeated", within: .seconds(60)) {
        try await cluster.mds.daemon.metric("p2pnfs_host_lookup_failures_total") > 3
      }
      #expect(try cluster.mds.daemon.logTail.contains("host_lookup_failed"))
      // The reload has forgotten the names, so the guest's mounts wait instead of getting "*".
      let writing = try cluster.guests[1].start("touch \(Self.mounts[0])/drop/during-outage")
      await #expect(throws: (any Error).self) {
        try await cluster.guests[1].mount(
          cluster.mds.node.address, path: "/layouts", at: "/mnt/new")
      }
      try await name("admin", "visitor")
      #expect(try await writing.output(within: .seconds(60)).error.contains("Read-only"))
      #expect(try await [rights(0), rights(1)] == [[Self.admin], ["public "]])
    }
  }
}
