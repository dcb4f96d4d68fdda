import ClusterWire
import NIOCore
import Testing

@testable import PeerServer
@testable import ScriptedNFS

@Suite(.serialized, .timeLimit(.minutes(1))) struct SparseReadTests {
  @Test("a sparse READ across the boundary of two blocks fetches only the two pages that it needs")
  func pages() async throws {
    var script = ScriptedServer.Script()
    for _ in 0..<5000 { script.content += 0..<251 }
    let offset = 655_260
    let content = script.content
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      let read = try await reader.read(
        ScriptedServer.routedHandle, offset: UInt64(offset), count: 200)
      #expect(read.bytes == Array(content[offset...].prefix(200)))
      #expect(peer.server.seen.withLock { $0.blocks }.sorted() == [159, 160])
    }
  }
}
