import Foundation
import Lab
import Testing

extension ProcessTests {
  /// Tests the tuning tools against a real cluster.
  @Suite("Tuning", .timeLimit(.minutes(3)))
  struct TuningTests {
    @Test("a live cluster's reads are recorded, and the recording runs in the simulator")
    func recording() async throws {
      let cluster = try await Cluster.startWithPolicy()
      let trace = cluster.directory + "/trace.jsonl"
      async let recorded = cluster.tune("record --for 6s \(trace)")
      // The test cannot tell when recording begins, so the peer reads the file repeatedly.
      for _ in 0..<60 where !FileManager.default.fileExists(atPath: trace) {
        for order in ["warm", "evict"] {
          _ = try await cluster.mdsNode.tool("p2pnfs \(order) /large")
        }
      }
      let ended = try await recorded
      #expect(ended.status == 0, "\(ended.text)")
      let text = try String(contentsOfFile: trace, encoding: .utf8)
      #expect(text.contains("\"from\":\"mds\"") && !text.contains("/large"))
      let simulated = try await cluster.tune("simulate \(trace)")
      #expect(simulated.status == 0, "\(simulated.text)")
      #expect(simulated.text.contains("1 peers of"))
      try await cluster.expectCleanExit()
    }

    @Test("advise finds a setting that keeps clients at the MDS, and applying its file cures that")
    func advice() async throws {
      let ended = try await Cluster.create().mdsNode.tool(
        "p2pnfs-bench storm --advise --peers 2 --rate 1gbit --sizes 1x8MiB "
          + "--config-mds placement.min_file_bytes=1GiB")
      #expect(ended.status == 0, "\(ended.text)")
      #expect(ended.text.contains("Set placement.min_file_bytes to 0."), "\(ended.text)")
      #expect(ended.text.contains("2.00 before, 1.00 after"), "\(ended.text)")
    }

    @Test("a policy applies to all nodes without a restart, and a reset removes it")
    func policy() async throws {
      let cluster = try await Cluster.startWithPolicy()
      let applied = try await cluster.apply("\(cluster.policyPath) --for 1s --watch egress")
      #expect(applied.status == 0, "\(applied.text)")
      #expect(applied.text.contains("kept: all nodes run the policy"))
      let now = try await cluster.statuses()
      let line = "placement policy override: origin_slots 9, turn_length 7"
      #expect(now.mds.contains(line), "\(now.mds)")
      #expect(now.peer.contains("placement policy override: turn_length 7"), "\(now.peer)")

      let reset = try await cluster.apply("--reset")
      #expect(reset.status == 0, "\(reset.text)")
      let after = try await cluster.statuses()
      #expect(!after.mds.contains("policy override") && !after.peer.contains("policy override"))
      try await cluster.expectCleanExit()
    }

