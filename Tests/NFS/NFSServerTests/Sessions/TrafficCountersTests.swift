import NFSServer
import NFSv4
import NIOCore
import Support
import Synchronization
import Telemetry
import Testing

@testable import NFSSessions

@Suite struct TrafficCountersTests {
  private let server = TestServer()
  private let client: TestClient
  private let file: MemoryTree.Object

  init() throws {
    client = try TestClient(server, maxOperations: 16)
    file = server.tree.add("file", uid: 1000)
  }

  private var traffic: TrafficDocument {
    server.sessions.traffic.document { address in "\(address.bytes)" }
  }

  /// How often an operation ran and how often it failed.
  private func counts(_ name: String) -> [Int] {
    traffic.operations.first { $0.name == name }.map { [$0.count, $0.errors] } ?? []
  }

  private func writing(times: Int) -> ByteBuffer {
    let arguments = WRITE4args(
      stateid: .anonymous, offset: 0, stable: .FILE_SYNC4, data: ByteBuffer(string: "abc"))
    return client.request(cachethis: true) { builder in
      for _ in 0..<times { builder.append(PUTFH.self, PUTFH4args(object: file.handle)) }
      builder.append(WRITE.self, arguments)
    }
  }

  private func send(_ request: ByteBuffer) {
    _ = server.reply(request, caller: client.caller, connection: client.connection)
  }

  @Test("an operation that moves to a worker thread counts once", arguments: [1, 6, 7, 12])
  func repeated(position: Int) {
    send(writing(times: position))
    #expect(counts("WRITE") == [1, 0])
    #expect(counts("PUTFH") == [position, 0])
  }

  @Test("a reply from the reply cache is not counted")
  func replay() {
    let request = writing(times: 1)
    send(request)
    let before = traffic.operations
    send(request)
    #expect(traffic.operations == before)
  }

  @Test("an error counts for the operation that failed, and later operations do not count")
  func failure() throws {
    _ = try client.compound {
      $0.append(GETFH.self, Void4())
      $0.append(SAVEFH.self, Void4())
    }
    #expect(counts("GETFH") == [1, 1])
    #expect(counts("SEQUENCE").last == 0)
    #expect(counts("SAVEFH").isEmpty)
  }

  @Test("operations outside a session and those of peers have their names")
  func names() throws {
    _ = try? client.register(9)
    #expect(counts("CREATE_SESSION") == [1, 0])
    #expect(counts("REGISTER_DS").first == 1)
  }

  @Test("the latency of an operation includes the time for which it was suspended")
  func suspended() throws {
    var work = try #require(server.begin(writing(times: 1), client))
    let isDone = server.operations.advanceInline(&work)
    #expect(!isDone)
    let resumption = monotonicNanoseconds() + 5_000_000
    while monotonicNanoseconds() < resumption {}
    _ = server.operations.advance(&work, mayWait: false)
    _ = server.operations.close(&work)
    let seconds: Double =
      traffic.operations.first { $0.name == "WRITE" }?.latencies?.sumSeconds ?? 0
    #expect(seconds >= 0.005)
  }

  @Test("bytes are attributed to the export and to the client's address")
  func attribution() throws {
    server.tree.exports.withLock { [file] in $0[file.id] = 7 }
    let reader = try TestClient(server, "reader", address: [10, 0, 0, 2])
    send(writing(times: 1))
    _ = try reader.run(READ.self, READ4args(stateid: .anonymous, offset: 0, count: 2), on: file)
    let export = try #require(traffic.exports.first)
    let totals: [Int] = [
      export.usage.operations, export.usage.readBytes, export.usage.writtenBytes,
    ]
    #expect(export.id == 7)
    #expect(totals == [6, 2, 3])
    let bytes: [[Int]] = traffic.clients.map { [$0.usage.readBytes, $0.usage.writtenBytes] }
    #expect(bytes == [[2, 0], [0, 3]])
  }

  @Test("the table of addresses is bounded, and empties when they are silent")
  func bounded() {
    var meter = CompoundMeter()
    meter.exportID = 1
    meter.ended(OperationIndex(number: NfsOpnum4.OP_READ.rawValue), at: 0, isLast: true)
    for number in 0..<2000 {
      let address = HostAddress([10, 1, UInt8(number / 256), UInt8(number % 256)])
      server.sessions.traffic.record(
        meter, operationCount: 1, status: .NFS4_OK, from: address, on: client.connection)
    }
    #expect(traffic.clientCount == 1024)
    server.pass(.seconds(602))
    server.sessions.expire()
    #expect(traffic.clientCount == 0)
    #expect(counts("READ") == [2000, 0])
  }
}
