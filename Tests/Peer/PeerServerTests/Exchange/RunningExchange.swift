import Availability
import ClusterWire
import Coherence
import NFSServer
import NIOCore
import NIOPosix
import NodeIdentity
import Placement
import Support
import Swarm
import TestPKI
import TestSupport
import Testing

@testable import BlockStore
@testable import ClusterRPC
@testable import PeerCache
@testable import ScriptedNFS
@testable import TestMember

/// A running exchange for member 1, with its cache and a scripted MDS.
struct RunningExchange {
  static let blockBytes = 65_536

  let exchange: BlockExchange
  let server: ScriptedServer
  let threads: NIOThreadPool
  /// The port on which it accepts calls from other members.
  let port: Int
  let group: MultiThreadedEventLoopGroup

  static func with(
    _ script: ScriptedServer.Script, _ body: (RunningExchange) async throws -> Void
  ) async throws {
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let threads = NIOThreadPool(numberOfThreads: 2)
    threads.start()
    let server = ScriptedServer(script: script)
    let origin = try await server.listen(on: group)
    let directory = TemporaryDirectory()
    let store = try BlockStore(
      directory: directory.path, quotaBytes: 64 << 20, freeSpaceFloorBytes: 0, logger: quiet
    ).opened()
    let links = BlockLinks(
      local: 1, security: TestPKI.shared.credentials(id: 1), group: group, logger: quiet)
    links.setAddress(BlockExchange.originLink, ("127.0.0.1", server.port))
    let exchange = BlockExchange(
      local: Neighbor(id: MemberID(1), locality: Locality()), links: links,
      geometry: BlockGeometry(baseBytes: blockBytes),
      egressBytesPerSecond: nil, policy: Policy(), store: store,
      memory: BlockMemory(limitBytes: 1 << 20), threads: threads, control: ControlLoop(group.any()),
      counters: PeerCounters(), logger: quiet, onVersionGone: { _ in })
    exchange.setSigningKey(server.signingKey)
    let export = FileID(hashing: ScriptedServer.handle.bytes).export
    exchange.gate.update(KEEP1res(rules: 1, forbidden: [], exports: [export]))
    let calls = BlockCalls(handler: exchange)
    let (listener, port) = try await MemberService(calls: calls).listen()
    try await body(
      RunningExchange(
        exchange: exchange, server: server, threads: threads, port: port, group: group))
    exchange.stop()
    await listener.close()
    await origin.close()
    try await threads.shutdownGracefully()
    store.close()
    try await group.shutdownGracefully()
  }

  /// The only file of the scripted MDS.
  var file: BlockFile {
    let script = server.script.withLock { $0 }
    return BlockFile(
      handle: ScriptedServer.handle, change: script.change,
      size: UInt64(script.content.count), blockBytes: Self.blockBytes)
  }

  func key(_ index: UInt32) -> BlockKey { BlockKey(version: file.version, index: index) }

  /// Fetches a block on demand.
  func fetch(_ index: UInt32) async throws -> LoadedBlock {
    try await withCheckedContinuation { done in
      let step = exchange.loads.join(key(index), of: file, isDemand: true) {
        done.resume(returning: $1)
      }
      if step == .start { exchange.fetch([key(index)], of: file) }
    }.get()
  }

  /// Adds another member that advertises the block `key`.
  func meet(_ member: ScriptedServer, as id: MemberID, holding key: BlockKey) async throws {
    // A tracker that holds the block assigns itself.
    member.script.withLock { $0.locateReply = .parent(member: id, rank: 1) }
    // The listener runs until the event loop group shuts down.
    _ = try await member.listen(on: group, as: TestPKI.shared.credentials(id: id))
    exchange.links.setAddress(id, ("127.0.0.1", member.port))
    exchange.insert(Neighbor(id: id, locality: Locality()))
    var holdings = Holdings(generation: 1)
    holdings.insert(key)
    let news = holdings.takeDelta(limitBytes: 900)
    let delta = try #require(news)
    let holders = exchange.withAvailability { availability in
      try? availability.apply(delta, from: id, now: .zero)
      return availability.holders(of: key)
    }
    #expect(holders == [id])
  }
}
