import Lab
import Testing

/// These tests need a filer to themselves, so they run only with `Tools/test --long`.
@Suite(.serialized, .needsGuests, .explainsFailures, .timeLimit(.minutes(20)))
struct LongFilerTests {
  private func withBed(
    _ shares: [FilerTestBed.Share], nodeCount: Int = 1, delegates: Bool = true, isFar: Bool = false,
    files: String,
    _ body: (FilerTestBed) async throws -> Void
  ) async throws {
    try await Network.temporary { network in
      let bed = try await FilerTestBed(
        on: network, shares: shares, nodeCount: nodeCount, delegates: delegates, isFar: isFar)
      bed.cluster.mds.configuration.leaseSeconds = 20
      try await bed.populate(files: files)
      try await body(bed)
    }
  }

  @Test("the filer gets fewer than 0.1 requests a second after all clients have unmounted")
  func idle() async throws {
    let (files, job) = FilerTestBed.smallFiles(500)
    try await withBed(filerShares(), files: files) { bed in
      try await bed.start()
      for share in bed.shares { try await bed.readFromPeer(job, in: share) }
      for share in bed.shares {
        for guest in bed.clients + [bed.login] { try await guest.unmount(share.path) }
      }
      // The MDS takes some minutes to release what nobody uses.
      var minutes: [Int] = []
      while minutes.count < 5, minutes.last ?? .max >= 6 {
        minutes.append(
          try await bed.filer.counts { try await Task.sleep(for: .seconds(60)) }.requests)
      }
      #expect(minutes.contains { $0 < 6 }, "[cost] requests in each minute: \(minutes)")
    }
  }

  @Test(
    "a first node costs the filer little more than a direct mount, and a later one far less",
    arguments: filerShares(), [false, true])
  func reading(share: FilerTestBed.Share, isGroupOnly: Bool) async throws {
    let (files, job) = FilerTestBed.smallFiles(200)
    let closing = isGroupOnly ? "; chmod -R o= env" : ""
    // A direct mount needs three requests for a file. With layouts, the MDS reads a small file
    // again for its second reader, and with NFSv3 its ACL.
    let limits =
      switch (share.version == .v3, share.mountsPeers) {
      case (true, true): [1.1, 0.05]
      case (true, false): [1.15, 1.15, 0.45]
      case (false, true): [0.7, 0.05]
      case (false, false): [1.15, 0.8, 0.45]
      }
    try await withBed([share], nodeCount: limits.count, files: files + closing) { bed in
      let direct = try await bed.cost(of: job, on: [bed.login], in: share)
      try await bed.login.unmount(share.path)
      try await bed.start()
      for (index, limit) in limits.enumerated() {
        let node = try await bed.cost(of: job, on: [bed.clients[index]], in: share)
        let ratio = Double(node.counts.requests) / Double(direct.counts.requests)
        print("\(share), node \(index + 1): \(ratio) of a direct mount's requests")
        #expect(ratio <= limit, "[cost] \(node.counts)")
        #expect(node.outputs == direct.outputs)
        // With layouts, the MDS itself serves the first reader of a small file.
        let fromPeer = try await bed.cluster.peers[index].daemon.readBytes()
        #expect(fromPeer == (share.mountsPeers || index > 0 ? 200 * 8192 : 0))
      }
      #expect(try await bed.status().readBytes == (share.mountsPeers ? 0 : 200 * 8192))
    }
  }

  @Test(
    "a few names in many directories cost the filer about the bytes of a direct mount",
    arguments: [(100, false), (600, false), (100, true), (600, true)])
  func fewNames(entryCount: Int, isFar: Bool) async throws {
    let share = FilerTestBed.Share(.v4, mountsPeers: true)
    let count = 18_000 / entryCount
    let files = """
      python3 -c 'import os
      for d in range(\(count)):
        os.mkdir(str(d))
        for n in range(\(entryCount)):
          with open(f"{d}/file-{n}", "wb") as file: file.write(os.urandom(8192 * (n < 2)))'
      """
    let job = "seq -f %g/file-0 0 \(count - 1) | sed 'p; s/0$/1/' | xargs cat | cksum"
    try await withBed([share], isFar: isFar, files: files) { bed in
      let direct = try await bed.cost(of: job, on: [bed.login], in: share)
      try await bed.login.unmount(share.path)
      try await bed.start()
      let node = try await bed.cost(of: job, on: bed.clients, in: share)
      #expect(node.outputs == direct.outputs)
      compare(
        node.counts, direct.counts, "\(entryCount) entries, far: \(isFar)", bytes: isFar ? 2 : 1.5)
    }
  }

