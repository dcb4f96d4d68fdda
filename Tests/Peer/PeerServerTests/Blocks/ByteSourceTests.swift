import AdminAPI
import ClusterNode
import ClusterWire
import Coherence
import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import PeerDirectories
import Support
import Swarm
import Synchronization
import Testing
import VFS

@testable import BlockStore
@testable import PeerCache
@testable import ScriptedNFS

/// The sources to which a peer attributes the bytes that it sends to clients.
@Suite(.serialized, .timeLimit(.minutes(2))) struct ByteSourceTests {
  private static let routed = ScriptedServer.routedHandle
  private static let fileBytes = 12 * 65_536 + 1000

  /// No two pages of the file are equal. A copy of a page that has already arrived would be taken
  /// from the cache, and its source would depend on the order of the replies.
  private static func script(byteCount: Int = fileBytes) -> ScriptedServer.Script {
    var script = ScriptedServer.Script()
    script.content = (0..<byteCount).map { UInt8(truncatingIfNeeded: ($0 / 4096) >> ($0 % 2 * 8)) }
    return script
  }

  private func sources(of peer: RunningPeer) async throws -> [String: Int] {
    try await peer.admin.status().bytesBySource.filter { $0.value > 0 }
  }

  @Test(
    "a first pass through a file counts for the MDS despite read-ahead, and a second one does not",
    arguments: [8192, 40_000, 262_144] as [UInt32])
  func sequential(readBytes: UInt32) async throws {
    try await RunningPeer.with(Self.script()) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      func readAll() async throws {
        for offset in stride(from: 0, to: UInt64(Self.fileBytes), by: Int(readBytes)) {
          _ = try await reader.read(Self.routed, offset: offset, count: readBytes)
        }
      }
      try await readAll()
      #expect(try await sources(of: peer) == ["mds": Self.fileBytes])
      try await readAll()
      let both = try await sources(of: peer)
      #expect(both["mds"] == Self.fileBytes)
      #expect(both["ram", default: 0] + both["disk", default: 0] == Self.fileBytes)
    }
  }

  @Test("bytes that several READs wait for count for the MDS once")
  func sharedFetch() async throws {
    try await RunningPeer.with(Self.script(byteCount: 1000)) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      async let first = reader.read(Self.routed, offset: 0, count: 600)
      async let second = reader.read(Self.routed, offset: 400, count: 600)
      _ = try await (first, second)
      #expect(try await sources(of: peer) == ["mds": 1000, "ram": 200])
    }
  }

  @Test("a page that a sparse READ fetches counts for the MDS")
  func sparse() async throws {
    // A smaller file would be fetched whole.
    try await RunningPeer.with(Self.script(byteCount: 1_255_000)) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      _ = try await reader.read(Self.routed, offset: 655_260, count: 200)
      #expect(try await sources(of: peer) == ["mds": 200])
    }
  }

  // MARK: Mounts of a peer

  /// Reads the scripted server's file as a mount of the peer does.
  private struct Mount {
    let running: RunningExchange
    let reader: BlockReader
    let objects: ObjectReader

    init(_ running: RunningExchange) {
      let exchange = running.exchange
      self.running = running
      reader = BlockReader(exchange: exchange, predecompressBytes: 0)
      objects = ObjectReader(blocks: reader, exchange: exchange)
    }

    /// Returns the bytes that the READ added to each source's counter.
    func read(_ range: Range<UInt64>, of object: BlockFile? = nil) async throws -> SourceCounts {
      let started = try #require(objects.read(object ?? running.file, range))
      let read = try await withCheckedThrowingContinuation { done in
        objects.load(started) { done.resume(with: $0) }
      }
      _ = objects.deliver(read, of: running.file.handle)
      let counters = running.exchange.counters
      return SourceCounts(
        memory: counters.memoryBytes.exchange(0, ordering: .relaxed),
        disk: counters.diskBytes.exchange(0, ordering: .relaxed),
        peer: counters.peerBytes.exchange(0, ordering: .relaxed),
        mds: counters.mdsBytes.exchange(0, ordering: .relaxed))
    }

    /// Prefetches the first block and waits until it is in RAM.
    func prefetch() async {
      await eventually {
        reader.prefetch([0], of: running.file)
        return reader.memory.contains(running.key(0))
      }
    }
  }

  @Test("a block that was prefetched from a peer counts for that peer, and then for RAM")
  func prefetchedFromPeer() async throws {
    try await RunningExchange.with(Self.script()) { running async throws in
      let (mount, other) = (Mount(running), ScriptedServer(script: Self.script()))
      try await running.meet(other, as: MemberID(2), holding: running.key(0))
      await mount.prefetch()
      #expect(try await mount.read(0..<1000) == SourceCounts(peer: 1000))
      #expect(try await mount.read(500..<2000) == SourceCounts(memory: 500, peer: 1000))
    }
  }

  @Test("a block that was read ahead from disk counts for the disk")
  func prefetchedFromDisk() async throws {
    try await RunningExchange.with(Self.script()) { running async throws in
      let mount = Mount(running)
      let exchange = running.exchange
      let key = running.key(0)
      #expect(try await mount.read(0..<65_536) == SourceCounts(mds: 65_536))
      await eventually { exchange.store.heldKeys().contains(key) }
      exchange.memory.remove(key)
      exchange.held.recent.withLock { $0.removeAll { $0 == key } }
      await mount.prefetch()
      #expect(try await mount.read(0..<1000) == SourceCounts(disk: 1000))
    }
  }

  @Test("each file of a bundle counts for the bundle's source when it is first read")
  func bundle() async throws {
    try await RunningExchange.with(Self.script(byteCount: 100_000)) { running async throws in
      let mount = Mount(running)
      let name = ObjectName(.bundle, directory: running.file.handle, high: 1, low: 1)
      // The third file spans two blocks.
      let bundle = BlockFile(name, size: 100_000, geometry: running.exchange.geometry)
      for offset: UInt64 in [0, 100, 65_500] {
        #expect(try await mount.read(offset..<offset + 100, of: bundle) == SourceCounts(mds: 100))
        #expect(
          try await mount.read(offset..<offset + 100, of: bundle) == SourceCounts(memory: 100))
      }
    }
  }

  @Test("a block that a warm job has fetched is a cache hit")
  func warmed() async throws {
    try await RunningExchange.with(Self.script()) { running async throws in
      let mount = Mount(running)
      let exchange = running.exchange
      let worker = JobWorker(
        reader: mount.reader, exchange: exchange, store: exchange.store, threads: running.threads,
        quotaBytes: 64 << 20)
      _ = await worker.perform(.warm, running.file, pace: .init(bytesPerSecond: nil)) { _ in }
      #expect(try await mount.read(0..<1000) == SourceCounts(memory: 1000))
    }
  }
}
