import ClusterWire
import NIOCore
import Testing

@testable import PeerServer

@Suite(.serialized, .timeLimit(.minutes(1))) struct SparseReadTests {
  /// Reads 200 bytes across the boundary of blocks 9 and 10, and returns the blocks fetched.
  private func fetchedBlocks(replying reply: FETCH_RANGE1res?) async throws -> [UInt32] {
    var script = ScriptedMetadataServer.Script()
    for _ in 0..<5000 { script.content += Self.pattern }
    script.rangeReply = reply
    let (offset, content) = (655_260, script.content)
    var blocks: [UInt32] = []
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      let read = try await reader.read(
        ScriptedMetadataServer.routedHandle, offset: UInt64(offset), count: 200)
      #expect(read.bytes == Array(content[offset...].prefix(200)))
      blocks = peer.server.seen.withLock { $0.blocks }
    }
    return blocks.sorted()
  }

  private static let pattern = Array(UInt8(0)..<251)

  @Test("a sparse READ returns the right bytes without fetching a block")
  func ranges() async throws {
    #expect(try await fetchedBlocks(replying: nil).isEmpty)
  }

  @Test(
    "a sparse READ fetches whole blocks unless the MDS sends exactly the range",
    arguments: [FETCH_RANGE1res.inDemand, .refused, .data(ByteBuffer(repeating: 0, count: 101))])
  func fallback(reply: FETCH_RANGE1res) async throws {
    #expect(try await fetchedBlocks(replying: reply) == [9, 10])
  }

  @Test("a peer rarely asks for ranges while they are declined, and resumes when one is served")
  func pacing() {
    var pacing = RangeFetcher.Pacing()
    func requests(served: Bool) -> Int {
      (0..<1000).count { _ in
        guard pacing.shouldAsk() else { return false }
        pacing.replied(withData: served)
        return true
      }
    }
    let (declined, served) = (requests(served: false), requests(served: true))
    #expect(declined < 50)
    #expect(served >= 1000 - RangeFetcher.Pacing.skipLimit)
  }
}
