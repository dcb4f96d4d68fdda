import XDR

/// Registers the caller as a data server. A peer sends it to the MDS, after SEQUENCE.
///
/// It needs no current filehandle. The registration belongs to the session's client ID. It ends
/// with that client ID (lease expiry, EXCHANGE_ID with a new verifier, or DESTROY_CLIENTID), with
/// UNREGISTER_DS, or when the same client registers again. While it lasts, the MDS may include the
/// peer in layouts. The MDS refuses callers without the certificate of the member they name.
///
/// The peer handles the reply as follows.
/// - `NFS4_OK`: the peer is registered, and serves filehandles that carry the returned cookie.
/// - `NFS4ERR_OP_ILLEGAL`: the server lacks these operations. The peer logs an error and exits.
/// - `NFS4ERR_NOTSUPP`: the MDS does not offer layouts. The peer logs an error and exits.
/// - `NFS4ERR_INVAL`, `NFS4ERR_MINOR_VERS_MISMATCH`: the request has no address, an address that
///   clients cannot connect to or an unknown flag, or lacks one of the two minor versions. The peer
///   logs an error and exits.
/// - `NFS4ERR_PERM`, `NFS4ERR_ACCESS`, `NFS4ERR_BADXDR`: the connection is not authenticated, no
///   export admits the peer's address, or the MDS runs another version. The peer logs a warning and
///   retries on a new connection.
/// - `NFS4ERR_CB_PATH_DOWN`: there is no working backchannel for recalls. The peer binds the
///   connection to the backchannel and retries.
/// - Any other status: the peer retries.
public enum REGISTER_DS: NfsOperation {
  public typealias Arguments = REGISTER_DS4args
  public typealias Resok = REGISTER_DS4resok
  public static let opnum = NfsOpnum4.OP_REGISTER_DS
}

/// The properties of a data server.
///
///     enum dsreg_flags4 {
///         DSREG4_READ_ONLY = 0x1,   /* always set: ad-hoc peers serve reads only */
///         DSREG4_HAS_CACHE = 0x2    /* serves only from cache; may refuse on a miss */
///     };
public struct DsregFlags4: OptionSet, Hashable, Sendable {
  public let rawValue: UInt32
  public init(rawValue: UInt32) { self.rawValue = rawValue }
  public static let READ_ONLY = DsregFlags4(rawValue: 0x1)
  public static let HAS_CACHE = DsregFlags4(rawValue: 0x2)
}

/// An address at which a data server listens (RFC 5665).
///
///     struct dsreg_addr4 {
///         netaddr4 dra_addr;        /* "tcp" or "tcp6", and a universal address with its port */
///     };
public struct DsregAddr4: XDRCodable, Hashable, Sendable {
  public var addr: Netaddr4

  public init(addr: Netaddr4) {
    self.addr = addr
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    addr = try Netaddr4(from: &decoder)
  }

  public func encode(to encoder: inout XDREncoder) {
    addr.encode(to: &encoder)
  }
}

///     struct REGISTER_DS4args {
///         verifier4     rda_verifier;       /* its gossip boot ID, new at each restart */
///         uint32_t      rda_flags;
///         dsreg_addr4   rda_addrs<8>;       /* all lead to the same data server */
///         server_owner4 rda_server_owner;   /* as in its own EXCHANGE_ID replies */
///         opaque        rda_server_scope<NFS4_OPAQUE_LIMIT>;
///         uint32_t      rda_minorversions;  /* supported: bit 1 = 4.1, bit 2 = 4.2 */
///         count4        rda_maxread;        /* maximum READ size in bytes */
///         uint32_t      rda_weight;         /* load hint, 0 = unknown */
///         opaque        rda_name<128>;      /* the node's name, for operators */
///         opaque        rda_zone<128>;      /* the node's locality; empty if unknown */
///         opaque        rda_rack<128>;
///         opaque        rda_node<128>;
///         member1       rda_member;         /* its member ID */
///         netaddr4      rda_gossip;         /* its UDP gossip address; netid "tcp" or "tcp6" */
///     };
public struct REGISTER_DS4args: XDRCodable, Hashable, Sendable {
  /// The maximum number of addresses of one data server.
  public static let addressLimit = 8
  /// The maximum length of a node, zone or rack name, in bytes.
  public static let nameLimitBytes = 128

  public var verifier: Verifier4
  public var flags: DsregFlags4
  public var addrs: [DsregAddr4]
  public var serverOwner: ServerOwner4
  public var serverScope: [UInt8]
  public var minorversions: UInt32
  public var maxread: UInt32
  public var weight: UInt32
  public var name: [UInt8]
  public var zone: [UInt8]
  public var rack: [UInt8]
  public var node: [UInt8]
  public var member: UInt64
  public var gossip: Netaddr4

