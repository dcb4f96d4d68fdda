import Foundation
import Lab
import TestHistory
import Testing

/// Boots one test bed for a suite. Each test has its own directory in the shares.
private struct ManagingFiler: SuiteTrait, TestScoping {
  @TaskLocal static var current: FilerTestBed?

  private static let files = """
    mkdir -p team/inner locks options
    echo old | tee team/file team/held team/inner/file locks/file locks/lost options/file
    chmod o= team/file team/held team/inner options/file
    cp -a team squashed
    """

  func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @Sendable () async throws -> Void
  ) async throws {
    try await Network.temporary { network in
      let bed = try await FilerTestBed(
        on: network, shares: filerShares(), nodeCount: 2, managesGroups: true)
      try await bed.populate(files: Self.files)
      try await bed.start()
      try await Self.$current.withValue(bed) { try await body() }
    }
  }
}

extension StockClients {
  /// Rights change at a filer that looks up groups itself.
  @Suite("Rights at a filer", .serialized, .timeLimit(.minutes(15)), ManagingFiler())
  struct FilerRightsTests {
    private static let member = FilerTestBed.user
    private static let owner = Guest.User(uid: 4202, gid: 4200)
    private static let visitor = Guest.User(uid: 4300, gid: 4300)
    /// A second longer than a change of a file may stay unseen.
    private static let staleTime = Duration.seconds(5)

    /// `show` prints the first line of each file, and `add` appends to each. Both print "-" for a
    /// failure. `acl USER RIGHTS OTHERS FILE…` sets an ACL with one named user.
    private static let functions = """
      show() { for f; do read -r x < $f || x=-; printf '%s ' $x; done; }
      add() { for f; do echo x | dd of=$f oflag=append conv=notrunc,nocreat,fsync && x=+ || x=-
        printf '%s ' $x; done; }
      acl() {
        value=$(printf '0x02000000 01000700ffffffff 02000%d00%02x%02x0000 04000500ffffffff
          10000500ffffffff 20000%d00ffffffff' $2 $(($1 % 256)) $(($1 / 256)) $3)
        shift 3
        setfattr -n system.posix_acl_access -v $(printf %s $value) "$@"
      }

      """

    private let bed: FilerTestBed

