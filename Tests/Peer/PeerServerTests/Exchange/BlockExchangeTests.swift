import BlockCache
import ClusterNode
import ClusterRPC
import ClusterWire
import Coherence
import NFSServer
import NFSv4
import NIOCore
import NIOPosix
import NodeIdentity
import RPC
import Support
import Swarm
import TestPKI
import TestSupport
import Testing

@testable import BlockStore
@testable import PeerCache
@testable import PeerServer
@testable import ScriptedNFS
@testable import TestMember

@Suite(.timeLimit(.minutes(1))) struct BlockExchangeTests {
  private static func script() -> ScriptedServer.Script {
    var script = ScriptedServer.Script()
    script.content = (0..<100_000).map { UInt8(truncatingIfNeeded: $0 / 100) }
    return script
  }

  private func named(_ file: BlockFile, blockBytes: UInt32 = 65_536) -> BlockFile1 {
    BlockFile1(
      fh: file.handle, change: file.version.change, size: file.size, blockBytes: blockBytes)
  }

  @Test(
    "a member that sends a corrupt block is reported, and another source is used",
    arguments: ScriptedServer.Corruption.allCases)
  func wrongBlock(corruption: ScriptedServer.Corruption) async throws {
    let script = Self.script()
    try await RunningExchange.with(script) { running in
      var lie = script
      lie.corruption = corruption
      let liar = ScriptedServer(script: lie)
      try await running.meet(liar, as: MemberID(2), holding: running.key(0))
      let block = try await running.fetch(0)
      #expect(Array(block.bytes.readableBytesView) == Array(script.content.prefix(65_536)))
      #expect(block.source == .mds)
      #expect(liar.seen.withLock { $0.blocks } == [0])
      await eventually { running.server.seen.withLock { !$0.reportedCorrupt.isEmpty } }
      #expect(running.server.seen.withLock { $0.reportedCorrupt } == [2])
    }
  }

  @Test("a fetch makes progress when another one succeeds, but not through failures or the disk")
  func progress() async throws {
    try await RunningExchange.with(Self.script()) { running in
      let loads = running.exchange.loads
      let waiting = running.key(1)
      #expect(loads.addPrefetch(waiting, of: running.file))
      loads.beginFetch(waiting, now: .zero)
      let cached = LoadedBlock(bytes: ByteBuffer(), source: .disk)
      for result in [Result.success(cached), .failure(BlockFailure.unavailable)] {
        #expect(loads.addPrefetch(running.key(0), of: running.file))
        loads.finish(running.key(0), result)
        #expect(loads.lastProgress(of: waiting) == .zero)
      }
      _ = try await running.fetch(0)
      #expect(try #require(loads.lastProgress(of: waiting)) > .zero)
    }
  }

  @Test("a peer lends data only to the member and for the digests that the MDS has signed")
  func loans() async throws {
    try await RunningExchange.with(Self.script()) { running in
      let exchange = running.exchange
      let secret = GrantSecret()
      exchange.requester.loans.setSecret(secret)
      var digests: [[UInt8]] = []
      for index: UInt32 in [0, 1] {
        digests.append(BlockSigner.digest(of: try await running.fetch(index).bytes))
      }
      await eventually { digests.allSatisfy(exchange.store.contains(digest:)) }
      let code = secret.code(for: BORROW1args(digests: [digests[0]]).message(for: 2))
      for (id, digest, count) in [(2, digests[0], 1), (2, digests[1], 0), (3, digests[0], 0)] {
        let links = BlockLinks(
          local: MemberID(UInt64(id)),
          security: TestPKI.shared.credentials(id: MemberID(UInt64(id))),
          group: running.group, logger: quiet)
        links.setAddress(1, ("127.0.0.1", running.port))
        let reply = try await withCheckedContinuation { done in
          links.call(1, .BORROW, BORROW1args(digests: [digest], code: code), timeout: .seconds(30))
          {
            done.resume(returning: $0)
          }
        }.get()
        #expect(try BORROW1res(xdr: reply).pieces.count { $0.uncompressedBytes > 0 } == count)
      }
    }
  }

  @Test("a full write queue holds prefetching back, and only delays a reader")
  func fullWriteQueue() async throws {
    try await RunningExchange.with(Self.script()) { running in
      let exchange = running.exchange
      let reader = BlockReader(exchange: exchange, diskWait: .milliseconds(50))
      exchange.store.writer.dispatchQueue.suspend()
      var filler = StoredBlock(
        encoding: .plain, uncompressedBytes: 1, bytes: ByteBuffer(bytes: [0]))
      filler.bytes.reserveCapacity(16 << 20)
      exchange.store.enqueue(filler, for: running.key(9))
      reader.prefetch([1], of: running.file)
      let result = await withCheckedContinuation { done in
        reader.load([0], of: running.file) { done.resume(returning: $1) }
      }
      #expect(running.server.seen.withLock { $0.blocks } == [0])
      exchange.store.writer.dispatchQueue.resume()
      let block = try result.get()
      #expect(block.source == .mds)
      let delayed = exchange.counters.delayedBlocks.load(ordering: .relaxed)
      #expect(delayed == 2)
      await eventually { exchange.store.contains(running.key(1)) }
    }
  }

  @Test("fetches that start together get only the write queue's room", arguments: [false, true])
  func roomInWriteQueue(isDemand: Bool) async throws {
    var script = ScriptedServer.Script()
    var random = SplitMix64(seed: 1)
    script.content = (0..<1 << 18).map { _ in random.next() }.withUnsafeBytes(Array.init)
    try await RunningExchange.with(script) { running in
      let exchange = running.exchange
      let reader = BlockReader(exchange: exchange, diskWait: .seconds(3600))
      exchange.store.writer.dispatchQueue.suspend()
      // This leaves room for a quarter of the file.
      let filler = StoredBlock(
        encoding: .plain, uncompressedBytes: 1 << 20,
        bytes: ByteBuffer(repeating: 0, count: 1 << 20))
      for index: UInt32 in 0..<(isDemand ? 17 : 12) {
        exchange.store.enqueue(filler, for: running.key(100 + index))
      }
      for index: UInt32 in 0..<32 {
        reader.load([index], of: running.file, isDemand: isDemand) { _, _ in }
      }
      let keys = (0..<32).map(running.key)
      await eventually { exchange.loads.fetchingBytes(inExportOf: keys[0]) == 0 }
      let fetchedCount = keys.count { exchange.store.contains($0) }
      #expect((1...16).contains(fetchedCount))
      exchange.store.writer.dispatchQueue.resume()
      await eventually { keys.allSatisfy { exchange.store.contains($0) } }
    }
  }

  @Test("a valid block from a member is accepted without a fetch from the MDS")
  func rightBlock() async throws {
    let script = Self.script()
    try await RunningExchange.with(script) { running in
      let other = ScriptedServer(script: script)
      try await running.meet(other, as: MemberID(2), holding: running.key(0))
      #expect(try await running.fetch(0).source == .peer)
      #expect(running.server.seen.withLock { $0.blocks.isEmpty })
    }
  }

  @Test("a manifest needs one signature check and is forwarded with its blocks")
  func sharedManifest() async throws {
    let script = Self.script()
    try await RunningExchange.with(script) { running in
      let plain = [script.content[..<65_536], script.content[65_536...]]
        .map { ByteBuffer(bytes: $0) }
      let digests = plain.map { BlockSigner.digest(of: $0) }
      let manifest = try #require(running.server.signer.sign(digests, from: running.key(0)))
      let blocks = plain.enumerated().compactMap { index, bytes in
        StoredBlock.compressing(bytes).attaching(manifest).wire(index: UInt32(index))
      }
      for (index, answer) in blocks.enumerated() {
        running.server.script.withLock { $0.takeAnswer = .block(answer) }
        _ = try await running.fetch(UInt32(index))
      }
      #expect(running.exchange.verifier?.signatureCount == 1)
      let member = try await TestMember(port: running.port)
      let take = FETCH1args(file: named(running.file), index: 1, isDemand: false)
      #expect(try await FETCH1res(xdr: member.call(.FETCH, take.xdr)) == .block(blocks[1]))
      member.connection.close()
    }
  }

  @Test("unchanged blocks of a modified file are not transferred again")
  func unchanged() async throws {
    var script = Self.script()
    try await RunningExchange.with(script) { running in
      let store = running.exchange.store
      for index in 0..<2 as Range<UInt32> { _ = try await running.fetch(index) }
      await eventually { store.heldKeys().count == 2 }
      script.content[99_999] ^= 1
      running.server.script.withLock { [content = script.content] in
        $0.change = 2
        $0.content = content
      }
      let (first, second) = (try await running.fetch(0), try await running.fetch(1))
      #expect(first.source == .disk)
      #expect(second.source == .mds)
      #expect(
        Array(first.bytes.readableBytesView) + Array(second.bytes.readableBytesView)
          == script.content)
      // No block of the old version remains.
      await eventually { Set(store.heldKeys()) == [running.key(0), running.key(1)] }
    }
  }

  @Test("a block evicted from disk is advertised until it is also evicted from RAM")
  func overflown() async throws {
    try await RunningExchange.with(Self.script()) { running in
      let exchange = running.exchange
      let key = running.key(0)
      _ = try await running.fetch(0)
      await eventually { exchange.store.heldKeys() == [key] }
      exchange.held.hasLoaded.store(true, ordering: .releasing)
      exchange.store.remove(key)
      _ = exchange.takeDelta(limitBytes: 900)
      #expect(exchange.state.withLock { $0.holdings.contains(key) })
      exchange.held.recent.withLock { $0.removeAll { _ in true } }
      exchange.held.forget([key])
      #expect(exchange.state.withLock { !$0.holdings.contains(key) })
    }
  }

  @Test("a FETCH of an advertised block that was lost returns missing")
  func lost() async throws {
    try await RunningExchange.with(Self.script()) { running in
      let key = running.key(0)
      running.exchange.state.withLock { _ = $0.holdings.insert(key) }
      let member = try await TestMember(port: running.port)
      let take = FETCH1args(file: named(running.file), index: 0, isDemand: true)
      #expect(try await FETCH1res(xdr: member.call(.FETCH, take.xdr)) == .missing)
      #expect(running.exchange.state.withLock { !$0.holdings.contains(key) })
      member.connection.close()
    }
  }

  @Test("undecodable arguments and MDS-only procedures fail with GARBAGE_ARGS")
  func undecodable() async throws {
    try await RunningExchange.with(Self.script()) { running in
      let member = try await TestMember(port: running.port)
      let absurd = named(running.file, blockBytes: 1000)
      let nonsense = ByteBuffer(integer: UInt32.max)
      let calls: [(BlockProtocol.Procedure, ByteBuffer)] = [
        (.LOCATE, nonsense), (.FETCH, nonsense), (.CANCEL, nonsense), (.STATUS, nonsense),
        (.SYNC, nonsense),
        (.SYNC, SYNC1(message: ByteBuffer(string: "nonsense")).xdr),
        (
          .LOCATE,
          LOCATE1args(file: absurd, index: 0).xdr
        ),
        (.FETCH, FETCH1args(file: named(running.file), index: 3, count: 2, isDemand: false).xdr),
        (.CANCEL, CANCEL1args(file: absurd, index: 0).xdr),
        (.REPORT_CORRUPT, REPORT_CORRUPT1args(member: 5).xdr),
        (.REPORT, REPORT1(json: ByteBuffer()).xdr),
        (.KEEP, KEEP1args(rules: 0, files: []).xdr),
      ]
      for (procedure, body) in calls {
        await #expect(throws: RPCCallError.refused(.garbageArgs), "\(procedure)") {
          try await member.call(procedure, body)
        }
      }
      let fetch = FETCH1args(file: absurd, index: 0, isDemand: false)
      #expect(try await FETCH1res(xdr: member.call(.FETCH, fetch.xdr)) == .refused)
      member.connection.close()
    }
  }

  @Test("CANCEL for an unknown block succeeds without effect")
  func stray() async throws {
    try await RunningExchange.with(Self.script()) { running in
      let member = try await TestMember(port: running.port)
      let wish = CANCEL1args(file: named(running.file), index: 0)
      #expect(try await member.call(.CANCEL, wish.xdr).readableBytes == 0)
      #expect(try await STATUS1res(xdr: member.call(.STATUS)).isQueued == false)
      #expect(running.exchange.state.withLock { $0.exchange.wantedCount } == 0)
      member.connection.close()
    }
  }

  @Test("a false file size from one member does not get an honest sender reported")
  func falseSize() async throws {
    let script = Self.script()
    try await RunningExchange.with(script) { running in
      let honest = ScriptedServer(script: script)
      try await running.meet(honest, as: MemberID(2), holding: running.key(0))
      let member = try await TestMember(port: running.port)
      var file = named(running.file)
      file.size = 10
      _ = try await member.call(.FETCH, FETCH1args(file: file, index: 0, isDemand: false).xdr)
      #expect(running.exchange.counters.corruptionReports.load(ordering: .relaxed) == 0)
      #expect(try await running.fetch(0).bytes.readableBytes == 65_536)
      member.connection.close()
    }
  }

  @Test("calls with any word corrupted get a reply or an error, and reads stay correct")
  func spoilt() async throws {
    let script = Self.script()
    try await RunningExchange.with(script) { running in
      running.exchange.insert(Neighbor(id: MemberID(77), locality: Locality(), isServing: false))
      let member = try await TestMember(port: running.port)
      let file = named(running.file)
      let calls: [(BlockProtocol.Procedure, ByteBuffer)] = [
        (.LOCATE, LOCATE1args(file: file, index: 0, excluded: [2]).xdr),
        (.FETCH, FETCH1args(file: file, index: 1, isDemand: true, excluded: [2]).xdr),
        (.CANCEL, CANCEL1args(file: file, index: 1).xdr),
      ]
      for (procedure, body) in calls {
        for place in stride(from: body.readerIndex, to: body.writerIndex, by: 4) {
          for word: UInt32 in [0, 1, 1 << 17, 1 << 31, .max] {
            var spoilt = body
            spoilt.setInteger(word, at: place)
            do {
              _ = try await member.call(procedure, spoilt)
            } catch {
              #expect(error as? RPCCallError == .refused(.garbageArgs), "\(procedure) at \(place)")
            }
          }
        }
      }
      let block = try await running.fetch(1)
      #expect(Array(block.bytes.readableBytesView) == Array(script.content.dropFirst(65_536)))
      #expect(running.exchange.counters.corruptionReports.load(ordering: .relaxed) == 0)
      member.connection.close()
    }
  }

  @Test("a parent asks for the manifests of a chunk with one call, and forwards each block")
  func several() async throws {
    var script = Self.script()
    script.content = (0..<250_000).map { UInt8(truncatingIfNeeded: $0 / 100) }
    try await RunningExchange.with(script) { running in
      let links = BlockLinks(
        local: 5, security: TestPKI.shared.credentials(id: 5),
        group: MultiThreadedEventLoopGroup.singleton, logger: quiet)
      defer { links.close() }
      links.setAddress(1, ("127.0.0.1", running.port))
      let arguments = FETCH1args(file: named(running.file), index: 0, count: 4, isDemand: false)
      let (replies, sink) = AsyncStream.makeStream(of: (Int, ByteBuffer?).self)
      links.call(1, .FETCH, arguments, replyCount: 4, timeout: .seconds(30)) { offset, result in
        _ = sink.yield((offset, try? result.get()))
      }
      let verifier = try #require(running.exchange.verifier)
      var parts = [[UInt8]](repeating: [], count: 4)
      for await (offset, body) in replies.prefix(4) {
        guard case .block(let block) = try FETCH1res(xdr: body ?? ByteBuffer()),
          let (_, plain) = verifier.open(block, as: running.key(UInt32(offset)))
        else { continue }
        parts[offset] = Array(plain.readableBytesView)
      }
      #expect(Array(parts.joined()) == script.content)
      #expect(running.server.seen.withLock { $0.fetchCount - $0.blocks.count } == 1)
    }
  }
}
