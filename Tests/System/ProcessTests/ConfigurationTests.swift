import Lab
import Testing

extension ProcessTests {
  @Suite("Configuration errors in p2pnfsd", .timeLimit(.minutes(2)))
  struct ConfigurationTests {
    private let bad = """
      role: peer
      mds: 10.77.0.1:2049
      listne: 0.0.0.0:2049
      cache:
        path: relative/path
        bytes: 12 apples
        block_bytes: 100KiB
      gossip:
        key_file: /nowhere/key
        secret: 1
      admin:
        listen: 127.0.0.1:99999
      log_level: loud

      """

    /// Runs `p2pnfsd` with this text as its configuration, which is in the file `bad.yml`.
    private func run(_ text: String, in cluster: Cluster, _ options: [String]) async throws
      -> CommandOutput
    {
      let path = cluster.directory + "/bad.yml"
      try cluster.write(text, to: path)
      return try await cluster.mdsNode.attempt(
        [Daemon.program("p2pnfsd"), "--config", path] + options)
    }

    @Test(
      "all errors are reported together, each with file and line, and the exit status is 78",
      arguments: [["--check"], []])
    func everything(options: [String]) async throws {
      let cluster = try await Cluster.create()
      let ended = try await run(bad, in: cluster, options)
      #expect(ended.status == 78)
      let lines = ended.text.split(separator: "\n").map(String.init)
      let file = cluster.directory + "/bad.yml"
      let places = [
        "3: listne", "5: cache.path", "6: cache.bytes", "7: cache.block_bytes",
        "10: gossip.secret", "12: admin.listen", "13: log_level",
      ]
      #expect(lines.count == places.count, "\(ended.text)")
      for (line, place) in zip(lines, places) {
        let reasons = ["invalid value '", "unknown key"]
        #expect(reasons.contains { line.hasPrefix("\(file):\(place): \($0)") }, "\(line)")
        #expect(line.contains(", expected "), "\(line)")
      }
    }

    @Test("a file that is missing, empty, not YAML or not a mapping causes exit status 78")
    func unreadable() async throws {
      let cluster = try await Cluster.create()
      for text in ["", "just words", "role: [", "role: mds\nrole: mds\n", "- a\n", "role: king\n"] {
        let ended = try await run(text, in: cluster, ["--check"])
        #expect(ended.status == 78, "\(text)")
        #expect(
          ended.text.contains(/(found|invalid value) .*, expected |duplicate key/), "\(text)")
      }
      let missing = try await cluster.mdsNode.tool("p2pnfsd --config /nowhere/x.yml")
      #expect(missing.status == 78 && missing.text.contains("/nowhere/x.yml"))
    }

    @Test("--check of a valid file prints its role and exits with status 0")
    func good() async throws {
      let cluster = try await Cluster.create()
      for ended in [
        try await cluster.mds.run(["--check"]), try await cluster.peer.run(["--check"]),
      ] {
        #expect(ended.status == 0)
        #expect(ended.text.contains("role "))
      }
    }

    @Test(
      "a key file that is world-readable, missing or has no key causes exit status 78",
      arguments: [["--check"], []])
    func keys(options: [String]) async throws {
      let cluster = try await Cluster.create()
      let path = cluster.keyFile
      try cluster.writeKeys(Cluster.key, to: path, mode: 0o644)
      for ended in [try await cluster.mds.run(options), try await cluster.peer.run(options)] {
        #expect(ended.status == 78)
        #expect(ended.text.contains("chmod 600 \(path)"), "\(ended.text)")
      }
      try cluster.writeKeys([1, 2, 3], to: path)
      let short = try await cluster.mds.run(options)
      #expect(short.status == 78)
      #expect(short.text.contains("\(path):1: found a key of 3 bytes"), "\(short.text)")
      let missing = try await cluster.mds.run(options) { $0.gossip.keyFile = "/nowhere/key" }
      #expect(missing.status == 78)
      #expect(missing.text.contains("/nowhere/key"))
    }
  }
}
