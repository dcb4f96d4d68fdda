import Foundation
import Glibc
import Lab
import LabTraits
import Testing

extension StockClients {
  /// One client writes and others read through their peers while machines fail.
  @Suite(
    "Versions", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(
      fileCount: 20, byteCount: 1_000_000, isWritable: true, squash: .none, nodeCount: 3,
      leaseSeconds: 10))
  struct VersionTests {
    private let cluster: StockCluster

    init() throws { cluster = try SharedCluster.get() }

    /// Returns the version of the first file on the host.
    private func version() -> Int {
      let file = FileHandle(forReadingAtPath: cluster.exportPath + "/versions/0")
      let record = (try? file?.read(upToCount: 15)) ?? Data()
      return Int(String(decoding: record, as: UTF8.self)) ?? 0
    }

    /// Waits until the writer has rewritten all of its files.
    private func writerGoesOn(after what: String) async throws {
      var last = version()
      for _ in 0..<2 {
        try await eventually("versions are written after \(what)", within: .seconds(60)) {
          version() > last
        }
        last = version()
      }
    }

    @Test("despite faults, no read fails or returns a version older than the last one closed")
    func faults() async throws {
      let folder = try cluster.makeFolder("versions").guest
      var programs: [String] = []
      for (index, guest) in cluster.guests.enumerated() {
        try await cluster.peer(index)
        _ = try await cluster.client(index)
        programs.append(
          try guest.install("p2pnfs-exercise"))
      }
      let writing = try cluster.guests[0].start(
        "exec \(programs[0]) versions write \(folder) --files 8 --pause 400 --until /tmp/stop")
      try await eventually("all files are there") { version() >= 2 }
      let reading = try (1...2).map {
        try cluster.guests[$0].start(
          "exec \(programs[$0]) versions read \(folder) --files 8 --until /tmp/stop")
      }
      try await writerGoesOn(after: "the start")

      await cluster.peers[1].kill()
      try await writerGoesOn(after: "a peer was killed")
      try await cluster.peer(1)
      let hanging = try await cluster.peer(2)
      kill(hanging.pid, SIGSTOP)
      try await writerGoesOn(after: "a peer hung")
      try await cluster.crashMDS()
      try await writerGoesOn(after: "the metadata server was killed")
      // The partition is shorter than a lease, because a stock client that is partitioned for
      // longer keeps trusting its cache.
      try await cluster.nodes[1].cut()
      let sent = try await cluster.guests[1].counters().sentPackets
      try await eventually("a reader has retransmitted repeatedly") {
        try await cluster.guests[1].counters().sentPackets - sent >= 4
      }
      try await eventually("the MDS stops using that peer", within: .seconds(8)) {
        try await cluster.mds.status().registeredAddresses.count == 2
      }
      try await cluster.nodes[1].restore()
      try await writerGoesOn(after: "a reader and its peer were cut off")

      for guest in cluster.guests { try await guest.check("touch /tmp/stop") }
      let written = try await writing.output(within: .seconds(60))
      #expect(written.status == 0, "\(written.error)")
      var judge = try VersionJudge(
        writer: written.output, lead: try await cluster.guests[0].clockLead())
      for (index, job) in reading.enumerated() {
        let read = try await job.output(within: .seconds(90))
        #expect(read.status == 0, "\(read.error)")
        try judge.judge(
          reader: read.output, lead: try await cluster.guests[index + 1].clockLead())
        let served = try await cluster.peer(index + 1).readBytes()
        #expect(served > 0)
      }
      #expect(judge.errors.isEmpty, "\(judge.errors.prefix(20).joined(separator: "\n"))")
      #expect(judge.versionCount > 50 && judge.readCount > 100)
    }

    @Test("files that were removed or replaced while open survive kill -9 of the server")
    func removedWhileOpen() async throws {
      let (reader, other) = (try await cluster.client(0), try await cluster.client(1))
      let folder = "\(mountPoint)/open"
      try await other.check(
        "mkdir \(folder) && cd \(folder) && for name in a b new; do echo $name >$name; done")
      // The second read bypasses the client's page cache.
      let reading = try reader.start(
        """
        cd \(folder) && exec 3<a 4<b && touch /tmp/opened \
        && /run/wait-for /tmp/back \
        && echo 1 >/proc/sys/vm/drop_caches && cat <&3 && cat <&4
        """)
      try await reader.wait(for: "/tmp/opened")
      try await other.check("cd \(folder) && rm a && mv new b && [ \"$(ls -A)\" = b ]")
      try await cluster.crashMDS()
      try await reader.check("ls \(folder) && touch /tmp/back")
      let output = try await reading.output(within: .seconds(60))
      #expect(output.output == "a\nb\n", "\(output.error)")
      try await eventually("the removed files are gone") {
        try FileManager.default
          .contentsOfDirectory(atPath: cluster.exportPath + "/.p2pnfs-removed").isEmpty
      }
    }

    /// The cases run concurrently because they mostly wait for leases to expire.
    @Test("clients that were partitioned or paused past their lease resume with current data")
    func expired() async throws {
      async let cutOff: Void = beCutOff()
      async let paused: Void = bePaused()
      _ = try await (cutOff, paused)
    }

