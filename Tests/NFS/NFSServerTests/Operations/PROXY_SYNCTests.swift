import NFSServer
import NFSState
import NFSv4
import NIOCore
import Support
import Synchronization
import Testing

@Suite struct PROXY_SYNCTests {
  /// A server with one peer that serves metadata, and a directory with a file and a link.
  private final class Bench {
    let disk = TestDisk()
    let server: TestServer
    let peer: TestClient
    let writer: TestClient
    let directory, file, link, other, source: MemoryTree.Object
    private var request = PROXY_SYNC4args(
      epoch: 0, position: 0, state: .accepting, leases: [.init(export: 1), .init(export: 2)])
    var directories: DirectoryLeases<MemoryTree> { server.operations.directories }

    init(history: ReclaimHistory = ReclaimHistory()) throws {
      server = TestServer(past: TestPast(history: history) { [disk] in disk.commit($0) })
      let tree = server.tree
      tree.servesMetadata.withLock { $0 = true }
      directory = tree.add("directory", .NF4DIR, mode: 0o755, uid: 1000)
      file = tree.add("file", uid: 1000, in: directory.id)
      link = tree.add("link", .NF4LNK, uid: 1000, in: directory.id)
      other = tree.add("other", .NF4DIR, mode: 0o755, uid: 1000)
      source = tree.add("source", uid: 1000, in: other.id)
      tree.change(file) { $0.extended = [Array("key".utf8): [1]] }
      peer = try TestClient(server, "peer")
      server.prove(peer.connection)
      writer = try TestClient(server, "writer")
    }

    /// Acknowledges the previous reply.
    @discardableResult
    func sync(_ state: PROXY_SYNC4args.State = .accepting) throws -> PROXY_SYNC4resok {
      request.state = state
      let reply = try peer.run(PROXY_SYNC.self, request)
      request.epoch = reply.epoch
      request.position = reply.position
      return reply
    }

    /// Gives the peer its lease and the directory's object.
    func distribute() throws {
      let epoch = try sync().epoch
      let now = server.now
      let fileids: Set = [directory.id, file.id, link.id]
      let isDistributed = directories.withLog {
        $0.beginBuild(of: 1, head: 1, epoch: epoch, version: 0, now: now)
          && $0.endBuild(of: 1, in: .init(export: 1), directory: directory.id, describing: fileids)
      }
      try #require(isDistributed)
    }

    func perform(_ change: Change, as client: TestClient? = nil) -> Nfsstat4 {
      status { try run(change, as: client ?? writer) }
    }

    private func run(_ change: Change, as client: TestClient) throws {
      let (name, new, key) = (Array("file".utf8), Array("new".utf8), Array("key".utf8))
      switch change {
      case .create:
        let arguments = CREATE4args(objtype: .dir, objname: new, createattrs: Fattr4())
        try client.run(CREATE.self, arguments, on: directory)
      case .createFile:
        let arguments = OPEN4args.test(openhow: .create(.guarded(Fattr4())), claim: .null(new))
        try client.run(OPEN.self, arguments, on: directory)
      case .truncate:
        let how = Createhow4.unchecked(Fattr4(.size(0)))
        try client.run(OPEN.self, .test(openhow: .create(how), claim: .null(name)), on: directory)
      case .openToWrite: try client.open(file, access: 2)
      case .linkInto:
        try client.run(LINK.self, LINK4args(newname: new), saved: source, on: directory)
      case .linkFrom: try client.run(LINK.self, LINK4args(newname: new), saved: file, on: other)
      case .remove: try client.run(REMOVE.self, REMOVE4args(target: name), on: directory)
      case .renameFrom:
        let arguments = RENAME4args(oldname: name, newname: new)
        try client.run(RENAME.self, arguments, saved: directory, on: other)
      case .renameInto:
        let arguments = RENAME4args(oldname: Array("source".utf8), newname: new)
        try client.run(RENAME.self, arguments, saved: other, on: directory)
      case .fileMode: try client.setattr(file, .mode(0o600))
      case .directoryMode: try client.setattr(directory, .mode(0o700))
      case .linkMode: try client.setattr(link, .mode(0o700))
      case .setxattr:
        let arguments = SETXATTR4args(option: .SETXATTR4_EITHER, key: key, value: ByteBuffer())
        try client.run(SETXATTR.self, arguments, on: directory)
      case .removexattr: try client.run(REMOVEXATTR.self, REMOVEXATTR4args(name: key), on: file)
      case .write: try client.write(file)
      case .allocate:
        let arguments = ALLOCATE4args(stateid: .anonymous, offset: 0, length: 99)
        try client.run(ALLOCATE.self, arguments, on: file)
      case .copy:
        let arguments = COPY4args(
          srcStateid: .anonymous, dstStateid: .anonymous, srcOffset: 0, dstOffset: 0, count: 1,
          consecutive: true, synchronous: true, sourceServer: [])
        try client.run(COPY.self, arguments, saved: source, on: file)
      }
    }
  }

  enum Change: CaseIterable {
    case create, createFile, truncate, openToWrite, linkInto, linkFrom, remove, renameFrom
    case renameInto, fileMode, directoryMode, linkMode, setxattr, removexattr, write, allocate, copy
  }

