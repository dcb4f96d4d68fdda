import Placement
import Telemetry

extension JSONValue {
  /// Converts a policy to an object with its configuration keys, or nil to `null`.
  public init(_ policy: Policy?) {
    guard let policy else {
      self = .null
      return
    }
    var members: [String: JSONValue] = [:]
    for knob in Policy.Knob.allCases {
      guard let value = policy[knob] else { continue }
      members[knob.name] =
        knob.isDuration
        ? .string(knob.text(value)) : Int(exactly: value).map(JSONValue.int) ?? .double(value)
    }
    self = .object(members)
  }

  /// The value formatted for plain-text output. Strings are not quoted.
  public var plainText: String {
    switch self {
    case .string(let text): text
    case .int(let number): "\(number)"
    case .double(let number): "\(number)"
    case .bool(let value): "\(value)"
    case .null, .array, .object: "…"
    }
  }
}
