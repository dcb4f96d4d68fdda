import Foundation
import Glibc
import NIOCore
import ONCRPC
import Testing

@testable import RPC

@Suite(.timeLimit(.minutes(2))) struct BacklogTests {
  private static let replyBytes = 3 << 20

  /// Starts a server that sends one long reply to each call. Returns the server and its
  /// connection once the reply is sent.
  private func replied(
    _ ask: (SocketAddress) throws -> Void
  ) async throws -> (server: Listening, connection: RPCConnection) {
    let (connections, replied) = AsyncStream<RPCConnection>.makeStream()
    let server = try await Listening(
      ScriptedService { call, connection in
        connection.enableZeroCopy()
        connection.reply(
          xid: call.xid, .success, results: [ByteBuffer(repeating: 7, count: Self.replyBytes)])
        replied.yield(connection)
      })
    try ask(#require(server.listener.localAddress))
    let connection = try #require(await connections.first { _ in true })
    return (server, connection)
  }

  @Test("a client that accepts no data is reset and never gets the rest")
  func stalled() async throws {
    let socket = try PlainSocket(receiveBytes: 64 << 10)
    let (server, connection) = try await replied { address in
      try socket.connect(address)
      try socket.send(record(10, 0, 2, 7, 1, 1, 0, 0, 0, 0))
    }
    connection.eventLoop.execute { connection.resetWhenStalled(for: .milliseconds(50)) }
    try await connection.channel.closeFuture.get()
    #expect(await socket.receiveAll() < Self.replyBytes)
    await server.listener.close()
  }

  @Test("reading calls pauses while the socket is full, and all replies are sent as it drains")
  func slow() async throws {
    let socket = try PlainSocket(receiveBytes: 64 << 10)
    let count = 12
    let (server, connection) = try await replied { address in
      try socket.connect(address)
      var calls = ByteBuffer()
      for xid in 0..<UInt32(count) {
        calls.writeImmutableBuffer(record(xid, 0, 2, 7, 1, 1, 0, 0, 0, 0))
      }
      try socket.send(calls)
    }
    let unsentBytes = try await connection.eventLoop.submit { connection.unsentBytes }.get()
    #expect((1...4 * Self.replyBytes).contains(unsentBytes))
    // The length includes the record mark and the reply header.
    let byteCount = count * (Self.replyBytes + 28)
    #expect(await socket.receive(byteCount) == byteCount)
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
