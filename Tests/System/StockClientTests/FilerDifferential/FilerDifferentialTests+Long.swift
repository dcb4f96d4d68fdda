import Foundation
import Lab
import TestHistory
import Testing

extension FilerDifferentialTests {
  /// These tests take minutes or need a site of their own, so they run only with `--long`.
  @Suite struct Long {
    @Test("whatever a job holds outlasts an orderly restart of the MDS")
    func heldFilesAfterRestart() async {
      await TwinSite.each { try await HeldFiles.compare(at: $0, signal: SIGTERM, isComplete: true) }
    }

    @Test("open files leave no names behind if the MDS is killed while they are removed")
    func killDuringRemoval() async {
      await TwinSite.each { site in
        let twins = try await Twins(site, files: "for n in range(150): make(f'd/{n}', data(5000))")
        let (remover, reader) = (
          try await twins.program(on: .node(1)), try await twins.program(on: .node(2))
        )
        try await reader.run("files = [os.open(f'd/{n}', O_RDWR) for n in range(150)]")
        try await remover.run("for n in range(50): os.unlink(f'd/{n}')")
        async let removal: Void = remover.run(
          "sh('for n in $(seq 50 149); do rm -f d/$n || exit; done')")
        try await twins.filer.run("while os.path.exists('d/60'): time.sleep(0.01)")
        try await site.restartMDS(signal: SIGKILL)
        try await removal
        try await reader.run("for file in files: os.close(file)")
        try await twins.compareTrees()
      }
    }

    @Test("a process can lock 4,200 single bytes of a file, and keeps them when the MDS is killed")
    func manyLocks() async {
      await TwinSite.each { site in
        let twins = try await Twins(site, files: "make('file', data(8400))")
        let (node, login) = (
          try await twins.program(on: .node(1)), try await twins.program(on: .login)
        )
        try await node.run(
          """
          file, count = os.open('file', O_RDWR), 0
          def lock(byte): return attempt(fcntl.lockf, file, LOCK_EX | LOCK_NB, 1, byte) == 'done'
          while count < 4200 and lock(2 * count): count += 1
          count
          """, gives: "4200", withinSeconds: 900)
        let probe =
          "[b for b in (0, 1, 2200, 2201, 8190, 8191, 8398, 8399) if is_locked('file', 1, b)]"
        try await login.run(probe, gives: "[0, 2200, 8190, 8398]")
        try await site.restartMDS(signal: SIGKILL)
        try await node.run("put(file, b'x', 8398)", withinSeconds: 900)
        try await login.run(probe, gives: "[0, 2200, 8190, 8398]")
        try await node.run("os.close(file)", withinSeconds: 900)
        try await login.run(probe, gives: "[]")
        try await twins.compareTrees()
      }
    }

    @Test("a read two days after the last one advances the access time, also on a local disk")
    func accessTimes() async {
      await TwinSite.each(.init(volumes: ["ext4"], hasLocalExport: true), spoils: true) { site in
        let files = "for n in range(10): make(f'd/{n}', data(2 << 20 if n > 7 else 9000, n))"
        let local = try await site.start(
          on: .mds, .tested, volume: "local", directory: ".", as: nil)
        #expect(try await local.evaluate(files) == "done")
        let twins = try await Twins(site, files: files)
        let disk = Twins.Program(
          label: "\(site.variant.rawValue), local disk", control: twins.filer.control, tested: local
        )
        for host in site.nodes {
          if host != .node(1) {
            for guest in [site.bed.filer.guest, site.bed.mds] {
              try await guest.check("date -s '+2 days'")
            }
            try await twins.allowLateChange()
          }
          let reads =
            "all(read(f'd/{n}') == data(2 << 20 if n > 7 else 9000, n) for n in range(10))"
          try await twins.program(on: host).run(reads, gives: "True")
          let reader = try await site.start(
            on: host, .tested, volume: "local", directory: ".", as: Twins.owner)
          #expect(try await reader.evaluate(reads) == "True")
          // A purge would spare these files. A peer may report its reads a little later.
          let spared = """
            def spared():
              return sum(os.stat(f'd/{n}').st_atime > time.time() - 86400 for n in range(10))
            for _ in range(60): spared() == 10 or time.sleep(0.5)
            spared() # after the reads of \(host)
            """
          for storage in [twins.filer, disk] { try await storage.run(spared, gives: "10") }
        }
        try await twins.compareTrees()
      }
    }