  @Test(
    "eight ranks that share one download cost the filer no more than with direct mounts",
    arguments: filerShares().filter(\.mountsPeers))
  func sharedDownload(share: FilerTestBed.Share) async throws {
    func job(in folder: String) -> String {
      """
      cd \(folder)
      for rank in 1 2 3 4; do
        (flock lock sh -c '[ -e model ] || { seq 4000000 > part; mv part model; }'
          cksum model) &
      done; wait
      """
    }
    try await withBed([share], nodeCount: 2, files: "mkdir direct tested") { bed in
      for client in bed.clients {
        try await bed.filer.mount(share.source, on: client, at: share.path, version: share.version)
      }
      let direct = try await bed.cost(of: job(in: "direct"), on: bed.clients, in: share)
      for client in bed.clients { try await client.unmount(share.path) }
      try await bed.start()
      let nodes = try await bed.cost(of: job(in: "tested"), on: bed.clients, in: share)
      #expect(nodes.outputs == direct.outputs && direct.outputs.count == 1)
      compare(nodes.counts, direct.counts, "\(share)", bytes: 1.3)
    }
  }

  private func compare(
    _ tested: Filer.Counts, _ direct: Filer.Counts, _ name: String, bytes: Double
  ) {
    let text =
      "\(name): \(tested.bytes) bytes in \(tested.requests) requests, "
      + "against \(direct.bytes) in \(direct.requests)"
    print(text)
    #expect(Double(tested.bytes) <= bytes * Double(direct.bytes), "[cost] \(text)")
    #expect(tested.requests <= 2 * direct.requests, "[cost] \(text) \(tested.operations)")
  }

  /// Only the newest kernel delegates timestamps, and so hides such an overwrite.
  @Test("an overwrite under a write delegation is seen")
  func delegatedOverwrite() async throws {
    let files = "for name in $(seq 40); do echo old > $name; done; chmod o= 20"
    try await withBed(filerShares(), files: files) { bed in
      // When an open recalls the delegation, the filer moves the ctime only for the file's owner.
      try await bed.filer.populate("chown 4201 /mnt/fine/*/10 /mnt/fine/v4-layouts/20")
      try await bed.start()
      // A recall of the MDS's read delegation would keep the filer from granting the writer one.
      try await bed.filer.guest.check("echo 0 > /proc/sys/fs/leases-enable")
      for share in bed.shares { try await bed.readFromPeer("cat 10 20 30", in: share) }
      try await bed.filer.guest.check("echo 1 > /proc/sys/fs/leases-enable")
      try await bed.filer.mount("fine", on: bed.login, at: "/mnt/all", version: .v4)
      try await bed.login.check(
        "for f in /mnt/all/*/[12]0; do echo new | dd of=$f conv=notrunc,nocreat,fsync; done",
        as: FilerTestBed.user)
      try await Task.sleep(for: .seconds(5))
      for share in bed.shares {
        let seen = try await bed.seen("cat 10 20 30", in: share)
        #expect(seen == "new\nnew\nold\n", "\(share)")
      }
    }
  }

