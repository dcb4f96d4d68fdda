import Lab
import Testing

extension StockClients {
  /// The MDS is near the nodes, and the filer is 30 ms away.
  @Suite struct DistanceTests {
    /// Periodic requests lengthen the chain on a slow machine, so the bounds are generous.
    @Test("a first node needs a fraction of the round trips of a direct mount")
    func roundTrips() async throws {
      // A direct mount needs three round trips for each directory and for each small file.
      let bounds: [(job: DistanceJob, roundTrips: Int)] = [
        (.listing, 3 * 67 / 2), (.smallFiles, 3 * 300 / 5), (.reading(mebibytes: 32), 40),
      ]
      try await DistanceTestBed.temporary(jobs: bounds.map(\.job), nodeCount: 1) { bed in
        try await bed.with(.near) { _ in
          for (job, bound) in bounds {
            let cost = try await bed.run(job, on: bed.clients)
            #expect(cost.roundTrips <= bound, "[cost] \(job.name)")
          }
        }
      }
    }

    @Test("cached software starts during an outage, also on a node that has not run it")
    func outage() async throws {
      let job = FilerOutage.software
      try await DistanceTestBed.temporary(jobs: [job], nodeCount: 2) { bed in
        try await bed.with(.near, options: .init(revalidateSeconds: 600)) { _ in
          try await bed.run(job, on: [bed.clients[0]])
          try await bed.clients[0].dropCaches()
          bed.link.isCut = true
          try await bed.run(job, on: bed.clients, within: .seconds(60))
          bed.link.isCut = false
        }
      }
    }
  }
}

/// These tests take minutes, so they run only with `Tools/test --long`.
@Suite(.serialized, .needsGuests, .explainsFailures, .timeLimit(.minutes(30)))
struct LongDistanceTests {
  @Test(
    "cached software starts during an outage of two minutes, and other calls end after it",
    arguments: Filer.Version.allCases)
  func outage(version: Filer.Version) async throws {
    try await FilerOutage.check(version)
  }

  @Test(
    "beyond revalidate_seconds, a call waits for the filer and gets no older data",
    arguments: Filer.Version.allCases)
  func expiry(version: Filer.Version) async throws {
    let job = DistanceJob("edited", files: "echo old > file", command: "cat file")
    try await DistanceTestBed.temporary(jobs: [job], nodeCount: 2) { bed in
      try await bed.with(.near, options: .init(version: version, revalidateSeconds: 10)) { _ in
        try await bed.run(job, on: [bed.clients[0]])
        bed.link.isCut = true
        try await bed.filer.guest.check("cd /mnt/disk/data/edited; echo new | tee file added")
        try await Task.sleep(for: .seconds(12))
        let calls = try bed.clients.flatMap { client in
          try ["file", "added"].map { try client.startAsUser("cat edited/" + $0) }
        }
        try await Task.sleep(for: .seconds(10))
        #expect(!calls.contains { $0.isDone })
        bed.link.isCut = false
        for call in calls { #expect(try await call.check(within: .seconds(300)) == "new\n") }
      }
    }
  }

  @Test("16 nodes that start at once cost the link one copy", arguments: [0.0, 1.0])
  func manyNodes(lossPercent: Double) async throws {
    // An idle MDS serves a file of 64 MiB itself. With loss, TCP would need minutes for that size.
    let mebibytes = lossPercent == 0 ? 64 : 8
    // Smaller files would be outweighed by periodic requests if the machine is slow.
    let small = DistanceJob(
      "small", files: DistanceJob.tree(directories: 4, files: 50, bytes: 60 << 10),
      command: "cksum */* | cksum")
    let sizes: [(job: DistanceJob, bytes: Int)] = [
      (small, 200 * (60 << 10)), (.reading(mebibytes: mebibytes), mebibytes << 20),
    ]
    try await DistanceTestBed.temporary(jobs: sizes.map(\.job), nodeCount: 16) { bed in
      bed.link.conditions.lossPercent = lossPercent
      for setup in [DistanceTestBed.Setup.near, .far] {
        try await bed.with(setup) { _ in
          for (job, bytes) in sizes {
            let copies = Double(try await bed.run(job, on: bed.clients).bytes) / Double(bytes)
            print("\(setup), \(job.name): \(copies) copies")
            // Headers, acknowledgements, metadata and periodic requests come on top of the data.
            #expect(copies < 1.5, "[cost] \(setup), \(job.name)")
          }
        }
      }
    }
  }
}

/// Cuts the link for 120 s under three busy nodes, with `revalidate_seconds: 600`.
private enum FilerOutage {
  /// Imports packages and a shared library, which are copies of Python's own.
  static let software = DistanceJob(
    "software",
    files: """
      target=$PWD
      cd $(python3 -c 'import os; print(os.path.dirname(os.__file__))')
      cp -r email http json logging lib-dynload/_json*.so $target
      """,
    command: """
      python3 -SBc 'import _json, email.mime.text, http.cookies, json, logging, os
      print([os.path.relpath(module.__file__) for module in (_json, email, http, json, logging)])'
      """)
  private static let opened = DistanceJob(
    "opened", files: "head -c 4M /dev/urandom > file", command: "cksum file")
  /// The files are too deep to be fetched ahead.
  private static let uncached = DistanceJob(
    "uncached",
    files: """
      mkdir -p $(seq -f %g/a/b/c/d/e/f 0 71)
      for n in $(seq 0 71); do echo $n > $n/a/b/c/d/e/f/file; done
      """,
    command: "test -d 0")
  private static let written = DistanceJob("written", files: "", command: "test -d .")