    @Test("a random history through layouts gives the results of a direct mount")
    func layoutHistory() async {
      await TwinSite.each(.init(mountsPeers: false)) { site in
        for seed in TestLength.seeds { try await FilerHistory.compare(at: site, seed: seed) }
      }
    }

    /// Works in the current directory, and returns the longest wait in seconds.
    private static let work = """
      def timed(function, *arguments):
        start = time.monotonic(); function(*arguments)
        return time.monotonic() - start
      def turn(name): write(name, data(9000)); assert read(name) == data(9000); os.unlink(name)
      '%.2f' % max(timed(turn, f'file{n}') for n in range(20))
      """

    /// Returns a process of the first node in the MDS's local export.
    private static func localProcess(at site: TwinSite) async throws -> GuestProcess {
      try await site.bed.mds.check("chmod 777 /mnt/local/tested")
      return try await site.start(
        on: .node(1), .tested, volume: "local", directory: ".", as: Twins.owner)
    }

    @Test(
      "a node can use a healthy export while its writers wait for a filer",
      arguments: [true, false])
    func healthyExport(mountsPeer: Bool) async {
      let setup = TwinSite.Setup(
        nodeCount: 1, volumes: ["one", "two", "three"], hasLocalExport: true,
        mountsPeers: mountsPeer)
      let writers = """
        results, stop = [], threading.Event()
        def writer(n):
          while not stop.wait(0.2): results.append(attempt(write, str(n), data(65536, n)))
        threads = [threading.Thread(target=writer, args=(n,)) for n in range(30)]
        for thread in threads: thread.start()
        while len(os.listdir('.')) < 30: time.sleep(0.2)
        """
      await TwinSite.each(setup, isAlone: true) { site in
        let healthy = try await Self.localProcess(at: site)
        var twins: [Twins] = []
        var programs: [Twins.Program] = []
        for volume in setup.volumes {
          twins.append(try await Twins(site, volume: volume))
          programs += [try await twins[twins.count - 1].program(on: .node(1))]
        }
        for side in TwinSite.Side.allCases {
          for program in programs { #expect(try await program[side].evaluate(writers) == "done") }
          site.line.isCut = true
          // By then every writer waits.
          try await Task.sleep(for: .seconds(5))
          let wait = try await healthy.evaluate(Self.work, withinSeconds: 60)
          print("\(site.variant.rawValue), \(side): the healthy export's longest wait is \(wait) s")
          site.line.isCut = false
          for program in programs { _ = try await program[side].evaluate("stop.set()") }
          for program in programs {
            let results = try await program[side].evaluate(
              "[t.join() for t in threads]; set(results)")
            #expect(results == "{'done'}", "\(site.variant.rawValue), \(side)")
          }
        }
        for pair in twins { try await pair.compareTrees() }
      }
    }

    @Test(
      "a restart of the MDS while the filer is unreachable delays no other export, and ends no lock"
    )
    func restartDuringOutage() async {
      let setup = TwinSite.Setup(
        nodeCount: 1, leaseSeconds: 20, filerLeaseSeconds: 180, volumes: ["ext4"],
        hasLocalExport: true)
      await TwinSite.each(setup, spoils: true) { site in
        let healthy = try await Self.localProcess(at: site)
        let twins = try await Twins(site, files: "make('file', b'old')")
        let (node, login) = (
          try await twins.program(on: .node(1)), try await twins.program(on: .login)
        )
        try await node.run(
          "file = os.open('file', O_RDWR); fcntl.lockf(file, LOCK_EX); put(file, b'1')")
        site.line.isCut = true
        try await site.bed.restartMDS(signal: SIGTERM) {}
        // The outage outlasts the MDS's grace period.
        let end = ContinuousClock.now + .seconds(50)
        let wait = try await healthy.evaluate(Self.work, withinSeconds: 90)
        print("\(site.variant.rawValue): the healthy export's longest wait is \(wait) s")
        try await Task.sleep(until: end)
        site.line.isCut = false
        try await login.run("is_locked('file')", gives: "True")
        try await node.run("put(file, b'2', 1)")
        try await login.run("is_locked('file') # after the write", gives: "True")
        try await node.run("os.close(file)")
        try await login.run("is_locked('file')", gives: "False")
        try await twins.compareTrees()
      }
    }

    @Test("locks outlast a restart of both the MDS and the filer, with a node that returns late")
    func restartOfBoth() async {
      let setup = TwinSite.Setup(
        nodeCount: 2, leaseSeconds: 20, filerLeaseSeconds: 180, volumes: ["ext4"])
      await TwinSite.each(setup, spoils: true) { site in
        // With NFSv3, the direct mounts of these guests lose their locks too.
        guard site.variant.version != .v3 else { return }
        let twins = try await Twins(site, files: "make('file', b'old')")
        var nodes: [Twins.Program] = []
        for (byte, host) in site.nodes.enumerated() {
          nodes.append(try await twins.program(on: host))
          try await nodes[byte].run(
            "file = os.open('file', O_RDWR); fcntl.lockf(file, LOCK_EX, 1, \(byte))")
        }
        let login = try await twins.program(on: .login)
        try await login.run("is_locked('file')", gives: "True")
        try await site.bed.cluster.nodes[1].cut()
        try await site.bed.restartMDS(signal: SIGKILL) {
          try await site.bed.filer.guest.check("set -e; rpc.nfsd 0; rpc.nfsd --grace-time 45 8")
        }
        let first = Task { [node = nodes[0]] in try await node.run("put(file, b'1')") }
        try await Task.sleep(for: .seconds(5))
        try await site.bed.cluster.nodes[1].restore()
        try await nodes[1].run("put(file, b'2', 1)")
        _ = try await first.value
        try await login.run("[is_locked('file', 1, n) for n in (0, 1)]", gives: "[True, True]")
      }
    }

    @Test("a lock outlasts an open by a new name while the MDS waits for another node's reclaims")
    func openDuringGrace() async {
      await TwinSite.each(.init(nodeCount: 2, volumes: ["ext4"]), spoils: true) { site in
        let twins = try await Twins(site, files: "make('log', b'old'); make('other', b'old')")
        let (node, late, login) = (
          try await twins.program(on: .node(1)), try await twins.program(on: .node(2)),
          try await twins.program(on: .login)
        )
        try await node.run("log = os.open('log', O_RDWR); fcntl.flock(log, LOCK_EX)")
        try await late.run("fcntl.flock(os.open('other', O_RDWR), LOCK_EX)")
        try await late.run("os.rename('log', 'log.1')")
        try await twins.allowLateChange()
        try await site.bed.cluster.nodes[1].cut()
        try await site.bed.restartMDS(signal: SIGTERM) {}
        let reader = Task {
          try await node.run("os.statvfs('.'); time.sleep(1); len(read('log.1'))", gives: "3")
        }
        try await Task.sleep(for: .seconds(5))
        try await site.bed.cluster.nodes[1].restore()
        _ = try await reader.value
        try await node.run("put(log, b'new')")
        try await login.run("is_locked('log.1')", gives: "True")
      }
    }

    private static let shortLeases = TwinSite.Setup(
      nodeCount: 1, leaseSeconds: 20, filerLeaseSeconds: 20, volumes: ["ext4"])

    /// Lets the login node wait for the lock of a node that has just become unreachable. With
    /// NFSv3, a direct mount has no lease, and keeps the lock until it reboots.
    private static func takeLock(at site: TwinSite, with login: Twins.Program) async throws {
      let wait = """
        start = time.monotonic()
        while is_locked('wanted') and time.monotonic() < start + 120: time.sleep(0.5)
        'held' if is_locked('wanted') else '%.0f s' % (time.monotonic() - start)
        """
      let results =
        site.variant.version == .v3
        ? TwinResults(control: "no lease", tested: try await login.tested.evaluate(wait))
        : try await login.results(of: wait)
      print("\(site.variant.rawValue): the wait for an unreachable node's lock: \(results)")
      #expect(results.control != "held" && results.tested != "held", "\(site.variant.rawValue)")
    }

    @Test("a login node gets the lock of a node that has lost power")
    func deadNode() async {
      await TwinSite.each(Self.shortLeases, spoils: true) { site in
        let twins = try await Twins(site, files: "make('wanted', b'old')")
        let (node, login) = (
          try await twins.program(on: .node(1)), try await twins.program(on: .login)
        )
        try await node.run("file = os.open('wanted', O_RDWR); fcntl.lockf(file, LOCK_EX)")
        try await login.run("is_locked('wanted')", gives: "True")
        try await site.bed.cluster.nodes[0].cut()
        site.bed.clients[0].kill()
        await site.bed.cluster.peers[0].kill()
        try await Self.takeLock(at: site, with: login)
        withExtendedLifetime(node) {}
      }
    }

    @Test(
      "a node that has lost a lock while it was unreachable gets EIO, and the status names the file"
    )
    func silentNode() async {
      await TwinSite.each(Self.shortLeases, spoils: true) { site in
        let twins = try await Twins(site, files: "make('wanted', b'old'); make('other', b'old')")
        let (node, login) = (
          try await twins.program(on: .node(1)), try await twins.program(on: .login)
        )
        for name in ["wanted", "other"] {
          try await node.run("\(name) = os.open('\(name)', O_RDWR); fcntl.lockf(\(name), LOCK_EX)")
        }
        try await site.bed.cluster.nodes[0].cut()
        try await Self.takeLock(at: site, with: login)
        try await site.bed.cluster.nodes[0].restore()
        let write = try await node.results(of: "put(wanted, b'new')")
        #expect(write.tested == "EIO", "\(site.variant.rawValue): \(write)")
        #expect(write.agree(allowing: site.variant.version == .v3 ? .silentNode : nil), "\(write)")
        try await node.run("put(other, b'new')", gives: nil, allowing: .silentNode)
        #expect(try await twins.filer.tested.evaluate("read('wanted')") == "b'old'")
        let problems = try await site.bed.status().problems
        #expect(
          problems.contains { "\($0.subject) \($0.detail)".contains("wanted") },
          "\(site.variant.rawValue)")
      }
    }

