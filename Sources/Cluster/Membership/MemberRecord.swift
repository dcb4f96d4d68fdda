import GossipCipher
import Support

/// A member's role in the cluster.
public enum MemberRole: UInt8, Sendable, CaseIterable {
  /// The metadata server.
  case mds = 1
  /// A peer: a client of the metadata server and a data server.
  case peer = 2
}

/// A member's current state flags.
public struct MemberFlags: OptionSet, Hashable, Sendable {
  public let rawValue: UInt8

  public init(rawValue: UInt8) { self.rawValue = rawValue }

  /// It serves READs and block requests.
  public static let serving = MemberFlags(rawValue: 1)
  /// It is about to stop and should receive no new work.
  public static let draining = MemberFlags(rawValue: 2)
  /// UDP is blocked between this member and most others, so datagrams for it should use TCP.
  public static let prefersTCP = MemberFlags(rawValue: 4)
  /// All known flags. The decoder rejects others.
  static let all: MemberFlags = [.serving, .draining, .prefersTCP]
}

/// The inclusive range of cluster protocol versions that a member supports.
public struct VersionRange: Hashable, Sendable {
  public let minimum: UInt8
  public let maximum: UInt8

  /// Creates a version range. A maximum that is less than `minimum` is raised to `minimum`.
  public init(minimum: UInt8, maximum: UInt8) {
    self.minimum = minimum
    self.maximum = max(minimum, maximum)
  }

  /// Returns whether the ranges have a version in common.
  public func overlaps(_ other: VersionRange) -> Bool {
    minimum <= other.maximum && other.minimum <= maximum
  }

  /// The versions of gossip that this build speaks.
  public static let current = VersionRange(minimum: 2, maximum: 2)
}

/// The description that a member announces of itself. It changes rarely, and each change is
/// gossiped with a new incarnation.
public struct MemberRecord: Hashable, Sendable {
  /// The maximum UTF-8 length of each of ``name``, ``zone``, ``rack`` and ``node``.
  public static let textLimitBytes = 128
  /// The maximum number of ``advertised`` endpoints.
  public static let advertisedLimit = 8

  /// The member's ID, which is stable across restarts.
  public var id: MemberID
  /// A human-readable name of at most ``textLimitBytes`` bytes, without control characters.
  public var name: String
  public var role: MemberRole
  /// The endpoint for gossip datagrams.
  public var gossip: GossipEndpoint
  /// The endpoint for TCP connections, both NFS and the block program.
  public var service: GossipEndpoint
  /// All TCP endpoints of a member that has several, in its order of preference. The MDS may not
  /// have verified them, so they are only for callers that check the member's certificate.
  public var advertised: [GossipEndpoint] = []
  /// The member's location labels; nil if not configured. They have the same limits as the name,
  /// and an empty label is decoded as nil.
  public var zone: String?
  public var rack: String?
  public var node: String?
  public var flags: MemberFlags
  /// The capacity of its disk cache in MiB, which is its weight as the home of blocks.
  public var cacheMiB: UInt32 = 0
  public var versions: VersionRange
  /// A random number chosen at process start, which distinguishes a restarted member from its
  /// previous process.
  public var boot: UInt64

  public init(
    id: MemberID, name: String, role: MemberRole, gossip: GossipEndpoint, service: GossipEndpoint,
    zone: String? = nil, rack: String? = nil, node: String? = nil, flags: MemberFlags = [],
    versions: VersionRange = .current, boot: UInt64
  ) {
    self.id = id
    self.name = name
    self.role = role
    self.gossip = gossip
    self.service = service
    self.zone = zone
    self.rack = rack
    self.node = node
    self.flags = flags
    self.versions = versions
    self.boot = boot
  }

  /// Whether other members will accept the record: its strings are within their limits and its
  /// gossip endpoint is unicast. ``Swim`` requires an acceptable record.
  public var isAcceptable: Bool {
    gossip.isUnicast && flags.subtracting(.all).isEmpty && advertised.count <= Self.advertisedLimit
      && [name, zone ?? "", rack ?? "", node ?? ""].allSatisfy(Self.isAcceptable)
  }

  static func isAcceptable(_ text: String) -> Bool {
    text.utf8.count <= textLimitBytes && text.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7f }
  }
}
