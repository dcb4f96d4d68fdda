import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS

/// The server's record of one client ID (RFC 8881 §2.4).
///
/// A record starts unconfirmed, is confirmed by CREATE_SESSION, and is removed when it expires or
/// is destroyed.
public struct ClientRecord: Sendable {
  public let clientid: Clientid4
  public let owner: ClientOwner4
  public internal(set) var isConfirmed = false
  /// Whether the client has sent RECLAIM_COMPLETE for all file systems.
  public internal(set) var hasReclaimed = false
  /// The IDs of the exports that the client has entered.
  var mountedExports: Set<UInt32> = []
  /// Whether the client held state when the server restarted and may reclaim it.
  var mayReclaim = false
  public internal(set) var sessions: [Sessionid4] = []
  /// When the lease was last renewed, on the caller's monotonic clock.
  public internal(set) var renewed: Instant { didSet { isCourtesy = false } }
  /// Whether the lease has ended, so that the client keeps its state only until another needs it.
  public internal(set) var isCourtesy = false
  /// The source address of the connection that created the client ID.
  public internal(set) var address: HostAddress

  /// Whether the server dropped the client, which may not notice until its lease expires on its own
  /// clock.
  public internal(set) var isCutOff = false
  /// Whether a client with the same owner replaced it, presumably after its host restarted.
  public internal(set) var isReplaced = false
  /// Whether the replacement came from another address, which means that two hosts share an owner
  /// ID.
  public internal(set) var isDuplicateID = false
  /// Set if a client with the same owner and a different verifier has replaced this one.
  public internal(set) var replacement: ClientReplacement?
  /// The key for the per-address limit on clients.
  let host: HostKey

  /// Whether the client has revoked state that it has not released with FREE_STATEID.
  var hasRevokedState = false

  /// The principal that may use the client ID (RFC 8881 §2.4.3).
  var principal: PrincipalKey
  /// The operations that were agreed under SP4_MACH_CRED (RFC 8881 §2.10.8.3); nil for SP4_NONE.
  var stateProtection: StateProtectOps4?
  /// Whether a privileged caller created the client ID: see `SessionTable.isProtected`.
  public internal(set) var isPrivileged = false
  /// The cluster member that created the client ID; nil for an NFS client.
  public internal(set) var member: MemberID?
  /// The peer that relays all of the client's calls to this server; nil for a direct client.
  public internal(set) var relay: Caller.RelayingPeer?
  /// The transport security of all of the client's connections: see `Caller.transport`.
  public internal(set) var transport: TransportSecurity?
  /// Whether the client has said that it follows referrals (SUPP_MOVED_REFER).
  public internal(set) var followsReferrals = false
  /// The sequence ID that the next CREATE_SESSION must carry (`eir_sequenceid`).
  var createSequence: UInt32 = 1
  /// The reply to the last CREATE_SESSION, cached for a retry.
  var createReply: Result<CREATE_SESSION4resok, Nfsstat4>?

  init(
    clientid: Clientid4, owner: ClientOwner4, principal: PrincipalKey, address: HostAddress,
    now: Instant
  ) {
    self.clientid = clientid
    self.owner = owner
    self.principal = principal
    self.address = address
    host = HostKey(address: address.bytes)
    self.renewed = now
  }

  /// Whether a Kerberos principal created the client ID.
  public var usesKerberos: Bool { if case .kerberos = principal { true } else { false } }

  /// Whether a call comes from that principal, with krb5i or krb5p.
  public func isMachine(_ caller: RPCPrincipal) -> Bool {
    caller.hasIntegrity && PrincipalKey(caller) == principal
  }
}

/// How a client was replaced. Either its host has rebooted, or a second client uses its name.
public struct ClientReplacement: Sendable {
  /// The address of the new client.
  public let address: HostAddress
  /// The verifier of the new client.
  public let verifier: Verifier4
  /// The connection on which the new client was confirmed.
  public let connection: ConnectionID
  /// The connections of the replaced client that were still open.
  public let previousConnections: [ConnectionID]
  /// The callback program of the replaced client; nil if it had no session.
  public let previousCallbackProgram: UInt32?
}

/// The part of a principal that is compared between requests.
enum PrincipalKey: Hashable, Sendable {
  case none
  case sys(uid: UInt32)
  case kerberos(name: [UInt8])

  init(_ principal: RPCPrincipal) {
    switch principal {
    case .none: self = .none
    case .sys(let uid, _, _): self = .sys(uid: uid)
    case .kerberos(let principal): self = .kerberos(name: principal.name)
    }
  }
}

extension RPCPrincipal {
  var hasIntegrity: Bool { kerberos.map { $0.service != .RPC_GSS_SVC_NONE } ?? false }
}

extension [UInt8] {
  /// A hash of a principal's name that is the same in every process and release.
  var stableHash: UInt64 { xxh3Hash64(ByteBuffer(bytes: self), seed: 0) }
}
