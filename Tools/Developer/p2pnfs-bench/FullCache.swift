import Benchmarks
import BlockStore
import Foundation
import Glibc
import Lab
import LoadGenerator
import Logging
import NFSv4
import NIOCore
import Support
import Terminal

/// Measures the restart of a peer with a large cache.
struct FullCache {
  /// The size of each filler block. Startup time depends on the number of blocks, so small ones
  /// suffice.
  private static let blockBytes = 4 << 10
  /// The number of filler blocks in each synthetic file.
  private static let blocksPerFile = 16

  /// Measures the time from starting a peer with `blockCount` cached blocks until a client reads
  /// the first byte of a cached file from it.
  static func restart(
    on network: Network, blockCount: Int, _ progress: ProgressLine
  ) async throws -> Metric {
    let cluster = try await Cluster(on: network, nodeCount: 1)
    let node = cluster.nodes[0]
    let peer = cluster.peers[0]
    try Data(repeating: 7, count: 1 << 20).write(to: URL(filePath: cluster.exportPath + "/file"))
    let quotaBytes = max(64 << 20, 3 * blockCount * blockBytes)
    peer.configuration.cache.bytes = quotaBytes
    try await cluster.mds.start()
    try await cluster.startPeers()
    let server = ServerAddress(host: cluster.mds.node.address)
    try await node.inside { try readFirstByte(server) }
    try await peer.stop()
    progress.note("Filling the peer's cache with \(blockCount) blocks")
    try fill(peer.configuration.cache.path, quotaBytes: quotaBytes, blockCount: blockCount)
    progress.note("Restarting the peer")
    let start = ContinuousClock.now
    let second = try await peer.start()
    let seconds = try await node.inside {
      try readFirstByte(server)
      return (ContinuousClock.now - start) / .seconds(1)
    }
    guard second.isRunning else { throw LabError("the peer exited", logTail: second.logTail) }
    return Metric(
      "restart", "Time to first byte after restarting a peer with \(blockCount) blocks", seconds,
      .seconds)
  }

  /// Fills the cache of a stopped peer directly through `BlockStore`. Filling it with READs would
  /// take many minutes.
  private static func fill(_ directory: String, quotaBytes: Int, blockCount: Int) throws {
    let store = try BlockStore(
      directory: directory, quotaBytes: quotaBytes, freeSpaceFloorBytes: 0,
      logger: Logger(label: "fill") { _ in SwiftLogNoOpLogHandler() }
    ).opened()
    defer { store.close() }
    var random = SplitMix64(seed: 1)
    var plain = ByteBuffer()
    for number in 0..<blockCount {
      plain.clear()
      for _ in 0..<blockBytes / 8 { plain.writeInteger(random.next()) }
      let file = FileID(high: .max, low: UInt64(number / blocksPerFile))
      store.enqueue(
        .compressing(plain),
        for: BlockKey(
          version: FileVersion(file: file, change: 1), index: UInt32(number % blocksPerFile)))
      // Let the write queue drain, or the store would drop blocks.
      while number % 1024 == 0, store.statistics.waitingBytes > 16 << 20 { usleep(1000) }
    }
    store.checkpoint()
    let held = store.statistics
    guard held.drops == 0, held.blocks > blockCount else {
      throw LabError("the cache stored only \(held.blocks) of \(blockCount) blocks")
    }
  }

  private static func readFirstByte(_ server: ServerAddress) throws {
    let identity = ClientIdentity(name: "first", verifier: 1)
    let session = try SessionFactory(server, as: identity).session(slotCount: 1)
    let file = try session.open("file", in: try session.lookup("/export"))
    // Poll until the MDS hands out a layout that names the peer.
    var known: (server: ServerAddress, handle: NfsFh4)?
    while known == nil {
      known = try? session.layout(of: file)
      usleep(5000)
    }
    guard let known else { return }
    let peer = try SessionFactory(known.server, as: identity, role: .data).session(slotCount: 1)
    try peer.read(known.handle, file.stateid)
  }
}