  @Test("a peer gets a lease, its exports and a recovery record that lasts as long")
  func granted() throws {
    let bench = try Bench()
    let reply = try bench.sync()
    #expect(reply.leaseSeconds == TestServer.leaseSeconds && reply.exports == [1])
    #expect(reply.leases == [.init(.init(export: 1), seconds: PROXY_SYNC.shortLeaseSeconds)])
    #expect(bench.directories.acceptsMounts(bench.peer.clientid))
    func records() -> Int {
      for _ in 0..<2 { bench.server.operations.admission.forgetIdleClients() }
      bench.server.operations.recovery.flush()
      return bench.disk.records.count
    }
    #expect(records() == 1)
    try bench.sync(.released)
    #expect(records() == 0)
  }

  @Test("a connection without a member's certificate is refused")
  func unproven() throws {
    let bench = try Bench()
    let arguments = PROXY_SYNC4args(epoch: 0, position: 0, state: .serving)
    #expect(status { try bench.writer.run(PROXY_SYNC.self, arguments) } == .NFS4ERR_PERM)
  }

  @Test("a peer without metadata exports leaves no state")
  func noExports() throws {
    let bench = try Bench()
    bench.server.tree.servesMetadata.withLock { $0 = false }
    let reply = try bench.sync()
    #expect(reply.leaseSeconds == 0 && reply.exports.isEmpty && bench.disk.records.isEmpty)
    #expect(bench.directories.withLog { $0.holderCount == 0 && !$0.isTracking })
  }

  @Test("there is no lease while the recovery record cannot be stored")
  func unrecorded() throws {
    let bench = try Bench()
    bench.disk.setFull(true)
    #expect(try bench.sync().leases.isEmpty)
    #expect(bench.directories.acceptsMounts(bench.peer.clientid))
  }

  @Test("while a writer may reclaim, a peer accepts mounts but gets no lease")
  func absentWriter() throws {
    let bench = try Bench()
    try TestClient(bench.server, "absent").open(bench.file, access: 2, deny: 2)
    let restarted = try Bench(history: ReclaimHistory(records: bench.disk.records))
    for _ in 0..<2 {
      #expect(try restarted.sync().leases.isEmpty)
      #expect(restarted.directories.acceptsMounts(restarted.peer.clientid))
      restarted.server.pass(.seconds(Int64(TestServer.leaseSeconds / 2)))
    }
    #expect(try !restarted.sync().leases.isEmpty)
  }

  @Test("a change waits for the peer's acknowledgement", arguments: Change.allCases)
  func waits(change: Change) throws {
    let bench = try Bench()
    try bench.distribute()
    #expect(bench.perform(change) == .NFS4ERR_DELAY)
    #expect(bench.server.directives().map(\.kind) == ["directories"])
    #expect(try bench.sync().entries.map(\.key) == [1])
    #expect(bench.perform(change) == .NFS4ERR_DELAY)
    #expect(bench.server.cleared().isEmpty)
    try bench.sync()
    #expect(bench.server.cleared().map(bench.directories.isAcknowledged) == [true])
    #expect(bench.perform(change) == .NFS4_OK)
  }

  @Test("a change without permission logs nothing", arguments: Change.allCases)
  func forbidden(change: Change) throws {
    let bench = try Bench()
    try bench.distribute()
    let stranger = try TestClient(bench.server, "stranger", uid: 4242)
    #expect([.NFS4ERR_ACCESS, .NFS4ERR_PERM].contains(bench.perform(change, as: stranger)))
    #expect(try bench.sync().entries.isEmpty)
  }

  @Test("a dropped peer delays changes until its lease ends, even across a restart")
  func dropped() throws {
    let bench = try Bench()
    try bench.distribute()
    let replacement = try TestClient(bench.server, "peer", verifier: 2)
    #expect(bench.server.droppedClients == [bench.peer.clientid])
    #expect(replacement.clientid != bench.peer.clientid)
    #expect(bench.perform(.create) == .NFS4ERR_DELAY)
    bench.server.operations.recovery.flush()
    let restarted = try Bench(history: ReclaimHistory(records: bench.disk.records))
    #expect(restarted.perform(.create) == .NFS4ERR_DELAY)
    for run in [bench, restarted] {
      for _ in 0..<2 {
        run.server.pass(.seconds(Int64(TestServer.leaseSeconds / 2)))
        _ = try run.writer.flags()
      }
      #expect(run.perform(.create) == .NFS4_OK)
    }
  }

  @Test(
    "a change waits for the leases of a previous run, even if no export has metadata any more",
    arguments: Change.allCases)
  func metadataRemoved(change: Change) throws {
    let bench = try Bench()
    try bench.distribute()
    let restarted = try Bench(history: ReclaimHistory(records: bench.disk.records))
    restarted.server.tree.servesMetadata.withLock { $0 = false }
    // The peer has not sent RECLAIM_COMPLETE, so the grace period waits for it.
    #expect([.NFS4ERR_DELAY, .NFS4ERR_GRACE].contains(restarted.perform(change)))
  }
}
