/// The source of a reader's data, from nearest to farthest.
public enum ReadSource: UInt8, CaseIterable, Hashable, Sendable, Codable {
  /// The cache on the reader's own node.
  case cache
  /// Another peer in the same rack.
  case rack
  /// A peer in another rack of the same zone.
  case zone
  /// A peer in another zone.
  case elsewhere
  /// The MDS.
  case mds

  /// The display name, which follows "read from".
  public var title: String {
    switch self {
    case .cache: "the local cache"
    case .rack: "peers in the rack"
    case .zone: "peers in the zone"
    case .elsewhere: "other zones"
    case .mds: "the MDS"
    }
  }

  /// Creates the source for a peer at the given distance.
  init(_ tier: Tier) {
    switch tier {
    case .sameNode: self = .cache
    case .sameRack: self = .rack
    case .sameZone: self = .zone
    case .elsewhere: self = .elsewhere
    }
  }
}
