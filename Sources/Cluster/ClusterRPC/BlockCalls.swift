import ClusterWire
import NIOCore
import ONCRPC
import RPC
import Support
import Synchronization
import Telemetry
import XDR

extension Problem.Kind {
  /// A host tried to join with a cluster key that this node does not have.
  public static let wrongClusterKey = Self(
    .wrongClusterKey, summary: "a host does not have the same cluster key as this node")
}

/// An authenticated call of the block program from a cluster member.
public struct MemberCall: Sendable {
  public let procedure: BlockProtocol.Procedure
  /// The version of the protocol, which the reply must follow.
  public let version: UInt32
  /// The caller, as its certificate identifies it.
  public let caller: MemberIdentity
  /// The user for whom the member claims to call, if any. It grants nothing.
  public let credential: OpaqueAuth
  /// The encoded arguments of the call.
  public let body: ByteBuffer
  public let connection: RPCConnection
  fileprivate var xid: UInt32

  /// The caller's member ID.
  public var member: MemberID { caller.id }
  /// The address from which the caller completed the TLS handshake. Export rules apply to it.
  public var address: HostAddress { connection.remoteHost }

  /// Splits a call that expects `count` replies into one call per reply. Each must be answered
  /// once, in any order, in place of this call. Refusing the first fails all that are unanswered.
  ///
  /// Call it at most once, before ``MemberCallHandler/received(_:)`` returns.
  /// - Returns: the calls, indexed by the caller's offset. If `count` is not between 1 and
  ///   ``BlockLinks/replyLimit``, the call is refused and the result is empty.
  public func split(_ count: Int) -> [MemberCall] {
    guard (1...BlockLinks.replyLimit).contains(count) else {
      refuse()
      return []
    }
    connection.addReplies(count - 1)
    return (0..<UInt32(count)).map { offset in
      var part = self
      part.xid &+= offset
      return part
    }
  }

  /// Sends the reply. Call it once, from any thread.
  /// - Parameter promise: succeeds when the reply is about to be sent.
  public func reply(_ results: [ByteBuffer], promise: EventLoopPromise<Void>? = nil) {
    connection.reply(xid: xid, .success, results: results, promise: promise)
  }

  /// Encodes `result` and sends it as the reply.
  public func reply(_ result: some XDRCodable, promise: EventLoopPromise<Void>? = nil) {
    var encoder = XDREncoder()
    result.encode(to: &encoder)
    reply(encoder.finish(), promise: promise)
  }

  /// Replies with GARBAGE_ARGS.
  public func refuse() { connection.reply(xid: xid, .garbageArgs) }
}

/// Handles the calls that a peer or the MDS receives from other members.
public protocol MemberCallHandler: Sendable {
  /// Called on the connection's event loop for each call. The handler must reply exactly once, now
  /// or later.
  func received(_ call: MemberCall)
  /// Called when an authenticated connection closes.
  func closed(_ connection: RPCConnection)
}

/// The server side of the block program. It passes the calls of members to a handler.
public final class BlockCalls: Sendable {
  /// The number of owed replies at which a connection stops accepting calls. It can be high because
  /// calls are small and concurrent uploads are limited elsewhere.
  static let callsInFlight = 4096

  /// How long a connection that its member has left may make no progress. Until it is closed, its
  /// uploads hold that member's slots.
  private static let leftLimit = TimeAmount.milliseconds(400)

  private let handler: any MemberCallHandler
  private let identity: IDENTIFY1res
  private let connectionLimit: Int?
  private let connections = Mutex<[ConnectionID: (connection: RPCConnection, hasFetched: Bool)]>([:]
  )

  /// - Parameters:
  ///   - identity: the reply to IDENTIFY.
  ///   - connectionLimit: the number of members' connections beyond which the one that has been
  ///     quiet for longest is closed, once its calls have ended.
  public init(
    handler: any MemberCallHandler, identity: IDENTIFY1res = IDENTIFY1res(member: 0, boot: 0),
    connectionLimit: Int? = nil
  ) {
    self.connectionLimit = connectionLimit
    self.handler = handler
    self.identity = identity
  }

  /// Prepares a new connection for block transfers if it comes from a member.
  public func opened(_ connection: RPCConnection) {
    guard connection.identity.member != nil else { return }
    connection.keepUnsentBytesLow(BlockLinks.unsentBytes)
    connection.setCallsInFlight(Self.callsInFlight)
    guard let connectionLimit else { return }
    connections.withLock { connections -> RPCConnection? in
      defer { connections[connection.id] = (connection, false) }
      guard connections.count >= connectionLimit else { return nil }
      // Spare new connections, whose first call has not arrived yet.
      let heard = connections.mapValues { $0.connection.lastHeard?.at ?? .distantFuture }
      return heard.min { $0.value < $1.value }
        .flatMap { connections.removeValue(forKey: $0.key)?.connection }
    }?.closeWhenIdle()
  }

  /// Handles a call of the block program.
  public func received(_ call: RPCCall, on connection: RPCConnection) {
    let procedure = BlockProtocol.Procedure(rawValue: call.proc)
    let versions = BlockProtocol.versions
    let isBase = procedure?.isBase == true && call.vers == BlockProtocol.baseVersion
    guard isBase || versions.contains(call.vers) else {
      return connection.reply(
        xid: call.xid, .progMismatch(low: versions.lowerBound, high: versions.upperBound))
    }
    switch procedure {
    case .NULL: connection.reply(xid: call.xid, .success)
    case .IDENTIFY:
      let isPadded = call.arguments.readableBytes == IDENTIFY1res.paddingBytes
      connection.reply(
        xid: call.xid, .success, results: [identity.xdr] + (isPadded ? [call.arguments] : []))
    // The metadata server handles this call before it reaches this dispatcher.
    case .CLIENT_STATUS: connection.reply(xid: call.xid, .procUnavail)
    case let procedure?: dispatch(call, procedure, on: connection)
    case nil: connection.reply(xid: call.xid, .procUnavail)
    }
  }

  /// Whether a connection may use secure exports: it comes from a port below 1024 or from a member.
  public func isPrivileged(_ connection: RPCConnection) -> Bool {
    connection.identity.hasReservedPort || connection.identity.member != nil
  }

  /// Releases the state of a closed connection.
  public func closed(_ connection: RPCConnection) {
    guard connection.identity.member != nil else { return }
    connections.withLock { $0[connection.id] = nil }
    handler.closed(connection)
  }

  /// A member fetches at one address at a time. If it has moved because a network has failed, it
  /// could not close its earlier connections.
  private func recordFetch(on connection: RPCConnection, by member: MemberID) {
    let others = connections.withLock { connections -> [RPCConnection] in
      guard connections[connection.id]?.hasFetched == false else { return [] }
      connections[connection.id]?.hasFetched = true
      return connections.values.filter(\.hasFetched).map(\.connection)
    }
    for other in others
    where other.identity.member?.id == member && other.localAddress != connection.localAddress {
      other.resetUnlessConfirmed(within: Self.leftLimit)
    }
  }

  private func dispatch(
    _ call: RPCCall, _ procedure: BlockProtocol.Procedure, on connection: RPCConnection
  ) {
    guard let caller = connection.identity.member else {
      return connection.reply(xid: call.xid, .authError(.AUTH_TOOWEAK))
    }
    if procedure == .FETCH { recordFetch(on: connection, by: caller.id) }
    handler.received(
      MemberCall(
        procedure: procedure, version: call.vers, caller: caller, credential: call.cred,
        body: call.arguments, connection: connection, xid: call.xid))
  }
}
