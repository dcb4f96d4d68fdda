import NFSv4
import NIOCore
import ONCRPC

/// The parameters that a client requests when it creates a session, and how it uses the session's
/// slots.
///
/// The default flags and channel limits are those of the Linux client.
public struct SessionParameters: Sendable {
  /// How the client recovers a request whose reply was lost with its connection.
  public enum Recovery: Sendable {
    /// The request is sent again in the same slot, or in a new session if the server has lost the
    /// old one. It may be executed twice. The Linux client does this.
    case retransmit
    /// The request fails, or is queued again if it is repeatable. A lone SEQUENCE then uses up the
    /// slot's sequence ID, whether or not the server had received the request. An unexpected error
    /// from SEQUENCE means that the session is lost.
    case probe
    /// The request is sent again in the same slot, also after a timeout, and never in another one.
    /// The server is asked to cache the reply unless the request is repeatable. If it has not, the
    /// request gets NFS4ERR_RETRY_UNCACHED_REP. The owner must end a lost session before it creates
    /// the next one.
    case sameSlot
  }

  /// Identifies the client and its current incarnation (RFC 8881 §2.4).
  public var owner: ClientOwner4
  /// The NFSv4 minor version: 1 or 2.
  public var minorversion: UInt32
  /// The name of the implementation, which servers use only for diagnostics.
  public var implementation: NfsImplId4?
  /// The flags of EXCHANGE_ID.
  public var exchangeFlags: Exchgid4Flags = [.BIND_PRINC_STATEID]
  /// The flags of CREATE_SESSION.
  public var sessionFlags: CreateSession4Flags = [.PERSIST, .CONN_BACK_CHAN]
  /// The limits that are requested for the client's calls.
  public var foreChannel = ChannelAttrs4(
    requestBytes: 1_049_620, replyBytes: 1_049_480, cachedBytes: 7584, operations: 8, slots: 64)
  /// The limits that are offered for the server's callbacks. At most 16 slots are supported.
  public var backChannel = ChannelAttrs4(
    requestBytes: 4096, replyBytes: 4096, cachedBytes: 0, operations: 2,
    slots: BackSlotTable.slotCount)
  /// The RPC program number under which callbacks are received.
  public var callbackProgram: UInt32 = 0x4000_0000
  /// The credential with which the server sends callbacks.
  public var callbackSecurity = CallbackSecParms4.sys(AuthsysParms(uid: 0, gid: 0))
  /// Whether the server is asked to cache every reply (`sa_cachethis`).
  public var cachesReplies = false
  /// Whether `sa_highest_slotid` is at least the server's target, however few slots are in use.
  public var claimsAllSlots = false
  /// How the client recovers a request whose reply was lost.
  public var recovery = Recovery.retransmit

  /// Creates parameters with the default values.
  public init(owner: ClientOwner4, minorversion: UInt32) {
    self.owner = owner
    self.minorversion = minorversion
  }

  /// The arguments of EXCHANGE_ID (RFC 8881 §18.35).
  public var exchangeId: EXCHANGE_ID4args {
    EXCHANGE_ID4args(
      clientowner: owner, flags: exchangeFlags, stateProtect: .none, clientImplId: implementation)
  }

  /// Returns the arguments of CREATE_SESSION (RFC 8881 §18.36).
  public func createSession(_ clientid: Clientid4, sequence: UInt32) -> CREATE_SESSION4args {
    CREATE_SESSION4args(
      clientid: clientid, sequence: sequence, flags: sessionFlags, foreChanAttrs: foreChannel,
      backChanAttrs: backChannel, cbProgram: callbackProgram, secParms: [callbackSecurity])
  }
}

extension ChannelAttrs4 {
  /// Creates the limits of a channel over TCP.
  public init(
    requestBytes: UInt32, replyBytes: UInt32, cachedBytes: UInt32, operations: UInt32, slots: UInt32
  ) {
    self.init(
      headerpadsize: 0, maxrequestsize: requestBytes, maxresponsesize: replyBytes,
      maxresponsesizeCached: cachedBytes, maxoperations: operations, maxrequests: slots,
      rdmaIrd: nil)
  }
}

extension CompoundBuilder {
  /// Encodes a COMPOUND that consists of one operation and any that `build` appends.
  public static func encode<Op: NfsOperation>(
    _ operation: Op.Type, _ arguments: Op.Arguments, minorversion: UInt32,
    then build: (inout CompoundBuilder) -> Void = { _ in }
  ) -> ByteBuffer {
    var builder = CompoundBuilder(minorversion: minorversion)
    builder.append(operation, arguments)
    build(&builder)
    return builder.finish()
  }
}
