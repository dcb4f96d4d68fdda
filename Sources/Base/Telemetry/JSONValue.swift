/// A JSON value that can be written with literals: `["peers": 3, "role": "mds"]`.
///
/// It is for JSON whose keys the code that handles it does not know, such as a request body that is
/// audited or the details of a status from another version. ``JSONText`` encodes it.
public enum JSONValue: Hashable, Sendable {
  case object([String: JSONValue])
  case array([JSONValue])
  case string(String)
  case int(Int)
  /// A floating-point number. NaN and infinity are encoded as `null`, because JSON cannot represent
  /// them.
  case double(Double)
  case bool(Bool)
  case null

  /// Creates an integer from a count, clamped to `Int.max`.
  public init(_ count: UInt64) {
    self = .int(Int(clamping: count))
  }

  /// The member of an object, or nil.
  public subscript(key: String) -> JSONValue? {
    if case .object(let members) = self { members[key] } else { nil }
  }
}

extension JSONValue: ExpressibleByDictionaryLiteral, ExpressibleByArrayLiteral,
  ExpressibleByStringInterpolation, ExpressibleByIntegerLiteral, ExpressibleByFloatLiteral,
  ExpressibleByBooleanLiteral, ExpressibleByNilLiteral
{
  /// An object. For duplicate keys, the last value wins.
  public init(dictionaryLiteral elements: (String, JSONValue)...) {
    self = .object(Dictionary(elements) { $1 })
  }

  /// Creates an array from a literal.
  public init(arrayLiteral elements: JSONValue...) { self = .array(elements) }

  /// Creates a string from a literal.
  public init(stringLiteral value: String) { self = .string(value) }

  /// Creates an integer from a literal.
  public init(integerLiteral value: Int) { self = .int(value) }

  /// Creates a floating-point number from a literal.
  public init(floatLiteral value: Double) { self = .double(value) }

  /// Creates a Boolean from a literal.
  public init(booleanLiteral value: Bool) { self = .bool(value) }

  /// `null`.
  public init(nilLiteral: ()) { self = .null }
}

extension JSONValue: Codable {
  /// Decodes any JSON value. Integers that fit are decoded as `int`.
  public init(from decoder: any Decoder) throws {
    let container = try decoder.singleValueContainer()
    if container.decodeNil() {
      self = .null
    } else if let value = try? container.decode(Bool.self) {
      self = .bool(value)
    } else if let value = try? container.decode(Int.self) {
      self = .int(value)
    } else if let value = try? container.decode(Double.self) {
      self = .double(value)
    } else if let value = try? container.decode(String.self) {
      self = .string(value)
    } else if let value = try? container.decode([JSONValue].self) {
      self = .array(value)
    } else {
      self = .object(try container.decode([String: JSONValue].self))
    }
  }

  /// Encodes the value as plain JSON.
  public func encode(to encoder: any Encoder) throws {
    var container = encoder.singleValueContainer()
    switch self {
    case .object(let value): try container.encode(value)
    case .array(let value): try container.encode(value)
    case .string(let value): try container.encode(value)
    case .int(let value): try container.encode(value)
    case .double(let value) where !value.isFinite: try container.encodeNil()
    case .double(let value): try container.encode(value)
    case .bool(let value): try container.encode(value)
    case .null: try container.encodeNil()
    }
  }
}

extension JSONValue {
  /// Converts metrics to an object. An unlabeled metric becomes a number; any other becomes an
  /// object keyed by label values.
  /// - Parameter prefix: the prefix to strip from the metric names.
  public init(_ families: [MetricFamily], without prefix: String) {
    var object: [String: JSONValue] = [:]
    for family in families {
      let name = family.name.hasPrefix(prefix) ? String(family.name.dropFirst(prefix.count)) : ""
      let key = name.isEmpty ? family.name : name
      if family.samples.count == 1, let only = family.samples.first, only.labels.isEmpty {
        object[key] = .double(only.value)
        continue
      }
      var values: [String: JSONValue] = [:]
      for sample in family.samples {
        values[sample.labels.map(\.value).joined(separator: " ")] = .double(sample.value)
      }
      object[key] = .object(values)
    }
    self = .object(object)
  }
}
