import Foundation
import Glibc
import Lab
import LabTraits
import TestHistory
import Testing

/// A test of another suite, to be repeated on this suite's cluster.
struct RepeatedTest: Sendable, CustomTestStringConvertible {
  let testDescription: String
  let run: @Sendable () async throws -> Void

  init(_ name: String, _ run: @escaping @Sendable () async throws -> Void) {
    testDescription = name
    self.run = run
  }
}

extension SharedCluster {
  /// The cluster that `WritingTests` and `WorkTests` need.
  fileprivate static func writable(mountsPeers: Bool) -> Self {
    SharedCluster(
      fileCount: 240, byteCount: 8_000_000, isWritable: true, squash: .none,
      files: [MadeFile(path: "source", byteCount: 3_000_000)], mountsPeers: mountsPeers)
  }
}

private let writing = StockClients.WritingTests()
private let work = StockClients.WorkTests()

extension StockClients {
  /// Two nodes write through their peers' mounts. `LongWritingTests` has the slower tests.
  @Suite(
    "Writing through peers", .serialized, .timeLimit(.minutes(4)),
    SharedCluster.writable(mountsPeers: true))
  struct WritablePeerTests {
    @Test(
      "a test of plain NFS also passes through peers",
      arguments: [
        RepeatedTest("content") { try await writing.content(version: "4.2") },
        RepeatedTest("attributes", writing.attributes), RepeatedTest("open", writing.open),
        RepeatedTest("replacedElsewhere", writing.replacedElsewhere),
        RepeatedTest("exclusiveCreate", writing.exclusiveCreate),
        RepeatedTest("fsync", writing.fsync), RepeatedTest("locks", writing.locks),
        RepeatedTest("sharedAppend", writing.sharedAppend),
        RepeatedTest("renameRace", work.renameRace),
      ])
    func same(test: RepeatedTest) async throws { try await test.run() }

    @Test("killing the peers loses no change and repeats none")
    func peersKilled() async throws { try await Changes.survive(.peers, times: 2) }
  }
}

/// These tests take minutes, so `Tools/test --all` runs only the bounded form of `ThroughPeers`.
@Suite(.serialized, .needsGuests, .explainsFailures, .timeLimit(.minutes(20)))
enum LongWritingTests {
  @Suite(SharedCluster.writable(mountsPeers: true)) struct ThroughPeers {
    static let bounded = [
      "removedLocally", "special", "minorTwo", "closeToOpen", "replacing", "database",
      "locksReclaimed",
    ]

    @Test(
      "a test of plain NFS also passes through peers",
      arguments: [
        RepeatedTest("removedLocally", writing.removedLocally),
        RepeatedTest("special", writing.special), RepeatedTest("minorTwo", writing.minorTwo),
        RepeatedTest("longCopy", writing.longCopy),
        RepeatedTest("closeToOpen", writing.closeToOpen),
        RepeatedTest("replacing", writing.replacing), RepeatedTest("git", work.git),
        RepeatedTest("tar", work.tar), RepeatedTest("database", work.database),
        RepeatedTest("compile", work.compile), RepeatedTest("rsync", work.rsync),
        RepeatedTest("fio", work.fio), RepeatedTest("exercised", work.exercised),
        RepeatedTest("pip", Plain().pip), RepeatedTest("mdsKilled", Plain().mdsKilled),
        RepeatedTest("locksReclaimed", writing.locksReclaimed),
        RepeatedTest("content 4.1") { try await writing.content(version: "4.1") },
      ].filter { TestLength.isLong || bounded.contains($0.testDescription) })
    func same(test: RepeatedTest) async throws { try await test.run() }

    @Test("killing the peers many times loses no change and repeats none")
    func peersKilled() async throws {
      try await Changes.survive(.peers, times: TestLength.isLong ? 25 : 4)
    }
  }

