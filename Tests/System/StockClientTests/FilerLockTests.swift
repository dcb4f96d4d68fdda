import Foundation
import Lab
import Testing

extension StockClients {
  /// The locks that the MDS holds at a filer, through a peer's mount and a mount of the MDS.
  @Suite struct FilerLockTests {
    /// Locks one byte of each file and writes it. Writes it again once /tmp/go exists.
    private static let holder = """
      import errno, fcntl, os, sys, time
      byte, names = int(sys.argv[1]), sys.argv[2:]
      files = [os.open(name, os.O_RDWR | os.O_SYNC) for name in names]
      for file in files:
        fcntl.lockf(file, fcntl.LOCK_EX, 1, byte)
        os.pwrite(file, b'1', byte)
      os.mkdir('/tmp/locked')
      while not os.path.exists('/tmp/go'): time.sleep(0.1)
      for file in files:
        try: print(os.pwrite(file, b'2', byte) and 'kept', end=' ')
        except OSError as error: print(errno.errorcode[error.errno], end=' ')
      os.rmdir('/tmp/locked')
      os.rmdir('/tmp/go')
      """

    /// The filer drops the state of the MDS, as it does after the end of its lease.
    static let revocation = """
      cd /proc/fs/nfsd/clients
      for info in $(grep -l '^name: "p2pnfs' */info); do echo expire > $(dirname $info)/ctl; done
      """

    /// Lets each node hold a range of the files during `event`, and returns what their writes give.
    /// The second node is paused until the first has had time to reclaim its locks and write.
    private func writes(
      to paths: [String], _ bed: FilerTestBed, after event: () async throws -> Void
    ) async throws -> Set<String> {
      var jobs: [Guest.Job] = []
      for (byte, client) in bed.clients.enumerated() {
        let script = try client.put(Array(Self.holder.utf8), as: "holder")
        let command = "python3 \(script) \(byte) \(paths.joined(separator: " ")) 2>&1"
        jobs.append(try client.start(command, as: FilerTestBed.user))
        try await client.wait(for: "/tmp/locked")
      }
      bed.clients[1].pause()
      try await event()
      try await bed.clients[0].check("mkdir /tmp/go", as: FilerTestBed.user)
      try await Task.sleep(for: .seconds(5))
      bed.clients[1].resume()
      try await bed.clients[1].check(
        "mkdir /tmp/go; stat -f \(paths.joined(separator: " "))", as: FilerTestBed.user)
      var outputs: Set<String> = []
      for job in jobs { outputs.insert(try await job.output(within: .seconds(180)).output) }
      return outputs
    }

    @Test("a loss is told to a reader, also after a later restart, and a lock file stays held")
    func quietHolders() async throws {
      try await Network.temporary { network in
        let shares = [true, false].map { FilerTestBed.Share(.v4, mountsPeers: $0) }
        let bed = try await FilerTestBed(on: network, shares: shares)
        try await bed.populate(files: "echo old | tee read written kept; : > empty")
        try await bed.start()
        func hold(_ lock: String, then use: String) async throws -> [() async throws -> String] {
          var holders: [() async throws -> String] = []
          for share in shares { holders.append(try await bed.hold(lock, then: use, in: share)) }
          return holders
        }
        let write = "echo x | dd conv=fsync status=none >&3"
        let readers = try await hold("exec 3< read; flock -s 3", then: "dd iflag=direct <&3")
        let writers = try await hold("exec 3<> written; flock 3", then: write)
        try await bed.filer.guest.check(Self.revocation)
        for share in shares {
          try await bed.run(
            "for f in read written; do (flock 1; echo new) 1<> $f; done", on: bed.login, in: share)
        }
        var keepers = try await hold("exec 3<> empty; flock 3", then: write)
        keepers += try await hold("exec 3<> kept; flock 3; " + write, then: write)
        // Other programs bring the new version into the caches once it has settled.
        for _ in 0..<2 {
          try await Task.sleep(for: .seconds(5))
          for share in shares { #expect(try await bed.seen("cat read", in: share) == "new\n") }
        }
        for reader in readers { #expect(try await reader().contains("Input/output error")) }
        try await bed.restartMDS(signal: SIGTERM) {}
        for share in shares {
          #expect(try await bed.seen("flock -n 3 3<> empty; echo $?", in: share) == "1\n")
        }
        for writer in writers { #expect(try await writer().contains("Input/output error")) }
        for keeper in keepers { #expect(try await keeper() == "") }
        let log = try String(contentsOfFile: network.directory + "/mds.log", encoding: .utf8)
        #expect(log.contains("filer_lock_lost"))
      }
    }

    @Test("a shared lock at an NFSv3 filer outlasts restarts of the MDS and of the filer")
    func sharedLock() async throws {
      try await Network.temporary { network in
        let share = FilerTestBed.Share(.v3, mountsPeers: true)
        let bed = try await FilerTestBed(on: network, shares: [share])
        try await bed.populate(files: "echo old > file")
        try await bed.start()
        let finish = try await bed.hold(
          "exec 3< file; flock -s 3",
          then: "dd iflag=direct status=none <&3; sleep 600 >&- 2>&- &", in: share)
        try await bed.filer.restart()
        let attempt = "flock -n 3 3<> file || echo held"
        #expect(try await bed.run(attempt, on: bed.login, in: share) == "held\n")
        try await bed.restartMDS(signal: SIGKILL) {}
        try await bed.clients[0].check("stat -f \(share.path)")
        #expect(try await bed.run(attempt, on: bed.login, in: share) == "held\n")
        #expect(try await finish() == "old\n")
      }
    }

    @Test(
      "locks outlast a restart of the MDS, and their holders get EIO if the filer revokes them",
      arguments: Filer.Version.allCases)
    func lostLocks(version: Filer.Version) async throws {
      try await Network.temporary { network in
        let shares = [true, false].map { FilerTestBed.Share(version, mountsPeers: $0) }
        let bed = try await FilerTestBed(on: network, shares: shares, nodeCount: 2)
        try await bed.populate(files: "printf 00 | tee unchanged > changed")
        try await bed.start()
        let unchanged = shares.map { $0.path + "/unchanged" }
        let changed = shares.map { $0.path + "/changed" }
        func intrude() async throws {
          for share in shares {
            try await bed.run("(! flock -n 1 || printf LL) 1<> changed", on: bed.login, in: share)
          }
        }
        func contents() async throws -> String {
          try await bed.filer.guest.check("cat /mnt/*/*/unchanged /mnt/*/*/changed")
        }

        for signal in [SIGTERM, SIGKILL] {
          let results = try await writes(to: unchanged + changed, bed) {
            try await bed.restartMDS(signal: signal, meanwhile: intrude)
          }
          #expect(results == ["kept kept kept kept "], "signal \(signal)")
          #expect(try await contents() == "22222222", "signal \(signal)")
        }

        guard version == .v4 else { return }
        let results = try await writes(to: changed, bed) {
          try await bed.filer.guest.check(Self.revocation)
          try await intrude()
        }
        #expect(results == ["EIO EIO "])
        #expect(try await contents() == "2222LLLL")
        #expect(try await writes(to: changed, bed) {} == ["kept kept "])

        let late = try await writes(to: changed, bed) {
          try await bed.restartMDS(signal: SIGKILL) {
            try await bed.filer.guest.check(Self.revocation)
            try await intrude()
          }
        }
        #expect(late == ["EIO EIO "])
        #expect(try await contents() == "2222LLLL")
      }
    }
  }
}
