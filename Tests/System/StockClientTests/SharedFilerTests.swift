import Lab
import Testing

/// Boots one test bed for a suite. Each test has its own directory in the shares.
private struct SharedFiler: SuiteTrait, TestScoping {
  @TaskLocal static var current: FilerTestBed?

  private static let files = """
    mkdir scripts counter locks large quick held group mapped
    for name in scripts/edited scripts/replaced quick/file held/file group/file mapped/file; do
      echo old > $name
    done
    echo 10 > counter/value
    : > locks/lock
    chmod o= group group/file
    case $share in *-peer | *-layouts)
      install -D -m 711 /bin/dash programs/sh
      mkdir space
      truncate -s 1M space/sparse
      echo old | tee -a space/sparse space/source > space/target
      chmod o= space/*
      head -c 6M /dev/urandom > large/closed
      head -c 6M /dev/urandom > large/next
      head -c 24M /dev/urandom > large/open
    esac
    """

  private static let localFileSystems = """
    set -e
    cd /mnt
    mkdir ramfs overlay lower disk
    truncate -s 16M image; mkfs.ext4 -q image; busybox mount -o loop image disk
    mkdir disk/u disk/w
    busybox mount -t ramfs none ramfs
    echo old | tee ramfs/old lower/old
    busybox mount -t overlay -o lowerdir=lower,upperdir=/mnt/disk/u,workdir=disk/w none overlay
    """

  func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @Sendable () async throws -> Void
  ) async throws {
    try await Network.temporary { network in
      let all =
        [nil, 0, 3600].flatMap { filerShares(revalidateSeconds: $0) } + filerShares(isCoarse: true)
      let bed = try await FilerTestBed(on: network, shares: all)
      try await bed.mds.check(Self.localFileSystems)
      bed.cluster.mds.configuration.exports += ["/ramfs", "/overlay"].map {
        Export(
          path: "/mnt" + $0, pseudo: $0, servesMetadata: true,
          overrides: ["revalidate_seconds: 3600"])
      }
      try await bed.populate(files: Self.files)
      try await bed.start()
      try await Self.$current.withValue(bed) { try await body() }
    }
  }
}

extension StockClients {
  /// A login node changes files at the filer while a node uses them through p2pnfs.
  @Suite("A filer that others write", .serialized, .timeLimit(.minutes(10)), SharedFiler())
  struct SharedFilerTests {
    /// A second longer than a change may stay unseen by default.
    private static let staleTime = Duration.seconds(5)
    private static let readScripts = "cd scripts; cat edited replaced created"
    private let bed: FilerTestBed

