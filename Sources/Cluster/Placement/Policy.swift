/// The operator's tunables for block distribution: the `placement` section of the configuration,
/// which is the same on all nodes. A nil field takes its default.
///
/// JSON uses the same keys as the file, and durations are strings such as `"300ms"`.
public struct Policy: Hashable, Sendable {
  /// Identifies one field, for code that handles all fields uniformly.
  public enum Knob: CaseIterable, Hashable, Sendable, CodingKey {
    case fanoutCost, tierCost, turnLength
    case uploadSlots, uploadSlotsPerMember, uploadSlotsFar
    case hedgeAfter, hysteresis, clientHysteresis
    case originSlots, originSlotsPerMember, directLoad
  }

  /// The penalty per existing downloader when a parent is chosen by cost, in block transfer times.
  /// It does not affect requesters that join a chain.
  public var fanoutCost: Double?
  /// The penalty for a parent in another rack, in block transfer times. It is doubled for another
  /// zone.
  public var tierCost: Double?
  /// In a large zone, the number of readers in a rack that take turns uploading to another rack.
  public var turnLength: Int?
  /// The maximum number of blocks on a peer's link.
  public var uploadSlots: Int?
  /// The maximum number of concurrent uploads to one peer. Values above `uploadSlots` have no
  /// effect.
  public var uploadSlotsPerMember: Int?
  /// The maximum number of concurrent uploads to all peers in other racks. Stalled uploads do not
  /// count.
  public var uploadSlotsFar: Int?
  /// The least time for which a source may be unresponsive before its blocks are requested
  /// elsewhere.
  public var hedgeAfter: Duration?
  /// A source is abandoned if it is this many times slower than other peers.
  public var hysteresis: Double?
  /// How much shorter the queue of an equally near data server must be for a client to be sent
  /// there instead.
  public var clientHysteresis: Duration?
  /// The maximum number of blocks on the MDS's link.
  public var originSlots: Int?
  /// The maximum number of concurrent uploads from the MDS to one peer. Values above `originSlots`
  /// have no effect.
  public var originSlotsPerMember: Int?
  /// The MDS's traffic to other hosts, in MB/s, up to which it serves the only reader of a large
  /// file itself. 0 switches that off. See ``LoneReaders``.
  public var directLoad: Double?

  /// Creates a policy with no fields set.
  public init() {}

  /// The value of each field when the configuration omits it.
  public enum Default {
    public static let fanoutCost = 20.0
    public static let tierCost = 40.0
    public static let turnLength = 16
    public static let uploadSlots = 4
    public static let uploadSlotsPerMember = 2
    public static let uploadSlotsFar = 1
    public static let hedgeAfter = Duration.milliseconds(300)
    public static let hysteresis = 4.0
    public static let originSlots = 6
    public static let originSlotsPerMember = 3
    public static let directLoad = 10.0
  }

  /// A policy with every field set to its default.
  public static var defaults: Policy {
    var policy = Policy()
    policy.fanoutCost = Default.fanoutCost
    policy.tierCost = Default.tierCost
    policy.turnLength = Default.turnLength
    policy.uploadSlots = Default.uploadSlots
    policy.uploadSlotsPerMember = Default.uploadSlotsPerMember
    policy.uploadSlotsFar = Default.uploadSlotsFar
    policy.hedgeAfter = Default.hedgeAfter
    policy.hysteresis = Default.hysteresis
    policy.originSlots = Default.originSlots
    policy.originSlotsPerMember = Default.originSlotsPerMember
    policy.directLoad = Default.directLoad
    policy.clientHysteresis = Ranking.defaultHysteresis
    return policy
  }

  /// Returns this policy with its unset fields taken from `other`.
  public func over(_ other: Policy) -> Policy {
    var policy = other
    for knob in Knob.allCases { policy[knob] = self[knob] ?? other[knob] }
    return policy
  }

  /// One message for each field that is out of range, such as `fanout_cost: read -1, expected 0 to
  /// 10000`.
  public var problems: [String] {
    Knob.allCases.compactMap { knob in
      guard let value = self[knob], !knob.bounds.contains(value) else { return nil }
      return "\(knob.name): read \(knob.text(value)), expected \(knob.expected)"
    }
  }

