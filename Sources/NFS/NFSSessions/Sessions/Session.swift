import NFSv4
import NIOCore
import ONCRPC
import Support
import XDR

/// A session and the connections bound to it (RFC 8881 §2.10). Its slots change with every request,
/// so `SessionTable` stores them separately.
struct Session: Sendable {
  let sessionid: Sessionid4
  let clientid: Clientid4
  /// The key for the per-host quota of cached replies.
  let host: HostKey
  let provenance: SessionTable.Provenance
  /// The address of the caller that created the session, if that caller was privileged. Only
  /// privileged callers at this address are told the session's ID.
  let privilegedCreator: HostAddress?
  let foreAttrs: ChannelAttrs4
  let backAttrs: ChannelAttrs4
  var cbProgram: UInt32
  var cbCredential: OpaqueAuth
  /// Whether the client asked for a backchannel when it created the session.
  let wantsBackchannel: Bool
  /// The minor version that the session was created with. Callbacks must use the same one, or a
  /// stock client does not find its session.
  let minorversion: UInt32
  /// Whether the session's requests are divided between a peer and the MDS.
  var sharing = Sharing.none
  /// The connections that carry callbacks, newest last.
  var backConnections: [ConnectionID] = []
  /// The distinct connections that have carried requests of the session, usually one.
  var foreConnections: [ConnectionID] = []

  static let connectionLimit = 64

  /// A peer answers some requests of a mount and relays the others in the same session. Either side
  /// therefore sees gaps in a slot's sequence IDs.
  enum Sharing: Sendable {
    case none
    /// This server created the session, and a peer relays requests to it.
    case relayed
    /// This server is that peer. It caches only the replies that it has made itself.
    case adopted
  }

  /// The session parameters that a request needs. They are scalars only, because copying the
  /// session itself would retain each of its arrays.
  struct Terms {
    let clientid: Clientid4
    let host: HostKey
    let provenance: SessionTable.Provenance
    let slotCount: UInt32
    let requestBytes: Int
    let responseBytes: Int
    let cachedResponseBytes: Int
    let operationCount: Int
    /// Whether the request's connection is in `foreConnections`.
    let isBound: Bool
    let wantsBackchannel: Bool
    let hasBackchannel: Bool
    let sharing: Sharing
  }

  func terms(on connection: ConnectionID) -> Terms {
    Terms(
      clientid: clientid, host: host, provenance: provenance, slotCount: foreAttrs.maxrequests,
      requestBytes: Int(foreAttrs.maxrequestsize), responseBytes: Int(foreAttrs.maxresponsesize),
      cachedResponseBytes: Int(foreAttrs.maxresponsesizeCached),
      operationCount: Int(foreAttrs.maxoperations), isBound: foreConnections.contains(connection),
      wantsBackchannel: wantsBackchannel, hasBackchannel: !backConnections.isEmpty,
      sharing: sharing)
  }
}

/// One slot of the fore channel (RFC 8881 §2.10.6.1).
///
/// A slot is running while its request executes, and is then idle or holds the cached reply.
struct Slot: Sendable {
  enum State: Sendable {
    /// The slot is unused, or its last reply was not cached.
    case idle
    case running(since: Instant)
    /// The last reply, cached for a retry.
    case cached(ByteBuffer)
  }

  var sequenceid: UInt32 = 0
  var state = State.idle
  /// Distinguishes a retry from a different request with the same sequence ID.
  var fingerprint: UInt64 = 0

  /// The size of the cached reply in bytes.
  var cachedBytes: Int {
    if case .cached(let reply) = state { return reply.readableBytes }
    return 0
  }
}

/// One slot of the backchannel.
struct BackSlot: Sendable {
  var sequenceid: UInt32 = 0
  var isBusy = false
}

/// Identifies the slot that a running COMPOUND holds.
public struct SlotTicket: Sendable {
  public let clientid: Clientid4
  public let sessionid: Sessionid4
  public let connection: ConnectionID
  public let slotid: UInt32
  let sequenceid: UInt32
  let cachethis: Bool
  /// The maximum size of the reply in bytes.
  public let maxResponseBytes: Int
  let maxCachedResponseBytes: Int
  let maxOperations: Int
  /// The result of `SessionService.fingerprint` for the request.
  public let fingerprint: UInt64
  /// Whether the session is the MDS's. See `SessionTable.adopt`.
  public internal(set) var isAdopted = false
  /// Whether the request repeats one in an adopted session, which the MDS may have run already.
  public internal(set) var isRetry = false
  /// Whether the request repeats one that a previous leader has run. It has no client or session.
  public internal(set) var isInherited = false
}

/// A reserved backchannel slot, with the parameters needed to send one callback.
public struct BackchannelTicket: Sendable {
  public let clientid: Clientid4
  public let sessionid: Sessionid4
  public let connection: ConnectionID
  public let slotid: UInt32
  public let sequenceid: UInt32
  public let highestSlotid: UInt32
  public let program: UInt32
  public let credential: OpaqueAuth
  /// The minor version of the session, which its callbacks must use.
  public let minorversion: UInt32
}

/// Whether a callback consumed its sequence ID.
public enum CallbackFate: Sendable {
  /// The client processed CB_SEQUENCE, or may have, so the ID is consumed.
  case seen
  /// The client rejected CB_SEQUENCE, so the ID can be reused.
  case unseen
  /// The client expects an earlier ID, because it never saw some abandoned callbacks.
  case misordered
}

/// Identifies a request and its retries. Until its slot is reused, the client may not have received
/// the reply, so a callback about state that it granted may arrive too early (RFC 8881 §2.10.6.3).
public struct CallID: Hashable, XDRCodable, Sendable {
  let sessionid: Sessionid4
  let slotid: UInt32
  let sequenceid: UInt32

  package init(_ ticket: SlotTicket) {
    sessionid = ticket.sessionid
    slotid = ticket.slotid
    sequenceid = ticket.sequenceid
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    sessionid = try Sessionid4(from: &decoder)
    (slotid, sequenceid) = try decoder.uint32s()
  }

  public func encode(to encoder: inout XDREncoder) {
    sessionid.encode(to: &encoder)
    encoder.uint32s(slotid, sequenceid)
  }
}
