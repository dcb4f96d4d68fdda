import GossipCipher
import NIOCore
import NIOPosix
import Support
import Synchronization

/// Tests UDP to a gossip port with an authenticated round trip, without joining the cluster.
public enum GossipEcho {
  private static let attemptCount = 8
  private static let attemptInterval = Duration.milliseconds(250)

  /// Sends echo requests from a new socket for up to two seconds.
  /// - Returns: whether a holder of one of the keys replied.
  public static func roundTrip(
    to target: GossipEndpoint, keys: [[UInt8]], group: any EventLoopGroup
  ) async -> Bool {
    guard let address = target.socketAddress(isIPv6Socket: target.isIPv6),
      let handler = try? Handler(keys: keys),
      let channel = try? await bind(handler, target.isIPv6 ? "::" : "0.0.0.0", 0, group)
    else { return false }
    defer { channel.close(promise: nil) }
    for _ in 0..<attemptCount {
      guard let request = handler.cipher.withLock({ $0.echoRequest(to: target) }) else { break }
      channel.writeAndFlush(
        AddressedEnvelope(remoteAddress: address, data: ByteBuffer(bytes: request)), promise: nil)
      for _ in 0..<10 {
        try? await Task.sleep(for: attemptInterval / 10)
        if handler.hasReply.load(ordering: .relaxed) { return true }
      }
    }
    return false
  }

  /// Replies to echo requests in place of a daemon that is not running.
  /// - Returns: the socket, which the caller closes.
  /// - Throws: `IOError` if the address cannot be bound; `DatagramCipherError`.
  public static func respond(
    host: String, port: Int, keys: [[UInt8]], group: any EventLoopGroup
  ) async throws -> any Channel {
    try await bind(Handler(keys: keys), host, port, group)
  }

  private static func bind(
    _ handler: Handler, _ host: String, _ port: Int, _ group: any EventLoopGroup
  ) async throws -> any Channel {
    try await DatagramBootstrap(group: group)
      .channelInitializer { $0.pipeline.addHandler(handler) }
      .bind(host: host, port: port).get()
  }

  private final class Handler: ChannelInboundHandler, Sendable {
    typealias InboundIn = AddressedEnvelope<ByteBuffer>

    let cipher: Mutex<DatagramCipher>
    let hasReply = Atomic<Bool>(false)
    private let clock = MonotonicClock()

    init(keys: [[UInt8]]) throws {
      var random = SystemRandomNumberGenerator()
      cipher = Mutex(try DatagramCipher(keys: keys, random: &random))
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      let envelope = unwrapInboundIn(data)
      guard let source = GossipEndpoint(envelope.remoteAddress) else { return }
      let bytes = Array(envelope.data.readableBytesView)
      let now = clock.now
      let verdict = cipher.withLock { cipher in
        var random = SystemRandomNumberGenerator()
        return cipher.open(bytes, from: source, now: now, random: &random)
      }
      switch verdict {
      case .echoed: hasReply.store(true, ordering: .relaxed)
      case .send(let reply, _):
        context.channel.writeAndFlush(
          AddressedEnvelope(remoteAddress: envelope.remoteAddress, data: ByteBuffer(bytes: reply)),
          promise: nil)
      case .opened, .refused: break
      }
    }
  }
}
