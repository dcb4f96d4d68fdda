/// The network distance between two nodes, from nearest to farthest.
public enum Tier: Int, CaseIterable, Hashable, Comparable, Sendable, Codable {
  /// The same node.
  case sameNode
  /// The same rack switch.
  case sameRack
  /// Different racks in one zone, connected by the racks' uplinks.
  case sameZone
  /// Different zones, connected by the zones' uplinks.
  case elsewhere

  /// Orders tiers by distance.
  public static func < (left: Tier, right: Tier) -> Bool { left.rawValue < right.rawValue }
}

/// A value for every ``Tier``.
public struct Tiered<Value> {
  /// Within one node.
  public var sameNode: Value
  /// Within one rack.
  public var sameRack: Value
  /// Between racks of a zone.
  public var sameZone: Value
  /// Between zones.
  public var elsewhere: Value

  /// Creates the values for all tiers, from the nearest to the farthest.
  public init(sameNode: Value, sameRack: Value, sameZone: Value, elsewhere: Value) {
    self.sameNode = sameNode
    self.sameRack = sameRack
    self.sameZone = sameZone
    self.elsewhere = elsewhere
  }

  /// The value of a tier.
  public subscript(tier: Tier) -> Value {
    switch tier {
    case .sameNode: sameNode
    case .sameRack: sameRack
    case .sameZone: sameZone
    case .elsewhere: elsewhere
    }
  }

  /// Returns the result of transforming each tier's value.
  public func map<Other>(_ transform: (Value) -> Other) -> Tiered<Other> {
    Tiered<Other>(
      sameNode: transform(sameNode), sameRack: transform(sameRack),
      sameZone: transform(sameZone), elsewhere: transform(elsewhere))
  }
}

extension Tiered: Equatable where Value: Equatable {}
extension Tiered: Hashable where Value: Hashable {}
extension Tiered: Sendable where Value: Sendable {}
