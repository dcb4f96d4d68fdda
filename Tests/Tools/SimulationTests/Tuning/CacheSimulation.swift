import ClusterWire
import Support
import Swarm

@testable import Simulation

/// Replays reads against the caches of a cluster, to find how much of them comes from the MDS.
///
/// It runs the daemons' index, eviction, homes and handoffs, but no network: a transfer takes no
/// time. A node finds a block in its own cache, at the block's home, or at the node that fetched it
/// from the MDS last. Real peers also find other copies by gossip.
struct CacheSimulation {
  /// Uncompressed bytes by where the readers got them.
  struct Counts {
    var localBytes = 0
    var peerBytes = 0
    var mdsBytes = 0

    /// The share of the bytes that did not come from the MDS.
    var hitRate: Double {
      Double(localBytes + peerBytes) / Double(max(1, localBytes + peerBytes + mdsBytes))
    }
  }

  private var counts = Counts()
  private var random: SeededGenerator
  private var epochCount = 0
  private let files: FileSet
  private var caches: [SimulatedCache?]
  private var homes = Homes([])
  /// For each block, the node that fetched it last, and its home once that has been looked up.
  private var fetchers: [Int32]
  private var knownHomes: [Int32] = []

  /// - Parameter cacheBytes: the size of each node's cache, at least 1 MiB.
  init(files: FileSet, cacheBytes: [Int], seed: UInt64 = 1) {
    self.files = files
    random = SeededGenerator(seed: seed)
    caches = cacheBytes.map { SimulatedCache(quotaBytes: $0) }
    fetchers = Array(repeating: 0, count: files.blockCount)
    arrange()
  }

  /// Gives a node an empty cache, or with nil takes it out of the cluster.
  /// - Parameter node: at most one more than the highest so far.
  mutating func replace(_ node: Int, cacheBytes: Int?) {
    if node == caches.count { caches.append(nil) }
    caches[node] = cacheBytes.map { SimulatedCache(quotaBytes: $0) }
    arrange()
  }

  /// Reads each of some files once, in random order and evenly from all nodes, as the sampler of a
  /// distributed training job does. The epoch lasts a minute.
  @discardableResult
  mutating func runEpoch(of read: Range<Int>) -> Counts {
    let start = Instant(sinceOrigin: .seconds(60 * epochCount))
    counts = Counts()
    epochCount = epochCount + 1
    let nodes = caches.indices.filter { caches[$0] != nil }
    for (position, file) in read.shuffled(using: &random).enumerated() {
      let now = start + .seconds(60) * position / read.count
      for block in files.blocks(of: file) {
        self.read(block, by: nodes[position % nodes.count], now: now)
      }
    }
    return counts
  }

  private mutating func read(_ block: Int, by node: Int, now: Instant) {
    let file = exchanged(files.file(of: block))
    let bytes = files.uncompressedBytes(of: block)
    let key = BlockKey(version: file.version, index: UInt32(files.indexInFile(block)))
    guard caches[node]?.read(key, now: now) != true else { return counts.localBytes += bytes }
    let home = home(of: block, key)
    if [home, Int(fetchers[block])].contains(where: {
      caches[$0]?.read(key, isLocal: false, now: now) == true
    }) {
      counts.peerBytes += bytes
    } else {
      counts.mdsBytes += bytes
      fetchers[block] = Int32(node)
      caches[node]?.fetched(key.index, of: file, isHome: home == node, now: now)
    }
    store([key], at: node, now: now)
  }

  /// Inserts blocks, and makes the handoffs that this causes.
  private mutating func store(_ keys: [BlockKey], at node: Int, now: Instant) {
    var pending = keys.map { (key: $0, node: node) }[...]
    while let (key, node) = pending.popFirst() {
      let bytes = files.storedBytes(of: block(key))
      _ = caches[node]?.insert(key, storedBytes: bytes, now: now)
      for due in caches[node]?.takeHandoffs(afterStoring: bytes) ?? [] {
        let held = due.blocks.filter { caches[node]?.index.contains($0.key) == true }
        guard let first = held.first?.key else { continue }
        let home = home(of: block(first), first)
        if caches[home]?.adopt(held, now: now) == true { pending += held.map { ($0.key, home) } }
      }
    }
  }

  private mutating func arrange() {
    homes = Homes(
      caches.indices.map { node in
        Neighbor(
          id: ExchangeNode.id(of: node), locality: Locality(),
          cacheMiB: UInt32(clamping: (caches[node]?.index.limits.quotaBytes ?? 0) >> 20))
      })
    knownHomes = Array(repeating: -1, count: files.blockCount)
  }

  private mutating func home(of block: Int, _ key: BlockKey) -> Int {
    let first = block - Int(key.index % Chunk.blockCount)
    if knownHomes[first] < 0 {
      knownHomes[first] = Int32(homes.home(of: Chunk(of: key)).map(ExchangeNode.node(of:)) ?? 0)
    }
    return Int(knownHomes[first])
  }

  private func exchanged(_ file: Int) -> BlockFile {
    BlockFile(
      version: FileVersion(file: FileID(high: UInt64(file), low: 0), change: 1),
      size: UInt64(files.files[file].bytes), blockBytes: files.blockBytes(ofFile: file))
  }

  private func block(_ key: BlockKey) -> Int {
    files.blocks(of: Int(key.version.file.high)).lowerBound + Int(key.index)
  }
}
