import Foundation
import Glibc
import NIOCore
import ONCRPC
import Testing

@testable import RPC

@Suite(.timeLimit(.minutes(2))) struct ArrivalTests {
  private static let replyBytes = 3 << 20

  /// Starts a server that sends one long reply with fence tag 5. Returns the server and its
  /// connection once the reply is sent.
  private func replied(
    _ ask: (SocketAddress) throws -> Void
  ) async throws -> (server: Listening, connection: RPCConnection) {
    let (connections, replied) = AsyncStream<RPCConnection>.makeStream()
    let server = try await Listening(
      ScriptedService { call, connection in
        connection.reply(
          xid: call.xid, .success, results: [ByteBuffer(repeating: 7, count: Self.replyBytes)],
          on: [5])
        replied.yield(connection)
      })
    try ask(#require(server.listener.localAddress))
    let connection = try #require(await connections.first { _ in true })
    return (server, connection)
  }

  /// - Returns: nil if there is no undelivered reply to wait for.
  private func arrival(
    _ connection: RPCConnection, of fenceTags: Set<UInt64>, within limit: TimeAmount
  ) async throws -> EventLoopFuture<Void>? {
    try await connection.eventLoop.submit {
      connection.repliesArrived(on: fenceTags, within: limit)
    }.get()
  }

  @Test("a client that does not read its reply in time is reset and never gets the rest")
  func notTaken() async throws {
    let socket = try PlainSocket(receiveBytes: 64 << 10)
    let (server, connection) = try await replied { address in
      try socket.connect(address)
      try socket.send(record(10, 0, 2, 7, 1, 1, 0, 0, 0, 0))
    }
    #expect(try await arrival(connection, of: [4, 6], within: .zero) == nil)
    #expect(connection.channel.isActive)
    try await #require(arrival(connection, of: [4, 5], within: .milliseconds(50))).get()
    #expect(!connection.channel.isActive)
    #expect(await socket.receiveAll() < Self.replyBytes)
    await server.listener.close()
  }

  @Test("a client that reads its reply in time keeps its connection and ends the wait")
  func taken() async throws {
    let socket = try PlainSocket(receiveBytes: 64 << 10)
    let (server, connection) = try await replied { address in
      try socket.connect(address)
      try socket.send(record(10, 0, 2, 7, 1, 1, 0, 0, 0, 0))
    }
    let arrival = try #require(await arrival(connection, of: [5], within: .seconds(100)))
    // The length includes the record mark and the reply header.
    await socket.receive(Self.replyBytes + 28)
    try await arrival.get()
    #expect(try await self.arrival(connection, of: [5], within: .zero) == nil)
    #expect(connection.channel.isActive)
    await server.listener.close()
  }

  @Test("acknowledgements are not polled on a quiet connection, but again after the next reply")
  func confirmation() async throws {
    let socket = try PlainSocket(receiveBytes: 64 << 10)
    let (server, connection) = try await replied { address in
      try socket.connect(address)
      try socket.send(record(10, 0, 2, 7, 1, 1, 0, 0, 0, 0))
    }
    await socket.receive(Self.replyBytes + 28)
    connection.resetUnlessConfirmed(within: .milliseconds(400))
    let isPolling = { @Sendable in connection.handler.value.isWatchingAcknowledgements }
    while try await connection.eventLoop.submit(isPolling).get() {
      try await Task.sleep(for: .milliseconds(10))
    }
    #expect(connection.channel.isActive)
    try socket.send(record(11, 0, 2, 7, 1, 1, 0, 0, 0, 0))
    try await connection.channel.closeFuture.get()
    #expect(await socket.receiveAll() < Self.replyBytes)
    await server.listener.close()
  }

  @Test("the end offset of each fence tag's last reply is kept until it is acknowledged")
  func ends() {
    var ends = ReplyBoundaries()
    for (fenceTag, end) in [(1, 10), (1, 20), (2, 30), (1, 40), (3, 50)] {
      ends.record(UInt64(fenceTag), end: end) { 0 }
    }
    #expect(ends.last(of: [1]) == 40)
    #expect(ends.last(of: [1, 2]) == 40)
    #expect(ends.last(of: [3]) == 50)
    #expect(ends.last(of: [4]) == nil)
    for fenceTag in 10..<1000 {
      ends.record(UInt64(fenceTag), end: fenceTag * 10) { fenceTag * 10 - 50 }
    }
    #expect(ends.last(of: [1, 2, 3]) == nil)
    #expect(ends.last(of: Set(1...995)) == 9950)
  }
}

/// A socket that is read only when the test asks.
struct PlainSocket: ~Copyable {
  private let descriptor: Int32

  init(receiveBytes: Int32) throws {
    descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    try #require(descriptor >= 0)
    var size = receiveBytes
    setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &size, socklen_t(MemoryLayout<Int32>.size))
  }

  deinit { close(descriptor) }

  func connect(_ address: SocketAddress) throws {
    let isConnected = address.withSockAddr { Glibc.connect(descriptor, $0, socklen_t($1)) == 0 }
    try #require(isConnected)
  }

  func send(_ bytes: ByteBuffer) throws {
    let count = bytes.withUnsafeReadableBytes { write(descriptor, $0.baseAddress, $0.count) }
    try #require(count == bytes.readableBytes)
  }

  /// Reads at least `byteCount` bytes, or until the stream ends.
  @discardableResult
  func receive(_ byteCount: Int) async -> Int {
    // Block a dedicated thread, because other tests need the small cooperative thread pool.
    await withCheckedContinuation { [descriptor] received in
      Thread.detachNewThread {
        var room = [UInt8](repeating: 0, count: 1 << 16)
        var total = 0
        while total < byteCount, case let count = read(descriptor, &room, room.count), count > 0 {
          total += count
        }
        received.resume(returning: total)
      }
    }
  }

  func receiveAll() async -> Int { await receive(.max) }
}