  /// The program on the filer ends the delegation, so that no recall reveals it later.
  @Test("a colleague's overwrite under a write delegation is seen by old and new nodes")
  func endedDelegation() async throws {
    try await withBed(filerShares(), nodeCount: 2, files: "echo old | tee file > late") { bed in
      try await bed.start()
      try await bed.filer.mount("fine", on: bed.login, at: "/mnt/all", version: .v4)
      // The MDS holds a read delegation of the first file, and gets none of the second.
      for (name, leases) in [("file", 1), ("late", 0)] {
        try await bed.filer.guest.check("echo \(leases) > /proc/sys/fs/leases-enable")
        for share in bed.shares { try await bed.readFromPeer("cat \(name)", in: share) }
      }
      try await bed.filer.guest.check("echo 1 > /proc/sys/fs/leases-enable")
      try await bed.login.check(
        "for f in /mnt/all/v*/*; do echo new | dd of=$f conv=notrunc,nocreat,fsync; done",
        as: FilerTestBed.user)
      try await bed.filer.guest.check("cat /mnt/fine/v*/*")
      try await Task.sleep(for: .seconds(5))
      for share in bed.shares {
        for client in bed.clients.reversed() {
          #expect(
            try await bed.run("cat file late", on: client, in: share) == "new\nnew\n", "\(share)")
        }
      }
    }
  }

  /// The newest kernel keeps the ctime in all three cases, because it does not take the user for
  /// the owner.
  @Test(
    "a node's own changes reach the other nodes",
    arguments: [false, true])
  func ownDelegatedChanges(isSquashedOwner: Bool) async throws {
    let shares = filerShares().filter { $0.version == .v4 }
    let files = "for name in written punched grown; do echo old > $name; done"
    try await withBed(shares, nodeCount: 2, files: files) { bed in
      if isSquashedOwner {
        try await bed.filer.populate("chown 4201 /mnt/fine/*/written")
        try await bed.filer.export("fine", options: "rw,all_squash,anonuid=4203,anongid=4200")
      }
      try await bed.start()
      try await bed.filer.guest.check("echo 0 > /proc/sys/fs/leases-enable")
      for share in shares { try await bed.readFromPeer("cat written punched grown", in: share) }
      try await bed.filer.guest.check("echo 1 > /proc/sys/fs/leases-enable")
      let change = """
        echo new | dd of=written conv=notrunc,nocreat,fsync
        echo more >> grown
        python3 -c 'import ctypes, os
        file, size = os.open("punched", os.O_WRONLY), ctypes.c_long
        assert ctypes.CDLL(None).fallocate(file, 3, size(0), size(2)) == 0'
        """
      let show = "cat written punched grown | tr '\\0' 0"
      for share in shares {
        try await bed.run(change, on: bed.clients[1], in: share)
        // This recalls the delegations.
        try await bed.run(show, on: bed.login, in: share)
      }
      try await Task.sleep(for: .seconds(5))
      try await bed.clients[0].dropCaches()
      for share in shares {
        let seen = try await bed.seen(show, in: share)
        #expect(seen == "new\n00d\nold\nmore\n", "\(share)")
      }
    }
  }

  @Test("no change is made twice and no lock ends, although replies are lost")
  func lostReplies() async throws {
    try await withBed(filerShares(), files: "echo old > .kept; chmod 444 .kept") { bed in
      try await bed.loseReplies(oneIn: 20)
      try await bed.start()
      let job = """
        exec 3< .kept; flock -s 3
        python3 -Sc 'import fcntl, os
        for n in range(100):
          os.mkdir("d"); file = os.open("d/f", os.O_CREAT | os.O_EXCL | os.O_WRONLY)
          fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB); os.write(file, b"x"); os.close(file)
          os.link("d/f", "d/l"); os.rename("d/f", str(n)); os.unlink("d/l"); os.rmdir("d")'
        dd iflag=direct status=none <&3
        """
      for share in bed.shares { #expect(try await bed.seen(job, in: share) == "old\n", "\(share)") }
      #expect(try await bed.filer.guest.check("cat /mnt/fine/v*/* | wc -c") == "400\n")
    }
  }

  @Test("data that a crash of the filer destroys is sent again, and its writer keeps its lock")
  func filerCrash() async throws {
    try await withBed(filerShares(), delegates: false, isFar: true, files: "") { bed in
      try await bed.start()
      let line = try #require(bed.line)
      let byteCount = 24 << 20
      let expected = try await bed.clients[0].check(
        "head -c \(byteCount) /dev/urandom | tee /tmp/data | md5sum")
      for share in bed.shares {
        let file = "/mnt/\(share.source)/file"
        func storedBytes() async throws -> Int {
          let blocks = try await bed.filer.guest.check("stat --printf %b \(file)")
          return try #require(Int(blocks)) * 512
        }
        // The lock stays with the sleeping process.
        let finish = try await bed.hold(
          "exec 3<> file; flock 3",
          then: "dd if=/tmp/data bs=1M conv=fsync status=none >&3; sleep 600 >&- 2>&- &", in: share)
        try await bed.filer.guest.check("sync")
        // The client commits after its last WRITE, which the slow link delays until the crash.
        line.conditions = Wiretap.Conditions(megabitsPerSecond: 10)
        let crash = Task {
          var written = 0
          try await eventually("the filer has written 3 MiB", within: .seconds(120)) {
            written = try await storedBytes()
            return written >= 3 << 20
          }
          var (kept, received) = (0, UInt64(0))
          try await bed.filer.restart(crashed: "fine") {
            kept = try await storedBytes()
            received = try await bed.filer.guest.counters().receivedBytes
            line.conditions = Wiretap.Conditions()
          }
          return (written, kept, received)
        }
        #expect(try await finish() == "", "\(share)")
        let (written, kept, received) = try await crash.value
        #expect(kept <= written - 1 << 20, "\(share): the crash has destroyed no WRITE")
        let sentAgain = try await bed.filer.guest.counters().receivedBytes - received
        #expect(sentAgain >= byteCount - kept, "\(share)")
        #expect(try await bed.filer.guest.check("md5sum < \(file)") == expected, "\(share)")
        let status = try await bed.run("flock -n 3 3<> file || echo held", on: bed.login, in: share)
        #expect(status == "held\n", "\(share)")
      }
    }
  }

  @Test("writing costs at most 1.5 times a direct mount's requests, and twice its disk flushes")
  func writing() async throws {
    try await withBed(filerShares(), files: "") { bed in
      let job = "dd if=/dev/urandom of=$(uname -n) bs=1M count=32 conv=fsync"
      var controls: [Filer.Counts] = []
      for share in bed.shares {
        controls.append(try await bed.cost(of: job, on: [bed.login], in: share).counts)
      }
      try await bed.start()
      for (share, direct) in zip(bed.shares, controls) {
        let node = try await bed.cost(of: job, on: bed.clients, in: share).counts
        #expect(node.requests <= direct.requests * 3 / 2, "[cost] \(share): \(node.operations)")
        #expect(node.flushes <= direct.flushes * 2, "[cost] \(share)")
        #expect(node.commits <= direct.commits * 2, "[cost] \(share)")
      }
    }
  }

  @Test("a node reads the files that it has written from its own memory, as on a direct mount")
  func readingBack() async throws {
    try await withBed(filerShares().filter { $0.version != .v3 }, files: "") { bed in
      let job = """
        mkdir $(uname -n); cd $(uname -n)
        for n in $(seq 20); do head -c 200K /dev/urandom > $n; done
        sleep 3; cat * | wc -c
        """
      try await bed.start()
      for share in bed.shares {
        for guest in [bed.login, bed.clients[0]] {
          let (counts, outputs) = try await bed.cost(of: job, on: [guest], in: share)
          #expect(outputs == ["4096000\n"])
          #expect(counts.bytes < 1 << 20, "\(share), \(guest.name): \(counts.operations)")
        }
      }
    }
  }

  @Test("a file that a node copies does not leave the filer, as on a direct mount")
  func copying() async throws {
    let shares = filerShares().filter { $0.version != .v3 }
    try await withBed(shares, files: "head -c 30000000 /dev/urandom > source") { bed in
      try await bed.start()
      for share in bed.shares {
        for guest in [bed.login, bed.clients[0]] {
          let counts = try await bed.cost(of: "cp source $(uname -n)", on: [guest], in: share)
            .counts
          #expect(counts.bytes + counts.receivedBytes < 1 << 20, "\(share), \(guest.name)")
          _ = try await bed.run("cmp source \(guest.name)", on: bed.login, in: share)
        }
      }
    }
  }

  @Test(
    "caches, and a working directory that root cannot reach, survive a reboot of the MDS's host")
  func reboot() async throws {
    let files = """
      mkdir -p group/job unlisted/job
      echo old | tee public group/job/file unlisted/job/file
      chmod -R o= group
      chmod 711 unlisted
      head -c 12M /dev/urandom > large
      """
    try await withBed(filerShares(), delegates: false, files: files) { bed in
      try await bed.start()
      var jobs: [(name: String, finish: () async throws -> String)] = []
      for share in bed.shares {
        try await bed.readFromPeer("cat public large", in: share)
        for parent in ["group", "unlisted"] {
          let finish = try await bed.hold(
            "cd \(parent)/job", then: "cat file; echo new > result; ls", in: share)
          jobs.append(("\(share)/\(parent)", finish))
        }
      }
      try await bed.rebootMDS()
      for job in jobs {
        let seen = try await job.finish()
        #expect(seen == "old\nfile\nresult\n", "\(job.name)")
      }
      try await bed.clients[0].dropCaches()
      let counts = try await bed.filer.counts {
        for share in bed.shares { try await bed.run("cksum large", on: bed.clients[0], in: share) }
      }
      #expect(counts.bytes < 1 << 20, "[cost] \(counts.operations)")
    }
  }
}
