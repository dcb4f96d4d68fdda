import ClusterRPC
import ClusterWire
import Contents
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
import Testing

@testable import PosixVFS
@testable import MetadataServer

/// An export whose blocks are served over a socket, and a member that requests them.
private struct ServedBlocks {
  let files: TreeFixture
  let tree: PosixTree
  let origin: BlockOrigin<PosixTree>
  let member: TestMember

  private struct Service: RPCService {
    let calls: BlockCalls
    func opened(_ connection: RPCConnection) {}
    func received(_ call: RPCCall, on connection: RPCConnection) {
      calls.received(call, on: connection)
    }
    func closed(_ connection: RPCConnection) { calls.closed(connection) }
  }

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
    let tree = try files.tree([definition], options)
    let metrics = MetricRegistry(prefix: "test")
    let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
    let threads = ExportThreads(threadCount: 1) { .zero }
    let origin = BlockOrigin(
      own: MemberID(1), locality: Locality(), policy: Policy(),
      export: BlockExport(tree: tree, signer: tree.blockSigner, metrics: metrics),
      exports: { tree.registry.exportIDs(forPeerAt: $0) }, pool: .singleton, threads: threads,
      metrics: metrics, logger: logger, clock: { .zero })
    let calls = BlockCalls(handler: origin)
    let listener = try await RPCListener.bind(
      host: "127.0.0.1", port: 0, group: .singletonMultiThreadedEventLoopGroup,
      service: Service(calls: calls), limits: RPCConnectionLimits(), connectionLimit: 10,
      security: TestPKI.shared.credentials(role: .mds), logger: logger)
    let member = try await TestMember(port: try #require(listener.localAddress?.port))
    try await body(ServedBlocks(files: files, tree: tree, origin: origin, member: member))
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

  func take(
    _ file: BlockFile1, _ index: UInt32 = 0, held: [UInt8]? = nil
  ) async throws -> FETCH1res {
    var arguments = FETCH1args(file: file, index: index, flags: .NO_REDIRECT)
    if let held { arguments.held = [held] }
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
        .LOCATE, .FETCH, .CANCEL, .STATUS, .SYNC, .REPORT_CORRUPT, .PRIORITIZE, .DEADLOCK_PROBE,
        .REPORT, .KEEP,
      ]
      for procedure in procedures {
        await blocks.expectGarbage(procedure, ByteBuffer(integer: UInt32.max))
      }
      let absurd = try blocks.named("file", blockBytes: 1000)
      let locate = LOCATE1args(file: absurd, chunk: 0, wanted: 1, isDemand: true, excluded: [])
      await blocks.expectGarbage(.LOCATE, locate.xdr)
      await blocks.expectGarbage(.CANCEL, CANCEL1args(file: absurd, index: 0).xdr)
      await blocks.expectGarbage(.PRIORITIZE, CANCEL1args(file: absurd, index: 0).xdr)
      await blocks.expectGarbage(
        .DEADLOCK_PROBE, DEADLOCK_PROBE1args(file: absurd, index: 0, initiator: 1).xdr)
    }
  }

  @Test("a block that the caller already holds is sent without its bytes")
  func held() async throws {
    try await ServedBlocks.with { blocks in
      let file = try blocks.named("file")
      guard case .block(let whole) = try await blocks.take(file) else {
        Issue.record("no block")
        return
      }
      #expect(whole.bytes.readableBytes > 0)
      var rest = whole
      rest.bytes = ByteBuffer()
      let held = whole.manifest.digests[0]
      #expect(try await blocks.take(file, held: held) == .block(rest))
      #expect(try await blocks.take(file, held: held.reversed()) == .block(whole))
    }
  }

  @Test("a request for several blocks gets the first of them")
  func several() async throws {
    try await ServedBlocks.with { blocks in
      var arguments = FETCH1args(file: try blocks.named("file"), index: 0, flags: .NO_REDIRECT)
      arguments.count = .max
      let reply = try await FETCH1res(xdr: blocks.member.call(.FETCH, arguments.xdr))
      guard case .block(let block) = reply else {
        Issue.record("no block")
        return
      }
      #expect(block.index == 0)
    }
  }

  @Test("the MDS is not a tracker and reports no cache contents")
  func notAPeer() async throws {
    try await ServedBlocks.with { blocks in
      let (member, file) = (blocks.member, try blocks.named("file"))
      let locate = LOCATE1args(file: file, chunk: 0, wanted: 1, isDemand: true, excluded: [])
      #expect(try await LOCATE1res(xdr: member.call(.LOCATE, locate.xdr)) == .nobody)
      let nothing = AntiEntropyRequest.compare(root: Holdings(generation: 5).summary.root)
      let sync = try await SYNC1(
        xdr: member.call(.SYNC, SYNC1(message: ByteBuffer(bytes: nothing.encoded)).xdr))
      let response = try AntiEntropyResponse(decoding: Array(sync.message.readableBytesView))
      #expect(response.body == .same)
      for procedure: BlockProtocol.Procedure in [.CANCEL, .PRIORITIZE] {
        let answer = try await member.call(procedure, CANCEL1args(file: file, index: 0).xdr)
        #expect(answer.readableBytes == 0)
      }
      let deadlockProbe = DEADLOCK_PROBE1args(file: file, index: 0, initiator: 1)
      #expect(try await member.call(.DEADLOCK_PROBE, deadlockProbe.xdr).readableBytes == 0)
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
      #expect(block.index == 3 && block.plainBytes == 200_000 - 3 * 65_536)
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
      for blockBytes: UInt32 in [0, 1000, 32_768, 65_537, 2 << 20] {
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

  @Test("the blocks of a file that is open for writing get FETCH1_BUSY", .enabled(if: isRoot))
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