  @Suite(SharedCluster.writable(mountsPeers: false)) struct Plain {
    @Test("a package that pip installs and upgrades on one client is imported on another")
    func pip() async throws {
      let cluster = try SharedCluster.get()
      let inside = try cluster.makeProject("pip").guest
      let clients = [try await cluster.user(0), try await cluster.user(1)]
      for version in 1...2 {
        try await clients[version % 2].check(
          """
          set -e; cd \(inside); mkdir v\(version); cd v\(version); i=app-\(version).dist-info
          mkdir app $i; echo 'from . import m1, m\(version)0' > app/__init__.py
          for n in $(seq \(version)0); do echo 'v = \(version)' > app/m$n.py; done
          printf 'Metadata-Version: 2.1\\nName: app\\nVersion: \(version)\\n' > $i/METADATA
          printf 'Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\n' > $i/WHEEL; touch $i/RECORD
          /usr/bin/python3 -m zipfile -c app-\(version)-py3-none-any.whl *
          PYTHONUSERBASE=\(inside) /usr/bin/python3 -m pip install -q --no-index --user \
            --break-system-packages --disable-pip-version-check *.whl
          """, within: .seconds(300))
        // Linux may use the names that it has cached for a minute.
        let reader = clients[1 - version % 2]
        try await reader.guest.dropCaches()
        let seen = try await reader.check(
          "PYTHONUSERBASE=\(inside) /usr/bin/python3 -c 'import app; print(app.m1.v)'")
        #expect(seen == "\(version)\n")
      }
    }

    @Test("killing the MDS loses no acknowledged write")
    func mdsKilled() async throws { try await Changes.survive(.mds, times: 4) }
  }
}

/// Two clients make changes that fail if they run twice, while daemons are killed.
private enum Changes {
  enum Victim { case peers, mds }

  /// A new MDS has no reply cache, so it may report that a retried change has already been made.
  private static let program = """
    import fcntl, os, sys
    me, victim = sys.argv[1:]
    def once(change, *names):
      try: change(*names)
      except (FileExistsError, FileNotFoundError):
        if victim != 'mds': raise
    n = 0
    with open('log', 'ab', 0) as log, open('stream' + me, 'wb', 0) as stream:
      while not os.path.exists('/tmp/stop'):
        name, line = f'{me}-{n}', f'{me}-{n}\\n'.encode()
        with open('new' + name, 'xb', 0) as file: file.write(line); os.fsync(file.fileno())
        once(os.rename, 'new' + name, 'old' + name)
        once(os.link, 'old' + name, name); once(os.unlink, 'old' + name)
        once(os.mkdir, 'new' + name); once(os.rmdir, 'new' + name)
        stream.write(bytes([n % 255 + 1]) * 100000)
        fcntl.lockf(log, fcntl.LOCK_EX); log.write(line); fcntl.lockf(log, fcntl.LOCK_UN)
        n += 1
    print(n, end='')
    """

  static func survive(_ victim: Victim, times: Int) async throws {
    let cluster = try SharedCluster.get()
    let (inside, outside) = try cluster.makeProject("killed-\(victim)")
    let clients = [try await cluster.user(0), try await cluster.user(1)]
    let jobs = try clients.enumerated().map { index, client in
      try client.start(
        """
        rm -f /tmp/stop; cd \(inside); /usr/bin/python3 - \(index) \(victim) <<'END'
        \(program)
        END
        """)
    }
    func contents(_ name: String) -> Data {
      FileManager.default.contents(atPath: outside + "/" + name) ?? Data()
    }
    func logged(by index: Int) -> [Substring] {
      String(decoding: contents("log"), as: UTF8.self).split(separator: "\n")
        .filter { $0.hasPrefix("\(index)-") }
    }
    for round in 0...times {
      for (index, job) in jobs.enumerated() {
        let count = logged(by: index).count
        try await eventually("client \(index) continues", within: .seconds(150)) {
          logged(by: index).count >= count + 3 || job.isDone
        }
        if job.isDone { throw LabError("round \(round): \(try await job.output().error)") }
        // Otherwise the kill would always follow the same call.
        try await Task.sleep(for: .milliseconds(.random(in: 0..<100)))
        guard round < times else { continue }
        if victim == .peers { #expect(kill(try cluster.peers[index].daemon.pid, SIGKILL) == 0) }
        if victim == .mds, index == 1 { try await cluster.crashMDS() }
      }
    }
    for client in clients { try await client.check("touch /tmp/stop") }
    var names = ["log", "stream0", "stream1"]
    for (index, job) in jobs.enumerated() {
      let numbers = try 0..<#require(Int(await job.check()))
      let made = numbers.map { "\(index)-\($0)" }
      #expect(logged(by: index).map(String.init) == made)
      #expect(made.allSatisfy { contents($0) == Data("\($0)\n".utf8) })
      let stream = numbers.reduce(into: Data()) {
        $0 += Data(repeating: UInt8($1 % 255 + 1), count: 100_000)
      }
      #expect(contents("stream\(index)") == stream)
      names += made
    }
    #expect(try Set(FileManager.default.contentsOfDirectory(atPath: outside)) == Set(names))
  }
}