    init() throws { bed = try #require(SharedFiler.current) }

    private func changeScripts(in share: FilerTestBed.Share) async throws {
      try await bed.run("ls scripts", on: bed.clients[0], in: share)
      try await bed.readFromPeer("cat scripts/edited scripts/replaced", in: share)
      try await bed.run(
        "cd scripts; echo new | tee edited next created; mv next replaced", on: bed.login, in: share
      )
    }

    private func expectNewScripts(in share: FilerTestBed.Share) async throws {
      let seen = try await bed.seen(Self.readScripts, in: share)
      #expect(seen == "new\nnew\nnew\n", "\(share)")
    }

    @Test("edited, replaced and created files are seen after revalidate_seconds")
    func changes() async throws {
      for share in filerShares() { try await changeScripts(in: share) }
      try await Task.sleep(for: Self.staleTime)
      for share in filerShares() { try await expectNewScripts(in: share) }
    }

    @Test("with revalidate_seconds: 0, the next open sees a change")
    func closeToOpen() async throws {
      for share in filerShares(revalidateSeconds: 0) {
        try await changeScripts(in: share)
        try await expectNewScripts(in: share)
      }
    }

    @Test("opening a renamed file does not bring back its old name")
    func renamed() async throws {
      for share in filerShares(revalidateSeconds: 0) {
        try await bed.run("mkdir moved; echo old > moved/a", on: bed.login, in: share)
      }
      try await Task.sleep(for: Self.staleTime)
      for share in filerShares(revalidateSeconds: 0) {
        try await bed.clients[0].dropCaches()
        #expect(try await bed.seen("cat moved/a", in: share) == "old\n", "\(share)")
        try await bed.run("mv moved/a moved/b", on: bed.login, in: share)
        try await bed.clients[0].dropCaches()
        let seen = try await bed.seen("cd moved; ls; cat b; [ ! -e a ] || echo a", in: share)
        #expect(seen == "b\nold\n", "\(share)")
      }
    }

    @Test("p2pnfs refresh ends a long revalidate_seconds")
    func refresh() async throws {
      for share in filerShares(revalidateSeconds: 3600) {
        try await changeScripts(in: share)
        try await bed.command("refresh /\(share)/scripts")
        try await expectNewScripts(in: share)
      }
    }

    /// The second store moves no timestamp, because the page is still dirty.
    @Test("a node without cached pages sees a store to a mapped page on the filer")
    func mappedAtFiler() async throws {
      let refreshed = filerShares(revalidateSeconds: 3600)
      let shares = filerShares() + refreshed
      let paths = shares.map { "/mnt/\($0.source)/mapped/file" }.joined(separator: " ")
      let writer = try bed.filer.guest.start(
        """
        python3 -c 'import mmap, os, sys
        maps = [mmap.mmap(os.open(path, os.O_RDWR), 0) for path in sys.argv[1:]]
        for m in maps: m[:3] = b"one"
        os.mkfifo("/tmp/mapped")
        open("/tmp/mapped").read()
        for m in maps: m[:3] = b"two"' \(paths)
        """)
      try await bed.filer.guest.wait(for: "/tmp/mapped")
      // A file that has just changed gets no layout, and Linux would not ask again for two minutes.
      for share in shares { try await bed.run("stat mapped/file", on: bed.clients[0], in: share) }
      try await Task.sleep(for: Self.staleTime)
      for share in shares { try await bed.readFromPeer("cat mapped/file", in: share) }
      try await bed.filer.guest.check("echo > /tmp/mapped")
      try await writer.check()
      for share in refreshed { try await bed.command("refresh /\(share)/mapped/file") }
      try await Task.sleep(for: Self.staleTime)
      try await bed.clients[0].dropCaches()
      for share in shares {
        #expect(try await bed.run("cat mapped/file", on: bed.login, in: share) == "two\n")
        #expect(try await bed.seen("cat mapped/file", in: share) == "two\n", "\(share)")
      }
    }

    @Test(
      "rewrites of one size under another file's lock are not lost, also within one timestamp",
      arguments: [false, true])
    func counter(isCoarse: Bool) async throws {
      let lock = "exec 3<> locks/lock; flock 3; "
      let read = lock + "read n < counter/value; printf '%s ' $n"
      let write = "; echo $((n + 1)) 1<> counter/value"
      // A direct NFSv3 mount would itself miss a rewrite within one timestamp.
      let readUncached = lock + "n=$(dd if=counter/value iflag=direct); printf '%s ' $n"
      for share in filerShares(isCoarse: isCoarse) {
        try await bed.readFromPeer("cat counter/value", in: share)
        var seen = ""
        // The node first only reads, because its write takes the file from the peers.
        for script in [read, read, read + write, read] {
          seen += try await bed.run(readUncached + write, on: bed.login, in: share)
          seen += try await bed.seen(script, in: share)
        }
        #expect(seen == "10 11 11 12 12 13 14 15 ", "\(share)")
      }
    }

    @Test("a partly read file can be opened and read after it is replaced")
    func replacedWhileCached() async throws {
      for share in filerShares() {
        let versions = try await bed.filer.guest.check(
          "cd /mnt/\(share.source)/large; md5sum < closed; md5sum < next")
        try await bed.readFromPeer("head -c 4096 large/closed", in: share)
        try await bed.run("mv large/next large/closed", on: bed.login, in: share)
        let seen = try await bed.seen("md5sum < large/closed", in: share)
        #expect(versions.split(separator: "\n").contains(seen.dropLast()), "\(share): \(seen)")
      }
    }

    /// An NFSv3 filer does not know of opens, so a direct mount of it loses the file too.
    @Test("an open file stays readable after it is replaced on an NFSv4 filer")
    func replacedWhileOpen() async throws {
      for share in filerShares() where share.version == .v4 {
        let expected = try await bed.filer.guest.check(
          "tail -c +4097 /mnt/\(share.source)/large/open | md5sum")
        try await bed.readFromPeer("head -c 4096 large/open", in: share)
        let finish = try await bed.hold(
          "exec 3< large/open; head -c 4096 <&3 > /dev/null", then: "md5sum <&3", in: share)
        try await bed.run("cd large; echo new > new; mv new open", on: bed.login, in: share)
        let seen = try await finish()
        #expect(seen == expected, "\(share)")
      }
    }

    @Test("an open immediately after a replacement succeeds")
    func justReplaced() async throws {
      for share in filerShares() {
        try await bed.readFromPeer("cat quick/file", in: share)
        for _ in 0..<3 {
          try await bed.run("cd quick; echo new > next; mv next file", on: bed.login, in: share)
          let seen = try await bed.seen("cat quick/file", in: share)
          #expect(seen == "old\n" || seen == "new\n", "\(share): \(seen)")
        }
      }
    }

    @Test("peers serve a group-only tree to members, and refuse others")
    func groupOnly() async throws {
      for share in filerShares() {
        try await bed.readFromPeer("grep old group/file", in: share)
        let result = try await bed.clients[0].run(
          "cd \(share.path); ls group; cat group/file", as: Guest.User(uid: 4300, gid: 4300))
        #expect(result.output == "", "\(share)")
        #expect(result.error.ranges(of: "Permission denied").count == 2, "\(share)")
      }
    }

    @Test("a rewrite is seen while another node has the file open for reading and writing")
    func heldOpen() async throws {
      // The filer's guest is the other node, which saves a boot.
      let other = bed.filer.guest
      var holders: [Guest.Job] = []
      defer { for holder in holders { holder.kill() } }
      for share in filerShares() {
        try await bed.readFromPeer("cat held/file", in: share)
        try await other.mount(bed.mds.address, path: "/\(share)", at: "/tmp/\(share)")
        let script = "exec 3<> /tmp/\(share)/held/file; : > /tmp/\(share).open; exec sleep 300"
        holders.append(try other.start(script, as: FilerTestBed.user))
        try await other.wait(for: "/tmp/\(share).open")
        #expect(try await bed.seen("cat held/file", in: share) == "old\n")
        try await bed.run("echo new 1<> held/file", on: bed.login, in: share)
      }
      try await Task.sleep(for: Self.staleTime)
      for share in filerShares() {
        let seen = try await bed.seen("cat held/file", in: share)
        #expect(seen == "new\n", "\(share)")
      }
    }

    @Test("a write to part of a page keeps what the login node has written to the rest")
    func partialPage() async throws {
      for share in filerShares() where share.mountsPeers {
        let finish = try await bed.hold(
          "printf ....... > page; exec 3<> page; dd iflag=direct status=none <&3",
          then: "python3 -Sc 'import os; os.pwrite(3, b\"node\", 0)'", in: share)
        try await bed.run(
          "printf log | dd of=page bs=4 seek=1 conv=notrunc", on: bed.login, in: share)
        _ = try await finish()
        #expect(try await bed.filer.guest.check("cat /mnt/\(share.source)/page") == "nodelog")
      }
    }

    @Test("the creator of a read-only file can lock it")
    func readOnlyLock() async throws {
      for share in filerShares() where share.mountsPeers {
        try await bed.run(
          "umask 222; exec 3> unwritable; flock -n 3", on: bed.clients[0], in: share)
      }
    }

    @Test("a shared lock can follow a lock through a write-only open", arguments: ["644", "444"])
    func writeOnlyLock(mode: String) async throws {
      let script = """
        f=locked\(mode); : > $f; exec 3>> $f; chmod \(mode) $f; python3 -Sc 'import sys
        from fcntl import *
        lockf(3, LOCK_EX, 1); lockf(open(sys.argv[1]), LOCK_SH | LOCK_NB, 2)' $f
        """
      for share in filerShares() where share.mountsPeers {
        #expect(try await bed.seen(script, in: share) == "", "\(share)")
      }
    }

    /// Linux 6.1 and 7.2 send these operations without the opener's credentials (nfs42proc.c).
    @Test("a member of a file's group can allocate, punch holes, copy and find holes")
    func spaceOfGroupFile() async throws {
      let script = """
        cd space; fallocate --length 6 target; fallocate --punch-hole --length 1 source
        python3 -Sc 'from os import *
        print(lseek(open("sparse", O_RDONLY), 0, SEEK_DATA))
        copy_file_range(open("source", O_RDONLY), open("target", O_WRONLY), 2)'
        tr '\\0' 0 < target
        """
      for share in filerShares() where share.version == .v4 {
        #expect(try await bed.seen(script, in: share) == "1048576\n0ld\n00", "\(share)")
      }
    }

    @Test("an execute-only program can be started but not read")
    func executeOnly() async throws {
      for share in filerShares() {
        let seen = try await bed.seen("programs/sh -c 'echo runs'; cat programs/sh", in: share)
        #expect(seen == "runs\ncat: programs/sh: Permission denied\n", "\(share)")
      }
    }

    @Test("a name that the client has not cached can be created as soon as it is removed")
    func nameAsLock() async throws {
      for share in filerShares() where share.mountsPeers {
        try await bed.run("mkdir taken; ! mkdir taken", on: bed.clients[0], in: share)
        try await bed.clients[0].dropCaches()
        try await bed.run("rmdir taken", on: bed.login, in: share)
        #expect(try await bed.seen("mkdir taken", in: share) == "")
      }
    }

    @Test("a local file system reports a new file", arguments: ["/ramfs", "/overlay"])
    func local(path: String) async throws {
      let client = bed.clients[0]
      try await client.mountFromPeer(bed.mds.address, path: path, at: "/mnt" + path)
      // The path is absolute, so any share can be the working directory.
      let script = "cat /mnt\(path)/*"
      // Peers get files on ramfs only if the kernel has leases there.
      let lease = "import fcntl; fcntl.fcntl(0, fcntl.F_SETLEASE, fcntl.F_RDLCK)"
      if path == "/ramfs",
        try await bed.mds.run("python3 -c '\(lease)' < /mnt/ramfs/old").error.contains("Errno 22")
      {
        #expect(try await bed.seen(script, in: bed.shares[0]) == "old\n")
      } else {
        try await bed.readFromPeer(script, in: bed.shares[0])
      }
      try await bed.mds.check("echo new > /mnt\(path)/new")
      try await eventually("the file is found", within: .seconds(10)) {
        try await client.dropCaches()
        return try await client.run("cat /mnt\(path)/new", as: FilerTestBed.user).output == "new\n"
      }
    }
  }
}
