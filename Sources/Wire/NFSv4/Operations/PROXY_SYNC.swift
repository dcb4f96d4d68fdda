import Support
import XDR

/// Reads the log of changed directories, acknowledges it, and takes or renews the leases under
/// which a peer replies from directory objects. A peer sends it to the MDS, after SEQUENCE.
///
/// The peer applies each reply before it uses the leases in it, or acknowledges its position.
public enum PROXY_SYNC: NfsOperation {
  public typealias Arguments = PROXY_SYNC4args
  public typealias Resok = PROXY_SYNC4resok
  public static let opnum = NfsOpnum4.OP_PROXY_SYNC

  /// The maximum length of each list of keys in a request.
  public static let keyLimit = 2048
  /// How often a peer reports that it keeps using a directory object.
  public static let useInterval = Duration.seconds(45)
  /// The maximum number of log entries in one reply.
  public static let entryLimit = 2048
  /// The maximum number of directories in the log. The MDS starts a new epoch beyond it.
  public static let logLimit = 262_144
  /// The maximum number of exports, and of leases, in one message.
  public static let exportLimit = 1024
  /// The lease on an export that clients can change, in seconds. A writer may wait this long for a
  /// dead peer. With a shorter lease, a shorter outage of the MDS stops cached programs.
  public static let shortLeaseSeconds: UInt32 = 5
  /// The first bytes of every cluster's mount address, which is a loopback address.
  public static let mountNetwork: [UInt8] = [127, 80]
  /// The maximum length of a host name, in bytes.
  public static let hostNameLimitBytes = 255

  /// The directory objects that one lease covers. A change waits only for the leases on the regions
  /// that describe the file, so it concerns only the peers that work nearby.
  ///
  /// A *hot* region has an odd label. It is one directory in which clients are making changes. A
  /// *cold* region is the rest of a subtree near the export's root.
  ///
  ///     struct dirregion4 { uint32_t dr_export; uint32_t dr_label; };
  public struct Region: Hashable, Sendable {
    /// The label that covers all cold regions of an export. Adding 1 gives that for all hot ones.
    public static let allCold: UInt32 = 0
    /// A label without objects. Its lease only shows that the peer's copy of the log is recent.
    public static let empty: UInt32 = 2

    public var export: UInt32
    public var label: UInt32

    public init(export: UInt32, label: UInt32 = allCold) {
      self.export = export
      self.label = label
    }

    /// Creates the region with a hash of its path.
    public init(export: UInt32, hash: UInt64, isHot: Bool) {
      let label = max(4, UInt32(truncatingIfNeeded: hash)) & ~1
      self.init(export: export, label: isHot ? label | 1 : label)
    }

    public var isHot: Bool { label & 1 == 1 }
    /// The region that covers this one and all others of its kind.
    public var covering: Region { Region(export: export, label: label & 1) }
  }

  /// Returns the key of a directory in the log. Directories whose keys collide share a version.
  public static func key(of directory: NfsFh4) -> UInt64 { FileID(hashing: directory.bytes).high }
}

///     struct PROXY_SYNC4args {
///         uint64_t psa_epoch;
///         uint64_t psa_position;
///         uint32_t psa_state;
///         uint64_t psa_withheld<2048>;
///         uint64_t psa_used<2048>;
///         dirregion4 psa_leases<1024>;
///         opaque   psa_host<255>;
///     };
public struct PROXY_SYNC4args: XDRCodable, Hashable, Sendable {
  /// Whether the peer serves mounts.
  public enum State: UInt32, Sendable {
    /// The peer has stopped replying from directory objects and gives up its leases.
    case released = 0
    /// The peer serves its existing mounts, but the MDS must not refer clients to the
    /// addresses that it has registered.
    case serving = 1
    /// The peer also accepts new mounts on port 2049 of those addresses.
    case accepting = 2
  }

  /// The epoch of the peer's copy of the log; 0 if it has none.
  public var epoch: UInt64
  /// The peer acknowledges all entries of that epoch up to this number.
  public var position: UInt64
  public var state: State
  /// The keys of the directory objects whose end the peer does not acknowledge yet, because it has
  /// opened or closed files of theirs that await ``PROXY_REOPEN``.
  public var withheld: [UInt64] = []
  /// The keys of the directory objects that the peer has used recently. The MDS ends all others.
  public var used: [UInt64] = []
  /// The regions on which the peer wants a lease.
  public var leases: [PROXY_SYNC.Region]
  /// The peer's host name if it accepts new mounts at the cluster's mount address, or else empty.
  public var host: [UInt8] = []

