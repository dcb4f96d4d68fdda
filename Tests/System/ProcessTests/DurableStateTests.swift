import ClusterWire
import Foundation
import Lab
import LabTraits
import NodeIdentity
import Support
import TestPKI
import Testing

extension ProcessTests {
  @Suite("State that outlives an MDS", .timeLimit(.minutes(3)), .needs("etcd"))
  struct DurableStateTests {
    /// No host has this address, as when a new leader starts before the address has moved.
    private static let serviceAddress = "192.0.2.10"

    /// Starts a leader, a peer and a standby.
    /// - Parameter pki: the site's CA, which gives each MDS a name of its own.
    private func start(pki: TestPKI? = nil) async throws -> (
      cluster: Cluster, first: Daemon, second: Daemon, peer: Daemon
    ) {
      let cluster = try await Cluster.create()
      let second = try await cluster.prepareFailover().second
      for server in [cluster.mds, second] {
        let tls = try pki?.writeSiteFiles(in: cluster.directory, role: .mds, name: server.name)
        server.configuration.merge(tls ?? "tls.names: [\(Self.serviceAddress)]")
      }
      let tls = try pki?.writeSiteFiles(in: cluster.directory, role: .peer, name: "peer")
      let first = try await cluster.mds.start()
      let peer = try await cluster.peer.start { if let tls { $0.merge(tls) } }
      return (cluster, first, try await second.start(), peer)
    }

    private struct Job: Decodable {
      struct Peer: Decodable { var state: String }

      var peers: [Peer]
    }

    @discardableResult
    private func run(_ words: String..., program: String = "p2pnfs", at daemon: Daemon)
      async throws -> String
    {
      try await daemon.node.run([try Daemon.program(program)] + words, within: .seconds(90))
    }

    private func text(_ path: String, of daemon: Daemon) async -> String {
      (try? await daemon.text(path)) ?? ""
    }

    private func waitForReport(of peer: Daemon, at mds: Daemon) async throws {
      try await waitUntil("the peer reports") {
        await text("/v1/policy", of: mds).contains(peer.node.address + ":")
      }
    }

    /// The state of each job on the only peer, newest first.
    private func jobStates(at mds: Daemon) async throws -> [String] {
      let jobs = try JSONDecoder().decode([Job].self, from: Data(await mds.get("/v1/jobs")))
      return jobs.flatMap(\.peers).map(\.state)
    }

    @Test("the CA, revocations, pins, a running job and the policy survive a failover")
    func failover() async throws {
      let (cluster, first, second, peer) = try await start()
      let rogue = try await RogueMember.join(cluster)
      try await run("peers", "revoke", "rogue", at: first)
      let identities = try await first.get("/v1/identities")
      let policy = cluster.directory + "/policy.yml"
      let target = peer.node.address
      try cluster.write("placement: {turn_length: 7}\n", to: policy)
      try await run("pin", "/large", "--peers", target, "--background", at: first)
      try await run("apply", policy, "--for", "1s", program: "p2pnfs-tune", at: first)
      try await run("warm", "/large", "--peers", target, "--rate", "2MB", "--background", at: first)
      try await waitUntil("the job begins") { try await jobStates(at: first).first != "waiting" }

      await first.kill()
      try await waitForReport(of: peer, at: second)
      try await waitUntil("the job ends") { try await jobStates(at: second).first != "running" }
      #expect(try await jobStates(at: second) == ["done", "done"])
      #expect(
        await text("/metrics", of: peer).contains(#"table="pinned_files"} 2"#),
        "one for each block size")
      let line = "policy override: turn_length 7"
      #expect(try await run("status", at: second).contains(line))
      #expect(try await run("status", "--admin", "127.0.0.1:9702", at: peer).contains(line))
      #expect(try await second.get("/v1/identities") == identities)
      #expect(try await !rogue.isAccepted(by: second))
      let ca = try await run("tls", "ca", "--config", cluster.directory + "/second.yml", at: second)
      #expect(try CertificateAuthority(directory: cluster.statePath)?.pem.hasPrefix(ca) == true)
      let verify = """
        openssl s_client -connect \(second.node.address):2049 -verify_return_error \
        -CAfile \(cluster.statePath)/ca.pem -verify_ip \(Self.serviceAddress) </dev/null
        """
      _ = try await cluster.stranger.run(["sh", "-c", verify])
    }

    @Test("a leader that missed a key rotation changes no node's standing until it is reloaded")
    func staleKeys() async throws {
      let (cluster, first, second, _) = try await start()
      try cluster.writeKeys(Cluster.otherKey, to: cluster.keyFile)
      first.reload()
      try await waitUntil("the key is dropped") {
        await text("/v1/identities", of: first).contains("key_dropped")
      }
      _ = try await RogueMember.join(cluster, key: Cluster.otherKey)
      let identities = try await first.get("/v1/identities")
      _ = try await first.terminate()
      try await waitUntil("the problem is listed") {
        await text("/v1/status", of: second).contains("wrong_cluster_key")
      }
      #expect(try await second.get("/v1/identities") == identities)
      await #expect(throws: JoinRefusal1.wrongKey) {
        try await RogueMember.join(mds: second.node.address, from: cluster.stranger)
      }
      try cluster.writeKeys(Cluster.key, to: cluster.keyFile)
      second.reload()
      try await waitUntil("the reload applies") {
        try await second.get("/v1/identities") != identities
      }
    }

    @Test("a peer follows a leader whose site certificate has another name")
    func siteCertificates() async throws {
      let (_, first, second, peer) = try await start(pki: TestPKI())
      _ = try await first.terminate()
      try await waitForReport(of: peer, at: second)
      try await run("warm", "/large", "--peers", peer.node.address, at: second)
    }

    @Test("a job that a single MDS has acknowledged survives its crash")
    func singleServer() async throws {
      let (cluster, first, peer) = try await Cluster.start()
      try await run("pin", "/large", "--peers", peer.node.address, "--background", at: first)
      await first.kill()
      let second = try await cluster.mds.start()
      try await waitUntil("the job ends") { try await jobStates(at: second) == ["done"] }
    }
  }
}
