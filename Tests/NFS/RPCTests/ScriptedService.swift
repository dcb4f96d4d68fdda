import Logging
import NIOCore
import NIOPosix
import ONCRPC
import RPC
import Support
import Synchronization
import TestSupport
import Testing

/// A service whose replies are supplied by the test, and which reports opened and closed
/// connections.
final class ScriptedService: RPCService {
  typealias Reply = @Sendable (RPCCall, RPCConnection) -> Void

  /// Yields each connection when it opens.
  let opened: AsyncStream<RPCConnection>
  /// Yields the ID of each connection when it closes.
  let closed: AsyncStream<ConnectionID>
  private let openedSource: AsyncStream<RPCConnection>.Continuation
  private let closedSource: AsyncStream<ConnectionID>.Continuation
  private let answer: Reply

  /// - Parameter answer: called on the connection's event loop.
  init(_ answer: @escaping Reply = ScriptedService.echo) {
    self.answer = answer
    (opened, openedSource) = AsyncStream.makeStream()
    (closed, closedSource) = AsyncStream.makeStream()
  }

  /// Replies with the call's arguments.
  static let echo: Reply = { call, connection in
    connection.reply(xid: call.xid, .success, results: [call.arguments])
  }

  func opened(_ connection: RPCConnection) { openedSource.yield(connection) }
  func received(_ call: RPCCall, on connection: RPCConnection) { answer(call, connection) }
  func closed(_ connection: RPCConnection) { closedSource.yield(connection.id) }
}

/// A listener on a free port of the loopback interface.
struct Listening {
  let listener: RPCListener
  let service: ScriptedService
  let port: Int

  init(
    _ service: ScriptedService, limits: RPCConnectionLimits = RPCConnectionLimits(),
    connectionLimit: Int = 100, security: (any ConnectionSecurity)? = nil
  ) async throws {
    self.service = service
    listener = try await RPCListener.bind(
      host: "127.0.0.1", port: 0, group: .singletonMultiThreadedEventLoopGroup, service: service,
      limits: limits, connectionLimit: connectionLimit, security: security, logger: quiet)
    port = try #require(listener.localAddress?.port)
  }

  func connect(
    _ service: ScriptedService = ScriptedService(),
    limits: RPCConnectionLimits = RPCConnectionLimits(),
    security: (any ConnectionSecurity)? = nil, use: TLSUse = .callMember
  ) async throws -> RPCConnection {
    try await RPCConnector.connect(
      host: "127.0.0.1", port: port, group: .singletonMultiThreadedEventLoopGroup,
      service: service, limits: limits, timeout: .seconds(60), security: security, use: use,
      logger: quiet)
  }

  /// Opens a plain socket, on which the test can send arbitrary bytes.
  func rawSocket() async throws -> NIOAsyncChannel<ByteBuffer, ByteBuffer> {
    try await ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup)
      .connectTimeout(.seconds(60))
      .connect(to: try #require(listener.localAddress)) { channel in
        channel.eventLoop.makeCompletedFuture {
          try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
        }
      }
  }
}

extension RPCConnection {
  /// Calls procedure 1 of program 7, version 1.
  func echo(_ number: UInt32, timeout: TimeAmount = .seconds(30)) async throws -> ByteBuffer {
    try await call(
      program: 7, version: 1, procedure: 1, arguments: ByteBuffer(integer: number),
      timeout: timeout
    ).get()
  }
}

/// Returns a record of the given words, preceded by its record mark.
func record(_ words: UInt32...) -> ByteBuffer {
  var buffer = ByteBuffer(integer: 0x8000_0000 | UInt32(words.count * 4))
  for word in words { buffer.writeInteger(word) }
  return buffer
}