  public init(
    verifier: Verifier4, flags: DsregFlags4, addrs: [DsregAddr4], serverOwner: ServerOwner4,
    serverScope: [UInt8], minorversions: UInt32, maxread: UInt32, weight: UInt32, name: [UInt8],
    zone: [UInt8], rack: [UInt8], node: [UInt8], member: UInt64, gossip: Netaddr4
  ) {
    self.verifier = verifier
    self.flags = flags
    self.addrs = addrs
    self.serverOwner = serverOwner
    self.serverScope = serverScope
    self.minorversions = minorversions
    self.maxread = maxread
    self.weight = weight
    self.name = name
    self.zone = zone
    self.rack = rack
    self.node = node
    self.member = member
    self.gossip = gossip
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    verifier = try decoder.uint64()
    flags = DsregFlags4(rawValue: try decoder.uint32())
    addrs = try decoder.array(limit: Self.addressLimit, elementBytes: 8, DsregAddr4.init(from:))
    serverOwner = try ServerOwner4(from: &decoder)
    serverScope = try decoder.bytes(limit: NFS4.OPAQUE_LIMIT)
    minorversions = try decoder.uint32()
    maxread = try decoder.uint32()
    weight = try decoder.uint32()
    name = try decoder.bytes(limit: Self.nameLimitBytes)
    zone = try decoder.bytes(limit: Self.nameLimitBytes)
    rack = try decoder.bytes(limit: Self.nameLimitBytes)
    node = try decoder.bytes(limit: Self.nameLimitBytes)
    member = try decoder.uint64()
    gossip = try Netaddr4(from: &decoder)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint64(verifier)
    encoder.uint32(flags.rawValue)
    encoder.array(addrs) { $0.encode(to: &$1) }
    serverOwner.encode(to: &encoder)
    encoder.opaque(serverScope)
    encoder.uint32(minorversions)
    encoder.uint32(maxread)
    encoder.uint32(weight)
    encoder.opaque(name)
    encoder.opaque(zone)
    encoder.opaque(rack)
    encoder.opaque(node)
    encoder.uint64(member)
    gossip.encode(to: &encoder)
  }
}

///     struct REGISTER_DS4resok {
///         stateid4  rdr_stateid;     /* the registration, for UNREGISTER_DS; seqid starts at 1 */
///         uint64_t  rdr_cookie;      /* the prefix of data server filehandles */
///         uint32_t  rdr_lease_time;  /* the lease in seconds, for the MDS and the data server */
///         deviceid4 rdr_deviceid;    /* informational */
///         opaque    rdr_signing_key<33>; /* the P-256 public key that verifies block signatures */
///         member1   rdr_member;      /* the MDS's member ID */
///         netaddr4  rdr_seeds<32>;   /* gossip seeds: the MDS, then data servers; an all-zero
///                                       address means the address of the MDS */
///         opaque    rdr_zone<128>;   /* the locality that the MDS assigns to the data server */
///         opaque    rdr_rack<128>;
///         opaque    rdr_node<128>;
///         opaque    rdr_grant_key<32>; /* authenticates the grants in layouts for this member */
///     };
///     union REGISTER_DS4res switch (nfsstat4 rdr_status) {
///         case NFS4_OK: REGISTER_DS4resok rdr_resok4; default: void;
///     };
public struct REGISTER_DS4resok: XDRCodable, Hashable, Sendable {
  /// The maximum number of gossip seeds in a reply.
  public static let seedLimit = 32
  /// The length of the public key that verifies block signatures, in bytes.
  public static let signingKeyBytes = 33
  /// The length of the key that authenticates grants, in bytes.
  public static let grantKeyBytes = 32

  public var stateid: Stateid4
  public var cookie: UInt64
  public var leaseTime: UInt32
  public var deviceid: Deviceid4
  public var signingKey: [UInt8]
  public var member: UInt64
  public var seeds: [Netaddr4]
  public var zone: [UInt8]
  public var rack: [UInt8]
  public var node: [UInt8]
  /// The key that authenticates grants; empty if the MDS does not put grants into layouts.
  public var grantKey: [UInt8]

  public init(
    stateid: Stateid4, cookie: UInt64, leaseTime: UInt32, deviceid: Deviceid4, signingKey: [UInt8],
    member: UInt64, seeds: [Netaddr4], zone: [UInt8] = [], rack: [UInt8] = [], node: [UInt8] = [],
    grantKey: [UInt8] = []
  ) {
    self.stateid = stateid
    self.cookie = cookie
    self.leaseTime = leaseTime
    self.deviceid = deviceid
    self.signingKey = signingKey
    self.member = member
    self.seeds = seeds
    self.zone = zone
    self.rack = rack
    self.node = node
    self.grantKey = grantKey
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    stateid = try Stateid4(from: &decoder)
    cookie = try decoder.uint64()
    leaseTime = try decoder.uint32()
    deviceid = try Deviceid4(from: &decoder)
    signingKey = try decoder.bytes(limit: Self.signingKeyBytes)
    member = try decoder.uint64()
    seeds = try decoder.array(limit: Self.seedLimit, elementBytes: 8, Netaddr4.init(from:))
    zone = try decoder.bytes(limit: REGISTER_DS4args.nameLimitBytes)
    rack = try decoder.bytes(limit: REGISTER_DS4args.nameLimitBytes)
    node = try decoder.bytes(limit: REGISTER_DS4args.nameLimitBytes)
    grantKey = try decoder.bytes(limit: Self.grantKeyBytes)
  }

  public func encode(to encoder: inout XDREncoder) {
    stateid.encode(to: &encoder)
    encoder.uint64(cookie)
    encoder.uint32(leaseTime)
    deviceid.encode(to: &encoder)
    encoder.opaque(signingKey)
    encoder.uint64(member)
    encoder.array(seeds) { $0.encode(to: &$1) }
    encoder.opaque(zone)
    encoder.opaque(rack)
    encoder.opaque(node)
    encoder.opaque(grantKey)
  }
}
