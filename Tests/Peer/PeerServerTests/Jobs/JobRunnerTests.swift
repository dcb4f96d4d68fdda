import AdminAPI
import BlockCache
import ClusterNode
import ClusterRPC
import ClusterWire
import Coherence
import Foundation
import NFSServer
import NFSv4
import NIOCore
import NIOPosix
import NodeIdentity
import Settings
import Support
import TestSupport
import Testing

@testable import BlockStore
@testable import PeerCache
@testable import PeerNFS
@testable import PeerServer
@testable import ScriptedNFS
@testable import TestBlocks

@Suite(.timeLimit(.minutes(1))) struct JobRunnerTests {
  private static let fileBytes = 4000

  private static func script() -> ScriptedServer.Script {
    var script = ScriptedServer.Script()
    script.content = Array(repeating: 5, count: fileBytes)
    return script
  }

  private func worker(_ running: RunningExchange, store: BlockStore? = nil) -> JobWorker {
    let exchange = running.exchange
    return JobWorker(
      reader: BlockReader(exchange: exchange),
      exchange: exchange, store: store ?? exchange.store, threads: running.threads,
      quotaBytes: 64 << 20)
  }

  private func desk(_ running: RunningExchange) -> JobRunner {
    let client = MetadataClient(
      configuration: MetadataClient.Configuration(
        addresses: [Endpoint(host: "127.0.0.1", port: 1)],
        owner: ClientOwner4(verifier: 1, ownerid: [1]),
        credential: .none, security: NodeCredentials()),
      grants: GrantStore(lease: LeaseClock()),
      group: MultiThreadedEventLoopGroup.singleton, logger: quiet, onRegistered: { _, _, _ in })
    let gossip = ClusterGossip(
      view: running.exchange, links: running.exchange.links, host: "127.0.0.1", port: 0, keys: [],
      settings: .lan, control: running.exchange.control, logger: quiet)
    return JobRunner(
      worker: worker(running),
      perform: ServiceSwitch(
        mayServe: false, cacheDirectory: "/nonexistent", client: client,
        exchange: running.exchange, gossip: gossip
      ).perform,
      geometry: running.exchange.geometry, logger: quiet)
  }

  /// Returns files in the scripted server's export, all with the same content.
  private func files(_ numbers: Range<Int>) -> [JobFile] {
    numbers.map { number in
      let handle = Array(ScriptedServer.handle.bytes.readableBytesView) + [UInt8(number)]
      return JobFile(
        handle: Data(handle).base64EncodedString(), change: 1, size: UInt64(Self.fileBytes))
    }
  }

  @Test("many small files sent in several parts are each described and counted once")
  func smallFiles() async throws {
    try await RunningExchange.with(Self.script()) { running in
      let exports = files(0..<100).compactMap { Data(base64Encoded: $0.handle) }
        .map { FileID(hashing: ByteBuffer(bytes: $0)).export }
      running.exchange.gate.update(KEEP1res(rules: 1, forbidden: [], exports: exports))
      let desk = desk(running)
      for numbers in [0..<60, 60..<100] {
        await desk.take([
          JobPart(
            id: "x", action: .warm, firstFile: numbers.lowerBound, files: files(numbers),
            fileCount: 100)
        ])
      }
      var progress = await desk.progress
      while progress.first?.hasEnded == false, !Task.isCancelled {
        await Task.yield()
        progress = await desk.progress
      }
      #expect(progress.map(\.state) == [.done])
      #expect(progress.map(\.filesDone) == [100])
      #expect(progress.map(\.bytesDone) == [100 * Self.fileBytes])
      #expect(running.server.seen.withLock { $0.fetchCount - $0.blocks.count } == 100)
      #expect(running.exchange.store.heldKeys().count == 100, "done is on disk")
    }
  }

  @Test("a pin follows a file whose block size changes with its size")
  func pinAcrossSizes() async throws {
    try await RunningExchange.with(Self.script()) { running in
      let grown = BlockFile(
        handle: ScriptedServer.handle, change: 9, size: 256 << 20,
        geometry: running.exchange.geometry)
      #expect(grown.blockBytes == 4 * running.file.blockBytes)
      let pace = JobThrottle(bytesPerSecond: nil)
      let pins = { running.exchange.store.state.withLock { $0.index.table.pinnedFiles } }
      _ = await worker(running).perform(.pin, running.file, pace: pace) { _ in }
      #expect(pins() == [running.file.version.file, grown.version.file])
      _ = await worker(running).perform(.unpin, grown, pace: pace) { _ in }
      #expect(pins().isEmpty)
    }
  }

  @Test("evict removes the blocks of earlier versions that had another block size")
  func evictAcrossSizes() async throws {
    try await RunningExchange.with(Self.script()) { running in
      let store = running.exchange.store
      let grown = BlockFile(
        handle: ScriptedServer.handle, change: 9, size: 256 << 20,
        geometry: running.exchange.geometry)
      let pace = JobThrottle(bytesPerSecond: nil)
      for (earlier, current) in [(running.file, grown), (grown, running.file)] {
        store.put(BlockKey(version: earlier.version, index: 0))
        store.flush()
        #expect(store.heldKeys().count == 1)
        _ = await worker(running).perform(.evict, current, pace: pace) { _ in }
        #expect(store.heldKeys().isEmpty)
      }
    }
  }

  @Test("a disk smaller than the quota is reported as full, not as failing")
  func smallDisk() async throws {
    let scratch = TemporaryDirectory()
    var options = BlockStore.Options()
    options.segmentBytes = 64 << 10
    options.io = SmallDiskIO(path: scratch.path, byteCount: 2 << 20)
    let store = try BlockStore(
      directory: scratch.path, quotaBytes: 64 << 20, freeSpaceFloorBytes: 256 << 10,
      logger: quiet, options: options
    ).opened()
    for index in 0..<300 as Range<UInt32> {
      store.put(key(1, index))
      if index % 10 == 0 { store.flush() }
    }
    try await RunningExchange.with(Self.script()) { running in
      let worker = worker(running, store: store)
      #expect(worker.reasonForLoss(since: 0).contains("the files do not fit in the cache"))
      #expect(!store.statistics.wasFull)
    }
    store.close()
  }
}

/// Simulates a disk that holds at most `byteCount` bytes of a directory's files. Deleted files use
/// no space here. On a real disk they do until a just-spawned process has closed them.
private struct SmallDiskIO: BlockFileIO {
  let system = SystemBlockFileIO()
  let path: String
  let byteCount: Int

  func write(
    _ header: ByteBuffer, _ payload: ByteBuffer, to file: CInt, at offset: Int
  ) throws(BlockFileError) { try system.write(header, payload, to: file, at: offset) }

  func read(_ byteCount: Int, from file: CInt, at offset: Int) throws(BlockFileError) -> ByteBuffer
  { try system.read(byteCount, from: file, at: offset) }

  func truncate(_ file: CInt, to offset: Int) throws(BlockFileError) {
    try system.truncate(file, to: offset)
  }

  func freeBytes(of file: CInt) throws(BlockFileError) -> Int {
    let files = FileManager.default
    let names = files.enumerator(atPath: path)?.compactMap { $0 as? String } ?? []
    return names.reduce(byteCount) { free, name in
      let size = try? files.attributesOfItem(atPath: path + "/" + name)[.size] as? Int
      return free - (size ?? 0)
    }
  }
}