  /// A field's value as a number. Durations are in seconds.
  public subscript(knob: Knob) -> Double? {
    get {
      switch knob {
      case .fanoutCost: fanoutCost
      case .tierCost: tierCost
      case .turnLength: turnLength.map(Double.init)
      case .uploadSlots: uploadSlots.map(Double.init)
      case .uploadSlotsPerMember: uploadSlotsPerMember.map(Double.init)
      case .uploadSlotsFar: uploadSlotsFar.map(Double.init)
      case .hedgeAfter: hedgeAfter.map { $0 / .seconds(1) }
      case .hysteresis: hysteresis
      case .clientHysteresis: clientHysteresis.map { $0 / .seconds(1) }
      case .originSlots: originSlots.map(Double.init)
      case .originSlotsPerMember: originSlotsPerMember.map(Double.init)
      case .directLoad: directLoad
      }
    }
    set {
      let count = newValue.map { Int($0.rounded()) }
      let duration = newValue.map { Duration.milliseconds(Int64(($0 * 1000).rounded())) }
      switch knob {
      case .fanoutCost: fanoutCost = newValue
      case .tierCost: tierCost = newValue
      case .turnLength: turnLength = count
      case .uploadSlots: uploadSlots = count
      case .uploadSlotsPerMember: uploadSlotsPerMember = count
      case .uploadSlotsFar: uploadSlotsFar = count
      case .hedgeAfter: hedgeAfter = duration
      case .hysteresis: hysteresis = newValue
      case .clientHysteresis: clientHysteresis = duration
      case .originSlots: originSlots = count
      case .originSlotsPerMember: originSlotsPerMember = count
      case .directLoad: directLoad = newValue
      }
    }
  }
}

extension Policy.Knob {
  /// The key in the configuration: `fanout_cost`.
  public var name: String {
    stringValue.reduce(into: "") { $0 += $1.isUppercase ? "_" + $1.lowercased() : String($1) }
  }

  /// The values that are allowed.
  public var bounds: ClosedRange<Double> {
    switch self {
    case .fanoutCost, .tierCost, .directLoad: 0...10_000
    case .uploadSlots, .uploadSlotsPerMember, .uploadSlotsFar: 1...64
    case .turnLength, .originSlots, .originSlotsPerMember: 1...256
    case .hedgeAfter: 0.01...60
    case .hysteresis: 2...64
    case .clientHysteresis: 0...60
    }
  }

  /// Whether the value must be an integer, or for a duration a whole number of milliseconds.
  public var isWhole: Bool {
    switch self {
    case .fanoutCost, .tierCost, .hysteresis, .directLoad: false
    default: true
    }
  }

  /// Whether the value is a duration, written as a string such as `300ms`.
  public var isDuration: Bool { self == .hedgeAfter || self == .clientHysteresis }

  /// The allowed range for messages, such as `1 to 64` or `10ms to 60s`.
  public var expected: String { "\(text(bounds.lowerBound)) to \(text(bounds.upperBound))" }

  /// Formats a value as in the configuration: `20`, `2.5`, `300ms`.
  public func text(_ value: Double) -> String {
    guard isDuration else { return Self.number(value) }
    let isWhole = value >= 1 && value == value.rounded()
    return isWhole ? Self.number(value) + "s" : Self.number((value * 1000).rounded()) + "ms"
  }

  /// Parses the output of `text`. Returns nil if the input is malformed or out of range.
  public func value(_ text: String) -> Double? {
    var (digits, factor) = (text[...], 1.0)
    if isDuration {
      guard text.hasSuffix("s") else { return nil }
      factor = text.hasSuffix("ms") ? 0.001 : 1
      digits = text.dropLast(text.hasSuffix("ms") ? 2 : 1)
    }
    guard digits.allSatisfy({ $0.isASCII && $0.isNumber || $0 == "." && !isWhole }),
      let number = Double(digits), bounds.contains(number * factor)
    else { return nil }
    return number * factor
  }

  private static func number(_ value: Double) -> String {
    Int(exactly: value).map(String.init) ?? "\(value)"
  }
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