    @Test("a trial policy is rolled back when the command is interrupted")
    func interrupted() async throws {
      let cluster = try await Cluster.startWithPolicy()
      let script = #"""
        tune=$1; status=$2; log=$3; shift 3
        "$tune" apply "$@" --for 4s >"$log" 2>&1 & p=$!
        until "$status" status | grep -q 'policy override' || ! kill -0 $p 2>/dev/null
        do sleep 0.05; done
        kill -TERM $p; wait $p; code=$?; cat "$log"; exit $code
        """#
      let ended = try await cluster.runTrial(script, programs: ["p2pnfs-tune", "p2pnfs"])
      #expect(ended.status == 1)
      #expect(ended.text.contains("rolled back: interrupted"), "\(ended.text)")
      try await waitUntil("the peer drops the policy") {
        try await !cluster.statuses().peer.contains("policy override")
      }
      #expect(try await !cluster.statuses().mds.contains("policy override"))
      try await cluster.expectCleanExit()
    }

    @Test("a trial policy is not judged if the readers end meanwhile")
    func readersEnd() async throws {
      let cluster = try await Cluster.startWithPolicy()
      let script = #"""
        tune=$1; status=$2; bench=$3; log=$4; shift 4
        "$bench" read 127.0.0.1 large --rate 100 --seconds 60 >/dev/null 2>&1 & r=$!
        "$tune" apply "$@" --for 3s --watch egress >"$log" 2>&1 & p=$!
        until "$status" status | grep -q 'policy override' || ! kill -0 $p 2>/dev/null
        do sleep 0.05; done
        kill $r; wait $p; code=$?; cat "$log"; exit $code
        """#
      let ended = try await cluster.runTrial(
        script, programs: ["p2pnfs-tune", "p2pnfs", "p2pnfs-bench"])
      #expect(ended.status == 0 && ended.text.contains("not judged"), "\(ended.text)")
      try await cluster.expectCleanExit()
    }

    @Test("an invalid command fails with a one-line error and changes nothing")
    func refusals() async throws {
      let cluster = try await Cluster.startWithPolicy()
      try cluster.write("placement: {upload_slots: 0, fan: 1}\n", to: cluster.policyPath + ".bad")
      let malformed = try await cluster.apply(cluster.policyPath + ".bad")
      #expect(malformed.status == 78)
      #expect(
        malformed.text.contains("policy.yml.bad:1: placement.upload_slots: invalid value '0'"))
      for (line, key) in [
        ("cache: {block_bytes: 64KiB}\nplacement: {upload_slots: 8}", "cache.block_bytes"),
        ("placement: {upload_slots: 8, tier_cost: 1}", "tier_cost"),
      ] {
        try cluster.write(line + "\n", to: cluster.policyPath + ".bad")
        let refused = try await cluster.apply(cluster.policyPath + ".bad")
        #expect(refused.status == 78 && refused.text.contains(key), "\(refused.text)")
      }
      let token = try cluster.network.makeKey("wrong")
      let wrong = try await cluster.tune("apply --token-file \(token) \(cluster.policyPath)")
      #expect(wrong.status == 1 && wrong.text.contains("admin.token_file"), "\(wrong.text)")
      let nobody = try await cluster.apply("\(cluster.policyPath) --stage r7")
      #expect(nobody.status == 1 && nobody.text.contains("or rack r7"), "\(nobody.text)")
      for command in [
        "record /tmp/never.jsonl", "observe", "apply --reset --token-file \(cluster.tokenFile)",
      ] {
        let lost = try await cluster.tune(command + " --admin 127.0.0.1:9")
        #expect(lost.status == 2 && lost.text.contains("cannot connect"), "\(lost.text)")
      }
      for command in ["sweep", "report"] {
        // The output path is checked before the scenario is loaded.
        let nowhere = try await cluster.tune(command + " absent -o /nowhere/a")
        #expect(nowhere.status == 1, "\(nowhere.text)")
        #expect(nowhere.text.contains("/nowhere/a: expected a file in a writable directory"))
      }
      #expect(try await !cluster.statuses().peer.contains("policy override"))
      try await cluster.expectCleanExit()
    }
  }
}

extension Cluster {
  fileprivate var policyPath: String { directory + "/policy.yml" }

  fileprivate static func startWithPolicy() async throws -> Cluster {
    let cluster = try await startWithToken()
    try cluster.write("placement: {turn_length: 7, origin_slots: 9}\n", to: cluster.policyPath)
    return cluster
  }

  fileprivate func tune(_ arguments: String) async throws -> CommandOutput {
    try await mdsNode.tool("p2pnfs-tune " + arguments)
  }

  fileprivate func apply(_ arguments: String) async throws -> CommandOutput {
    try await tune("apply --token-file \(tokenFile) \(arguments)")
  }

  /// Runs a script whose arguments are the programs, a log file and the arguments of `apply`.
  fileprivate func runTrial(_ script: String, programs: [String]) async throws -> CommandOutput {
    let paths = try programs.map { try Daemon.program($0) }
    let rest = [directory + "/apply.out", "--token-file", tokenFile, policyPath]
    return try await mdsNode.attempt(["sh", "-c", script, "sh"] + paths + rest)
  }

  /// Returns the output of `p2pnfs status` for both nodes.
  fileprivate func statuses() async throws -> (mds: String, peer: String) {
    let atPeer = try await peerNode.tool("p2pnfs status --admin 127.0.0.1:9702")
    return (try await mdsNode.tool("p2pnfs status").text, atPeer.text)
  }
}
