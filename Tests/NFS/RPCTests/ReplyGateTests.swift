import CLinux
import Glibc
import NIOCore
import NIOEmbedded
import ONCRPC
import Synchronization
import Testing

@testable import RPC

@Suite(.timeLimit(.minutes(2))) struct ReplyGateTests {
  private final class Flag: Sendable {
    private let value = Atomic<Bool>(false)
    var isSet: Bool { value.load(ordering: .sequentiallyConsistent) }
    func set() { value.store(true, ordering: .sequentiallyConsistent) }
  }

  /// More than the kernel buffers for a socket that is not being read.
  private static let replyBytes = 8 << 20
  /// The size of a reply including the record mark and the reply header.
  private static let recordBytes = replyBytes + 28

  /// Starts a server that sends long replies, whose deadline passes when the flag is set.
  private func server(_ isOver: Flag) async throws -> Listening {
    try await Listening(
      ScriptedService { call, connection in
        if call.xid == 0 {
          connection.dropUnsent(after: .seconds(100)) { isOver.isSet ? .zero : .seconds(100) }
        }
        connection.reply(
          xid: call.xid, .success, results: [ByteBuffer(repeating: 7, count: Self.replyBytes)],
          on: [5])
      })
  }

  private func ask(_ server: Listening, times: UInt32) throws -> PlainSocket {
    let socket = try PlainSocket(receiveBytes: 64 << 10)
    try socket.connect(#require(server.listener.localAddress))
    for xid in 0..<times { try socket.send(record(xid, 0, 2, 7, 1, 1, 0, 0, 0, 0)) }
    return socket
  }

  @Test("a partly sent reply is not completed after its deadline")
  func over() async throws {
    let isOver = Flag()
    let server = try await server(isOver)
    let socket = try ask(server, times: 3)
    let first = await socket.receive(1000)
    isOver.set()
    #expect(await first + socket.receiveAll() < Self.recordBytes)
    await server.listener.close()
  }

  @Test("replies that do not fit the socket buffer are sent as it drains")
  func slow() async throws {
    let server = try await server(Flag())
    let socket = try ask(server, times: 3)
    #expect(await socket.receive(3 * Self.recordBytes) == 3 * Self.recordBytes)
    await server.listener.close()
  }

  /// A channel and the bytes that its socket accepted.
  private final class Wire {
    let gate: ReplyGate
    let channel: EmbeddedChannel
    private(set) var sent = ByteBuffer()

    /// - Parameter room: returns the number of bytes that the socket accepts per write.
    init(timeLeft: @escaping () -> TimeAmount, room: @escaping () -> Int) throws {
      var wire: Wire?
      gate = ReplyGate(timeLeft: timeLeft) { _, pieces, deadline in
        guard clinux_uptime() < deadline else { return -Int(ETIME) }
        return wire?.take(pieces, atMost: room()) ?? -Int(EBADF)
      }
      channel = EmbeddedChannel(handler: gate)
      try channel.connect(to: SocketAddress(unixDomainSocketPath: "/x")).wait()
      wire = self
    }

    private func take(_ pieces: UnsafeBufferPointer<iovec>, atMost limit: Int) -> Int {
      takePassed()
      var rest = limit
      for piece in pieces {
        let bytes = UnsafeRawBufferPointer(start: piece.iov_base, count: min(piece.iov_len, rest))
        sent.writeBytes(bytes)
        rest -= bytes.count
      }
      return rest == limit ? -Int(EAGAIN) : limit - rest
    }

    /// Collects the writes that the gate passed on to NIO, which accepts all of them here.
    func takePassed() {
      while let bytes = try? channel.readOutbound(as: ByteBuffer.self) {
        sent.writeImmutableBuffer(bytes)
      }
    }
  }

  @Test("all bytes are sent once and in order, however few the socket accepts per write")
  func order() throws {
    for seed in 0..<50 as Range<UInt64> {
      var state = seed
      func any(_ range: ClosedRange<Int>) -> Int {
        state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        return range.lowerBound + Int(state >> 33) % range.count
      }
      let rooms = (0..<8).map { $0 % 3 == 0 ? any(0...9) : any(0...60_000) }
      var look = 0
      func room() -> Int {
        look += 1
        return rooms[look % rooms.count]
      }
      let wire = try Wire(timeLeft: { .seconds(100) }, room: room)
      let channel = wire.channel
      var written = ByteBuffer()
      var promised = 0
      for _ in 0..<any(1...20) {
        // Small records share a buffer, and long ones are split into pieces.
        var together = ByteBuffer()
        for _ in 0..<any(0...5) {
          together.writeImmutableBuffer(record(1, 2, 3, UInt32(any(0...9))))
        }
        let words = any(1...20_000)
        var head = ByteBuffer(integer: recordMark(recordBytes: words * 4 + 8))
        head.writeInteger(UInt32(words))
        let pieces = [
          together, head, ByteBuffer(repeating: UInt8(words % 251), count: words * 4),
          ByteBuffer(integer: UInt32(7)),
        ]
        for piece in pieces where piece.readableBytes > 0 {
          written.writeImmutableBuffer(piece)
          let promise = channel.eventLoop.makePromise(of: Void.self)
          promise.futureResult.assumeIsolated().whenSuccess { promised += piece.readableBytes }
          channel.pipeline.syncOperations.write(NIOAny(piece), promise: promise)
        }
        wire.gate.lastReplyEnd = written.readableBytes
        channel.flush()
      }
      for _ in 0..<10_000 where wire.gate.heldBytes > 0 {
        channel.embeddedEventLoop.advanceTime(by: .milliseconds(1))
      }
      wire.takePassed()
      #expect(wire.sent == written, "\(seed)")
      #expect(promised == written.readableBytes, "\(seed)")
    }
  }

  @Test("error replies are sent at any time, but gated replies only before the deadline")
  func late() throws {
    let wire = try Wire(timeLeft: { .zero }, room: { .max })
    wire.channel.pipeline.syncOperations.writeAndFlush(NIOAny(record(1, 2)), promise: nil)
    #expect(wire.sent == record(1, 2))
    wire.channel.pipeline.syncOperations.write(NIOAny(record(3, 4)), promise: nil)
    wire.gate.lastReplyEnd = 24
    wire.channel.flush()
    #expect(wire.sent == record(1, 2))
    #expect(!wire.channel.isActive)
  }
}