    @Test("a slow link carries a large write once, and another node's calls pass it")
    func slowLink() async {
      await TwinSite.each(.init(volumes: ["ext4"]), isAlone: true) { site in
        let twins = try await Twins(site, files: "os.mkdir('small')")
        let (writer, creator) = (
          try await twins.program(on: .node(1)), try await twins.program(on: .node(2))
        )
        let byteCount = 40 << 20
        try await writer.run("large = random.Random(1).randbytes(\(byteCount))")
        try await creator.run(
          """
          waits, stop = [], threading.Event()
          def create():
            while not stop.wait(1):
              start, name = time.monotonic(), f'small/{len(waits)}'
              open(name, 'w').close()
              waits.append(time.monotonic() - start)
          thread = threading.Thread(target=create)
          """)
        site.line.conditions = Wiretap.Conditions(megabitsPerSecond: 10)
        for side in TwinSite.Side.allCases {
          let (before, start) = (site.line.totals, ContinuousClock.now)
          _ = try await creator[side].evaluate("thread.start()")
          #expect(
            try await writer[side].evaluate("write('large', large)", withinSeconds: 600) == "done")
          let seconds = (ContinuousClock.now - start).components.seconds
          let count = Int(try await creator[side].evaluate("stop.set(); len(waits)")) ?? 0
          let wait = try await creator[side].evaluate("thread.join(); '%.1f' % max(waits)")
          let ratio = Double((site.line.totals - before).bytes) / Double(byteCount)
          let label = "\(site.variant.rawValue), \(side)"
          print("\(label): \(seconds) s, \(ratio) times the data, longest wait of node 2 \(wait) s")
          #expect(ratio <= 1.2, "[cost] \(label)")
          #expect(count > 1, "[cost] \(label): node 2 has waited for the whole write")
        }
        site.line.conditions = Wiretap.Conditions()
        try await creator.run("sh('rm -r small')")
        try await twins.compareTrees()
      }
    }

