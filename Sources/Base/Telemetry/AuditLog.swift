import Logging
import Support
import Synchronization

/// What an audit record reports. The raw values appear in the log and as metric labels, and
/// docs/deploy/security.md lists them.
public enum AuditEvent: String, CaseIterable, Sendable {
  /// A client began to use this server or one of its exports.
  case mount
  /// An export does not admit the caller's address.
  case hostRefused = "host_refused"
  /// An export requires a reserved source port.
  case portRefused = "port_refused"
  /// A caller lacked the permission to open a file.
  case openRefused = "open_refused"
  /// An export does not accept the connection's transport security.
  case transportRefused = "transport_refused"
  /// A member asked for data that it may not read.
  case fetchRefused = "fetch_refused"
  /// A peer registered with the MDS.
  case registration
  /// The MDS refused a peer's registration, or an address or locality in it.
  case registrationRefused = "registration_refused"
  /// A node received its first certificate.
  case join
  /// The MDS refused to issue or renew a node's certificate.
  case joinRefused = "join_refused"
  /// A node renewed its certificate.
  case renewal
  /// A node's identity was revoked.
  case revocation
  /// An administrator requested a change through the admin API.
  case adminAction = "admin_action"
  /// A request to the admin API lacked the necessary credentials.
  case adminRefused = "admin_refused"

  /// The maximum number of records per caller and interval. Events that only administrators cause
  /// have a higher limit, so that an administrator's script is recorded completely.
  var recordLimit: Int { self == .adminAction || self == .revocation ? 1000 : 20 }
}

/// Writes rate-limited records of who did what, regardless of the log level.
///
/// Each event and caller has its own limit, so that a noisy caller hides neither other callers nor
/// other events. ``endInterval(logger:)`` reports what was suppressed and renews the limits.
public final class AuditLog: Sendable {
  /// The log of this process, to which `Logger.audit` writes.
  public static let shared = AuditLog()
  /// How often the daemon calls ``endInterval(logger:)``.
  public static let interval = Duration.seconds(10)
  /// The `source` of the log messages.
  static let source = "audit"
  /// The maximum length of a value in bytes, before it is escaped.
  static let valueLimitBytes = 512

  /// The records of one event.
  private struct Tally {
    /// Occurrences in this interval, by caller.
    var callers: [String: Int] = [:]
    /// Occurrences in this interval whose callers did not fit into `callers`.
    var overflow = 0
    var total = 0
    var suppressed = 0
  }

  private let callerLimit: Int
  private let tallies = Mutex<[AuditEvent: Tally]>([:])

  /// - Parameter callerLimit: the maximum number of callers per event and interval. The records of
  ///   further callers are only counted.
  public init(callerLimit: Int = 4096) { self.callerLimit = callerLimit }

  /// Counts an event and logs it unless the caller has reached its limit. See `Logger.audit`.
  public func record(
    _ event: AuditEvent, caller: String, object: String, details: Logger.Metadata = [:],
    logger: Logger
  ) {
    let caller = Self.escaped(caller)
    let isAdmitted = tallies.withLock { admit(event, caller, &$0[event, default: Tally()]) }
    guard isAdmitted else { return }
    var facts: Logger.Metadata = details.mapValues { .string(Self.escaped($0.description)) }
    facts["object"] = .string(Self.escaped(object))
    Self.write("audit", event, caller: caller, facts, to: logger)
  }

  private func admit(_ event: AuditEvent, _ caller: String, _ tally: inout Tally) -> Bool {
    tally.total += 1
    let earlier = tally.callers[caller] ?? 0
    if earlier > 0 || tally.callers.count < callerLimit {
      tally.callers[caller] = earlier + 1
      if earlier < event.recordLimit { return true }
    } else {
      tally.overflow += 1
    }
    tally.suppressed += 1
    return false
  }

  /// Logs the number of suppressed records for each event and caller, and renews the limits.
  public func endInterval(logger: Logger) {
    for event in AuditEvent.allCases {
      let ended = tallies.withLock { tallies -> Tally in
        let ended = tallies[event] ?? Tally()
        tallies[event] = Tally(total: ended.total, suppressed: ended.suppressed)
        return ended
      }
      var counts: [(String, Int)] = ended.callers.map { ($0.key, $0.value - event.recordLimit) }
      counts.append(("*", ended.overflow))
      for (caller, count) in counts where count > 0 {
        Self.write(
          "audit records suppressed", event, caller: caller, ["suppressed": "\(count)"], to: logger)
      }
    }
  }

  /// `p2pnfs_audit_events_total` and `p2pnfs_audit_suppressed_total`.
  public var metrics: [MetricFamily] {
    let all = tallies.withLock { $0 }
    func counts(_ count: (Tally) -> Int) -> [(String, Int)] {
      AuditEvent.allCases.map { ($0.rawValue, count(all[$0] ?? Tally())) }
    }
    return [
      .family(
        "audit_events_total", "Audited events, including those that were not logged.", .counter,
        "event", counts { $0.total }),
      .family(
        "audit_suppressed_total", "Audit records that the rate limit kept out of the log.",
        .counter, "event", counts { $0.suppressed }),
    ]
  }

  /// The size of the table of callers.
  public var tableSizes: [TableSize] {
    let all = tallies.withLock { $0 }
    return [TableSize("audit_callers", all.values.reduce(0) { $0 + $1.callers.count })]
  }

  private static func write(
    _ message: Logger.Message, _ event: AuditEvent, caller: String, _ facts: Logger.Metadata,
    to logger: Logger
  ) {
    var logger = logger
    var facts = facts
    logger.logLevel = .notice
    facts["audit"] = .string(event.rawValue)
    facts["caller"] = .string(caller)
    logger.log(level: .notice, message, metadata: facts, source: source)
  }

  /// Truncates a value and percent-encodes `%`, `=` and all but printable ASCII, so that it can
  /// neither start a line, forge a `key=value` field nor control a terminal.
  private static func escaped(_ text: String) -> String {
    var result = ""
    for byte in text.utf8.prefix(valueLimitBytes) {
      switch byte {
      case 0..<0x20, 0x7f...0xff, UInt8(ascii: "%"), UInt8(ascii: "="):
        result += byte < 0x10 ? "%0" : "%"
        result += String(byte, radix: 16, uppercase: true)
      default: result.unicodeScalars.append(Unicode.Scalar(byte))
      }
    }
    return text.utf8.count > valueLimitBytes ? result + "..." : result
  }
}

extension Logger {
  /// Writes a record to the process's `AuditLog`. Values may come from the network; keys may not.
  /// - Parameters:
  ///   - caller: a host address or an authenticated name. The rate limit applies to each value, so
  ///     what a caller can vary at will, such as its port or an unverified name, goes in `details`.
  ///   - object: what the caller acted on, such as an export, a file or a node.
  public func audit(
    _ event: AuditEvent, caller: String, object: String, details: Logger.Metadata = [:]
  ) {
    AuditLog.shared.record(event, caller: caller, object: object, details: details, logger: self)
  }
}