  /// Reads an open file without the page cache, and fails if its bytes change. It acknowledges each
  /// /tmp/ask with /tmp/done after another pass, until /tmp/stop exists.
  private static let reader = """
    python3 -Sc 'import mmap, os, time
    file, buffer = os.open("opened/file", os.O_RDONLY | os.O_DIRECT), mmap.mmap(-1, 4 << 20)
    expected = open("opened/file", "rb").read()
    while not os.path.exists("/tmp/stop"):
      is_asked = os.path.exists("/tmp/ask")
      assert os.preadv(file, [buffer], 0) == os.fstat(file).st_size and buffer[:] == expected
      if is_asked: os.rename("/tmp/ask", "/tmp/done")
      time.sleep(0.5)'
    """

  /// Reads 24 uncached files at once. Three nodes then have more calls waiting than the MDS has
  /// threads, but each still has free slots in its session.
  private static func uncachedReader(_ node: Int) -> String {
    """
    python3 -c 'from concurrent.futures import ThreadPoolExecutor
    numbers = range(\(node), 72, 3)
    read = lambda n: int(open(f"uncached/{n}/a/b/c/d/e/f/file").read())
    assert list(ThreadPoolExecutor(24).map(read, numbers)) == list(numbers)'
    """
  }

  static func check(_ version: Filer.Version) async throws {
    let jobs = [software, opened, uncached, written]
    try await DistanceTestBed.temporary(jobs: jobs, nodeCount: 3) { bed in
      try await bed.with(.near, options: .init(version: version, revalidateSeconds: 600)) {
        try await check(bed, mds: #require($0).mds.daemon)
      }
    }
  }

  private static func check(_ bed: DistanceTestBed, mds: Daemon) async throws {
    let clients = bed.clients
    func isOutageShown() async throws -> Bool {
      try await mds.status().filers?.contains { $0.outageSeconds != nil } == true
    }
    func waitForReader() async throws {
      try await clients[0].check(
        "touch /tmp/ask; /run/wait-for /tmp/done; rm /tmp/done", as: DistanceTestBed.user)
    }
    // The last node does not run the software before the outage.
    try await bed.run(software, on: Array(clients.dropLast()))
    try await bed.run(uncached, on: clients)
    let reading = try clients[0].startAsUser(reader)
    let writing = try clients[1].startAsUser(
      """
      exec 3> written/log; echo before >&3; touch /tmp/opened; /run/wait-for /tmp/cut
      echo during | dd conv=fsync status=none >&3
      """)
    try await clients[1].wait(for: "/tmp/opened")
    try await waitForReader()

    bed.link.isCut = true
    let start = ContinuousClock.now
    try await clients[1].check("touch /tmp/cut")
    let waiting =
      try clients.enumerated().map { try $1.startAsUser(uncachedReader($0)) } + [writing]
    for (index, client) in clients.enumerated() {
      try await Task.sleep(until: start + .seconds(60 * index))
      // sync(1) would wait for the writer.
      try await client.check("echo 3 > /proc/sys/vm/drop_caches")
      let cost = try await bed.run(software, on: [client], within: .seconds(60))
      print("after \(.now - start), \(client.name) ran the software in \(cost.seconds) s")
      try await waitForReader()
    }
    try await eventually("the status shows the outage", within: .seconds(60), isOutageShown)
    #expect(!waiting.contains { $0.isDone })

    bed.link.isCut = false
    for job in waiting { try await job.check(within: .seconds(300)) }
    print("after \(.now - start), all calls have ended")
    #expect(try await bed.filer.guest.check("cat /mnt/disk/data/written/log") == "before\nduring\n")
    try await clients[0].check("touch /tmp/stop")
    try await reading.check()
    try await eventually("the status shows no outage", within: .seconds(60)) {
      try await !isOutageShown()
    }
  }
}

extension DistanceTestBed {
  /// Calls `body` with a new bed whose link has a round trip of 30 ms.
  fileprivate static func temporary(
    jobs: [DistanceJob], nodeCount: Int, _ body: (DistanceTestBed) async throws -> Void
  ) async throws {
    try await Network.temporary { network in
      let bed = try await DistanceTestBed(on: network, jobs: jobs, nodeCount: nodeCount)
      bed.link.conditions.roundTripMilliseconds = 30
      try await body(bed)
    }
  }
}

extension Guest {
  /// Starts a script in the mount of a `DistanceTestBed`, as its user.
  fileprivate func startAsUser(_ script: String) throws -> Job {
    try start("set -e; cd \(DistanceTestBed.path)\n" + script, as: DistanceTestBed.user)
  }
}
