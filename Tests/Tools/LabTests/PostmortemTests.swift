import Testing

@testable import Lab

@Suite("Postmortem", .timeLimit(.minutes(2)))
struct PostmortemTests {
  @Test("an error that closes a network leaves a description of each of its daemons")
  func description() async throws {
    Postmortem.enable()
    await #expect(throws: CancellationError.self) {
      try await Network.temporary(.loopback) { network in
        let cluster = try await Cluster(on: network, nodeCount: 2)
        try await cluster.mds.start()
        try await cluster.startPeers()
        await cluster.peers[1].kill()
        try cluster.mds.reload { $0.merge("lease_seconds: never") }
        try await eventually("the reload is rejected") {
          try await !cluster.mds.status().problems.isEmpty
        }
        try cluster.peers[0].daemon.stop()
        throw CancellationError()
      }
    }
    let parts = Postmortem.take().split(separator: "--- ")
    try #require(parts.count == 3)
    for words in ["mds on ", "\n  problem ", "problems_total", "\n  log: "] {
      #expect(parts[0].contains(words))
    }
    #expect(parts[1].hasPrefix("peer-node1 ") && parts[1].contains("it does not respond"))
    #expect(parts[2].hasPrefix("peer-node2 ") && parts[2].contains("it has ended: signal 9"))
    #expect(Postmortem.take().isEmpty)
  }
}
