import Foundation
import Lab
import LabTraits
import TestHistory
import Testing

/// Runs the same steps through p2pnfs and on direct mounts of one filer, and compares every result
/// and the filer's final tree. The MDS has the exports that `p2pnfs init` writes. Each test runs
/// with all variants of ``TwinSite``, and allows only the cases of ``FilerDifference``.
@Suite(.serialized, .needsGuests, .explainsFailures)
struct FilerDifferentialTests {
  @Test("the manual lists exactly the differences that these tests allow")
  func manual() throws {
    let path = #filePath + "/../../../../../docs/reference/limits.md"
    let text = try String(contentsOf: URL(filePath: path).standardized, encoding: .utf8)
    let section = text.split(separator: "\n")
      .drop { $0 != "## Differences from a direct mount of a filer" }
      .dropFirst().prefix { !$0.hasPrefix("#") }
    let rows = section.filter { $0.hasPrefix("|") }.dropFirst(2)
    let keys = rows.compactMap { $0.firstMatch(of: #/^\| `(.+?)` \|/#).map { String($0.1) } }
    #expect(keys.count == rows.count)
    #expect(keys == FilerDifference.allCases.map(\.rawValue))
  }

  @Test("a node and a login node lose no update of a counter, whatever they lock it with")
  func counter() async {
    // A directory shows its new entries to a direct mount only if the lock has changed it.
    let cases = ["mkdir", "create", "link", "symlink"].flatMap { kind in
      [(kind, "lock", "False"), (kind, "lock", "True"), (kind, "locks/lock", "False")]
    }
    let files = """
      for n in range(\(cases.count)):
        for name in 'counter', 'lock.source', 'locks/lock.source': make(f'{n}/{name}', b'0')
      make('sizes/file', b'1')
      """
    let increment = """
      def increment(n, kind, lock, replaces):
        unlock = lock_with(kind, f'{n}/{lock}')
        value = int(read(f'{n}/counter')) + 1
        # NFSv3 cannot tell two changes within one tick of the filer's clock apart.
        time.sleep(0.02)
        write(f'{n}/new' if replaces else f'{n}/counter', b'%d' % value)
        if replaces: os.rename(f'{n}/new', f'{n}/counter')
        unlock()
      """
    await TwinSite.each { site in
      let twins = try await Twins(site, files: files)
      let (node, login) = (
        try await twins.program(on: .node(1)), try await twins.program(on: .login)
      )
      for program in [node, login] { try await program.run(increment) }
      // The MDS answers the first reads itself, while the peer fetches the directories.
      try await node.run(
        "for n in range(\(cases.count)): read(f'{n}/counter'); os.listdir(f'{n}/locks')")
      for (number, (kind, lock, replaces)) in cases.enumerated() {
        let turn = "increment(\(number), '\(kind)', '\(lock)', \(replaces))"
        for count in 0..<3 {
          try await node.run(
            "{int(read('\(number)/counter')) for _ in range(2)}", gives: "{\(2 * count)}")
          for program in [login, node] { try await program.run(turn) }
        }
        try await twins.filer.run("int(read('\(number)/counter')) # \(turn)", gives: "6")
      }
      // A write leaves its directory unchanged, and another node has just listed that.
      try await twins.program(on: .node(2)).run("[e.stat() for e in os.scandir('sizes')]; pass")
      try await login.run("write('sizes/file', b'12345')")
      try await node.run(
        "lock_with('mkdir', 'lock')(); os.listdir('sizes'); os.stat('sizes/file').st_size",
        gives: "5")
      try await twins.compareTrees()
    }
  }

  @Test("a file has the same attributes as on a direct mount")
  func attributes() async {
    let show = """
      def show(path):
        s, v = os.lstat(path), os.statvfs(path)
        names = 'mode ino dev nlink uid gid size blocks rdev mtime_ns ctime_ns'.split()
        words = [f'st_{name}={getattr(s, "st_" + name)}' for name in names]
        words += [f'bytes={v.f_blocks * v.f_frsize} files={v.f_files} namemax={v.f_namemax}']
        return ' '.join(words)
      """
    await TwinSite.each { site in
      let twins = try await Twins(
        site, files: "make('d/file', data(70000)); os.link('d/file', 'link'); os.symlink('d', 's')")
      // Both look at the same files, so that inode numbers and all times can be compared.
      let program = Twins.Program(
        label: site.variant.rawValue, control: try await twins.program(on: .login).tested,
        tested: try await twins.program(on: .node(1)).tested)
      try await program.run(show)
      for path in ["d", "d/file", "link", "s"] {
        try await program.run("show('\(path)')", gives: nil, allowing: .deviceNumbers)
      }
    }
  }

  @Test("a look into a snapshot leaves the live directory writable, and the snapshot read-only")
  func snapshots() async {
    await TwinSite.each { site in
      let twins = try await Twins(
        site, volume: "btrfs",
        files: "os.mkdir('.snapshot')\nfor n in range(4): make(f'live/{n}', data(9000, n))",
        finish: "sh('btrfs subvolume snapshot -r . .snapshot/daily')")
      for (index, host) in site.nodes.enumerated() {
        let node = try await twins.program(on: host)
        let look = "sh('ls -lR .snapshot/daily/live && cat .snapshot/daily/live/* > /dev/null')"
        let rights = "[os.access(p + 'live' + f, os.W_OK) for f in ('', '/3')]"
        try await node.run(look)
        try await node.run("p = '.snapshot/daily/'; " + rights, gives: "[False, False]")
        try await node.run("p = ''; " + rights, gives: "[True, True]")
        try await node.run(
          "sh('cd live && mkdir d\(index) && cp 2 d\(index) && cp 2 3 && rm \(index)')")
        // By now the peer has the directory, so the MDS checks a change before it tries it.
        try await node.run("time.sleep(1); " + look)
        try await node.run("os.mkdir('.snapshot/daily/live/new')", gives: nil)
        try await node.run("write('.snapshot/daily/live/3', b'new')", gives: nil)
        try await node.run("read('.snapshot/daily/live/3') == data(9000, 3)", gives: "True")
      }
      try await twins.compareTrees()
    }
  }

  @Test("files with equal modes keep their own rights")
  func rights() async {
    let files = """
      for mode in 0o600, 0o640, 0o644:
        for n in range(6): make(f'{mode:o}/{n}', data(5000, n), mode)
      """
    // One 0640 file admits the colleague, and one 0644 file refuses the colleague.
    let finish = """
      for path, named, other in ('640/2', 4, 0), ('644/2', 0, 4):
        entries = [(1, 6, -1), (2, named, \(Twins.colleague.uid))]
        entries += [(4, 4, -1), (16, 4, -1), (32, other, -1)]
        acl = struct.pack('<I', 2) + b''.join(struct.pack('<HHi', *entry) for entry in entries)
        os.setxattr(path, 'system.posix_acl_access', acl)
      sh('chattr +i 600/2')
      """
    await TwinSite.each { site in
      let twins = try await Twins(site, files: files, finish: finish)
      // One node meets the exception first, and the other meets it last.
      for (host, order) in zip(site.nodes, ["2, 0, 1, 3, 4, 5", "0, 1, 3, 4, 5, 2"]) {
        let owner = try await twins.program(on: host)
        let colleague = try await twins.program(on: host, as: Twins.colleague, "colleague")
        func those(where condition: String) -> String {
          "sorted(n for n in (\(order)) if \(condition))"
        }
        let others = "[0, 1, 3, 4, 5]"
        for (mode, readable) in [("640", "[2]"), ("644", others), ("600", "[]")] {
          let reads = those(where: "attempt(read, f'\(mode)/{n}') == data(5000, n)")
          try await owner.run(reads, gives: "[0, 1, 2, 3, 4, 5]")
          try await colleague.run(reads, gives: readable)
          try await colleague.run(
            those(where: "os.access(f'\(mode)/{n}', os.R_OK)"), gives: readable)
        }
        try await owner.run(those(where: "os.access(f'600/{n}', os.W_OK)"), gives: others)
        try await owner.run(
          "[attempt(write, f'600/{n}', data(5000, n), 0) for n in (\(order))]", gives: nil)
      }
      try await twins.compareTrees()
    }
  }

  @Test("a volume that is mounted over a listed empty directory appears, and gets the writes")
  func mountedVolume() async {
    await TwinSite.each { site in
      let twins = try await Twins(site, files: "os.mkdir('volume')")
      let (first, second) = (
        try await twins.program(on: .node(1)), try await twins.program(on: .node(2))
      )
      for _ in 0..<3 {
        try await first.run("os.listdir('.'), os.listdir('volume')", gives: "(['volume'], [])")
      }
      // If two mounts of BusyBox 1.35 pick one loop device, the loser tries it a million times.
      try await twins.filer.run(
        """
        disk = f'/run/lab/{os.getpid()}.disk'
        sh(f'''set -e; mkfs.ext4 -q {disk} 16M
          flock /run/loop.lock busybox mount -t ext4 -o loop {disk} volume
          rmdir volume/lost+found; echo old > volume/old; chmod 777 volume; exportfs -f''')
        """)
      try await twins.allowLateChange()
      try await second.run("os.listdir('volume')", gives: "['old']")
      try await second.run("write('volume/second', b'2')")
      // A kernel looks a name up again only if its directory has changed.
      try await site.bed.clients[0].check("echo 2 > /proc/sys/vm/drop_caches")
      try await first.run("sorted(os.listdir('volume'))", gives: "['old', 'second']")
      try await first.run("write('volume/first', b'1')")
      try await twins.compareTrees()
      try await twins.filer.run(
        "sh('busybox umount -l volume') or os.listdir('volume')", gives: "[]")
    }
  }

  @Test("a directory can be removed while another node has a file in it open")
  func removedDirectory() async {
    await TwinSite.each { site in
      let twins = try await Twins(site, files: "make('job/old', data(3 << 20))")
      let (remover, reader) = (
        try await twins.program(on: .node(1)), try await twins.program(on: .node(2))
      )
      try await remover.run("write('job/log', b'line')")
      try await reader.run("log, old = os.open('job/log', O_RDONLY), os.open('job/old', O_RDONLY)")
      try await reader.run("os.read(log, 9), len(os.read(old, 9))", gives: "(b'line', 9)")
      for _ in 0..<2 { try await remover.run("sh('rm -rf job')") }
      try await twins.filer.run("os.listdir('.')", gives: "[]")
      try await reader.run(
        "forget(old); os.pread(old, 4 << 20, 0) == data(3 << 20)",
        gives: site.variant.version == .v3 ? "ESTALE" : "True")
      try await reader.run("os.close(log); os.close(old)")
      try await twins.compareTrees()
    }
  }

  @Test("a removed file leaves no name in a directory that becomes read-only")
  func readOnlyDirectory() async {
    await TwinSite.each { site in
      let twins = try await Twins(site, files: "make('module/file', data(3 << 20))")
      let (remover, reader) = (
        try await twins.program(on: .node(1)), try await twins.program(on: .node(2))
      )
      try await reader.run(
        "file = os.open('module/file', O_RDONLY); len(os.read(file, 9))", gives: "9")
      try await remover.run("os.unlink('module/file'); os.chmod('module', 0o555)")
      try await reader.run("os.close(file)")
      try await twins.compareTrees()
    }
  }

  @Test("locks outlast a reload that changes filer_delegates or crossmnt")
  func reload() async {
    await TwinSite.each { site in
      let twins = try await Twins(site, files: "make('job', b''); make('log', b'')")
      let (job, logger) = (
        try await twins.program(on: .node(1)), try await twins.program(on: .node(2))
      )
      let login = try await twins.program(on: .login)
      try await job.run("file = os.open('job', O_RDWR); fcntl.flock(file, LOCK_EX)")
      try await logger.run("log = os.open('log', O_WRONLY | O_APPEND); fcntl.lockf(log, LOCK_EX)")
      func check(_ when: String) async throws {
        try await login.run("is_locked('job'), is_locked('log') # \(when)", gives: "(True, True)")
        try await logger.run("put(log, b'\(when)')")
      }
      try await check("at first")
      let leases = "/proc/sys/fs/leases-enable"
      try await site.bed.filer.guest.check("cp \(leases) /tmp/leases; echo 0 > \(leases)")
      for setting in ["filer_delegates: false", "crossmnt: false"] {
        try await site.reloadMDS(with: setting) { try await check("with " + setting) }
        try await check("without " + setting)
      }
      try await site.bed.filer.guest.check("cat /tmp/leases > \(leases)")
      try await job.run("os.close(file)")
      try await logger.run("os.close(log)")
      try await login.run("is_locked('job'), is_locked('log')", gives: "(False, False)")
      try await twins.compareTrees()
    }
  }

  @Test("seekdir resumes a listing where telldir left it, also after changes and on another node")
  func directoryPositions() async {
    let functions = """
      libc.opendir.restype = libc.readdir.restype = libc.telldir.restype = ctypes.c_long
      def listing(position=None, count=-1, stream=None):
        stream, entries = ctypes.c_long(stream or libc.opendir(b'd')), []
        if position is not None: libc.seekdir(stream, ctypes.c_long(position))
        while len(entries) != count and (entry := libc.readdir(stream)):
          entries.append((ctypes.string_at(entry + 19).decode(), libc.telldir(stream)))
        return entries
      def kept(entries): return [name for name, _ in entries if name.startswith('kept')]
      def resumes(index, stream=None):
        return kept(listing(whole[index][1], stream=stream)) == kept(whole[index + 1:])
      """
    await TwinSite.each { site in
      let twins = try await Twins(
        site, files: "for n in range(300): make(f'd/{\"kept\" if n % 3 else \"gone\"}{n}', b'')")
      let (first, second) = (
        try await twins.program(on: .node(1)), try await twins.program(on: .node(2))
      )
      for program in [first, second] { try await program.run(functions) }
      try await first.run("stream = libc.opendir(b'd'); whole = listing(stream=stream)")
      try await first.run("len(set(dict(whole).values()))", gives: "302")
      // The twins share a file system, whose order depends only on the names.
      try await first.run("digest(repr([name for name, _ in whole]).encode())", gives: nil)
      // A position is opaque, and differs between versions of NFS. Only its sign has a meaning.
      try await first.run("[position for _, position in whole if position < 0]", gives: "[]")
      let whole = try await first.results(of: "whole")
      _ = try await second.control.evaluate("whole = " + whole.control)
      _ = try await second.tested.evaluate("whole = " + whole.tested)
      func check(_ when: String) async throws {
        let indices = "(0, 1, 2, 77, 150, 299, 301)"
        for (program, stream) in [(first, "stream"), (first, "None"), (second, "None")] {
          try await program.run(
            "[i for i in \(indices) if not resumes(i, \(stream))] # \(when)", gives: "[]")
        }
      }
      try await check("at first")
      try await second.run("for n in range(0, 150, 3): os.rename(f'd/gone{n}', f'd/new{n}')")
      try await check("after a node's changes")
      try await twins.program(on: .login).run(
        "for n in range(150, 300, 3): os.unlink(f'd/gone{n}')")
      try await check("after the login node's changes")
      guard TestLength.isLong else { return }
      try await site.restartMDS(signal: SIGTERM)
      try await check("after a restart")
    }
  }

  @Test("a lock outlasts the right to open its file, also at a restart of the MDS")
  func locksAfterRestarts() async {
    await TwinSite.each { site in
      let twins = try await Twins(
        site, files: "for n in 'file', 'shared', 'later', 'part', 'open': make(n, b'old', 0o666)")
      let owner = try await twins.program(on: .node(1))
      let colleague = try await twins.program(on: .node(1), as: Twins.colleague, "colleague")
      let login = try await twins.program(on: .login)
      // Under a delegation, a direct mount would lose the lock at the change of the mode.
      try await login.run("kept = [os.open(name, O_RDWR) for name in ('file', 'shared', 'later')]")
      try await owner.run(
        """
        fd, other = os.open('file', O_WRONLY), os.open('file', O_RDONLY)
        fcntl.flock(fd, LOCK_EX); os.chmod('file', 0)
        reader = os.open('later', O_RDONLY); fcntl.lockf(reader, LOCK_SH)
        writer = os.open('later', O_RDWR); os.chmod('later', 0o444)
        part = os.open('part', O_RDWR)
        for byte in 0, 5: fcntl.lockf(part, LOCK_EX, 1, byte)
        unlock = threading.Thread(target=fcntl.lockf, args=(part, LOCK_UN, 1, 5))
        """)
      try await colleague.run("fd = os.open('shared', O_RDWR); fcntl.flock(fd, LOCK_EX)")
      try await colleague.run("unlocked = os.open('open', O_RDWR)")
      try await owner.run("os.chmod('shared', 0o600); os.chmod('open', 0o644)")
      try await site.restartMDS(signal: SIGKILL) { try await owner.run("unlock.start()") }
      try await owner.run("unlock.join(); write('after', b'x'); time.sleep(3)")
      try await login.run("is_locked('shared')", gives: "True")
      try await login.run("fcntl.lockf(kept[2], LOCK_EX | LOCK_NB)", gives: nil)
      try await login.run(
        """
        for _ in range(120): is_locked('part', 1, 5) and time.sleep(0.5)
        [is_locked('part', 1, byte) for byte in (0, 5)]
        """, gives: "[True, False]")
      try await owner.run("put(fd, b'new'); put(writer, b'new')")
      try await colleague.run("forget(unlocked); os.pread(unlocked, 9, 0)", gives: "b'old'")
    }
  }

  @Test(
    "locks and writes outlast resets while the filer's name leads to other nodes",
    .enabled(if: TwinSite.Variant.selected.contains(.powerscale), "needs the profile powerscale"))
  func roundRobin() async {
    await TwinSite.each { site in
      guard site.variant == .powerscale else { return }
      let twins = try await Twins(site, files: "make('file', b'')")
      let node = try await twins.program(on: .node(1))
      try await node.run("fd = os.open('file', O_RDWR); fcntl.flock(fd, LOCK_EX)")
      for turn in 0..<8 {
        try await site.bed.filer.guest.check("kill -USR1 $(cat /run/vendor.pid); sleep 0.2")
        try await node.run("put(fd, data(1 << 20, \(turn))); os.mkdir('\(turn)')")
      }
      try await twins.program(on: .login).run("is_locked('file')", gives: "True")
      try await node.run("os.close(fd)")
      try await twins.compareTrees()
    }
  }

  @Test("a shared lock on a read-only descriptor excludes the login node")
  func sharedLock() async {
    await TwinSite.each { site in
      let twins = try await Twins(site, files: "make('empty', b''); make('file', b'old')")
      let node = try await twins.program(on: .node(1))
      try await node.run(
        "for name in 'empty', 'file': fcntl.flock(os.open(name, O_RDONLY), LOCK_SH)")
      try await twins.program(on: .login).run(
        "is_locked('empty'), is_locked('file')", gives: "(True, True)")
    }
  }

  @Test("a filer sends the start of a file once, although its first reader gets it in pages")
  func startOfFile() async {
    await TwinSite.each { site in
      // Without delegations, the MDS reads a file again to detect hidden overwrites.
      guard site.variant != .v4Plain else { return }
      let size = 2 << 20
      let twins = try await Twins(site)
      // The MDS reads a young file again, because a program on the filer may have it mapped.
      let makeOldFiles = """
        time.clock_settime(time.CLOCK_REALTIME, time.time() - 3600)
        make('file', data(\(size))); make('other', data(\(size), 1))
        time.clock_settime(time.CLOCK_REALTIME, time.time() + 3600)
        """
      #expect(try await twins.filer[.tested].evaluate(makeOldFiles) == "done")
      var nodes: [Twins.Program] = []
      for host in site.nodes { nodes.append(try await twins.program(on: host)) }
      func sentBytes() async throws -> Int {
        let line = try await site.bed.filer.guest.check("grep ^io /proc/net/rpc/nfsd")
        return try #require(Int(line.split(separator: " ")[1]))
      }
      try await twins.allowLateChange()
      // A client that has read one file whole gets whole blocks of the next.
      _ = try await nodes[1][.tested].evaluate("len(read('other'))")
      let before = try await sentBytes()
      let job = """
        with open('file', 'rb', 0) as file:
          forget(file.fileno())
          while file.read(32 << 10): pass
        """
      for (turn, node) in (nodes + nodes).enumerated() {
        #expect(try await node[.tested].evaluate(job) == "done")
        // The other peer learns of the pages by gossip.
        if turn == 0 { try await Task.sleep(for: .seconds(5)) }
      }
      // The block in which a reader changes from pages to whole blocks is partly sent twice.
      let sent = try await sentBytes() - before
      #expect(sent < size + (256 << 10), "\(site.variant)")
    }
  }

  @Test("every change that another client makes to a busy directory is seen at once")
  func busyDirectory() async {
    await TwinSite.each { site in
      let twins = try await Twins(site, files: "make('spool/0', b'')")
      let node = try await twins.program(on: .node(1))
      let login = try await twins.program(on: .login)
      try await node.run("len(os.listdir('spool'))", gives: "1")
      for number in 1...4 {
        try await login.run("write('spool/\(number)', b'')")
        if number == 1 { try await twins.allowLateChange() }
        try await node.run("len(os.listdir('spool'))", gives: "\(number + 1)")
      }
    }
  }

  @Test("whatever a job holds outlasts a kill of the MDS")
  func heldFilesAfterKill() async {
    await TwinSite.each {
      try await HeldFiles.compare(at: $0, signal: SIGKILL, isComplete: TestLength.isLong)
    }
  }

  @Test("a random history gives the results of a direct mount")
  func history() async {
    await TwinSite.each { site in
      for seed in TestLength.seeds { try await FilerHistory.compare(at: site, seed: seed) }
    }
  }
}

/// Every way in which a job can hold a file, combined with everything that can happen to the file.
enum HeldFiles {
  private typealias Way = (name: String, hold: String, use: String)
  private typealias Fate = (name: String, host: TwinSite.Host, change: String)

  /// The code that takes hold of `path`, and the code that uses it later.
  private static let ways: [Way] = [
    ("read", "fd = os.open(path, O_RDONLY); os.read(fd, 1)", reading),
    ("write", "fd = os.open(path, O_WRONLY); put(fd, b'a')", "put(fd, b'b', 1)"),
    // A system call reports a failed page with EFAULT, where a load would end the process.
    (
      "mmap", "fd = os.open(path, O_RDONLY); map = mmap.mmap(fd, 0, prot=mmap.PROT_READ)",
      "forget(fd); copy = f'/tmp/{os.getpid()}'; os.write(os.open(copy, O_CREAT | O_WRONLY), map); "
        + "text = digest(read(copy)); os.truncate(copy, 0); text"
    ),
    ("flock", "fd = os.open(path, O_RDWR); fcntl.flock(fd, LOCK_EX)", "put(fd, b'b'); " + reading),
    ("shared", "fd = os.open(path, O_RDONLY); fcntl.flock(fd, LOCK_SH)", reading),
    ("fcntl", "fd = os.open(path, O_WRONLY); fcntl.lockf(fd, LOCK_EX, 5, 1)", "put(fd, b'b', 1)"),
    (
      "mode0", "fd = os.open(path, O_RDWR); os.fchmod(fd, 0); fcntl.lockf(fd, LOCK_EX)",
      "put(fd, b'b'); " + reading
    ),
    ("mode4", "fd = os.open(path, O_RDWR); os.fchmod(fd, 0o444)", "put(fd, b'b'); " + reading),
    ("mode00", "fd = os.open(path, O_RDWR); os.fchmod(fd, 0)", "put(fd, b'b'); " + reading),
    ("cwd", "os.chdir(os.path.dirname(path))", "write('new', b'x'); sorted(os.listdir('.'))"),
  ]
  private static let reading = "forget(fd); digest(os.pread(fd, 4 << 20, 0))"

  /// Who changes the files, and how. Each file has its own directory.
  private static let fates: [Fate] = [
    ("kept", .node(2), "pass"),
    ("moved", .login, "os.rename(os.path.dirname(path), os.path.dirname(path) + '-new')"),
    ("removed-here", .node(1), "os.unlink(path)"),
    ("removed-by-node", .node(2), "os.unlink(path)"),
    ("removed-by-login", .login, "os.unlink(path)"),
  ]

  /// - Parameter isComplete: whether each combination has a small and a large file, which peers
  ///   treat differently. Otherwise the sizes alternate.
  static func compare(at site: TwinSite, signal: Int32, isComplete: Bool) async throws {
    // The lock of "mode0" preserves all opens of the earlier run, which would hide other faults.
    let ways = Self.ways.filter {
      $0.name != "mode0" || signal == SIGTERM || site.variant != .v4Plain
    }
    var cases: [(path: String, size: Int, way: Way, fate: Fate)] = []
    for fate in fates {
      for way in ways where way.name != "cwd" || fate.name != "removed-here" {
        let sizes = [5000, 1_200_000]
        for size in isComplete ? sizes : [sizes[cases.count % 2]] {
          cases.append(("\(way.name)-\(fate.name)-\(size)/file", size, way, fate))
        }
      }
    }
    let files = cases.map { "make('\($0.path)', data(\($0.size)))" }.joined(separator: "\n")
    let twins = try await Twins(site, files: files)
    var others: [TwinSite.Host: Twins.Program] = [:]
    for host in site.nodes + [.login] { others[host] = try await twins.program(on: host) }
    var jobs: [Twins.Program] = []
    for held in cases {
      let job = try await twins.program(on: .node(1), held.path)
      try await job.run("path = '\(held.path)'; \(held.way.hold); pass")
      jobs.append(job)
    }
    for held in cases {
      try await others[held.fate.host]?.run("path = '\(held.path)'; \(held.fate.change)")
    }
    try await twins.allowLateChange()
    try await site.restartMDS(signal: signal)
    // This ends after the grace period, when the MDS releases what its earlier run has left.
    try await others[.node(2)]?.run("write('after', b'x'); time.sleep(3)")
    for (held, job) in zip(cases, jobs) {
      try await job.run(held.way.use, gives: nil)
      guard ["kept", "moved"].contains(held.fate.name) else { continue }
      let path = held.fate.name == "kept" ? held.path : held.path.replacing("/", with: "-new/")
      try await others[.login]?.run(
        "os.chmod('\(path)', 0o644); is_locked('\(path)')",
        gives: held.way.hold.contains("LOCK_") ? "True" : "False")
    }
    jobs = []
    try await twins.compareTrees()
  }
}
