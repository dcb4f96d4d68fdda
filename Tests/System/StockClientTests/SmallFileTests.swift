import Lab
import Testing

extension StockClients {
  /// Tests what reading many small files costs the MDS, and what becomes of a file that the client
  /// has open only under a delegation.
  @Suite(
    "Small files", .serialized, .timeLimit(.minutes(3)),
    SharedCluster(
      fileCount: 5, byteCount: 100_000,
      files: (0..<100).map { MadeFile(path: "small/\($0)", byteCount: 20_000) }
        + ["removed", "hidden", "restart"].map { MadeFile(path: "held/\($0)", byteCount: 500_000) },
      nodeCount: 1))
  struct SmallFileTests {
    private static let count = 100
    private static let fileBytes = 20_000

    @Test("a file costs four RPCs at the MDS, or two with RFC 9754, and is read at the peer")
    func operationsPerFile() async throws {
      let cluster = try SharedCluster.get()
      let peer = try await cluster.peer(0)
      let guest = try await cluster.client(0)
      let hasExtensions = try await guest.hasDelegationExtensions()
      let before = try await guest.operationCounts()
      // The second command makes the client ask for the access time that the READ has outdated.
      let names = "$(seq 0 \(Self.count - 1))"
      let command = "md5sum \(names) && stat -c %x \(names) >/dev/null"
      let expected = try await cluster.expected(command, in: "small")
      #expect(try await cluster.seen(command, by: guest, in: "small") == expected)
      // Evicting the inodes returns their delegations and layouts.
      try await eventually("the delegations are returned") {
        try await guest.check("echo 3 > /proc/sys/vm/drop_caches")
        return try await guest.operationCounts()["DELEGRETURN"] ?? 0 >= Self.count
      }
      var sent = try await guest.operationCounts().merging(before, uniquingKeysWith: -)
      sent = sent.filter { $0.value > 0 && $0.key != "READ" }
      #expect(try await peer.readBytes() >= Self.count * Self.fileBytes)
      #expect(sent["LAYOUTRETURN"] == nil && sent["LAYOUTGET"] == nil, "\(sent)")
      #expect(sent["CLOSE"] == (hasExtensions ? nil : Self.count), "\(sent)")
      #expect(
        sent.values.reduce(0, +) <= Self.count * (hasExtensions ? 2 : 4) + 20, "[cost] \(sent)")
    }

    @Test("an open file stays readable after a local removal or chmod, and after an MDS restart")
    func openFiles() async throws {
      let cluster = try SharedCluster.get()
      let guest = try await cluster.client(0)
      let expected = try await cluster.expected(
        "for f in removed hidden restart; do md5sum < $f; done", in: "held")
      let returned = try await guest.operationCounts()["DELEGRETURN"] ?? 0
      let holder = try guest.start(
        """
        cd \(mountPoint)/held; exec 3< removed 4< hidden 5< restart; touch /tmp/opened
        /run/wait-for /tmp/changed
        md5sum <&3; md5sum <&4; exec 3<&- 4<&-; touch /tmp/read
        /run/wait-for /tmp/restarted
        md5sum <&5
        """)
      try await guest.wait(for: "/tmp/opened")
      // As with the kernel's server, only the owner may go on reading against the mode.
      let hide = Prerequisites.hasOtherUsers ? "chown 65534 hidden; chmod 0" : "chmod 444"
      try await cluster.onHost("rm removed; \(hide) hidden", in: "held")
      try await eventually("the delegations are recalled") {
        try await guest.operationCounts()["DELEGRETURN"] ?? 0 >= returned + 2
      }
      try await guest.check("touch /tmp/changed; /run/wait-for /tmp/read")
      try await cluster.crashMDS()
      try await guest.check("touch /tmp/restarted")
      #expect(try await holder.output().output == expected)
    }
  }
}

extension Guest {
  /// Whether the kernel uses RFC 9754 on NFSv4.2 mounts, as Linux does from 6.12 on.
  func hasDelegationExtensions() async throws -> Bool {
    try await check("printf '%s\\n' 6.12 $(uname -r) | sort -V | head -n 1") == "6.12\n"
  }
}
