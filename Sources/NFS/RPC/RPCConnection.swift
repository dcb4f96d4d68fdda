import Dispatch
import Glibc
import Kerberos
import NIOCore
import ONCRPC
import Support
import Synchronization

/// Handles the RPC calls that arrive on a role's connections.
///
/// All functions are called on the connection's event loop and must not block.
public protocol RPCService: Sendable {
  func opened(_ connection: RPCConnection)
  /// Handles a call. The service must call `connection.reply` exactly once, now or later, from any
  /// thread.
  func received(_ call: RPCCall, on connection: RPCConnection)
  func closed(_ connection: RPCConnection)
}

/// The reason why a call failed.
public enum RPCCallError: Error, Equatable, Sendable {
  /// The connection closed before the reply arrived.
  case closed
  /// No reply arrived within the timeout.
  case timedOut
  /// The connection already has the maximum number of outstanding calls.
  case tooManyCalls
  /// The server rejected the call.
  case refused(RPCReplyStatus)
}

/// The resource limits of one connection.
public struct RPCConnectionLimits: Sendable {
  /// The maximum size of one record in bytes.
  public var recordBytes: Int
  /// The maximum number of received calls in progress. At the limit, reading from the socket
  /// pauses. Each call may need a reply of 1 MiB, and a session has 64 slots.
  public var callsInFlight: Int
  /// The maximum number of replies that sent calls await. At the limit, further calls fail.
  public var callsOutstanding: Int

  public init(
    recordBytes: Int = 2 * 1024 * 1024, callsInFlight: Int = 96, callsOutstanding: Int = 1024
  ) {
    self.recordBytes = recordBytes
    self.callsInFlight = callsInFlight
    self.callsOutstanding = callsOutstanding
  }
}

/// A TCP connection that carries ONC RPC calls and replies in both directions (RFC 5531 §11, RFC
/// 8881 §2.10.3.1), so it can serve as both fore channel and backchannel.
///
/// All state is confined to the event loop. Small replies to the calls from one socket read are
/// sent with one flush. Reading pauses while too many calls are in progress or the remote side does
/// not read its replies, which bounds the memory of one connection. The listener's
/// `ConnectionBudget` bounds the total.
public final class RPCConnection: Sendable {
  /// The connection's ID, which is unique within the process.
  public let id: ConnectionID
  public let channel: any Channel
  /// The remote IP address, or `.unknown`.
  public let remoteHost: HostAddress
  public let remoteAddress: SocketAddress?
  /// The identity of the remote end, as established by the connection's ``ConnectionSecurity``.
  public let identity: ConnectionIdentity
  public let localAddress: SocketAddress?
  let handler: NIOLoopBound<RPCChannelHandler>
  private let lastReceived = Atomic<Int64>(0)
  private let receivedBytes = Atomic<UInt64>(0)
  private let unsentLimit = Atomic<Int>(0)

  private static let nextID = Atomic<UInt64>(1)

  init(channel: any Channel, identity: ConnectionIdentity, handler: RPCChannelHandler) {
    self.id = ConnectionID(Self.nextID.add(1, ordering: .relaxed).oldValue)
    self.channel = channel
    self.remoteAddress = channel.remoteAddress
    self.identity = identity
    self.localAddress = channel.localAddress
    self.remoteHost = channel.remoteAddress?.hostAddress ?? .unknown
    self.handler = NIOLoopBound(handler, eventLoop: channel.eventLoop)
  }

  public var eventLoop: any EventLoop { channel.eventLoop }

  /// Sends the reply to a call with the same protection that the call had. Thread-safe.
  public func reply(
    to call: RPCCall, _ status: RPCReplyStatus, results: [ByteBuffer] = [],
    promise: EventLoopPromise<Void>? = nil
  ) {
    let xid = call.xid
    guard let protection = call.protection else {
      return reply(xid: xid, status, results: results, promise: promise)
    }
    @Sendable func send() {
      guard channel.isActive, let (verifier, wrapped) = protection.protect(results) else {
        return reply(xid: xid, .authError(.RPCSEC_GSS_CTXPROBLEM), promise: promise)
      }
      let body = status == .success ? wrapped : []
      reply(xid: xid, status, verifier: verifier, results: body, promise: promise)
    }
    guard let queue = GSSCall.queue(for: results.byteCount, protection.principal.service) else {
      return send()
    }
    queue.async(execute: send)
  }

