import Dispatch
import Exports
import NIOCore
import NIOPosix
import ONCRPC
import Synchronization
import XDR

/// Has the host's rpc.statd watch a filer (NSM, X/Open XNFS chapter 11).
///
/// statd then tells the filer when this host has rebooted, and calls back when the filer has. The
/// statd of nfs-utils 2.6.2 calls only procedure 16 or 24 of NLM's program, over UDP, at the port
/// that rpcbind reports. Each export therefore registers a private version of that program.
final class NFSv3Monitor: Sendable {
  private struct State {
    var listener: (any Channel)?
    /// The filer's address and ours, as statd knows them.
    var names: [String]?
    var hostState: UInt32 = 0
  }

  private static let callbackProcedure: UInt32 = 16

  private let host: NFSv3Host
  private let version: UInt32
  /// statd repeats it in a callback, which no other local process can therefore forge.
  private let cookie = (0..<16).map { _ in UInt8.random(in: 0...(.max)) }
  /// Held during the calls to rpcbind and statd, so that only one thread makes them.
  private let state = Mutex(State())

  init(_ options: FilerOptions, _ environment: NFSv3Environment) {
    host = NFSv3Host(options, environment)
    version = UInt32(truncatingIfNeeded: stableHash(options.clientName)) >> 2 | 1 << 30
  }

  /// Starts to watch a filer's address, unless that has been done.
  /// - Parameter restarted: gets the filer's new state number, on an event loop.
  /// - Returns: this host's state number, which changes when it reboots.
  func watch(_ filer: String, as caller: String, restarted: @escaping @Sendable (UInt32) -> Void)
    throws -> UInt32
  {
    try state.withLock { state in
      if state.names == [filer, caller] { return state.hostState }
      let listener =
        try state.listener
        ?? DatagramBootstrap(group: host.options.group).channelInitializer { [cookie] in
          $0.pipeline.addHandler(Callback(cookie: cookie, restarted: restarted))
        }.bind(to: SocketAddress(ipAddress: host.address, port: 0)).wait()
      state.listener = listener
      // The previous run may have left its port there.
      _ = try register(port: nil)
      guard try register(port: listener.localAddress?.port) else {
        throw StorageError("this host's rpcbind has refused to register a port for statd")
      }
      forget(&state)
      let request = NFSv3Request(.nsm, 2) {
        encodeID([filer, caller], to: &$0)
        $0.fixedOpaque(cookie)
      }
      // statd asks the name service about the address before it replies.
      let deadline = NFSv3Link.deadline(in: host.environment.silenceLimit)
      let (status, number) = try host.call(request, until: deadline) { try $0.uint32s() }
      guard status == 0 else { throw StorageError("rpc.statd has refused to monitor \(filer)") }
      state.names = [filer, caller]
      state.hostState = number
      return number
    }
  }

  /// - Parameter keepsLocks: whether statd must still tell the filer about a reboot of this host.
  func shutDown(keepsLocks: Bool) {
    state.withLock { state in
      guard let listener = state.listener.take() else { return }
      if !keepsLocks { forget(&state) }
      _ = try? register(port: nil)
      listener.close(promise: nil)
    }
  }

  /// Calls SM_UNMON. A record that stays only causes a needless notification after a reboot.
  private func forget(_ state: inout State) {
    guard let names = state.names.take() else { return }
    try? host.call(NFSv3Request(.nsm, 3) { encodeID(names, to: &$0) }) { _ in }
  }

  private func encodeID(_ names: [String], to encoder: inout XDREncoder) {
    for name in names { encoder.opaque(name.utf8) }
    encoder.uint32s(NFSv3Program.nlm.number, version)
    encoder.uint32(Self.callbackProcedure)
  }

  /// Registers the UDP port for callbacks, or removes it for nil.
  private func register(port: Int?) throws -> Bool {
    var program = NFSv3Program.nlm
    program.version = version
    return try host.register(program, over: .udp, port: port)
  }

  private final class Callback: ChannelInboundHandler, Sendable {
    typealias InboundIn = AddressedEnvelope<ByteBuffer>

    let cookie: [UInt8]
    let restarted: @Sendable (UInt32) -> Void

    init(cookie: [UInt8], restarted: @escaping @Sendable (UInt32) -> Void) {
      self.cookie = cookie
      self.restarted = restarted
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      let datagram = unwrapInboundIn(data)
      guard case .call(let call) = try? RPCMessage(record: datagram.data) else { return }
      var arguments = XDRDecoder(call.arguments)
      guard (try? arguments.opaque3(limit: 1024)) != nil, let state = try? arguments.uint32(),
        (try? arguments.fixedOpaque(cookie.count)) == ByteBuffer(bytes: cookie)
      else { return }
      restarted(state)
      var reply = XDREncoder()
      RPCReplyStatus.success.encode(xid: call.xid, to: &reply)
      context.channel.writeAndFlush(
        AddressedEnvelope(remoteAddress: datagram.remoteAddress, data: reply.finishContiguous()),
        promise: nil)
    }
  }
}
