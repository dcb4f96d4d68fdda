import NFSv4
import Support
import XDR

/// Turns a peer's connection to the MDS into the connection of an NFS client on the peer's node.
/// From then on, the MDS treats NFS calls on it as that client's, and sends its callbacks there.
///
/// The result is an `nfsstat4`: NFS4ERR_ACCESS if the address is not on the peer's node, and
/// NFS4ERR_INVAL if it is malformed or the connection is already in use as a relay.
///
///     enum xprtsec1 { XPRTSEC1_NONE = 0, XPRTSEC1_TLS = 1, XPRTSEC1_MTLS = 2 };
///     struct RELAY1args {
///         opaque address<16>; bool privileged; xprtsec1 xprtsec; bool query; opaque mounted<16>;
///     };
public struct RELAY1args: XDRCodable, Hashable, Sendable {
  /// The lease time that the MDS reports to relayed clients, in seconds. An idle client calls its
  /// peer after two thirds of it, and so notices a restart of the peer or the MDS. The client's
  /// state still lasts for the MDS's own lease time.
  public static let leaseSeconds: UInt32 = 6

  /// The client's IP address. It is empty for a client on the peer's own host, and the MDS then
  /// uses the peer's source address.
  public var address: HostAddress
  /// Whether the client has connected from a port below 1024.
  public var isPrivileged: Bool
  /// The protection of the client's connection to the peer.
  public var transport: TransportSecurity
  /// Whether to check the address only, and leave the connection as it is.
  public var isQuery: Bool
  /// The peer's IP address to which the client has connected; empty in a query.
  public var mounted: HostAddress

  public init(
    address: HostAddress, isPrivileged: Bool = false, transport: TransportSecurity = .plain,
    isQuery: Bool = false, mounted: HostAddress = .unknown
  ) {
    self.address = address
    self.isPrivileged = isPrivileged
    self.transport = transport
    self.isQuery = isQuery
    self.mounted = mounted
  }

  /// The values of `xprtsec1`, by number.
  private static let transports: [TransportSecurity] = [.plain, .tls, .mtls]

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    address = HostAddress(try decoder.bytes(limit: 16))
    isPrivileged = try decoder.bool()
    let number = try decoder.uint32()
    guard number < Self.transports.count else {
      throw .badEnumeration(type: "xprtsec1", value: number)
    }
    transport = Self.transports[Int(number)]
    isQuery = try decoder.bool()
    mounted = HostAddress(try decoder.bytes(limit: 16))
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(address.bytes)
    encoder.bool(isPrivileged)
    encoder.uint32(UInt32(Self.transports.firstIndex(of: transport) ?? 0))
    encoder.bool(isQuery)
    encoder.opaque(mounted.bytes)
  }
}

/// What the MDS tells a peer about a COMPOUND that the peer has relayed. It precedes the results,
/// and the client does not get it.
///
///     struct lockpoint1 { uint64_t epoch; uint64_t position; changeid4 change; bool writer; };
///     struct RelayStatement1 {
///         bool ran; uint32_t admitted; sessionid4 *ended; lockpoint1 *lock; bool direct;
///     };
public struct RelayStatement1: XDRCodable, Hashable, Sendable {
  /// The procedure of the NFS program that is COMPOUND with a statement. Only relays may call it.
  public static let procedure: UInt32 = 0x5032_5000

  /// The state that a node must have reached when it reads after a lock was granted.
  public struct LockPoint: Hashable, Sendable {
    /// The end of the directory log, which includes all changes that inotify had reported.
    public var epoch: UInt64
    public var position: UInt64
    /// The locked file's change attribute.
    public var change: Changeid4
    /// Whether the file may be open for writing, so that no cached version of it may be used.
    public var hasWriter: Bool

    public init(epoch: UInt64, position: UInt64, change: Changeid4, hasWriter: Bool) {
      self.epoch = epoch
      self.position = position
      self.change = change
      self.hasWriter = hasWriter
    }
  }

  /// Whether the MDS has just run the COMPOUND, rather than replayed or rejected it.
  public var hasRun = false
  /// The export of the last filehandle, if it admits the caller's address, port and transport; or
  /// 0.
  public var admitted: UInt32 = 0
  /// The session that the COMPOUND names, if it does not exist for any caller.
  public var ended: Sessionid4?
  /// Set if the COMPOUND has been granted a lock, or has made a name that programs lock with.
  public var lock: LockPoint?
  /// Whether the peer should relay further READs of the file that was opened or read.
  public var isDirect = false

  public init() {}

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    hasRun = try decoder.bool()
    admitted = try decoder.uint32()
    ended = try decoder.optional(Sessionid4.init(from:))
    lock = try decoder.optional { d throws(XDRError) in
      LockPoint(
        epoch: try d.uint64(), position: try d.uint64(),
        change: try d.uint64(), hasWriter: try d.bool())
    }
    isDirect = try decoder.bool()
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.bool(hasRun)
    encoder.uint32(admitted)
    encoder.optional(ended) { $0.encode(to: &$1) }
    encoder.optional(lock) { lock, encoder in
      encoder.uint64(lock.epoch)
      encoder.uint64(lock.position)
      encoder.uint64(lock.change)
      encoder.bool(lock.hasWriter)
    }
    encoder.bool(isDirect)
  }
}
