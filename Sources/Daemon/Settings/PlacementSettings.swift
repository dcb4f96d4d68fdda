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

  /// The smallest file that gets a layout, in bytes; 0 by default. Metadata servers only.
  public var minFileBytes: Int
  /// The maximum size of a file that is read from the MDS on its first open, in bytes; 16 KiB by
  /// default. Metadata servers only.
  public var firstReadBytes: Int
  /// How far from a client its data server may be; `any` by default. Metadata servers only.
  public var maxDistance: MaxDistance
  /// The policy values that the file sets. Unset values use their defaults.
  public var policy: Policy

  static let keys =
    ["min_file_bytes", "first_read_bytes", "max_distance"] + Policy.Knob.allCases.map(\.name)

  init(_ section: Section) {
    minFileBytes = section.optional("min_file_bytes", .bytes(0...Int.max, such: "64KiB")) ?? 0
    firstReadBytes =
      section.optional("first_read_bytes", .bytes(0...Int.max, such: "16KiB")) ?? 16 << 10
    maxDistance = section.optional("max_distance", .word()) ?? .any
    policy = Policy(section)
  }

  /// The effective values by key path.
  var values: [String: String] {
    var values = [
      "placement.min_file_bytes": "\(ByteSize(bytes: minFileBytes))",
      "placement.first_read_bytes": "\(ByteSize(bytes: firstReadBytes))",
      "placement.max_distance": maxDistance.rawValue,
    ]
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
  package init(_ section: Section) {
    self.init()
    for knob in Knob.allCases {
      let kind = Kind<Double>(expected: knob.expected) { text throws(Kind<Double>.InvalidValue) in
        knob.value(text)
      }
      self[knob] = section.optional(knob.name, kind)
    }
  }
}
