import Glibc
import Logging

/// Writes each message as one JSON object on a line: `time` (seconds since 1970), `level`,
/// `message`, and the metadata under `facts`.
public struct JSONLogHandler: LogHandler {
  private struct Line: Encodable {
    let time: Double
    let level: String
    let message: String
    let facts: [String: String]
  }

  private let write: @Sendable (String) -> Void
  private let now: @Sendable () -> Double
  /// The handler's log level.
  public var logLevel = Logger.Level.info
  /// The metadata added to every message.
  public var metadata: Logger.Metadata = [:]

  /// - Parameters:
  ///   - now: returns the seconds since 1970.
  ///   - write: receives each line, including its newline. The default writes to standard error.
  public init(
    now: @escaping @Sendable () -> Double = EventLog.wallClock,
    write: @escaping @Sendable (String) -> Void = JSONLogHandler.standardError
  ) {
    self.now = now
    self.write = write
  }

  /// Accesses one metadata value.
  public subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  /// Writes the message as one line of JSON.
  public func log(event: LogEvent) {
    let facts = metadata.merging(event.metadata ?? [:]) { $1 }
    let line = Line(
      time: (now() * 1000).rounded() / 1000, level: event.level.rawValue,
      message: "\(event.message)", facts: facts.mapValues { "\($0)" })
    guard let text = try? JSONText.line(line) else { return }
    write(text + "\n")
  }

  /// Writes to standard error in a single call, so that lines from different threads do not
  /// interleave.
  public static func standardError(_ line: String) {
    _ = line.withCString { Glibc.write(STDERR_FILENO, $0, strlen($0)) }
  }
}
