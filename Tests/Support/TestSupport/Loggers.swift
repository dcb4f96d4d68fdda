import Logging
import Synchronization

/// A logger that discards everything.
public let quiet = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

/// Records the warnings and the more severe messages of a logger.
public final class Warnings: Sendable {
  private let recorded = Mutex<[String]>([])

  public init() {}

  /// The messages so far, without their metadata.
  public var messages: [String] { recorded.withLock { $0 } }
  /// The number of messages so far.
  public var count: Int { messages.count }
  /// A logger that writes to this record.
  public var logger: Logger { Logger(label: "test") { _ in Handler(warnings: self) } }

  private struct Handler: LogHandler {
    let warnings: Warnings
    var metadata = Logger.Metadata()
    var logLevel = Logger.Level.trace

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
      get { metadata[key] }
      set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
      guard event.level >= .warning else { return }
      warnings.recorded.withLock { $0.append("\(event.message)") }
    }
  }
}
