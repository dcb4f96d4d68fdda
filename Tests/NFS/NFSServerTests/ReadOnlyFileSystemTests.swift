import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import Support
import Testing
import VFS

/// The server's operations over a file system that has none of the optional capabilities.
@Suite final class ReadOnlyFileSystemTests {
  private struct NoPeers: ServePolicy {
    func isServedPrivately(_ object: ReadOnlyFileSystem.Object) -> Bool { false }
    func peersAllowed(for object: ReadOnlyFileSystem.Object) -> (@Sendable (HostAddress) -> Bool)? {
      nil
    }
    func mayBeServedByPeers(_ object: ReadOnlyFileSystem.Object) -> Bool { false }
  }

  private static let caller = Caller(
    principal: sys(1000), address: [10, 0, 0, 1], isPrivileged: true)
  private static let name = Array("a".utf8)
  private static let newName = Array("new".utf8)

  private let operations: MetadataOperations<ReadOnlyFileSystem>
  private var session: Sessionid4?
  private var sequenceid: UInt32 = 0

  init() throws {
    let host = TestServer.Host()
    let ledger = ReclaimLedger(history: ReclaimHistory(), leaseSeconds: 0, now: .zero)
    operations = MetadataOperations(
      fileSystem: ReadOnlyFileSystem(["a": "first", "b": "second"]), servePolicy: NoPeers(),
      policy: MetadataPolicy(leaseSeconds: TestServer.leaseSeconds) { _ in Locality() },
      identity: .test(), recovery: Recovery(ledger: ledger, now: { .zero }, store: TestPast()),
      cluster: host, scheduler: host, now: { .zero })
    let client = try run(EXCHANGE_ID.self, .test(ClientOwner4(verifier: 1, ownerid: [1])))
    session = try run(CREATE_SESSION.self, .test(client.clientid, sequence: client.sequenceid))
      .sessionid
    try run(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false))
  }

  /// Runs one operation. In a session, the file `saved` is the saved filehandle and the file
  /// `current` is the current one; nil stands for the root directory.
  @discardableResult
  private func run<Op: NfsOperation>(
    _ operation: Op.Type, _ arguments: Op.Arguments, on current: String? = nil,
    saved: String? = nil
  ) throws -> Op.Resok {
    var builder = CompoundBuilder(minorversion: 2)
    if let session {
      sequenceid += 1
      builder.append(
        SEQUENCE.self,
        SEQUENCE4args(
          sessionid: session, sequenceid: sequenceid, slotid: 0, highestSlotid: 0, cachethis: false)
      )
      for (file, isSaved) in [(saved, true), (current, false)] {
        builder.append(PUTROOTFH.self, Void4())
        if let file { builder.append(LOOKUP.self, LOOKUP4args(objname: Array(file.utf8))) }
        if isSaved { builder.append(SAVEFH.self, Void4()) }
      }
    }
    builder.append(operation, arguments)
    var results = try CompoundResults(try #require(reply(to: builder.finish())))
    if session != nil {
      _ = try results.next(SEQUENCE.self)
      for (file, isSaved) in [(saved, true), (current, false)] {
        _ = try results.next(PUTROOTFH.self)
        if file != nil { _ = try results.next(LOOKUP.self) }
        if isSaved { _ = try results.next(SAVEFH.self) }
      }
    }
    return try results.next(operation)
  }

  private func reply(to request: ByteBuffer) -> ByteBuffer? {
    switch operations.sessions.open(request, caller: Self.caller, connection: 1) {
    case .garbage: return nil
    case .reply(let pieces): return pieces.joined
    case .run(var run):
      operations.run(&run)
      return operations.sessions.close(&run).joined
    }
  }

  private func failure<Op: NfsOperation>(
    _ operation: Op.Type, _ arguments: Op.Arguments, on current: String? = nil,
    saved: String? = nil
  ) -> Nfsstat4 {
    status { try run(operation, arguments, on: current, saved: saved) }
  }

  @Test("LOOKUP finds a file and GETATTR returns its attributes")
  func attributes() throws {
    let request = GETATTR4args(attrRequest: .bits(FATTR4.TYPE, FATTR4.SIZE))
    let attributes = try FileAttributes(
      decoding: try run(GETATTR.self, request, on: "b").objAttributes)
    #expect(attributes.type == .NF4REG && attributes.size == 6)
    #expect(failure(GETATTR.self, request, on: "missing") == .NFS4ERR_NOENT)
  }

  @Test("READDIR lists every file")
  func listing() throws {
    let request = READDIR4args(
      cookie: 0, cookieverf: 0, dircount: 0, maxcount: 8192, attrRequest: .bits(FATTR4.SIZE))
    let listing = try run(READDIR.self, request)
    #expect(listing.entries.map { String(decoding: $0.name, as: UTF8.self) } == ["a", "b"])
    #expect(listing.eof)
  }

  @Test("a file can be opened, read and closed")
  func reading() throws {
    let stateid = try run(OPEN.self, .test(claim: .null(Self.name))).stateid
    let read = try run(READ.self, READ4args(stateid: stateid, offset: 1, count: 100), on: "a")
    #expect(String(buffer: read.data.joined) == "irst" && read.eof)
    try run(CLOSE.self, CLOSE4args(seqid: 0, openStateid: stateid), on: "a")
  }

  @Test("SEEK treats the whole file as data")
  func seeking() throws {
    let hole = SEEK4args(stateid: .anonymous, offset: 1, what: .NFS4_CONTENT_HOLE)
    #expect(try run(SEEK.self, hole, on: "a") == SeekRes4(eof: true, offset: 5))
    let data = SEEK4args(stateid: .anonymous, offset: 1, what: .NFS4_CONTENT_DATA)
    #expect(try run(SEEK.self, data, on: "a") == SeekRes4(eof: false, offset: 1))
  }

  @Test("every modification fails with NFS4ERR_ROFS")
  func modifications() {
    let (name, newName, data) = (Self.name, Self.newName, ByteBuffer(string: "x"))
    let create = OPEN4args.test(openhow: .create(.guarded(Fattr4())), claim: .null(newName))
    let write = WRITE4args(stateid: .anonymous, offset: 0, stable: .FILE_SYNC4, data: data)
    let truncate = SETATTR4args(stateid: .anonymous, objAttributes: Fattr4(.size(0)))
    let statuses: [Nfsstat4] = [
      failure(OPEN.self, .test(access: OPEN4.SHARE_ACCESS_WRITE), on: "a"),
      failure(OPEN.self, create),
      failure(WRITE.self, write, on: "a"),
      failure(SETATTR.self, truncate, on: "a"),
      failure(CREATE.self, CREATE4args(objtype: .dir, objname: newName, createattrs: Fattr4())),
      failure(REMOVE.self, REMOVE4args(target: name)),
      failure(RENAME.self, RENAME4args(oldname: name, newname: newName)),
      failure(LINK.self, LINK4args(newname: newName), saved: "a"),
      failure(ALLOCATE.self, ALLOCATE4args(stateid: .anonymous, offset: 0, length: 1), on: "a"),
      failure(REMOVEXATTR.self, REMOVEXATTR4args(name: name), on: "a"),
    ]
    #expect(statuses == Array(repeating: .NFS4ERR_ROFS, count: statuses.count))
  }

  @Test("locks and reading extended attributes fail with NFS4ERR_NOTSUPP")
  func unsupported() {
    let test = LOCKT4args(
      locktype: .READ_LT, offset: 0, length: 1, owner: StateOwner4(clientid: 0, owner: [1]))
    #expect(failure(LOCKT.self, test, on: "a") == .NFS4ERR_NOTSUPP)
    #expect(failure(GETXATTR.self, GETXATTR4args(name: Self.name), on: "a") == .NFS4ERR_NOTSUPP)
  }
}
