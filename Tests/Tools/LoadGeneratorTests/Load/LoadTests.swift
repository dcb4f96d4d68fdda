import Foundation
import NFSClient
import NFSv4
import NIOCore
import TestSupport
import Testing

@testable import LoadGenerator
@testable import ScriptedNFS
@testable import ScriptedPNFS

@Suite(.timeLimit(.minutes(1))) struct LoadTests {
  private static func read(_ route: ReadLoad.Route = .layout) -> ReadLoad {
    ReadLoad(
      path: "folder/file", route: route, readBytes: 4096, access: .random, connectionCount: 2,
      slotCount: 4, seconds: 30)
  }

  /// Prepares a load of READs and runs it once, on a thread that may block.
  private static func run(
    _ read: ReadLoad, at pair: Pair, host: String = "127.0.0.1", turnLimit: Int = 100,
    checkInterval: Int = 1
  ) async throws -> LoadResult {
    let folder = TemporaryDirectory()
    try folder.write(Pair.content, to: "copy")
    let path = folder.path + "/copy"
    let port = pair.mds.port
    return try await withCheckedThrowingContinuation { continuation in
      Thread.detachNewThread {
        continuation.resume(
          with: Result {
            let load = try read.prepare(
              ServerAddress(host: host, port: port),
              as: ClientIdentity(name: "load", verifier: 2), copy: try FileCopy(path: path))
            load.plan.warmupSeconds = 0
            load.plan.turnLimit = turnLimit
            load.plan.checkInterval = checkInterval
            return try load.run()
          })
      }
    }
  }

  @Test("READs follow the layout to the data server, use all connections and are verified")
  func layout() async throws {
    try await Pair.with { pair in
      let result = try await Self.run(Self.read(), at: pair)
      #expect(result.allTurns == 100)
      #expect(result.turns == 100)
      #expect(result.allBytes == 100 * 4096)
      #expect(result.latencies.totalCount == 100)
      let reads = pair.dataServer.seen.withLock { $0.reads }
      #expect(reads.count == 100)
      #expect(reads.allSatisfy { $0.count == 4096 && $0.offset % 4096 == 0 })
      #expect(reads.allSatisfy { $0.stateid.other == ScriptedServer.open.other })
      #expect(pair.dataServer.seen.withLock { $0.connectionCount } == 2)
      #expect(pair.mds.count(.OP_READ) == 0)
    }
  }

  @Test("sequential READs wrap around at the end of the file")
  func sequential() async throws {
    try await Pair.with { pair in
      var read = Self.read(.direct)
      read.access = .sequential
      read.connectionCount = 1
      read.slotCount = 1
      _ = try await Self.run(read, at: pair, turnLimit: 74)
      let offsets = pair.mds.seen.withLock { $0.reads.map { Int($0.offset) } }
      #expect(offsets == (0..<74).map { $0 % 73 * 4096 })
    }
  }

  @Test("a load skips the payload of long replies that it does not verify")
  func longReplies() async throws {
    try await Pair.with { pair in
      var read = Self.read()
      read.readBytes = 128 << 10
      read.access = .sequential
      let result = try await Self.run(read, at: pair, checkInterval: 3)
      #expect(result.allTurns == 100)
      #expect(result.allBytes == 100 * 128 << 10)
    }
  }

  @Test("an unreachable server is reported, and no other address is tried")
  func absent() async throws {
    try await Pair.with { pair in
      do {
        // The test servers listen only on IPv4.
        _ = try await Self.run(Self.read(.direct), at: pair, host: "::1")
        Issue.record("the connection unexpectedly succeeded")
      } catch let ClientError.disconnected(reason) {
        #expect(reason.hasPrefix("connect to [::1]:\(pair.mds.port): "))
      }
    }
  }

  @Test("wrong data ends the load")
  func wrongBytes() async throws {
    try await Pair.with(dataServer: .init(corrupts: true)) { pair in
      await #expect(throws: ClientError.self) { try await Self.run(Self.read(), at: pair) }
    }
  }

  @Test("a delayed READ is retried and counted")
  func delay() async throws {
    try await Pair.with(dataServer: .init(readStatuses: [.NFS4ERR_DELAY, .NFS4ERR_DELAY])) {
      pair in
      let result = try await Self.run(Self.read(), at: pair)
      #expect(result.delays == 2)
      #expect(result.allTurns == 100)
    }
  }

  @Test("a READ that is refused ends the load with its status")
  func refusal() async throws {
    try await Pair.with(dataServer: .init(readStatuses: [.NFS4ERR_STALE])) { pair in
      await #expect(throws: ClientError.status(.NFS4ERR_STALE, operation: "COMPOUND")) {
        try await Self.run(Self.read(), at: pair)
      }
    }
  }
}
