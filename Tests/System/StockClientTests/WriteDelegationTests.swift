import Lab
import Testing

extension WorkingClients {
  /// Tests files that are delegated to one client until another client accesses them.
  @Suite(
    "Write delegations", .serialized, .timeLimit(.minutes(3)),
    SharedCluster(
      fileCount: 5, byteCount: 100_000, isWritable: true, squash: .none,
      prepare: { $0.mds.configuration.exports[0].delegatesWriting = true }))
  struct WriteDelegationTests {
    private static let file = "\(mountPoint)/file"

    @Test("the only writer of a file reopens it without contacting the server")
    func alone() async throws {
      let cluster = try SharedCluster.get()
      let writer = try await cluster.client(0)
      try await writer.check("echo 0 > \(Self.file)")
      let before = try await writer.operationCounts()
      try await writer.check("for n in $(seq 50); do echo $n >> \(Self.file); done")
      let after = try await writer.operationCounts()
      #expect((after["OPEN"] ?? 0) - (before["OPEN"] ?? 0) <= 2)
    }

    @Test("other clients see a delegated file's current size and content immediately")
    func wanted() async throws {
      let cluster = try SharedCluster.get()
      let (writer, reader) = (try await cluster.client(0), try await cluster.client(1))
      let path = Self.file + "-wanted"
      // The written data stays in the client's page cache.
      let holder = try writer.start(
        """
        exec 3<> \(path); echo first >&3; touch /tmp/written
        until [ -e /tmp/end ]; do sleep 0.05; done
        """)
      try await writer.wait(for: "/tmp/written")
      #expect(try await reader.check("stat -c %s \(path)") == "6\n")
      #expect(try await reader.check("cat \(path)") == "first\n")
      try await reader.check("echo second >> \(path)")
      try await writer.check("touch /tmp/end")
      #expect(try await holder.output().status == 0)
      #expect(try await writer.check("cat \(path)") == "first\nsecond\n")
    }
  }
}