  public init(
    epoch: UInt64, position: UInt64, state: State, leases: [PROXY_SYNC.Region] = []
  ) {
    self.epoch = epoch
    self.position = position
    self.state = state
    self.leases = leases
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    epoch = try decoder.uint64()
    position = try decoder.uint64()
    guard let state = State(rawValue: try decoder.uint32()) else { throw .badValue("psa_state") }
    self.state = state
    let limit = PROXY_SYNC.keyLimit
    withheld = try decoder.array(limit: limit) { d throws(XDRError) in try d.uint64() }
    used = try decoder.array(limit: limit) { d throws(XDRError) in try d.uint64() }
    leases = try decoder.array(limit: PROXY_SYNC.exportLimit) { d throws(XDRError) in
      PROXY_SYNC.Region(export: try d.uint32(), label: try d.uint32())
    }
    host = try decoder.bytes(limit: PROXY_SYNC.hostNameLimitBytes)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint64(epoch)
    encoder.uint64(position)
    encoder.uint32(state.rawValue)
    for keys in [withheld, used] { encoder.array(keys) { $1.uint64($0) } }
    encoder.array(leases) { $1.uint32s($0.export, $0.label) }
    encoder.opaque(host)
  }
}

///     struct dirlog_entry4 { uint64_t dle_key; uint64_t dle_number; };
///     struct dirlease4 { dirregion4 dl_region; uint32_t dl_seconds; };
///     struct PROXY_SYNC4resok {
///         uint64_t      psr_epoch;
///         uint64_t      psr_position;
///         uint32_t      psr_lease;
///         uint32_t      psr_exports<1024>;
///         dirlog_entry4 psr_entries<2048>;
///         dirlease4     psr_leases<1024>;
///         opaque        psr_mount_address<4>;
///         uint32_t      psr_horizon;
///     };
public struct PROXY_SYNC4resok: XDRCodable, Hashable, Sendable {
  /// Records that the objects of a directory with a version below `number` are outdated.
  public struct Entry: Hashable, Sendable {
    /// See `PROXY_SYNC.key(of:)`.
    public var key: UInt64
    /// The entry's number in its epoch, from 1. It is the directory's new version.
    public var number: UInt64

    public init(key: UInt64, number: UInt64) {
      self.key = key
      self.number = number
    }
  }

  /// The right to reply from the directory objects of one region.
  public struct Lease: Hashable, Sendable {
    public var region: PROXY_SYNC.Region
    /// How long the lease lasts, from the time when the peer *sent* its request.
    public var seconds: UInt32

    public init(_ region: PROXY_SYNC.Region, seconds: UInt32) {
      self.region = region
      self.seconds = seconds
    }
  }

  /// The log's epoch, which is never 0. If it differs from the request's, the entries start at the
  /// beginning of the log, and the peer must discard what it knows about directories and exports.
  public var epoch: UInt64
  /// The peer's position once it has applied `entries`.
  public var position: UInt64
  /// The MDS's NFS lease time, for which it remembers this peer as a reader of the log. It is 0 if
  /// more entries follow or the MDS renews nothing.
  public var leaseSeconds: UInt32
  /// The IDs of the exports whose metadata this peer may serve.
  public var exports: [UInt32]
  /// The latest entry of each directory that changed after the request's position, in order.
  public var entries: [Entry]
  /// The leases that the peer may use once it has applied `entries`.
  public var leases: [Lease] = []
  /// The loopback address at which clients mount this cluster's peer on their own host.
  public var mountAddress = HostAddress.unknown
  /// How long a directory object may still be in use after a change on the server, in seconds.
  public var horizonSeconds: UInt32 = 0

  public init(
    epoch: UInt64, position: UInt64, leaseSeconds: UInt32, exports: [UInt32], entries: [Entry]
  ) {
    self.epoch = epoch
    self.position = position
    self.leaseSeconds = leaseSeconds
    self.exports = exports
    self.entries = entries
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    epoch = try decoder.uint64()
    position = try decoder.uint64()
    leaseSeconds = try decoder.uint32()
    exports = try decoder.array(limit: PROXY_SYNC.exportLimit) { d throws(XDRError) in
      try d.uint32()
    }
    entries = try decoder.array(limit: PROXY_SYNC.entryLimit) { d throws(XDRError) in
      Entry(key: try d.uint64(), number: try d.uint64())
    }
    leases = try decoder.array(limit: PROXY_SYNC.exportLimit) { d throws(XDRError) in
      Lease(.init(export: try d.uint32(), label: try d.uint32()), seconds: try d.uint32())
    }
    mountAddress = HostAddress(try decoder.bytes(limit: 4))
    horizonSeconds = try decoder.uint32()
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint64(epoch)
    encoder.uint64(position)
    encoder.uint32(leaseSeconds)
    encoder.count(exports.count)
    for export in exports { encoder.uint32(export) }
    encoder.count(entries.count)
    for entry in entries {
      encoder.uint64(entry.key)
      encoder.uint64(entry.number)
    }
    encoder.array(leases) { lease, encoder in
      encoder.uint32s(lease.region.export, lease.region.label)
      encoder.uint32(lease.seconds)
    }
    encoder.opaque(mountAddress.bytes)
    encoder.uint32(horizonSeconds)
  }
}