  /// Sends a reply as it is. Thread-safe.
  /// - Parameters:
  ///   - verifier: nil for AUTH_NONE.
  ///   - results: the data after the header of a `success` reply. Large buffers are not copied.
  ///   - promise: succeeds when the whole reply has been written to the socket, and fails if the
  ///     connection closes.
  public func reply(
    xid: UInt32, _ status: RPCReplyStatus, verifier: OpaqueAuth? = nil, results: [ByteBuffer] = [],
    promise: EventLoopPromise<Void>? = nil
  ) {
    if eventLoop.inEventLoop {
      handler.value.sendReply(xid: xid, status, verifier, results: results, promise: promise)
    } else {
      eventLoop.execute {
        self.handler.value.sendReply(xid: xid, status, verifier, results: results, promise: promise)
      }
    }
  }

  /// Delays flushing until the event loop has run its pending tasks, so that their messages leave
  /// in one write and wake the remote side once. Thread-safe.
  public func cork() {
    guard eventLoop.inEventLoop else { return eventLoop.execute { self.cork() } }
    guard !handler.value.isCorked else { return }
    handler.value.isCorked = true
    eventLoop.execute { self.handler.value.isCorked = false }
  }

  /// Whether less than 4 MiB of replies has been written for the current batch of calls, during
  /// which the event loop's other connections wait. Always false off the event loop.
  public var isWithinTurn: Bool { eventLoop.inEventLoop && handler.value.isWithinTurn }

  /// The bytes written to the channel but not yet to the socket. Read it on the event loop.
  public var unsentBytes: Int { handler.value.context.map(handler.value.unsentBytes) ?? 0 }

  /// The bytes written that the remote TCP has not acknowledged. Read it on the event loop. It
  /// makes no system call while the connection is idle.
  public var unconfirmedBytes: Int { handler.value.unconfirmedBytes() }

  /// All bytes that the remote TCP has acknowledged. Read it on the event loop.
  public var confirmedBytes: Int { handler.value.context.map(handler.value.confirmedBytes) ?? 0 }

  /// Whether a call of this side has no reply yet. Read it on the event loop.
  public var awaitsReplies: Bool { handler.value.awaitsReplies }

  /// From now on, sends ``ZeroCopyPages`` without copying them, unless the connection is encrypted.
  /// Call it on the event loop, before anything is written.
  public func enableZeroCopy() { handler.value.enableZeroCopy() }

  /// Makes closing the connection, also by the death of this process, reset it (SO_LINGER of zero).
  /// The kernel then discards the unsent data and keeps no state of the connection. Thread-safe.
  public func resetWhenClosed() { channel.resetWhenClosed() }

  /// Makes the kernel reset the connection when the remote side accepts no data for `silence`
  /// (TCP_USER_TIMEOUT). It implies ``resetWhenClosed()``, so that the remote side notices a close
  /// immediately. Call it on the event loop.
  public func resetWhenStalled(for silence: TimeAmount) {
    handler.value.resetWhenStalled(for: silence)
  }

  /// From now on, resets the connection if sent data remains unacknowledged without progress for
  /// `limit`. Unlike TCP_USER_TIMEOUT, this applies whatever happened to the packets. Thread-safe;
  /// only the first call has an effect.
  public func resetUnlessConfirmed(within limit: TimeAmount) {
    eventLoop.execute { self.handler.value.resetUnlessConfirmed(within: limit) }
  }

  /// When data was last received and the total number of bytes received; nil if there was none.
  public var lastHeard: (at: NIODeadline, byteCount: UInt64)? {
    let nanoseconds = lastReceived.load(ordering: .relaxed)
    guard nanoseconds != 0 else { return nil }
    return (
      .uptimeNanoseconds(UInt64(nanoseconds)), receivedBytes.load(ordering: .relaxed)
    )
  }

  func heard(_ byteCount: Int, at time: NIODeadline) {
    receivedBytes.wrappingAdd(UInt64(byteCount), ordering: .relaxed)
    lastReceived.store(Int64(clamping: time.uptimeNanoseconds), ordering: .relaxed)
  }

  /// Changes the maximum number of received calls in progress from the connection's initial limit.
  /// Thread-safe.
  public func setCallsInFlight(_ limit: Int) {
    eventLoop.execute { self.handler.value.setCallsInFlight(limit) }
  }

