import Glibc
import NIOCore
import NIOPosix

/// Carries the TCP connections from one peer to the MDS, so that a test can interrupt them.
public final class InProcessLink {
  /// Passes on what one end of a connection sends. It reads without limit.
  private final class Forwarder: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer
    let other: any Channel

    init(to other: any Channel) { self.other = other }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      other.writeAndFlush(Self.unwrapInboundIn(data), promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) { other.close(promise: nil) }
  }

  /// The port on 127.0.0.1 that leads to the MDS.
  let port: Int
  private let thread = MultiThreadedEventLoopGroup(numberOfThreads: 1)
  private let connections: NIOLoopBoundBox<[ObjectIdentifier: any Channel]>

  init(to mds: InProcessNode) throws {
    let target = try SocketAddress(ipAddress: mds.address, port: mds.port)
    let connections = NIOLoopBoundBox<[ObjectIdentifier: any Channel]>.makeBoxSendingValue(
      [:], eventLoop: thread.next())
    self.connections = connections
    let listener = ServerBootstrap(group: thread).childChannelInitializer { peer in
      connections.value[ObjectIdentifier(peer)] = peer
      peer.closeFuture.whenComplete { _ in connections.value[ObjectIdentifier(peer)] = nil }
      return ClientBootstrap(group: peer.eventLoop)
        .channelInitializer { $0.pipeline.addHandler(Forwarder(to: peer)) }
        .connect(to: target).flatMap { peer.pipeline.addHandler(Forwarder(to: $0)) }
    }
    port = try listener.bind(host: "127.0.0.1", port: 0).wait().localAddress?.port ?? 0
  }

  deinit { thread.shutdownGracefully { _ in } }

  /// Holds back what is sent for a while. Returns at once.
  /// - Parameter breaksConnections: whether the connections then close, without delivering it.
  public func interrupt(for time: Duration, breaksConnections: Bool) {
    connections.eventLoop.execute { [connections] in
      usleep(UInt32(time / .microseconds(1)))
      guard breaksConnections else { return }
      for channel in connections.value.values { channel.close(promise: nil) }
    }
  }
}
