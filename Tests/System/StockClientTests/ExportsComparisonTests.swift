import Foundation
import Lab
import TestHistory
import Testing

extension StockClients {
  /// The kernel's server and an MDS run in one guest, with the same directories and exports files.
  @Suite("Exports at both servers", .timeLimit(.minutes(30)))
  struct ExportsComparisonTests {
    private static let folder = URL(filePath: #filePath).deletingLastPathComponent().path
    private static let samples = folder + "/../../Tools/SetupTests/Samples/"
    private static let program = "python3 -S /run/lab/file-compare"

    private static let modules = [
      "nfsd", "loop", "vfat", "nls_cp437", "nls_ascii", "nls_iso8859-1",
    ]

    /// Returns what the users of all clients may do.
    /// - Parameter route: gives a client's server, its port, and the address that must serve it.
    private func rights(of clients: [Guest], to paths: String, route: (Guest) -> String)
      async throws -> Set<String>
    {
      let jobs = try clients.map {
        try $0.start("\(Self.program) probe \(route($0)) \($0.address) \(paths)")
      }
      var lines = Set<String>()
      for (name, job) in zip(["admin", "node1", "visitor"], jobs) {
        let output = try await job.check(within: .seconds(180))
        lines.formUnion(output.split(separator: "\n").map { "\(name): \($0)" })
      }
      return lines
    }

    /// Starts the servers and the peers. One further export keeps admitting all peers.
    private func start(_ cluster: Cluster) async throws -> (server: Guest, clients: [Guest]) {
      async let booting = Guest.boot(
        "server", on: cluster.mds.node, userland: .whole, memoryMiB: 768, modules: Self.modules)
      let clients = try await cluster.bootGuests(userland: .whole, sharesNodeAddress: true)
      let server = try await booting
      for guest in clients + [server] {
        _ = try guest.put(copyOf: Self.folder + "/compare-exports.py", as: "compare")
        _ = try guest.put(copyOf: Self.folder + "/export-histories.py", as: "histories")
      }
      let programs = URL(filePath: try Daemon.program("p2pnfsd")).deletingLastPathComponent()
      let directory = cluster.network.directory
      try await server.mount(hostDirectory: programs.path, at: "/run/programs")
      try await server.mount(hostDirectory: directory, at: directory)
      cluster.mds.configuration.listen = server.address + ":2049"
      cluster.mds.configuration.gossip.listen = server.address + ":7946"
      cluster.mds.configuration.stateDirectory = "/var/state"
      cluster.mds.configuration.exports = [
        Export(path: "/lab", pseudo: "/lab", servesMetadata: true)
      ]
      cluster.mds.configuration.leaseSeconds = 10
      let hosts = cluster.nodes.map(\.address) + ["192.0.2.2", "192.0.2.3"]
      let words = [try cluster.mds.writeConfiguration()] + hosts.prefix(3)
      try await server.check(
        "\(Self.program) start \(words.joined(separator: " "))", within: .seconds(180))
      for (peer, client) in zip(cluster.peers, clients) {
        try await peer.start { $0.mds = [server.address + ":2049"] }
        try await client.mountFromPeer(server.address, path: "/lab", at: "/tmp/lab")
        try await client.unmount("/tmp/lab")
      }
      return (server, clients)
    }

    // One history of 500 changes would exceed the time limit.
    @Test(
      "after no change of the exports does p2pnfs allow what the kernel's server refuses",
      arguments: TestLength.isLong ? (0..<5).map { _ in UInt32.random(in: 1 ... .max) } : [1])
    func histories(seed: UInt32) async throws {
      let count = TestLength.isLong ? 100 : 2
      try await Network.temporary { network in
        let (server, clients) = try await start(try await Cluster(on: network, nodeCount: 1))
        let program = "python3 -S /run/lab/file-histories"
        let changes = try server.start("\(program) server \(seed) \(count)")
        // The client limits the time of each change.
        let lines = try await clients[0].check(
          "\(program) client \(server.address) \(clients[0].address)", within: .seconds(30 * 60)
        ).split(separator: "\n")
        _ = try await changes.check(within: .seconds(60))
        for line in lines.dropLast() { Issue.record("seed \(seed), \(line)") }
        #expect(lines.last?.split(separator: " ").last.flatMap { Int($0) } ?? 0 > 10 * count)
      }
    }

    @Test("each client and user may do the same, at the MDS and through a peer's mount")
    func sameRights() async throws {
      let names =
        TestLength.isLong
        ? try FileManager.default.contentsOfDirectory(atPath: Self.samples).sorted()
        : ["entries.exports", "nested.exports", "bind-mounts.exports"]
      try await Network.temporary { network in
        let cluster = try await Cluster(on: network, nodeCount: 3)
        let (server, clients) = try await start(cluster)
        let mds = server.address
        for name in names {
          let text = try String(contentsOfFile: Self.samples + name, encoding: .utf8)
          let file = try server.put(Array(text.utf8), as: name)
          let paths = try await server.check("\(Self.program) export \(file)")
          let settled = ContinuousClock.now + Cluster.settlingTime
          let expected = try await rights(of: clients, to: paths) { _ in "\(mds) 2052 \(mds)" }
          try #require(expected.contains { $0.contains("reads all") }, "\(name)")
          func compare(_ found: Set<String>, at place: String) {
            for line in found.symmetricDifference(expected).sorted() {
              Issue.record("\(name): \(line): \(found.contains(line) ? "only" : "not") at \(place)")
            }
          }

          try await server.check("\(Self.program) serve false")
          compare(
            try await rights(of: clients, to: paths) { _ in "\(mds) 2049 \(mds)" }, at: "the MDS")

          try await server.check("\(Self.program) serve true")
          try await Task.sleep(until: settled)
          let served = try await cluster.peers[0].daemon.served {
            // Linux follows no referral at a server's root.
            let found = try await rights(of: clients, to: paths) {
              "\(text.contains("fsid=0") ? $0.node.address : mds) 2049 \($0.node.address)"
            }
            compare(found, at: "a peer")
          }
          #expect(served > 0, "\(name): the peer has relayed all READs")
        }
      }
    }
  }
}
