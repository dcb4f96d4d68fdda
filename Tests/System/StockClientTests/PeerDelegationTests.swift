import Foundation
import Glibc
import Lab
import Testing

extension StockClients {
  /// A peer grants delegations in the opens that it answers, and programs cannot tell.
  @Suite(
    "Delegations from peers", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(
      fileCount: 20, byteCount: 100_000,
      isWritable: true, squash: .none, mountsPeers: true))
  struct PeerDelegationTests {
    private let cluster: StockCluster

    init() throws { cluster = try SharedCluster.get() }

    /// Creates a directory with files that contain "old".
    private func makeFiles(_ names: String, in name: String) async throws -> (String, String) {
      let (inside, outside) = try cluster.makeFolder(name)
      try await cluster.onHost(
        "cd \(outside); for name in \(names); do echo old > $name; done; touch -d yesterday *")
      try await Task.sleep(for: Cluster.settlingTime)
      return (inside, outside)
    }

    private func sentCount(_ operation: String) async throws -> Int {
      try await cluster.client(0).sentCount(operation, at: mountPoint)
    }

    /// Reads files on the first client until it opens them without a call.
    private func delegate(_ paths: String) async throws {
      let guest = try await cluster.client(0)
      try await eventually("\(paths) are delegated", within: .seconds(60)) {
        let before = try await sentCount("OPEN")
        try await guest.check("cat \(paths) > /dev/null")
        return try await sentCount("OPEN") == before
      }
    }

    /// The patterns of `Tools/bench jobs`, in which `pass` reads each of 300 files.
    private static let jobs = [
      "passes": "for n in $(seq 10); do pass; done",
      "imports": "for n in $(seq 5); do (pass; ls > /dev/null); done",
      "ranks": "for n in $(seq 8); do pass & done; wait",
      "make": "for j in 1 2; do (for n in $(seq 15); do [ -e missing ] || pass; done) & done; wait",
    ]

    @Test(
      "small files that are read repeatedly need no calls, and hardly involve the MDS",
      arguments: jobs.keys.sorted())
    func repeatedReads(job: String) async throws {
      let (inside, _) = try await makeFiles("$(seq 300)", in: job)
      let (guest, mds) = (try await cluster.client(0), try cluster.mds.daemon)
      let start = "cd \(inside); pass() { for f in $(seq 300); do read line < $f; done; }; "
      try await guest.check(start + "ls -l; pass")
      try await guest.dropCaches()
      let before = try await (sentCount("OPEN"), sentCount(""), mds.metric("compounds_total"))
      try await guest.check(start + #require(Self.jobs[job]))
      let (opens, calls) = try await (sentCount("OPEN") - before.0, sentCount("") - before.1)
      // This makes the client return them.
      try await guest.dropCaches()
      let requests = try await mds.metric("compounds_total") - before.2
      print("cost of \(job): \(opens) OPENs, \(calls) calls, \(requests) at the MDS")
      #expect(opens <= 400, "[cost] \(opens) OPENs")
      #expect(calls <= 1000, "[cost] \(calls) calls")
      #expect(requests <= 60, "[cost] \(requests) requests at the MDS")
    }

    @Test("every change of a delegated file is seen at the next open")
    func changes() async throws {
      let (inside, outside) = try await makeFiles("local remote own mode gone", in: "changes")
      let (first, second) = (try await cluster.client(0), try await cluster.client(1))
      try await delegate(inside + "/local")
      try await cluster.onHost("echo new > \(outside)/local")
      try await eventually("the change on the server is seen") {
        try await first.check("cat \(inside)/local") == "new\n"
      }
      try await delegate(inside + "/remote")
      try await second.check("echo new > \(inside)/remote")
      #expect(try await first.check("cat \(inside)/remote") == "new\n")
      try await delegate(inside + "/own")
      #expect(try await first.check("echo new > \(inside)/own; cat \(inside)/own") == "new\n")
      try await delegate(inside + "/mode")
      let user = try first.start("cat \(inside)/mode", as: Guest.User(uid: 1000, gid: 1000))
      #expect(try await user.check() == "old\n")
      try await second.check("chmod 600 \(inside)/mode")
      let refused = try first.start("cat \(inside)/mode", as: Guest.User(uid: 1000, gid: 1000))
      #expect(try await refused.output(within: .seconds(60)).error.contains("Permission denied"))
      try await delegate(inside + "/gone")
      try await second.check("rm \(inside)/gone")
      #expect(try await first.run("cat \(inside)/gone").error.contains("No such file"))
    }

    @Test("after a lock, a client opens the file that has replaced a delegated one on the server")
    func replacedUnderLock() async throws {
      let (inside, outside) = try await makeFiles("data", in: "replaced")
      let (lock, _) = try await makeFiles("lock", in: "lock")
      let guest = try await cluster.client(0)
      try await delegate(inside + "/data")
      let reader = try guest.start(
        "exec 3<> \(lock)/lock; touch /tmp/waiting; /run/wait-for /tmp/is-replaced; "
          + "flock -x 3; cat \(inside)/data")
      try await guest.wait(for: "/tmp/waiting")
      try await cluster.onHost("cd \(outside); echo new > next; mv next data")
      try await guest.check("touch /tmp/is-replaced")
      #expect(try await reader.check() == "new\n")
    }

    @Test(
      "a read lock under a delegation excludes a writer after a restart",
      arguments: ["none", "kill", "stop", "mds", "both"])
    func lockSurvives(event: String) async throws {
      let (inside, _) = try await makeFiles("file spare", in: "lock-" + event)
      let (first, second) = (try await cluster.client(0), try await cluster.client(1))
      try await delegate(inside + "/file")
      let before = try await sentCount("LOCK")
      let holder = try first.start(
        """
        set -e; exec 3< \(inside)/file; flock -s 3; touch /tmp/locked-\(event)
        /run/wait-for /tmp/unlock-\(event); dd iflag=direct status=none <&3
        """)
      try await first.wait(for: "/tmp/locked-" + event)
      try #require(try await sentCount("LOCK") == before, "the client has locked by itself")
      if event == "kill" || event == "both" {
        #expect(kill(try await cluster.peer(0).pid, SIGKILL) == 0)
      }
      if event == "stop" {
        try await cluster.peers[0].stop()
        try await cluster.peer(0)
      }
      if event == "mds" || event == "both" { try await cluster.crashMDS() }
      let attempt = "exec 3<> \(inside)/file; flock -n -x 3; echo $?"
      #expect(try await second.check(attempt, within: .seconds(80)) == "1\n")
      // The peer may have had a delegation on this file that its client never knew.
      try await second.check("echo new > \(inside)/spare", within: .seconds(80))
      #expect(try await first.check("cat \(inside)/spare; touch /tmp/unlock-\(event)") == "new\n")
      #expect(try await holder.check() == "old\n")
      #expect(try await second.check(attempt) == "0\n")
    }

    @Test("an unmount leaves no delegation at the MDS")
    func unmounting() async throws {
      let (inside, _) = try await makeFiles("used unused", in: "unmount")
      try await delegate(inside + "/used")
      for index in 0..<2 {
        try await cluster.client(index)
        try await cluster.unmount(index)
      }
      try await eventually("the MDS has no delegations") {
        try await cluster.mds.daemon.metric(#"table="delegations""#) == 0
      }
    }
  }
}
