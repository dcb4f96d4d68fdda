import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import XDR

/// Answers the probe of autofs on a host without rpcbind.
///
/// If TCP port 111 is closed, autofs asks for the port of NFS over UDP, and calls NULL there. This
/// handler names its own port and answers that call too. It keeps no state, and its replies are
/// shorter than the calls, so a forged sender gains nothing.
final class ProbeResponder: ChannelInboundHandler, Sendable {
  typealias InboundIn = AddressedEnvelope<ByteBuffer>

  /// The port of rpcbind.
  static let port: Int = 111
  private static let portmap: UInt32 = 100_000
  private static let getPort: UInt32 = 3

  /// Binds the UDP port if it is free, in a way that lets rpcbind start later. It blocks.
  static func listen(on host: String, group: any EventLoopGroup) throws -> any Channel {
    let channel = try DatagramBootstrap(group: group)
      .channelInitializer { $0.pipeline.addHandler(ProbeResponder()) }
      .bind(to: SocketAddress(ipAddress: host, port: port)).wait()
    // rpcbind and systemd set this option too. Before the bind, it would take the port from them.
    do {
      try channel.setOption(.socketOption(.so_reuseaddr), value: 1).wait()
    } catch {
      channel.close(promise: nil)
      throw error
    }
    return channel
  }

  /// Whether a call is the NULL of NFSv3, which autofs makes before a mount of any version.
  static func isProbe(_ call: RPCCall) -> Bool {
    call.prog == NFS4.program && call.vers == 3 && call.proc == NFS4.PROC_NULL
  }

  /// Returns the reply to a datagram, or nil if it is no call.
  static func reply(to datagram: ByteBuffer) -> ByteBuffer? {
    guard case .call(let call)? = try? RPCMessage(record: datagram) else { return nil }
    var arguments = XDRDecoder(call.arguments)
    var reply = XDREncoder()
    switch (call.prog, call.vers, call.proc) {
    case (NFS4.program, 3...4, NFS4.PROC_NULL):
      RPCReplyStatus.success.encode(xid: call.xid, to: &reply)
    case (portmap, 2, getPort) where asksForNFSOverUDP(&arguments):
      RPCReplyStatus.success.encode(xid: call.xid, to: &reply)
      reply.uint32(UInt32(port))
    case (portmap, 3..., _):
      RPCReplyStatus.progMismatch(low: 2, high: 2).encode(xid: call.xid, to: &reply)
    default:
      RPCReplyStatus.progUnavail.encode(xid: call.xid, to: &reply)
    }
    return reply.finishContiguous()
  }

  private static func asksForNFSOverUDP(_ mapping: inout XDRDecoder) -> Bool {
    guard let (program, _) = try? mapping.uint32s(), let transport = try? mapping.uint32()
    else { return false }
    return program == NFS4.program && transport == NIOIPProtocol.udp.rawValue
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    let datagram = unwrapInboundIn(data)
    guard context.channel.isWritable, let reply = Self.reply(to: datagram.data) else { return }
    context.channel.writeAndFlush(
      AddressedEnvelope(remoteAddress: datagram.remoteAddress, data: reply), promise: nil)
  }
}
