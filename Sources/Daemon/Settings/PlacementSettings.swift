import Placement
import Support

/// The `placement` section, which controls how data servers and block sources are chosen. It is the
/// same on all nodes; each role uses the keys that apply to it.
public struct PlacementSettings: Hashable, Sendable {
  /// The values of `max_distance`.
  public enum MaxDistance: String, CaseIterable, Hashable, Sendable {
    case node, rack, zone, any

    /// The greatest distance that this value allows.
    public var distance: Distance {
      switch self {
      case .node: .sameNode
      case .rack: .sameRack
      case .zone: .sameZone
      case .any: .elsewhere
      }
    }
  }

  /// How far from a client its data server may be; `node` by default, because Linux waits
  /// for minutes at a host that has lost power. Metadata servers only.
  public var maxDistance: MaxDistance { configuredDistance ?? .node }
  let configuredDistance: MaxDistance?
  /// The policy values that the file sets. Unset values use their defaults.
  public var policy: Policy

  /// Reads the `placement` section of a file.
  package init(in root: Section) {
    let section = root.section(
      "placement", keys: ["max_distance"] + Policy.Knob.allCases.map(\.name))
    configuredDistance = section.optional("max_distance", .word())
    policy = Policy(section)
  }

  /// The effective values by key path.
  var values: [String: String] {
    var values = ["placement.max_distance": maxDistance.rawValue]
    let policy = policy.over(.defaults)
    for knob in Policy.Knob.allCases {
      values["placement.\(knob.name)"] = policy[knob].map(knob.text)
    }
    return values
  }

  /// The part of `values` that a peer uses.
  var peerValues: [String: String] {
    let keys = Policy.Knob.allCases.filter { !$0.isMDSOnly }.map { "placement.\($0.name)" }
    return values.filter { keys.contains($0.key) }
  }
}

extension Policy {
  /// Reads the policy keys of a `placement` section.
  fileprivate init(_ section: Section) {
    self.init()
    for knob in Knob.allCases {
      let kind = Kind<Double>(expected: knob.expected) { text throws(Kind<Double>.InvalidValue) in
        knob.value(text)
      }
      self[knob] = section.optional(knob.name, kind)
    }
  }
}
