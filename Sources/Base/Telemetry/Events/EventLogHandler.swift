import Logging

/// A log handler that records messages at `notice` level and above as events. It is used alongside
/// the handler that writes the log.
public struct EventLogHandler: LogHandler {
  /// The lowest level that becomes an event.
  public static let leastLevel = Logger.Level.notice

  private let events: EventLog
  /// The handler's log level.
  public var logLevel = EventLogHandler.leastLevel
  /// The metadata added to every event.
  public var metadata: Logger.Metadata = [:]

  /// Creates a handler that appends log messages to `events`.
  public init(events: EventLog) { self.events = events }

  /// Accesses one metadata value.
  public subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  /// Adds the message to the event log if its level is high enough. Audit records are left out,
  /// because any caller could displace the other events with them.
  public func log(event: LogEvent) {
    guard event.level >= Self.leastLevel, event.source != AuditLog.source else { return }
    let facts = metadata.merging(event.metadata ?? [:]) { $1 }
    events.add(
      level: event.level.rawValue, message: "\(event.message)",
      facts: facts.mapValues { "\($0)" })
  }
}
