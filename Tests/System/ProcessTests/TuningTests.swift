import Foundation
import Lab
import Testing

extension ServiceTests {
  /// Tests the tuning tools against a real cluster.
  @Suite("Tuning", .timeLimit(.minutes(3)))
  struct TuningTests {
    @Test("a live cluster's reads are recorded, and the recording runs in the simulator")
    func recording() async throws {
      let site = try await AdminCluster.startWithPolicy()
      try await site.reported()
      let trace = site.cluster.directory + "/trace.jsonl"
      async let recorded = site.run("p2pnfs-tune", ["record", "--duration", "6s", trace])
      // The test cannot tell when recording begins, so the peer reads the file repeatedly.
      for _ in 0..<60 where !FileManager.default.fileExists(atPath: trace) {
        for order in ["warm", "evict"] {
          _ = try await site.run("p2pnfs", [order, "/large", "--token-file", site.tokenPath])
        }
      }
      let ended = try await recorded
      #expect(ended.status == 0, "\(ended.output)")
      let text = try String(contentsOfFile: trace, encoding: .utf8)
      #expect(text.contains("\"from\":\"mds\"") && !text.contains("/large"))
      let simulated = try await site.run("p2pnfs-tune", ["simulate", trace])
      #expect(simulated.status == 0, "\(simulated.output)")
      #expect(simulated.output.contains("1 peers of"))
      try await site.close()
    }

    @Test("a policy applies to all nodes without a restart, and a reset removes it")
    func policy() async throws {
      let site = try await AdminCluster.startWithPolicy()
      try await site.reported()
      let applied = try await site.apply(site.policyPath, "--for", "1s", "--watch", "egress")
      #expect(applied.status == 0, "\(applied.output)")
      #expect(applied.output.contains("kept: all nodes run the policy"))
      let now = try await site.status()
      let line = "placement policy override: fanout_cost 7, origin_slots 9"
      #expect(now.mds.contains(line), "\(now.mds)")
      #expect(now.peer.contains(line), "\(now.peer)")

      let reset = try await site.apply("--reset")
      #expect(reset.status == 0, "\(reset.output)")
      let after = try await site.status()
      #expect(!after.mds.contains("policy override") && !after.peer.contains("policy override"))
      try await site.close()
    }

    @Test("a trial policy is rolled back when the command is interrupted")
    func interrupted() async throws {
      let site = try await AdminCluster.startWithPolicy()
      try await site.reported()
      let script = #"""
        tune=$1; status=$2; log=$3; shift 3
        "$tune" apply "$@" --for 4s >"$log" 2>&1 & p=$!
        until "$status" status | grep -q 'policy override' || ! kill -0 $p 2>/dev/null
        do sleep 0.05; done
        kill -TERM $p; wait $p; printf '%s\n' "$?"; cat "$log"
        """#
      let ended = try await site.script(
        script, "p2pnfs-tune",
        [
          try Daemon.program("p2pnfs"), site.cluster.directory + "/apply.out", "--token-file",
          site.tokenPath, site.policyPath,
        ])
      #expect(ended.status == 1)
      #expect(ended.output.contains("rolled back: interrupted"), "\(ended.output)")
      var now = try await site.status()
      for _ in 0..<500 where now.peer.contains("policy override") { now = try await site.status() }
      #expect(!now.mds.contains("policy override") && !now.peer.contains("policy override"))
      try await site.close()
    }

    @Test("a trial policy is rolled back automatically if reads stop after it is applied")
    func worse() async throws {
      let site = try await AdminCluster.startWithPolicy()
      try await site.reported()
      let script = #"""
        tune=$1; status=$2; bench=$3; log=$4; shift 4
        "$bench" read 127.0.0.1 large --rate 20 --seconds 60 >/dev/null 2>&1 & r=$!
        "$tune" apply "$@" --for 3s --watch egress >"$log" 2>&1 & p=$!
        until "$status" status | grep -q 'policy override' || ! kill -0 $p 2>/dev/null
        do sleep 0.05; done
        kill $r; wait $p; printf '%s\n' "$?"; cat "$log"
        """#
      let ended = try await site.script(
        script, "p2pnfs-tune",
        [
          try Daemon.program("p2pnfs"), try Daemon.program("p2pnfs-bench"),
          site.cluster.directory + "/apply.out", "--token-file", site.tokenPath, site.policyPath,
        ])
      #expect(ended.status == 1)
      #expect(ended.output.contains("reads almost stopped"), "\(ended.output)")
      #expect(ended.output.contains("rolled back: the metric got worse"))
      let now = try await site.status()
      #expect(!now.mds.contains("policy override") && !now.peer.contains("policy override"))
      try await site.close()
    }

    @Test("an invalid command fails with a one-line error and changes nothing")
    func refusals() async throws {
      let site = try await AdminCluster.startWithPolicy()
      try await site.reported()
      try site.cluster.write("placement: {upload_slots: 0, fan: 1}\n", to: site.policyPath + ".bad")
      let malformed = try await site.apply(site.policyPath + ".bad")
      #expect(malformed.status == 78)
      #expect(
        malformed.output.contains("policy.yml.bad:1: placement.upload_slots: invalid value '0'"))
      try site.cluster.writeKey([UInt8](repeating: 1, count: 32), to: site.tokenPath + ".wrong")
      let wrong = try await site.run(
        "p2pnfs-tune", ["apply", "--token-file", site.tokenPath + ".wrong", site.policyPath])
      #expect(wrong.status == 1 && wrong.output.contains("admin.token_file"), "\(wrong.output)")
      let nobody = try await site.apply(site.policyPath, "--stage", "r7")
      #expect(nobody.status == 1 && nobody.output.contains("or rack r7"), "\(nobody.output)")
      for command in [["record", "/tmp/never.jsonl"], ["observe"], ["apply", "--reset"]] {
        let more = command[0] == "apply" ? ["--token-file", site.tokenPath] : []
        let lost = try await site.run("p2pnfs-tune", command + more + ["--admin", "127.0.0.1:9"])
        #expect(lost.status == 2 && lost.output.contains("cannot connect"), "\(lost.output)")
      }
      for command in ["sweep", "report"] {
        // The output path is checked before the scenario is loaded.
        let nowhere = try await site.run("p2pnfs-tune", [command, "absent", "-o", "/nowhere/a"])
        #expect(nowhere.status == 1, "\(nowhere.output)")
        #expect(nowhere.output.contains("/nowhere/a: expected a file in a writable directory"))
      }
      #expect(try await !site.status().peer.contains("policy override"))
      try await site.close()
    }
  }
}

extension AdminCluster {
  fileprivate var policyPath: String { cluster.directory + "/policy.yml" }

  fileprivate static func startWithPolicy() async throws -> AdminCluster {
    let site = try await start()
    try site.cluster.write(
      "placement: {fanout_cost: 7, origin_slots: 9}\n", to: site.policyPath)
    return site
  }

  fileprivate func apply(_ arguments: String...) async throws -> Cluster.Ended {
    try await run("p2pnfs-tune", ["apply", "--token-file", tokenPath] + arguments)
  }

  /// Returns the output of `p2pnfs status` for both nodes.
  fileprivate func status() async throws -> (mds: String, peer: String) {
    let peer = try await run(
      "p2pnfs", ["status", "--admin", "127.0.0.1:9702"], on: cluster.peerNode)
    return (try await run("p2pnfs", ["status"]).output, peer.output)
  }
}
