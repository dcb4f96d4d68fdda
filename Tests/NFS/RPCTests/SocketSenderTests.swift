import Dispatch
import Glibc
import NIOCore
import Testing

@testable import RPC

@Suite(.timeLimit(.minutes(2))) struct SocketSenderTests {
  /// A pair of connected non-blocking sockets.
  private final class Ends {
    let sending: CInt
    private let receiving: CInt

    init() throws {
      var ends: [CInt] = [-1, -1]
      let kind = CInt(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
      try #require(socketpair(AF_UNIX, kind, 0, &ends) == 0)
      sending = ends[0]
      receiving = ends[1]
    }

    deinit {
      close(sending)
      close(receiving)
    }

    /// Returns all bytes that have arrived.
    func receive() -> ByteBuffer {
      var all = ByteBuffer()
      var room = [UInt8](repeating: 0, count: 1 << 16)
      while case let count = read(receiving, &room, room.count), count > 0 {
        all.writeBytes(room[..<count])
      }
      return all
    }
  }

  private let sender = SocketSender()

  private func send(_ buffers: [ByteBuffer], to ends: Ends) -> Int {
    withExtendedLifetime(buffers) {
      buffers.map(\.piece).withUnsafeBufferPointer {
        sender.send($0, to: ends.sending)
      }
    }
  }

  private func zeroCopy(_ byteCount: Int, seed: UInt32) throws -> ByteBuffer {
    try #require(ZeroCopyPages.copy(of: pages(byteCount, seed: seed)))
  }

  @Test("bytes that a full socket did not accept never reach another socket")
  func leftOver() throws {
    let (full, other) = (try Ends(), try Ends())
    let long = try zeroCopy(1 << 20, seed: 1)
    while send([long], to: full) > 0 {}
    #expect(send([try zeroCopy(64 << 10, seed: 2)], to: other) == 64 << 10)
    #expect(other.receive() == pages(64 << 10, seed: 2))
  }

  @Test("an unaligned megabyte that spans one page more than a pipe is still zero-copy")
  func unaligned() throws {
    let (first, second) = (try zeroCopy(512 << 10, seed: 1), try zeroCopy(1 << 20, seed: 2))
    let pieces = [
      first.getSlice(at: 100, length: (512 << 10) - 100),
      second.getSlice(at: 0, length: (512 << 10) + 100),
    ]
    #expect(send(pieces.compactMap { $0 }, to: try Ends()) > 0)
    #expect(sender.pausedCount == 0)
  }

  @Test("data sent with zero copy is unchanged when its memory is reused")
  func outlived() throws {
    let ends = try Ends()
    #expect(send([try zeroCopy(64 << 10, seed: 1)], to: ends) == 64 << 10)
    ZeroCopyPages.maintenance.sync {}
    // Allocate many buffers, because other tests also use the pool's slots.
    let later = try (2..<40).map { try zeroCopy(64 << 10, seed: $0) }
    #expect(ends.receive() == pages(64 << 10, seed: 1))
    withExtendedLifetime(later) {}
  }

  @Test("copied and zero-copy pieces arrive once and in order despite partial writes")
  func order() async throws {
    let results = try (0..<24).map { (seed: UInt32) in
      let whole = try zeroCopy(512 << 10, seed: seed)
      let start = Int(seed) * 1000
      return seed % 5 == 0
        ? pages(5000 + start, seed: seed)
        : try #require(whole.getSlice(at: start, length: (512 << 10) - start))
    }
    let server = try await Listening(
      ScriptedService { call, connection in
        connection.enableZeroCopy()
        connection.reply(xid: call.xid, .success, results: results)
      })
    let client = try await server.connect(limits: RPCConnectionLimits(recordBytes: 16 << 20))
    async let (first, second) = (client.echo(1), client.echo(2))
    let all = results.reduce(into: ByteBuffer()) { $0.writeImmutableBuffer($1) }
    let areRight = try await [first == all, second == all]
    #expect(areRight == [true, true])
    client.close()
    await server.listener.close()
  }
}
