import Lab
import Testing

@Suite("Cluster", .timeLimit(.minutes(1)))
struct ClusterTests {
  @Test("overrides are merged key by key, and null removes a key")
  func overrides() throws {
    var configuration = MDSConfiguration(exports: [], stateDirectory: "/state: one")
    configuration.merge("admin: {socket: false}\ngossip.listen: null")
    configuration.merge("tls.join: false\nlisten: 127.0.0.1:1")
    let expected = """
      role: mds
      listen: 127.0.0.1:1
      exports: []
      state_dir: '/state: one'
      placement:
        max_distance: any
      admin:
        listen: 127.0.0.1:9701
        socket: false
      tls:
        join: false

      """
    #expect(try configuration.yaml() == expected)
  }

  @Test("closing a network on loopback kills its daemons")
  func loopback() async throws {
    let daemon = try await Network.temporary(.loopback) { network in
      try await Daemon.start(
        "server", on: network.node("one"), command: ["sh", "-c", "echo ready role=peer; sleep 60"])
    }
    #expect(!daemon.isRunning)
  }

  @Test("a node on loopback refuses to change the host's firewall")
  func firewall() async throws {
    try await Network.temporary(.loopback) { network in
      let node = try await network.node("one")
      let error = await #expect(throws: LabError.self) { try await node.setFirewall() }
      #expect(error?.message.contains("loopback") == true)
    }
  }
}
