import ClusterWire
import Foundation
import Lab
import NodeIdentity
import Support
import TestPKI
import Testing

extension ServiceTests {
  @Suite("State that outlives an MDS", .timeLimit(.minutes(3)))
  struct DurableStateTests {
    /// Two MDS hosts, an etcd member and a peer.
    private struct Site {
      /// No host has this address, as when a new leader starts before the address has moved.
      static let serviceAddress = "192.0.2.10"

      let cluster: Cluster
      let etcd: EtcdCluster
      let first: Daemon
      let second: Daemon
      let peer: Daemon

      /// - Parameter pki: the site's CA, which gives each MDS a name of its own.
      static func start(pki: TestPKI? = nil) async throws -> Site {
        let cluster = try await Cluster.create()
        let etcd = try await EtcdCluster.start(on: [cluster.stranger])
        func startMDS(_ name: String, on node: Node) async throws -> Daemon {
          let tls =
            try pki?.writeSiteFiles(in: cluster.directory, role: .mds, name: name)
            ?? "tls: {names: [\(serviceAddress)]}"
          let text = cluster.mds(
            state: cluster.directory + "/" + name, more: etcd.failoverSection() + tls)
          return try await Daemon.start(name, on: node, configuration: text)
        }
        let other = try await cluster.network.node("second")
        let first = try await startMDS("first", on: cluster.mdsNode)
        let tls = try pki?.writeSiteFiles(in: cluster.directory, role: .peer, name: "peer")
        let peer = try await cluster.startPeer(
          cluster.peer(
            mds: "['\(cluster.mdsNode.address):2049', '\(other.address):2049']", more: tls ?? ""))
        let second = try await startMDS("second", on: other)
        return Site(cluster: cluster, etcd: etcd, first: first, second: second, peer: peer)
      }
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
      String(decoding: (try? await daemon.get(path)) ?? [], as: UTF8.self)
    }

    private func wait(_ what: String, until condition: () async throws -> Bool) async throws {
      try await eventually(what, within: .seconds(60)) {
        if try await condition() { return true }
        try await Task.sleep(for: .milliseconds(100))
        return false
      }
    }

    private func waitForReport(of peer: Daemon, at mds: Daemon) async throws {
      try await wait("the peer reports") {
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
      let site = try await Site.start()
      defer { site.etcd.stop() }
      let (cluster, first, second, peer) = (site.cluster, site.first, site.second, site.peer)
      let rogue = try await RogueMember.join(cluster)
      try await run("peers", "revoke", "rogue", at: first)
      let identities = try await first.get("/v1/identities")
      try await waitForReport(of: peer, at: first)
      let (policy, target) = (cluster.directory + "/policy.yml", peer.node.address)
      try cluster.write("placement: {fanout_cost: 7}\n", to: policy)
      try await run("pin", "/large", "--peers", target, "--background", at: first)
      try await run("apply", policy, "--for", "1s", program: "p2pnfs-tune", at: first)
      try await run("warm", "/large", "--peers", target, "--rate", "2MB", "--background", at: first)
      try await wait("the job begins") { try await jobStates(at: first).first != "waiting" }

      await first.kill()
      try await waitForReport(of: peer, at: second)
      try await wait("the job ends") { try await jobStates(at: second).first != "running" }
      #expect(try await jobStates(at: second) == ["done", "done"])
      #expect(await text("/metrics", of: peer).contains(#"table="pinned_files"} 1"#))
      let line = "policy override: fanout_cost 7"
      #expect(try await run("status", at: second).contains(line))
      #expect(try await run("status", "--admin", "127.0.0.1:9702", at: peer).contains(line))
      #expect(try await second.get("/v1/identities") == identities)
      let isAccepted = try await cluster.stranger.inside {
        (try? rogue.connect(to: second.node.address).call(.NULL)) != nil
      }
      #expect(!isAccepted)
      let ca = try await run("tls", "ca", "--config", cluster.directory + "/second.yml", at: second)
      let authority = try CertificateAuthority(directory: cluster.directory + "/first")
      #expect(authority?.pem.hasPrefix(ca) == true)
      let verify = """
        openssl s_client -connect \(second.node.address):2049 -verify_return_error \
        -CAfile \(cluster.directory)/first/ca.pem -verify_ip \(Site.serviceAddress) </dev/null
        """
      _ = try await cluster.stranger.run(["sh", "-c", verify])
      await cluster.close()
    }

    @Test("a leader that missed a key rotation changes no node's standing until it is reloaded")
    func staleKeys() async throws {
      let site = try await Site.start()
      defer { site.etcd.stop() }
      let (cluster, first, second) = (site.cluster, site.first, site.second)
      try cluster.writeKey([UInt8](repeating: 8, count: 32), to: cluster.keyPath)
      first.reload()
      try await wait("the key is dropped") {
        await text("/v1/identities", of: first).contains("key_dropped")
      }
      _ = try await RogueMember.join(cluster, key: [UInt8](repeating: 8, count: 32))
      let identities = try await first.get("/v1/identities")
      _ = try await first.terminate()
      try await wait("the problem is listed") {
        await text("/v1/status", of: second).contains("cluster_keys_differ")
      }
      #expect(try await second.get("/v1/identities") == identities)
      await #expect(throws: JoinRefusal1.wrongKey) {
        try await RogueMember.join(mds: second.node.address, from: cluster.stranger)
      }
      try cluster.writeKey(Cluster.key, to: cluster.keyPath)
      second.reload()
      try await wait("the reload applies") { try await second.get("/v1/identities") != identities }
      await cluster.close()
    }

    @Test("a peer follows a leader whose site certificate has another name")
    func siteCertificates() async throws {
      let site = try await Site.start(pki: TestPKI())
      defer { site.etcd.stop() }
      _ = try await site.first.terminate()
      try await waitForReport(of: site.peer, at: site.second)
      try await run("warm", "/large", "--peers", site.peer.node.address, at: site.second)
      await site.cluster.close()
    }

    @Test("a job that a single MDS has acknowledged survives its crash")
    func singleServer() async throws {
      let cluster = try await Cluster.create()
      let first = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      try await waitForReport(of: peer, at: first)
      try await run("pin", "/large", "--peers", peer.node.address, "--background", at: first)
      await first.kill()
      let second = try await cluster.startMDS()
      try await wait("the job ends") { try await jobStates(at: second) == ["done"] }
      await cluster.close()
    }
  }
}
