import Lab
import Testing

/// These tests need a filer to themselves, so they run only with `Tools/test --long`.
@Suite(.serialized, .needsGuests, .explainsFailures, .timeLimit(.minutes(20)))
struct LongFilerTests {
  private func withBed(
    _ shares: [FilerTestBed.Share], nodeCount: Int = 1, files: String,
    _ body: (FilerTestBed) async throws -> Void
  ) async throws {
    try await Network.temporary { network in
      let bed = try await FilerTestBed(on: network, shares: shares, nodeCount: nodeCount)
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
      // The MDS's kernel takes up to three minutes to return its delegations.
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
    // On NFSv3, a direct mount needs only three requests for a file, and hashing adds up to two.
    // With layouts, the MDS hashes a small file for its second reader.
    let limits =
      switch (share.version == .v3, share.mountsPeers) {
      case (true, true): [1.9, 0.1]
      case (true, false): [1.5, 0.8, 0.4]
      case (false, true): [1.5, 0.1]
      case (false, false): [1.5, 0.4]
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

  /// With Kerberos or TLS, the MDS has no connection of its own either.
  @Test("an overwrite under a write delegation is seen if the MDS can only use its mount")
  func delegatedOverwriteWithoutConnection() async throws {
    let share = FilerTestBed.Share(.v4, mountsPeers: true)
    try await withBed([share], files: "echo old > file") { bed in
      try await bed.filer.populate("chown 4201 /mnt/\(share.source)/file")
      try await bed.start()
      try await bed.filer.guest.check("echo 0 > /proc/sys/fs/leases-enable")
      try await bed.readFromPeer("cat file", in: share)
      try await bed.filer.guest.check("echo 1 > /proc/sys/fs/leases-enable")
      try await bed.withoutOwnConnections {
        try await bed.run(
          "echo new | dd of=file conv=notrunc,nocreat,fsync", on: bed.login, in: share)
        try await Task.sleep(for: .seconds(5))
        let seen = try await bed.seen("cat file", in: share)
        #expect(seen == "new\n")
      }
    }
  }

  /// The newest kernel keeps the ctime in all three cases, because it does not take the user for
  /// the owner.
  @Test(
    "a node's own changes under the MDS's write delegation reach the other nodes",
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

  @Test("a working directory that root cannot reach survives a reboot of the MDS's host")
  func reboot() async throws {
    let files = """
      mkdir -p group/job unlisted/job
      echo old | tee public group/job/file unlisted/job/file
      chmod -R o= group
      chmod 711 unlisted
      """
    try await withBed(filerShares(), files: files) { bed in
      try await bed.start()
      var jobs: [(name: String, finish: () async throws -> String)] = []
      for share in bed.shares {
        try await bed.readFromPeer("cat public", in: share)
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
    }
  }
}
