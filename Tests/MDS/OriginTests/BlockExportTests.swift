import BlockCache
import ClusterNode
import ClusterWire
import Crypto
import Exports
import Foundation
import NFSServer
import NFSv4
import NIOCore
import Support
import Swarm
import Telemetry
import Testing
import VFS

@testable import LocalDisk
@testable import Origin
@testable import TestTree

@Suite struct BlockExportTests {
  private let fixture: TreeFixture
  private let tree: ExportTree
  private let export: BlockExport
  private let signer = BlockSigner(
    secret: SymmetricKey(data: [UInt8](repeating: 3, count: 32)))
  private let content = (0..<200_000).map { UInt8($0 / 100 % 128) }

  init() throws {
    fixture = try TreeFixture()
    try fixture.file("export/file", String(decoding: content, as: UTF8.self))
    var options = PosixTree.Options()
    // Set the clock far ahead, so that the file's version counts as settled.
    options.now = { (Int64.max / 4, 0) }
    tree = try ExportTree(fixture.tree(nil, options))
    export = BlockExport(
      serveRules: ServeRules(tree), signer: signer, metrics: MetricRegistry(prefix: "test"))
  }

  private func file() throws -> (NfsFh4, ContentVersion) {
    let object = try tree.lookup(Array("file".utf8), in: try tree.root(), for: rootCaller)
    return (object.handle, try tree.version(of: object))
  }

  private func named(
    _ handle: NfsFh4, _ change: Changeid4, blockBytes: Int = 65536
  ) -> BlockFile {
    BlockFile(handle: handle, change: change, size: 200_000, blockBytes: blockBytes)
  }

