import Support

/// The operator's tunables for block distribution: the `placement` section of the configuration,
/// which is the same on all nodes. A nil field takes its default.
///
/// JSON uses the same keys as the file, and durations are strings such as `"300ms"`.
@dynamicMemberLookup
public struct Policy: Hashable, Sendable {
  /// The declaration of each field. Parsing, validation, JSON and the policy's optional property of
  /// the same name all follow from it.
  public struct Fields: Sendable {
    /// The size of the smallest file that gets a layout.
    public let minFileBytes = Field(size: "min_file_bytes", default: 0)
    /// The maximum size of a file that is read from the MDS on its first open.
    public let firstReadBytes = Field(size: "first_read_bytes", default: 16 << 10)
    /// In a large zone, the number of readers in a rack that take turns uploading to another rack.
    public let turnLength = Field("turn_length", default: 16, in: 1...256)
    /// The maximum number of blocks on a peer's link.
    public let uploadSlots = Field("upload_slots", default: 4, in: 1...64)
    /// The least time for which a source may be unresponsive before its blocks are requested
    /// elsewhere.
    public let hedgeAfter = Field("hedge_after", default: Duration.milliseconds(300), in: 0.01...60)
    /// How much shorter the queue of an equally near data server must be for a client to be sent
    /// there instead.
    public let clientHysteresis = Field(
      "client_hysteresis", default: Duration.milliseconds(100), in: 0...60, isMDSOnly: true)
    /// The maximum number of blocks on the MDS's link.
    public let originSlots = Field("origin_slots", default: 6, in: 1...256, isMDSOnly: true)
    /// The MDS itself serves a large file's only reader while it sends at most this many MB/s to
    /// other hosts. 0 disables direct reads. See ``LoneReaders``.
    public let directLoad = Field("direct_load", default: 10.0, in: 0...10_000, isMDSOnly: true)
  }

  /// The declarations of all fields.
  public static let fields = Fields()

  /// The fields that are set, by their keys.
  private var numbers: [String: Double] = [:]

  /// Creates a policy with no fields set.
  public init() {}

  /// A policy with every field set to its default.
  public static var defaults: Policy {
    var policy = Policy()
    for knob in Knob.allCases { policy[knob] = knob.defaultNumber }
    return policy
  }

  /// Returns this policy with its unset fields taken from `other`.
  public func over(_ other: Policy) -> Policy {
    var policy = other
    for knob in Knob.allCases { policy[knob] = self[knob] ?? other[knob] }
    return policy
  }

  /// One message for each field that is out of range, such as `upload_slots: read 0, expected 1 to
  /// 64`.
  public var problems: [String] {
    Knob.allCases.compactMap { knob in
      guard let value = self[knob], !knob.bounds.contains(value) else { return nil }
      return "\(knob.name): read \(knob.text(value)), expected \(knob.expected)"
    }
  }

  /// A field's value as a number. Durations are in seconds.
  public subscript(knob: Knob) -> Double? {
    get { numbers[knob.name] }
    set {
      let scale = knob.isDuration ? 1000.0 : 1
      numbers[knob.name] = newValue.map { knob.isWhole ? ($0 * scale).rounded() / scale : $0 }
    }
  }

  /// A field's value, or nil if it is not set.
  public subscript<Value>(dynamicMember field: KeyPath<Fields, Field<Value>>) -> Value? {
    get { self[Self.fields[keyPath: field].knob].flatMap(Field<Value>.value) }
    set { self[Self.fields[keyPath: field].knob] = newValue.flatMap(Field<Value>.number) }
  }

  /// Returns a field's value, or its default if it is not set.
  public func effective<Value>(_ field: KeyPath<Fields, Field<Value>>) -> Value {
    self[dynamicMember: field] ?? Self.fields[keyPath: field].default
  }
}

extension Policy {
  /// The declaration of one field, whose value is an `Int`, a `Double` or a `Duration`.
  public struct Field<Value: Sendable>: Sendable {
    /// The value when the configuration omits the field.
    public let `default`: Value
    /// The field's key and bounds.
    public let knob: Knob

    init(
      _ name: String, default value: Value, in bounds: ClosedRange<Double>, isMDSOnly: Bool = false,
      isSize: Bool = false
    ) {
      self.default = value
      knob = Knob(
        name: name, bounds: bounds, isWhole: Value.self != Double.self,
        isDuration: Value.self == Duration.self, isSize: isSize,
        isMDSOnly: isMDSOnly, defaultNumber: Self.number(value))
    }

    /// Declares a size in bytes that only the MDS uses.
    init(size name: String, default bytes: Int) where Value == Int {
      self.init(name, default: bytes, in: 0...0x1p62, isMDSOnly: true, isSize: true)
    }

