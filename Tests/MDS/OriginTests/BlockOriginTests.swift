import Availability
import ClusterRPC
import ClusterWire
import Glibc
import Logging
import NFSServer
import NIOCore
import NIOPosix
import NodeIdentity
import ONCRPC
import Placement
import RPC
import Support
import Telemetry
import TestPKI
import TestSupport
import Testing

@testable import Exports
@testable import LocalDisk
@testable import Origin
@testable import TestMember
@testable import TestTree

/// An export whose blocks are served over a socket, and a member that requests them.
private struct ServedBlocks {
  let files: TreeFixture
  let tree: ExportTree
  let origin: BlockOrigin
  let member: TestMember
  let port: Int

  /// - Parameter change: customizes the export.
  static func with(
    _ change: (inout ExportDefinition) -> Void = { _ in },
    _ body: (ServedBlocks) async throws -> Void
  ) async throws {
    let files = try TreeFixture()
    try files.file("export/file", String(repeating: "text", count: 50_000))
    try files.file("export/private", "secret")
    try files.directory("export/directory")
    var definition = ExportDefinition(path: files.export, pseudo: "/", squash: .none)
    change(&definition)
    var options = PosixTree.Options()
    // Set the clock far ahead, so that the files' versions count as settled.
    options.now = { (Int64.max / 4, 0) }
    let tree = try ExportTree(files.tree([definition], options))
    let metrics = MetricRegistry(prefix: "test")
    let logger = quiet
    let threads = ExportThreads(threadCount: 1) { .zero }
    let serveRules = ServeRules(tree)
    let origin = BlockOrigin(
      local: MemberID(1), locality: Locality(), policy: Policy(),
      export: BlockExport(serveRules: serveRules, signer: tree.blockSigner, metrics: metrics),
      exports: { tree.exportIDs(forPeerAt: $0) }, pool: .singleton, threads: threads,
      metrics: metrics, logger: logger, clock: { .zero })
    origin.access = BlockAccess(
      operations: OriginHost().operations(serveRules), serveRules: serveRules, directories: nil,
      logger: logger)
    let calls = BlockCalls(handler: origin)
    let (listener, port) = try await MemberService(calls: calls)
      .listen(as: TestPKI.shared.credentials(role: .mds))
    let member = try await TestMember(port: port)
    try await body(
      ServedBlocks(files: files, tree: tree, origin: origin, member: member, port: port))
    member.connection.close()
    await listener.close()
    await threads.stop()
  }

  /// Returns the wire identifier of a file's current version.
  func named(_ name: String, blockBytes: UInt32 = 65_536) throws -> BlockFile1 {
    let object = try tree.walk(name)
    let version = try tree.version(of: object)
    return BlockFile1(
      fh: object.handle, change: version.change, size: version.size, blockBytes: blockBytes)
  }

  func take(_ file: BlockFile1, _ index: UInt32 = 0, isDescribeOnly: Bool = false) async throws
    -> FETCH1res
  {
    var arguments = FETCH1args(file: file, index: index, isDemand: false, rank: 0)
    arguments.isDescribeOnly = isDescribeOnly
    return try await FETCH1res(xdr: member.call(.FETCH, arguments.xdr))
  }

  func expectGarbage(_ procedure: BlockProtocol.Procedure, _ body: ByteBuffer) async {
    await #expect(throws: RPCCallError.refused(.garbageArgs), "\(procedure)") {
      try await member.call(procedure, body)
    }
  }
}

