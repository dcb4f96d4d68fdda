import AdminAPI
import Placement
import Telemetry
import Terminal

/// What limits a cluster's reads, and what would help: the result of `p2pnfs-tune advise`.
public struct Advice: Codable, Hashable, Sendable {
  /// The kind of result. Only `remedy` recommends a change.
  public enum Conclusion: String, Codable, Hashable, Sendable {
    case remedy
    case nothingHelps = "nothing_helps"
    case tooFewReads = "too_few_reads"
    case notReproduced = "not_reproduced"
  }

  /// The minimum traffic, in bytes, on which advice is based.
  public static let leastBytes = 4 << 20

  public var verdict: Conclusion
  /// A stable name for the limit, such as `uplink`, `egress_limit` or `small_file`.
  public var limit: String?
  /// The peer or rack that is the limit, if one is.
  public var node: String?
  /// The measurement that shows the limit.
  public var measurement: String?
  /// What to do, or why nothing is recommended.
  public var remedy: String
  /// The new values by key, such as `placement.turn_length`. An empty value removes the key.
  public var settings: [String: String] = [:]
  /// The file for `p2pnfs-tune apply`, if any of the settings can change at run time.
  public var policyFile: String?
  /// How many times faster the reads are expected to be, and what that estimate rests on.
  public var gain: Double?
  public var basis: String?
  /// What was read, and how well the simulation reproduces it.
  public var summary = ""
  /// The duration of the busiest period of reads, and of its simulation.
  public var recordedSeconds: Double?
  public var simulatedSeconds: Double?

  /// Creates advice without settings or a gain.
  public init(
    _ verdict: Conclusion, limit: String? = nil, measurement: String? = nil, remedy: String
  ) {
    self.verdict = verdict
    self.limit = limit
    self.measurement = measurement
    self.remedy = remedy
  }

  /// Returns the advice for reads that bypass the peers, or nil if that costs the MDS too little or
  /// has no remedy. Peers do not record such reads, so the gain cannot be simulated.
  /// - Parameters:
  ///   - largestClientBytes: the most that one client read from the MDS in the interval.
  ///   - sharing: the reasons for reads at the MDS at the end of the interval.
  ///   - earlier: the same at its start.
  ///   - leastGain: the minimum speedup that justifies a change.
  public static func unshared(
    from before: CountsDocument, to after: CountsDocument, largestClientBytes: Int,
    sharing: [SharingDocument], earlier: [SharingDocument] = [], leastGain: Double
  ) -> Advice? {
    let direct = after.mds.readBytes.growth(since: before.mds.readBytes)
    let egress = after.mds.egressBytes.growth(since: before.mds.egressBytes)
    // At best, all clients read the same files, and those that peers have fetched anyway.
    let gain = Double(egress) / Double(max(1, egress - direct, largestClientBytes))
    func total(_ name: String, in exports: [SharingDocument]) -> Double {
      exports.reduce(0.0) { sum, export in
        let share: Double = export.reasons.first { $0.name == name }?.bytes ?? 0
        return sum + share * Double(export.readBytes)
      }
    }
    // The totals cover five minutes, so under a steady load none of them grows.
    let all = sharing.flatMap(\.reasons)
    let grown = all.filter {
      total($0.name, in: sharing) - total($0.name, in: earlier) > Double(direct) / 2
    }
    let reasons = (grown.isEmpty ? all : grown).map {
      (reason: $0, bytes: $0.bytes > 0 ? total($0.name, in: sharing) : 0)
    }
    guard direct >= leastBytes, largestClientBytes > 0, gain >= leastGain,
      let reason = reasons.max(by: { $0.bytes < $1.bytes })?.reason
    else { return nil }
    let measurement =
      "The MDS sent \(Quantity.bytes(direct)) directly to clients"
    var advice = Advice(
      .remedy, limit: reason.name, measurement: measurement + " (\(reason.name))",
      remedy: reason.advice)
    advice.gain = gain
    advice.basis = "at best: if the MDS is the limit, and clients read the same files"
    if ["private", "not_cacheable", "no_peer"].contains(reason.name) {
      // Every cluster has some such reads, and a few do not make the MDS the limit.
      return direct >= WatchedMetric.leastBytes ? advice : nil
    }
    let isSmall = reason.name == "small_file"
    let field = isSmall ? Policy.fields.minFileBytes : Policy.fields.firstReadBytes
    guard isSmall || reason.name == "fallback", let bytes = after.policy[field.knob],
      bytes > Double(field.default)
    else { return nil }
    let key = "placement.\(field.knob.name)"
    let value = field.knob.text(Double(field.default))
    advice.limit = isSmall ? reason.name : "first_read"
    advice.measurement = measurement + ", because \(key) is \(field.knob.text(bytes))"
    advice.remedy = "set \(key) to \(value)"
    advice.settings = [key: value]
    return advice
  }

  /// Decodes the output of `advise --json`.
  /// - Throws: `DecodingError`.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Encodes the advice as indented JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self, isPretty: true) }

  /// The advice formatted for a terminal.
  public var text: String {
    func sentence(_ text: String) -> String {
      text.prefix(1).uppercased() + text.dropFirst() + (text.hasSuffix(".") ? "" : ".")
    }
    let factor = gain.map { "\(Text.fixed($0, digits: 1)) times as fast \(basis ?? "")" }
    let rows = [
      ("Limit:   ", measurement.map { $0.hasPrefix(node ?? " ") ? $0 + "." : sentence($0) }),
      ("Remedy:  ", sentence(remedy)),
      ("Gain:    ", factor.map(sentence)),
      ("Next:    ", policyFile.map { "p2pnfs-tune apply \($0)" }),
    ]
    return ([summary, ""] + rows.compactMap { label, text in text.map { label + $0 } })
      .map(TextTable.printable).joined(separator: "\n")
  }
}
