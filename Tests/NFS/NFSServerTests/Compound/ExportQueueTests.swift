import NFSServer
import NFSv4
import NIOCore
import Testing

/// Tests which export's worker queue each part of a COMPOUND runs on.
@Suite struct ExportQueueTests {
  private let server = TestServer()
  private let client: TestClient
  private let first: MemoryTree.Object
  private let second: MemoryTree.Object

  init() throws {
    client = try TestClient(server)
    first = server.tree.add("first", uid: 1000)
    second = server.tree.add("second", uid: 1000)
    server.tree.exports.withLock { [second] in $0[second.id] = 7 }
  }

  /// Returns the queues on which a COMPOUND runs, in order.
  private func places(_ build: (inout CompoundBuilder) -> Void) throws -> [UInt64] {
    var work = try #require(server.begin(client.request(build), client))
    var places: [UInt64] = []
    while !work.isDone {
      let place = server.operations.queue(for: work)
      #expect(places.last != place)
      places.append(place)
      #expect(server.operations.advance(&work, mayWait: true, on: place) == nil)
    }
    #expect(try CompoundResults(server.end(work)).status == .NFS4_OK)
    return places
  }

  @Test("a COMPOUND switches queues when it reaches a file of another export")
  func exports() throws {
    let size = GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.SIZE]))
    let seen = try places {
      $0.append(PUTFH.self, PUTFH4args(object: first.handle))
      $0.append(GETATTR.self, size)
      $0.append(PUTFH.self, PUTFH4args(object: second.handle))
      $0.append(PUTROOTFH.self, Void4())
      $0.append(GETATTR.self, size)
      $0.append(LOOKUP.self, LOOKUP4args(objname: Array("second".utf8)))
      $0.append(GETATTR.self, size)
    }
    #expect(seen == [1, 7, 0, 7])
  }

  @Test("copies run on a separate queue for each pair of exports")
  func pairs() throws {
    let copy = COPY4args(
      srcStateid: .anonymous, dstStateid: .anonymous, srcOffset: 0, dstOffset: 0, count: 0,
      consecutive: true, synchronous: true, sourceServer: [])
    let beside = server.tree.add("beside", uid: 1000)
    let seen = try places {
      $0.append(PUTFH.self, PUTFH4args(object: first.handle))
      $0.append(SAVEFH.self, Void4())
      $0.append(PUTFH.self, PUTFH4args(object: beside.handle))
      $0.append(COPY.self, copy)
      $0.append(PUTFH.self, PUTFH4args(object: second.handle))
      $0.append(COPY.self, copy)
    }
    #expect(seen == [1, 0x1_0000_0001, 7, 0x1_0000_0007])
  }
}