    static func number(_ value: Value) -> Double? {
      if let duration = value as? Duration { return duration / .seconds(1) }
      return (value as? Int).map { Double($0) } ?? value as? Double
    }

    static func value(_ number: Double) -> Value? {
      if Value.self == Double.self { return number as? Value }
      if Value.self == Int.self { return Int(number) as? Value }
      return Duration.milliseconds(Int64((number * 1000).rounded())) as? Value
    }
  }

  /// A field without its type, for code that handles all fields uniformly.
  public struct Knob: CaseIterable, Hashable, Sendable {
    /// All fields, in the order of their declarations.
    public static let allCases: [Knob] = Mirror(reflecting: Policy.fields).children.compactMap {
      Mirror(reflecting: $0.value).descendant("knob") as? Knob
    }

    /// The key in the configuration: `upload_slots`.
    public let name: String
    /// The values that are allowed. Durations are in seconds.
    public let bounds: ClosedRange<Double>
    /// Whether the value must be an integer, or for a duration a whole number of milliseconds.
    public let isWhole: Bool
    /// Whether the value is a duration, written as a string such as `300ms`.
    public let isDuration: Bool
    /// Whether the value is a number of bytes, written in a file with a unit such as `KiB`.
    public let isSize: Bool
    /// Whether a peer ignores the field.
    public let isMDSOnly: Bool
    let defaultNumber: Double?
  }
}

extension Policy.Knob {
  /// The allowed range for messages, such as `1 to 64` or `10ms to 60s`.
  public var expected: String {
    isSize
      ? "a size of at least 0, such as 64KiB"
      : "\(text(bounds.lowerBound)) to \(text(bounds.upperBound))"
  }

  /// Formats a value as in the configuration: `20`, `2.5`, `300ms`, `16KiB`.
  public func text(_ value: Double) -> String {
    if isSize, value >= 0, let bytes = Int(exactly: value) { return "\(ByteSize(bytes: bytes))" }
    guard isDuration else { return Self.number(value) }
    let isWhole = value >= 1 && value == value.rounded()
    return isWhole ? Self.number(value) + "s" : Self.number((value * 1000).rounded()) + "ms"
  }

  /// Parses the output of `text`. Returns nil if the input is malformed or out of range.
  public func value(_ text: String) -> Double? {
    if isSize { return ByteSize(text).map { min(Double($0.bytes), bounds.upperBound) } }
    var number: Double?
    if isDuration {
      number = Duration(configurationText: text).map { $0 / .seconds(1) }
    } else if text.allSatisfy({ $0.isASCII && $0.isNumber || $0 == "." && !isWhole }) {
      number = Double(text)
    }
    return number.flatMap { bounds.contains($0) ? $0 : nil }
  }

  private static func number(_ value: Double) -> String {
    Int(exactly: value).map(String.init) ?? "\(value)"
  }
}

extension Policy.Knob: CodingKey {
  /// The key in camel case, which the JSON coders convert like the name of a property.
  public var stringValue: String {
    let words = name.split(separator: "_")
    return words.dropFirst().reduce(String(words[0])) {
      "\($0)\($1.prefix(1).uppercased())\($1.dropFirst())"
    }
  }

  public var intValue: Int? { nil }

  public init?(stringValue: String) {
    guard let knob = Self.allCases.first(where: { $0.stringValue == stringValue }) else {
      return nil
    }
    self = knob
  }

  public init?(intValue: Int) { nil }
}

extension Policy: Codable {
  /// - Throws: `DecodingError`, including for values that are out of range.
  public init(from decoder: any Decoder) throws {
    let values = try decoder.container(keyedBy: Knob.self)
    for knob in Knob.allCases {
      let number: Double?
      if knob.isDuration {
        guard let text = try values.decodeIfPresent(String.self, forKey: knob) else { continue }
        number = knob.value(text)
      } else {
        guard let value = try values.decodeIfPresent(Double.self, forKey: knob) else { continue }
        number = knob.value(knob.text(value))
      }
      guard let number else {
        throw DecodingError.dataCorruptedError(
          forKey: knob, in: values, debugDescription: "\(knob.name): expected \(knob.expected)")
      }
      self[knob] = number
    }
  }

  /// Encodes only the fields that are set.
  public func encode(to encoder: any Encoder) throws {
    var values = encoder.container(keyedBy: Knob.self)
    for knob in Knob.allCases {
      guard let value = self[knob] else { continue }
      if knob.isDuration {
        try values.encode(knob.text(value), forKey: knob)
      } else if let count = Int(exactly: value) {
        try values.encode(count, forKey: knob)
      } else {
        try values.encode(value, forKey: knob)
      }
    }
  }
}
