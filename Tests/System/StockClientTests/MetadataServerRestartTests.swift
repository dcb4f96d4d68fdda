import Foundation
import Lab
import Testing

extension StockClients {
  /// Kills and restarts the MDS. Clients and peers reclaim their state, and readers see no error.
  ///
  /// The peers keep running, because a stock client that loses its MDS session first ends its data
  /// server sessions, and would wait for a data server that is down.
  @Suite(
    "MDS restart", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(
      fileCount: 50, byteCount: 2_000_000,
      files: [
        MadeFile(path: "restart/cached", byteCount: 8 << 20),
        MadeFile(path: "restart/cold", byteCount: 96 << 20),
        MadeFile(path: "restart/held", byteCount: 1 << 20),
        MadeFile(path: "restart/changed", byteCount: 1 << 20),
        MadeFile(path: "restart/other", byteCount: 1 << 10),
        MadeFile(path: "restart/unread", byteCount: 1 << 10),
      ]))
  struct MetadataServerRestartTests {
    let cluster: StockCluster

    init() throws { cluster = try SharedCluster.get() }

    /// Reads one open file repeatedly with O_DIRECT until /tmp/stop exists, then prints the digests
    /// that it saw.
    private static let reader = """
      use Fcntl; use Digest::MD5;
      sysopen(my $file, $ARGV[0], O_RDONLY | O_DIRECT) or die "open: $!";
      my %seen;
      until (-e "/tmp/stop") {
        sysseek($file, 0, 0) or die "seek: $!";
        my ($digest, $part, $count) = (Digest::MD5->new);
        while ($count = sysread($file, $part, 1 << 20)) { $digest->add($part) }
        defined $count or die "read: $!";
        $seen{$digest->hexdigest}++;
      }
      print "$_\\n" for keys %seen;
      """

    /// Reads a file through the first peer and keeps it open and locked until /tmp/NAME.go exists,
    /// then reports its content.
    private func hold(_ name: String) async throws -> Guest.Job {
      let peer = try await cluster.peer(0)
      let guest = try await cluster.client(0)
      try await cluster.base.waitUntilRegistered(cluster.peers[0])
      let before = try await peer.readBytes()
      let job = try guest.start(
        """
        exec 3<\(name) && md5sum \(name) >/tmp/\(name).first && flock -s 3 \
        && touch /tmp/\(name).held \
        && /run/wait-for /tmp/\(name).go && md5sum \(name)
        """, in: "restart")
      try await guest.wait(for: "/tmp/\(name).held")
      #expect(try await peer.readBytes() - before >= 1 << 20)
      return job
    }

    /// Whether all clients that may reclaim state have done so.
    private func graceIsOver() async throws -> Bool {
      try await cluster.mds.status().counters["grace_seconds_left"] == 0
    }

    @Test("kill -9 of the MDS causes no error for clients of a warm peer or a cold peer")
    func killed() async throws {
      let warm = try await cluster.peer(0, cold: true)
      let cold = try await cluster.peer(1, cold: true)
      let (first, second) = (try await cluster.client(0), try await cluster.client(1))
      let cached = try await cluster.expected("md5sum cached", in: "restart")
      let expected = try await cluster.expected("md5sum cold", in: "restart")
      #expect(try await cluster.seen("md5sum cached", by: first, in: "restart") == cached)

      let script = try first.put(Array(Self.reader.utf8), as: "reader")
      let loop = try first.start("perl \(script) \(mountPoint)/restart/cached")
      let loopBefore = try await warm.readBytes()
      try await eventually("the client reads from its peer") {
        try await warm.readBytes() - loopBefore >= 16 << 20
      }
      // Throttle the link so that the read is still running when the MDS is killed.
      try await cluster.mds.node.limit(megabitsPerSecond: 50)
      let coldBefore = try await cold.readBytes()
      let read = try second.start("cd \(mountPoint)/restart && md5sum cold")
      try await eventually("a part of the file has arrived") {
        try await cold.readBytes() - coldBefore >= 8 << 20
      }

      await cluster.mds.kill()
      let before = try await warm.readBytes()
      try await eventually("reads of the cached file continue while the MDS is down") {
        try await warm.readBytes() - before >= 64 << 20
      }
      #expect(!loop.isDone)
      #expect(!read.isDone)

      try await cluster.mds.start()
      try await cluster.mds.node.limit(megabitsPerSecond: 4000)
      #expect(try await read.quietOutput(within: .seconds(60)) == expected)
      // The client notices the restart with its next request at the latest.
      try await first.check("ls \(mountPoint)/tree")
      try await eventually("all clients have reclaimed") { try await graceIsOver() }
      let reopened = try await warm.readBytes()
      try await first.check("touch /tmp/stop")
      let digests = try await loop.quietOutput(within: .seconds(30))
      #expect(digests.split(separator: "\n") == [cached.prefix(32)])

      let status = try await cluster.mds.status()
      // Two clients and two peers.
      #expect(status.counters["clients_reclaimed"] == 4)
      #expect(status.registeredAddresses.count == 2)
      // The MDS grants layouts again.
      try await first.dropCaches()
      #expect(try await cluster.seen("md5sum cached", by: first, in: "restart") == cached)
      #expect(try await warm.readBytes() > reopened)
    }

    @Test("a client reclaims its open and its read delegation")
    func reclaimed() async throws {
      let job = try await hold("held")
      let guest = cluster.guests[0]
      let opens = try await guest.operationCounts()["OPEN"] ?? 0
      try await cluster.crashMDS()
      // This blocks until the client has finished reclaiming.
      try await guest.check("cat \(mountPoint)/restart/other")
      let counters = try await cluster.mds.status().counters
      #expect(counters["clients_reclaimed"] ?? 0 >= 1)
      #expect(counters["opens_reclaimed"] ?? 0 >= 1)
      #expect(counters["delegations"] ?? 0 >= 1)
      #expect(counters["opens"] ?? 0 >= 1)
      // The client reopens a delegated file without sending OPEN.
      let after = try await guest.operationCounts()["OPEN"] ?? 0
      try await guest.check("touch /tmp/held.go")
      let seen = try await job.check(within: .seconds(30))
      #expect(seen == (try await cluster.expected("md5sum held", in: "restart")))
      #expect(try await guest.operationCounts()["OPEN"] == after)
      #expect(after > opens)
    }

    @Test("if a file changes while the MDS is down, a client drops its data and keeps its lock")
    func changed() async throws {
      let job = try await hold("changed")
      let guest = cluster.guests[0]
      @Sendable func isLocked() async throws -> Bool {
        let command = #"grep "OFDLCK.*:$(stat -c %i changed) " /proc/locks || true"#
        return try await !cluster.onHost(command, in: "restart").isEmpty
      }
      // Under a delegation, the client keeps a lock to itself.
      #expect(try await !isLocked())
      await cluster.mds.kill()
      let path = cluster.exportPath + "/restart/changed"
      let file = try FileHandle(forUpdating: URL(fileURLWithPath: path))
      try file.write(contentsOf: Data(repeating: 0x21, count: 1 << 20))
      try file.close()
      try await cluster.mds.start()
      // This blocks until the client has finished reclaiming. A file that it has read before would
      // not: under a delegation with the access time, reading it again takes no RPC.
      try await guest.check("cat \(mountPoint)/restart/unread")
      try await eventually("the client has sent its lock") { try await isLocked() }
      try await guest.check("touch /tmp/changed.go")
      let seen = try await job.check(within: .seconds(30))
      #expect(seen == (try await cluster.onHost("md5sum changed", in: "restart")))
    }
  }
}