    init() throws { bed = try #require(ManagingFiler.current) }

    private func atFiler(_ script: String) async throws {
      try await bed.filer.guest.check(
        Self.functions + "set -e; for share in /mnt/fine/v*; do cd $share; \(script); done")
    }

    /// Expects a script's output in each share, on a node whose kernel has nothing cached.
    private func expect(
      _ script: String, as user: Guest.User, on node: Int = 0, _ expected: String,
      at location: SourceLocation = #_sourceLocation
    ) async throws {
      try await bed.clients[node].dropCaches()
      for share in bed.shares {
        let seen = try await bed.clients[node].run(
          Self.functions + "cd \(share.path); \(script)", as: user
        ).output
        #expect(seen == expected, "\(share), user \(user.uid)", sourceLocation: location)
      }
    }

    /// Waits until no verdict is cached. A reload shortens that to the peers' 30 seconds.
    private func outlastVerdicts(repeating body: () async throws -> Void = {}) async throws {
      if !TestLength.isLong { try await bed.mds.check("kill -HUP $(busybox pidof p2pnfsd)") }
      let end = ContinuousClock.now + .seconds(TestLength.isLong ? 95 : 35)
      while ContinuousClock.now < end {
        try await body()
        try await Task.sleep(until: min(end, .now + .seconds(5)))
      }
    }

    @Test(
      "a user who leaves a group loses its files, and one who joins gets them",
      arguments: TestLength.isLong ? [false, true] : [false])
    func groups(squashesRoot: Bool) async throws {
      let joiner = Guest.User(uid: squashesRoot ? 4301 : 4302, gid: 4300)
      let leaver = Guest.User(uid: joiner.uid + 10, gid: 4300, groups: [4200])
      let team = squashesRoot ? "squashed" : "team"
      let read = "cd \(team); show file held inner/file"
      try await bed.filer.export("fine", options: squashesRoot ? "rw" : "rw,no_root_squash")
      try await bed.filer.setAccounts([Self.member, leaver])
      // A writer prevents a delegation. Linux would not return it if the filer refuses its opener.
      let writer = try bed.filer.guest.start(
        "cd /mnt/fine; exec 3<> v4-peer/\(team)/held 4<> v4-layouts/\(team)/held; "
          + ": > /tmp/\(team); exec sleep 900")
      defer { writer.kill() }
      try await bed.filer.guest.wait(for: "/tmp/\(team)")
      try await expect(read, as: leaver, "old old old ")
      try await expect(read, as: joiner, "- - - ")
      var holders: [() async throws -> String] = []
      for share in bed.shares {
        holders.append(
          try await bed.hold(
            "exec 3< \(team)/held", then: "dd iflag=direct <&3", in: share, as: leaver))
      }
      try await bed.filer.setAccounts([
        Self.member, Guest.User(uid: joiner.uid, gid: 4300, groups: [4200]),
      ])
      try await outlastVerdicts {
        for user in [leaver, joiner] {
          _ = try await bed.clients[0].run(
            "cat /mnt/v*/\(team)/file /mnt/v*/\(team)/inner/*", as: user)
        }
      }
      try await expect("add \(team)/file; " + read, as: leaver, on: 1, "- - - - ")
      try await expect(read, as: joiner, on: 1, "old old old ")
      try await atFiler("cd \(team); echo new | tee file held inner/file")
      try await Task.sleep(for: Self.staleTime)
      try await expect(read, as: joiner, on: 1, "new new new ")
      try await expect(read, as: leaver, on: 1, "- - - ")
      for (share, finish) in zip(bed.shares, holders) {
        let seen = try await finish()
        #expect(!seen.contains("new"), "\(share)")
      }
      try await expect("add \(team)/file", as: joiner, on: 1, "+ ")
      try await bed.filer.export("fine")
    }

    /// The commands that admit and exclude the visitor, through a file or a directory above it.
    private static let changes: [(allow: String, deny: String)] = [
      ("acl 4300 4 0 $f", "acl 4399 4 0 $f"),
      ("acl 4399 0 4 $f", "acl 4300 0 4 $f"),
      ("chmod 644 $f", "chmod 640 $f"),
      ("chmod 660 $f; chown 4300 $f", "chmod 660 $f; chown 4202 $f"),
      ("chmod 640 $f; chgrp 4300 $f", "chmod 640 $f; chgrp 4200 $f"),
      ("acl 4300 5 0 $d", "acl 4399 5 0 $d"),
      ("chmod 755 $d", "chmod 750 $d"),
      ("chmod 770 $d; chown 4300 $d", "chmod 770 $d; chown 4202 $d"),
      ("chmod 750 $d; chgrp 4300 $d", "chmod 750 $d; chgrp 4200 $d"),
    ]

    @Test("a new ACL, mode, owner or group holds, although the owner has the file open for writing")
    func permissions() async throws {
      let count = Self.changes.count
      func each(_ word: String) -> String { String(repeating: word + " ", count: count) }
      func files(_ kind: String) -> String {
        (0..<count).map { "\(kind)/\($0)/in/file " }.joined()
      }
      func set(_ kind: String, allows: Bool) async throws {
        try await atFiler(
          Self.changes.enumerated().map { index, change in
            "d=\(kind)/\(index); f=$d/in/file; " + (allows ? change.allow : change.deny)
          }.joined(separator: "; "))
      }
      // The unchanged files give the peer a verdict for the classes that the others leave.
      let all = files("allowed") + files("denied") + files("lost") + files("gained")
      try await atFiler(
        "mkdir -p $(dirname \(all)); echo old | tee \(all); "
          + "chown -R 4202:4200 allowed denied lost gained")
      for kind in ["allowed", "lost"] { try await set(kind, allows: true) }
      for kind in ["denied", "gained"] { try await set(kind, allows: false) }
      try await Task.sleep(for: Self.staleTime)
      let unchanged = each("old") + each("-")
      try await expect("show " + all, as: Self.visitor, unchanged + unchanged)
      let holder = try bed.clients[1].start(
        """
        exec python3 -Sc 'import os, sys, time
        for name in sys.argv[1:]: os.open(name, os.O_RDWR)
        os.mkdir("/tmp/opened")
        time.sleep(900)' /mnt/v*/lost/*/in/file /mnt/v*/gained/*/in/file
        """, as: Self.owner)
      defer { holder.kill() }
      try await bed.clients[1].wait(for: "/tmp/opened")
      try await set("lost", allows: false)
      try await set("gained", allows: true)
      try await atFiler("for f in \(files("lost") + files("gained")); do echo new 1<> $f; done")
      try await Task.sleep(for: Self.staleTime)
      let expected = unchanged + each("-") + each("new")
      try await expect("show " + all, as: Self.visitor, expected)
      holder.kill()
      if TestLength.isLong {
        try await bed.restartMDS(signal: SIGKILL) {}
        for client in bed.clients { try await client.check("stat -f /mnt/v*") }
        try await expect("show " + all, as: Self.visitor, expected)
      }
      for share in bed.shares {
        try await bed.clients[0].dropCaches()
        try await bed.readFromPeer("cat lost/0/in/file", in: share)
      }
    }

    /// The owner locks a range after a colleague has locked another, and writes when that is gone.
    private static let lockers = """
      import fcntl, os
      def lock(uid, groups, flags, kind, byte):
        os.setgroups(groups); os.setgid(uid); os.setuid(uid)
        file = os.open('locks/file', flags)
        fcntl.lockf(file, kind, 1, byte)
        return file
      locked, done = os.pipe(), os.pipe()
      if os.fork() == 0:
        os.close(done[1])
        lock(4201, [4200], os.O_RDONLY, fcntl.LOCK_SH, 0)
        os.close(locked[1]); os.read(done[0], 1); os._exit(0)
      os.close(locked[1]); os.read(locked[0], 1)
      file = lock(4202, [], os.O_RDWR | os.O_SYNC, fcntl.LOCK_EX, 1)
      os.close(done[1])
      assert os.wait()[1] == 0
      os.fchmod(file, 0o644)
      os.pwrite(file, b'd', 1)
      fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
      os.ftruncate(file, 3)
      """

    @Test("a write under a lock is sent as its own user, not as the first who locked the file")
    func locks() async throws {
      let script = try bed.clients[0].put(Array(Self.lockers.utf8), as: "lockers")
      try await expect("python3 -S \(script) 2>&1", as: Guest.User(uid: 0, gid: 0), "")
      #expect(try await bed.filer.guest.check("cat /mnt/fine/v*/locks/file") == "oddoddoddodd")
    }

    /// A colleague keeps a file open while its owner makes it private.
    private static let excluded = """
      import fcntl, os, signal, struct
      def become(uid, groups):
        os.seteuid(0); os.setgroups(groups); os.setegid(uid); os.seteuid(uid)
      whole = struct.pack('hhqqq', fcntl.F_WRLCK, 0, 0, 0, 0)
      signal.alarm(60)
      become(4201, [4200])
      colleagues = os.open('locks/lost', os.O_RDWR)
      become(4202, [])
      os.chmod('locks/lost', 0o600)
      fcntl.fcntl(os.open('locks/lost', os.O_RDONLY), fcntl.F_OFD_GETLK, whole)
      become(4201, [4200])
      # An NFSv4 filer grants the lock under a delegation.
      try: fcntl.fcntl(colleagues, fcntl.F_OFD_SETLK, whole)
      except PermissionError: pass
      print('done')
      """

    @Test("a user who has lost access neither waits for a lock nor fails the owner's test for one")
    func lockWithoutAccess() async throws {
      let script = try bed.clients[0].put(Array(Self.excluded.utf8), as: "excluded")
      try await expect("python3 -S \(script) 2>&1", as: Guest.User(uid: 0, gid: 0), "done\n")
    }

    @Test("new export options hold")
    func exportOptions() async throws {
      let script = "show options/file; [ -w options/file ] || echo read-only"
      try await expect(script, as: Self.owner, "old ")
      for (options, expected) in [("rw,all_squash", "- read-only\n"), ("ro", "old read-only\n")] {
        try await bed.filer.export("fine", options: options)
        try await outlastVerdicts()
        try await expect(script + "; add options/file", as: Self.owner, expected + "- ")
      }
      try await bed.filer.export("fine")
      try await outlastVerdicts()
      try await expect(script + "; add options/file", as: Self.owner, "old + ")
    }
  }
}