@Suite(.timeLimit(.minutes(1))) struct BlockOriginTests {
  @Test("undecodable arguments get GARBAGE_ARGS for every procedure")
  func undecodable() async throws {
    try await ServedBlocks.with { blocks in
      let procedures: [BlockProtocol.Procedure] = [
        .LOCATE, .FETCH, .CANCEL, .STATUS, .SYNC, .REPORT_CORRUPT, .REPORT, .KEEP,
      ]
      for procedure in procedures {
        await blocks.expectGarbage(procedure, ByteBuffer(integer: UInt32.max))
      }
      let absurd = try blocks.named("file", blockBytes: 1000)
      let locate = LOCATE1args(file: absurd, index: 0)
      await blocks.expectGarbage(.LOCATE, locate.xdr)
      await blocks.expectGarbage(.CANCEL, CANCEL1args(file: absurd, index: 0).xdr)
      let file = try blocks.named("file")
      let twoChunks = FETCH1args(file: file, index: 3, count: 2, isDemand: true)
      await blocks.expectGarbage(.FETCH, twoChunks.xdr)
    }
  }

  @Test("an origin that cannot check access sends no block")
  func withoutAccess() async throws {
    try await ServedBlocks.with { blocks in
      blocks.origin.access = nil
      let reply = try await blocks.take(blocks.named("file"))
      #expect(reply == .refused)
    }
  }

  @Test("peers are told that an export with Kerberos has private files, even if it shares none")
  func kerberosIsPrivate() async throws {
    try await ServedBlocks.with {
      $0.clients[0].flavors = [.krb5]
    } _: { blocks in
      let body = try await blocks.member.call(.KEEP, KEEP1args(rules: 0, files: []).xdr)
      #expect(try KEEP1res(xdr: body).privateExports.count == 1)
    }
  }

  @Test("a block that is only described is sent without its bytes")
  func described() async throws {
    try await ServedBlocks.with { blocks in
      let file = try blocks.named("file")
      guard case .block(let whole) = try await blocks.take(file) else {
        Issue.record("no block")
        return
      }
      #expect(whole.bytes.readableBytes > 0)
      var rest = whole
      rest.bytes = ByteBuffer()
      #expect(try await blocks.take(file, isDescribeOnly: true) == .block(rest))
    }
  }

  @Test("one FETCH gets a reply for each block")
  func several() async throws {
    try await ServedBlocks.with { blocks in
      let file = try blocks.named("file")
      var expected: [Block1] = []
      for index: UInt32 in 1...3 {
        if case .block(let block) = try await blocks.take(file, index) { expected.append(block) }
      }
      try #require(expected.count == 3)
      let arguments = FETCH1args(file: file, index: 1, count: 3, isDemand: false, rank: 0)
      let links = BlockLinks(
        local: 5, security: TestPKI.shared.credentials(id: 5),
        group: MultiThreadedEventLoopGroup.singleton, logger: Logger(label: "test"))
      defer { links.close() }
      links.setAddress(BlockLinks.originLink, ("127.0.0.1", blocks.port))
      let (replies, sink) = AsyncStream.makeStream(of: (Int, ByteBuffer?).self)
      links.call(BlockLinks.originLink, .FETCH, arguments, replyCount: 3, timeout: .seconds(30)) {
        offset, result in
        _ = sink.yield((offset, try? result.get()))
      }
      for await (offset, body) in replies.prefix(3) {
        let reply = try FETCH1res(xdr: body ?? ByteBuffer())
        #expect(reply == .block(expected[offset]))
      }
    }
  }

  @Test("the MDS is not a tracker and reports no cache contents")
  func notAPeer() async throws {
    try await ServedBlocks.with { blocks in
      let member = blocks.member
      let file = try blocks.named("file")
      let locate = LOCATE1args(file: file, index: 0)
      #expect(try await LOCATE1res(xdr: member.call(.LOCATE, locate.xdr)) == .nobody)
      let nothing = SyncRequest(digest: Holdings(generation: 5).summary.digest)
      let sync = try await SYNC1(
        xdr: member.call(.SYNC, SYNC1(message: ByteBuffer(bytes: nothing.encoded)).xdr))
      let response = try SyncResponse(decoding: Array(sync.message.readableBytesView))
      #expect(response.page == nil)
      let reply = try await member.call(.CANCEL, CANCEL1args(file: file, index: 0).xdr)
      #expect(reply.readableBytes == 0)
      guard case .block = try await blocks.take(file) else {
        Issue.record("no block after CANCEL")
        return
      }
    }
  }

  @Test("an unavailable block is refused with the status that matches the cause")
  func refusals() async throws {
    let rules = { (export: inout ExportDefinition) in
      export.hasServeRules = true
      export.mayServe = { path, _ in path != "private" }
    }
    try await ServedBlocks.with(rules) { blocks in
      let file = try blocks.named("file")
      guard case .block(let block) = try await blocks.take(file, 3) else {
        Issue.record("no block")
        return
      }
      #expect(block.index == 3 && block.uncompressedBytes == 200_000 - 3 * 65_536)
      var other = file
      other.change &+= 1
      #expect(try await blocks.take(other) == .gone)
      other = file
      other.fh = file.fh.flipped(at: file.fh.bytes.readableBytes - 1, by: 1)
      #expect(try await blocks.take(other) == .gone)
      #expect(try await blocks.take(file, 4) == .refused)
      for name in ["directory", "private"] {
        #expect(try await blocks.take(try blocks.named(name)) == .refused, "\(name)")
      }
      for blockBytes: UInt32 in [0, 1000, 2048, 65_537, 2 << 20] {
        let absurd = try blocks.named("file", blockBytes: blockBytes)
        #expect(try await blocks.take(absurd) == .refused, "\(blockBytes)")
      }
    }
  }

  @Test("a peer whose address may not serve an export gets no block of it")
  func forbiddenAddress() async throws {
    let rules = { (export: inout ExportDefinition) in
      export.isPeerAllowed = { $0 != [127, 0, 0, 1] }
    }
    try await ServedBlocks.with(rules) { blocks in
      let answer = try await blocks.take(try blocks.named("file"))
      #expect(answer == .refused)
    }
  }

  @Test("the blocks of a file that is open for writing get FETCH1_BUSY", .needsRoot)
  func busy() async throws {
    try await ServedBlocks.with { blocks in
      let writer = open(blocks.files.path("export/file"), O_RDWR)
      defer { close(writer) }
      let answer = try await blocks.take(try blocks.named("file"))
      #expect(answer == .busy)
    }
  }

  @Test("a malformed report gets GARBAGE_ARGS, and a valid one gets a reply")
  func reports() async throws {
    try await ServedBlocks.with { blocks in
      blocks.origin.onReport { member, address, json in
        member.id == 77 && address == [127, 0, 0, 1] && json == Array("{}".utf8)
          ? Array("[]".utf8) : nil
      }
      await blocks.expectGarbage(.REPORT, REPORT1(json: ByteBuffer(string: "nonsense")).xdr)
      let answer = try await blocks.member.call(
        .REPORT, REPORT1(json: ByteBuffer(string: "{}")).xdr)
      #expect(try REPORT1reply(xdr: answer).jobs.json == ByteBuffer(string: "[]"))
    }
  }
}