  @Test("a request for a version other than the current one fails as gone")
  func otherVersion() throws {
    let (handle, version) = try file()
    #expect(throws: BlockExport.Failure.gone) {
      try export.read(named(handle, version.change &+ 1), 0, for: rootCaller)
    }
  }

  @Test("a file that is open for writing is reported as busy", .needsRoot)
  func beingWritten() throws {
    let (handle, version) = try file()
    let writer = open(fixture.path("export/file"), O_RDWR)
    #expect(throws: BlockExport.Failure.busy) {
      try export.read(named(handle, version.change), 0, for: rootCaller)
    }
    close(writer)
    #expect(
      try export.read(named(handle, version.change), 0, for: rootCaller).uncompressedBytes == 65536)
  }

  @Test("a directory is refused, and an unknown filehandle is reported as gone")
  func noFile() throws {
    let directory = try tree.root().handle
    #expect(throws: BlockExport.Failure.refused) {
      try export.read(named(directory, 0), 0, for: rootCaller)
    }
    #expect(throws: BlockExport.Failure.gone) {
      try export.read(named(NfsFh4(ByteBuffer(bytes: [1, 2, 3])), 0), 0, for: rootCaller)
    }
  }

  @Test("a version that has not settled is not served")
  func unsettled() throws {
    var options = PosixTree.Options()
    options.now = { (0, 0) }
    let tree = try ExportTree(fixture.tree(nil, options))
    let object = try tree.lookup(Array("file".utf8), in: try tree.root(), for: rootCaller)
    let version = try tree.version(of: object)
    let export = BlockExport(
      serveRules: ServeRules(tree), signer: signer, metrics: MetricRegistry(prefix: "test"))
    #expect(throws: BlockExport.Failure.gone) {
      try export.read(named(object.handle, version.change), 0, for: rootCaller)
    }
  }

  @Test("a prefetched block shares its manifest with the following blocks that have none")
  func sharedManifest() throws {
    let (handle, version) = try file()
    let named = named(handle, version.change)
    let verifier = try #require(BlockVerifier(publicKey: export.signingKey))
    #expect(try export.read(named, 3, for: rootCaller).manifest.digests.count == 1)
    for index in [0, 2, 1] as [UInt32] {
      let block = try export.read(named, index, following: index == 1 ? 0 : .max, for: rootCaller)
      #expect(block.manifest.digests.count == 3)
      #expect(verifier.open(block, as: BlockKey(version: named.version, index: index)) != nil)
    }
    #expect(verifier.signatureCount == 1 && export.blocks.value == 4)
  }

  @Test("a block of a 1 TiB file is served without hashing the rest of the file")
  func hugeFile() throws {
    try #require(truncate(fixture.path("export/file"), 1 << 40) == 0)
    let (handle, version) = try file()
    let named = named(handle, version.change)
    #expect(try export.read(named, 0, for: rootCaller).manifest.digests.count == 1)
    #expect(try export.read(named, 1, following: 3, for: rootCaller).manifest.digests.count == 4)
    let ahead = try export.read(named, 8_000_000, following: .max, for: rootCaller)
    #expect(ahead.manifest.digests.count == Manifest1.blockLimit)
  }

  @Test(
    "the budget grows with the processors, up to an eighth of the memory",
    arguments: [(2, 4, [192, 16, 2]), (256, 512, [1024, 128, 8]), (64, 1, [128, 128, 2])])
  func budget(processors: Int, gibibytes: Int, expected: [Int]) {
    let budget = OriginBudget(processors: processors, machineBytes: gibibytes << 30)
    let found: [Int] = [budget.memoryBytes >> 20, budget.extraSlots, budget.batchBytes >> 20]
    #expect(found == expected)
  }

  @Test("concurrent requests prepare each block once")
  func preparedOnce() {
    let prepared = PreparedBlocks()
    let seen = TableLock<[UInt32]>([])
    let version = FileVersion(file: FileID(high: 1, low: 2), change: 3)
    DispatchQueue.concurrentPerform(iterations: 1024) { number in
      let key = BlockKey(version: version, index: UInt32(number / 4))
      let block = try? prepared.block(key, through: key.index | 7) { keys in
        seen.withLock { $0 += keys.map(\.index) }
        sched_yield()
        return keys.map { StoredBlock.compressing(ByteBuffer(integer: $0.index)) }
      }
      #expect(block?.bytes == ByteBuffer(integer: key.index))
    }
    let indices = seen.withLock { $0.sorted() }
    #expect(indices == Array(0..<256))
  }

  @Test("a deferred upload resumes once, however the preparation ends", arguments: [false, true])
  func deferredUpload(fails: Bool) {
    let prepared = PreparedBlocks()
    let version = FileVersion(file: FileID(high: 1, low: 2), change: 3)
    let resumed = TableLock<[UInt32]>([])
    func defers(_ index: UInt32) -> Bool {
      prepared.defers(BlockKey(version: version, index: index)) {
        resumed.withLock { $0.append(index) }
      }
    }
    func prepare(_ keys: [BlockKey]) throws(OriginFailure) -> [StoredBlock] {
      #expect([0, 7, 8].map(defers) == [true, true, false])
      #expect(resumed.withLock { $0 } == [])
      if fails { throw .busy }
      return [StoredBlock.compressing(ByteBuffer(string: "first"))]
    }
    _ = try? prepared.block(BlockKey(version: version, index: 0), through: 7, prepare: prepare)
    #expect(!defers(7))
    #expect(resumed.withLock { $0 } == [0, 7])
  }

  @Test("a failed prefetch does not hold up the blocks that it would have prepared")
  func failedPreparation() throws {
    let prepared = PreparedBlocks()
    let version = FileVersion(file: FileID(high: 1, low: 2), change: 3)
    func fail(_ keys: [BlockKey]) throws(OriginFailure) -> [StoredBlock] { throw .busy }
    for index in [.max - 1, .max] as [UInt32] {
      #expect(throws: OriginFailure.busy) {
        try prepared.block(BlockKey(version: version, index: index), through: .max, prepare: fail)
      }
    }
  }

  @Test("blocks are compressed, signed and deterministic, and none exist beyond the end")
  func blocks() throws {
    let (handle, version) = try file()
    let named = named(handle, version.change)
    let verifier = try #require(BlockVerifier(publicKey: export.signingKey))
    for (index, uncompressedBytes) in [(3, 200_000 - 3 * 65536), (0, 65536)] as [(UInt32, UInt32)] {
      let block = try export.read(named, index, for: rootCaller)
      #expect(block.index == index)
      #expect(block.uncompressedBytes == uncompressedBytes)
      // The block is compressed, because this content compresses well.
      #expect(block.bytes.readableBytes < Int(uncompressedBytes))
      let key = BlockKey(version: named.version, index: index)
      let stored = try #require(verifier.open(block, as: key)).block
      #expect(verifier.open(block, as: BlockKey(version: named.version, index: index + 1)) == nil)
      let start = Int(index) * 65536
      #expect(
        Array(try stored.decompressed().readableBytesView)
          == Array(content[start..<start + Int(uncompressedBytes)]))
      #expect(try export.read(named, index, for: rootCaller) == block)
    }
    for index in [4, .max] as [UInt32] {
      #expect(throws: BlockExport.Failure.refused) {
        try export.read(named, index, for: rootCaller)
      }
    }
    #expect(export.blocks.value == 4)
  }
}