  /// Sets TCP_NOTSENT_LOWAT, so that unsent data waits in this process rather than in the kernel.
  /// Urgent replies can then overtake it, and the promise of `reply` succeeds shortly before the
  /// reply is transmitted.
  public func keepUnsentBytesLow(_ byteCount: Int) {
    guard unsentLimit.exchange(byteCount, ordering: .relaxed) != byteCount else { return }
    let notSentLowWater = ChannelOptions.Types.SocketOption(
      level: .tcp, name: .init(rawValue: 25))
    channel.setOption(notSentLowWater, value: .init(byteCount)).whenFailure { _ in
      // A failure only makes the ordering of replies worse.
    }
  }

  /// Calls a procedure on the remote side. Thread-safe.
  /// - Parameter payload: further bytes of the arguments. Large buffers are not copied.
  /// - Returns: the results that follow the header of a successful reply. Fails with
  ///   `RPCCallError`.
  public func call(
    program: UInt32, version: UInt32, procedure: UInt32, credential: OpaqueAuth = .none,
    arguments: ByteBuffer, payload: [ByteBuffer] = [], timeout: TimeAmount
  ) -> EventLoopFuture<ByteBuffer> {
    let promise = eventLoop.makePromise(of: ByteBuffer.self)
    let call = RPCCall(
      xid: 0, prog: program, vers: version, proc: procedure, cred: credential,
      arguments: arguments)
    if eventLoop.inEventLoop {
      handler.value.sendCall(
        call, payload: payload, timeout: timeout, promises: CollectionOfOne(promise))
    } else {
      eventLoop.execute {
        self.handler.value.sendCall(
          call, payload: payload, timeout: timeout, promises: CollectionOfOne(promise))
      }
    }
    return promise.futureResult
  }

  /// Sends a call under its own XID, so that a server's duplicate request cache recognizes a
  /// retransmission. Thread-safe.
  /// - Returns: the results, as for any call. Fails with `tooManyCalls` if the XID is outstanding.
  public func send(
    _ call: RPCCall, payload: [ByteBuffer] = [], timeout: TimeAmount
  ) -> EventLoopFuture<ByteBuffer> {
    let promise = eventLoop.makePromise(of: ByteBuffer.self)
    eventLoop.execute {
      self.handler.value.sendCall(
        call, keepsXid: true, payload: payload, timeout: timeout,
        promises: CollectionOfOne(promise))
    }
    return promise.futureResult
  }

  /// Sends one call that takes `replyCount` consecutive XIDs and gets a reply for each, in any
  /// order. This extends RFC 5531, so only members understand it. Call it on the event loop.
  /// - Parameters:
  ///   - replyCount: at least 1. The callee must derive the same number from `arguments`.
  ///   - timeout: the time limit for all replies together.
  /// - Returns: the results in the order of their XIDs. Each can fail with `RPCCallError`. A
  ///   rejection of the first XID also fails those that are still outstanding.
  public func call(
    program: UInt32, version: UInt32, procedure: UInt32, credential: OpaqueAuth = .none,
    arguments: ByteBuffer, replyCount: Int, timeout: TimeAmount
  ) -> [EventLoopFuture<ByteBuffer>] {
    let promises = (0..<replyCount).map { _ in eventLoop.makePromise(of: ByteBuffer.self) }
    let call = RPCCall(
      xid: 0, prog: program, vers: version, proc: procedure, cred: credential, arguments: arguments)
    handler.value.sendCall(call, timeout: timeout, promises: promises)
    return promises.map(\.futureResult)
  }

  /// Declares that the current call gets `count` further replies, with the XIDs after its own. Each
  /// counts as a call in progress until it is sent. Call it within `RPCService.received`.
  public func addReplies(_ count: Int) { handler.value.addReplies(count) }

  /// Closes the connection once no call in either direction awaits a reply. Thread-safe.
  public func closeWhenIdle() { eventLoop.execute { self.handler.value.closeWhenIdle() } }

  /// Closes the connection. Thread-safe and idempotent.
  public func close() { channel.close(promise: nil) }
}

extension Channel {
  /// See `RPCConnection.resetWhenClosed`.
  func resetWhenClosed() {
    _ = (self as? any SocketOptionProvider)?.setSoLinger(linger(l_onoff: 1, l_linger: 0))
  }
}

extension SocketAddress {
  /// The IP address, with an IPv4-mapped address reduced to IPv4. Nil for a UNIX domain socket.
  public var hostAddress: HostAddress? {
    switch self {
    case .v4(let address):
      return HostAddress(withUnsafeBytes(of: address.address.sin_addr) { Array($0) })
    case .v6(let address):
      return HostAddress(withUnsafeBytes(of: address.address.sin6_addr) { Array($0) }).unmapped
    case .unixDomainSocket:
      return nil
    }
  }
}