    private func beCutOff() async throws {
      let guest = try await cluster.client(1)
      let path = "\(mountPoint)/expired"
      let job = try guest.start(
        """
        exec 3>> \(path); echo one >&3; sync; touch /tmp/written
        /run/wait-for /tmp/back
        echo two >&3 && exec 3>&- && cat \(path)
        """)
      try await guest.wait(for: "/tmp/written")
      try await cluster.nodes[1].cut()
      try await givenUp(guest)
      try await cluster.nodes[1].restore()
      try await guest.check("touch /tmp/back")
      let output = try await job.output(within: .seconds(90))
      #expect(output.output == "one\ntwo\n", "\(output.error)")
    }

    @Test(
      "a lock outlasts its lease unless a client or a local process takes it", .needs("python3"))
    func courtesy() async throws {
      let guests = try await [cluster.client(0), cluster.client(1), cluster.client(2)]
      let before = try guests.map { try courtesyCount(of: $0) }
      let jobs = try guests.enumerated().map { index, guest in
        try guest.start(
          """
          exec 3>> \(mountPoint)/lock\(index); flock 3 && touch /tmp/held
          /run/wait-for /tmp/returned
          echo held | dd conv=fsync status=none >&3
          """)
      }
      for guest in guests { try await guest.wait(for: "/tmp/held") }
      for node in cluster.nodes { try await node.cut() }
      try await eventually("the leases have ended", within: .seconds(30)) {
        try zip(guests, before).allSatisfy { try courtesyCount(of: $0) > $1 }
      }
      try await cluster.onHost(
        "python3 -c 'import fcntl; fcntl.lockf(open(\"lock1\", \"a\"), fcntl.LOCK_EX)'")
      try await cluster.nodes[0].restore()
      try await guests[0].check("exec 4>> \(mountPoint)/lock2; flock -n 4")
      for node in cluster.nodes { try await node.restore() }
      for guest in guests { try await guest.check("touch /tmp/returned") }
      for (index, job) in jobs.enumerated() {
        let error = try await job.output(within: .seconds(90)).error
        #expect(index == 0 ? error.isEmpty : error.contains("Input/output error"), "\(error)")
      }
      #expect(try await cluster.onHost("grep -l held lock0 lock1 lock2") == "lock0\n")
    }

    /// How often a guest has become a courtesy client.
    private func courtesyCount(of guest: Guest) throws -> Int {
      let log = try String(contentsOfFile: cluster.mds.daemon.logPath, encoding: .utf8)
      return log.split(separator: "\n").count { line in
        line.contains("lease has ended") && "\(line) ".contains("client=\(guest.address) ")
      }
    }

    /// Waits until a client's lease has ended, and makes it lose its state.
    private func givenUp(_ guest: Guest) async throws {
      let before = try courtesyCount(of: guest)
      try await eventually("the MDS has expired the client", within: .seconds(30)) {
        if try courtesyCount(of: guest) > before {
          _ = try? await cluster.mds.command("clients", "--expire", guest.address)
        }
        let clients = String(
          decoding: try await cluster.mds.daemon.get("/v1/clients"), as: UTF8.self)
        return !clients.contains("\"\(guest.address)\"")
      }
    }

    /// One client reads what another writes. The reader is paused, and then its clock is set
    /// forward and back.
    private func bePaused() async throws {
      let (writer, reader) = (try await cluster.client(0), try await cluster.client(2))
      let peer = try await cluster.peer(2)
      let files = "\(mountPoint)/paused --files 8"
      let path = try reader.install("p2pnfs-exercise")
      let path0 = try writer.install("p2pnfs-exercise")
      try await writer.check("mkdir \(mountPoint)/paused")
      let writing = try writer.start(
        "exec \(path0) versions write \(files) --pause 400 --until /tmp/paused.end")
      try await eventually("all files are there") {
        FileManager.default.fileExists(atPath: cluster.exportPath + "/paused/7")
      }
      func readOn(_ what: String) async throws {
        let before = try await peer.readBytes()
        try await eventually("the client reads from its peer \(what)", within: .seconds(30)) {
          try await peer.readBytes() - before > 500_000
        }
      }
      let before = try reader.start(
        "exec \(path) versions read \(files) --until /tmp/paused.before")
      try await readOn("at first")
      reader.pause()
      do {
        try await givenUp(reader)
      } catch {
        reader.resume()
        throw error
      }
      reader.resume()
      for step in ["+ 3600", "- 3600"] {
        try await reader.check("date -s @$(( $(date +%s) \(step) ))")
        try await readOn("after its clock was set")
      }
      // The versions read so far cannot be checked: their timestamps are not comparable, and the
      // client may not have known yet that it had lost its lease. Only these errors are allowed:
      // ENOENT and ESTALE for missing files and, for a file that was replaced while open, EIO when
      // the client reclaims the open or EBADF when a READ completes after that.
      try await reader.check("touch /tmp/paused.before")
      let statuses = try await before.output().output.split(separator: "\n").map {
        Int32($0.split(separator: " ")[4])
      }
      let others = Set(statuses).subtracting([0, ENOENT, ESTALE, EIO, EBADF])
      #expect(!statuses.isEmpty && others.isEmpty, "\(others)")

      let after = try reader.start("exec \(path) versions read \(files) --until /tmp/paused.end")
      try await readOn("at last")
      for guest in [reader, writer] { try await guest.check("touch /tmp/paused.end") }
      let written = try await writing.output()
      var judge = try VersionJudge(writer: written.output, lead: try await writer.clockLead())
      try judge.judge(
        reader: try await after.output().output, lead: try await reader.clockLead())
      #expect(judge.errors.isEmpty, "\(judge.errors.prefix(20).joined(separator: "\n"))")
      #expect(judge.readCount > 0)
    }
  }
}