    @Test("a third user and a healthy export work while two users of a node fill a slow link")
    func busyWriters() async {
      let setup = TwinSite.Setup(nodeCount: 1, volumes: ["ext4"], hasLocalExport: true)
      await TwinSite.each(setup, isAlone: true) { site in
        let twins = try await Twins(site, files: "os.chmod('.', 0o777)")
        let healthy = try await Self.localProcess(at: site)
        var users: [Twins.Program] = []
        for id: UInt32 in 4201...4203 {
          users.append(try await twins.program(on: .node(1), as: Guest.User(uid: id, gid: id)))
        }
        for user in users.prefix(2) { try await user.run("large = data(36 << 20)") }
        let creations = """
          waits = []
          for n in range(12):
            time.sleep(1); start = time.monotonic(); open(f'small{n}', 'w').close()
            waits.append(round(time.monotonic() - start, 1))
          waits
          """
        site.line.conditions = Wiretap.Conditions(megabitsPerSecond: 20)
        for side in TwinSite.Side.allCases {
          let start = ContinuousClock.now
          let writes = users.prefix(2).map { user in
            Task { try await user[side].evaluate("write(str(os.getuid()), large)") }
          }
          async let local = healthy.evaluate(creations)
          let waits = try await users[2][side].evaluate(creations)
          for write in writes { #expect(try await write.value == "done", "\(side)") }
          print(
            "\(site.variant.rawValue), \(side): the writes take \(ContinuousClock.now - start), "
              + "the third user waits \(waits) s, and the other export \(try await local) s")
        }
        site.line.conditions = Wiretap.Conditions()
        try await twins.compareTrees()
      }
    }

    @Test("eight nodes write and rename files in one directory of a far filer")
    func sharedDirectory() async {
      await TwinSite.each(.init(nodeCount: 8, volumes: ["ext4"]), isAlone: true) { site in
        let twins = try await Twins(site)
        var programs: [Twins.Program] = []
        for host in site.nodes { programs.append(try await twins.program(on: host)) }
        site.line.conditions = Wiretap.Conditions(roundTripMilliseconds: 40)
        let job = """
          for n in range(12):
            name = f'{os.uname().nodename}-{n}'
            with open(name + '.new', 'wb') as file: file.write(data(20 << 10, n))
            os.rename(name + '.new', name)
          """
        for side in TwinSite.Side.allCases {
          let start = ContinuousClock.now
          let jobs = programs.map { program in Task { try await program[side].evaluate(job) } }
          for job in jobs { #expect(try await job.value == "done", "\(side)") }
          let time = ContinuousClock.now - start
          print("\(site.variant.rawValue), \(side): eight nodes in one directory take \(time)")
        }
        try await twins.compareTrees()
      }
    }
  }
}
