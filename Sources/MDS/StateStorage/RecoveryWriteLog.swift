import Logging
import Synchronization

/// Logs when writes of recovery records begin to fail, and when they succeed again.
final class RecoveryWriteLog: Sendable {
  private let warning: Logger.Message
  private let logger: Logger
  private let hasFailed: Atomic<Bool>

  /// - Parameters:
  ///   - effect: what clients notice while writes fail.
  ///   - hasFailed: whether a failure has been logged already.
  init(
    location: String,
    effect: String = "writes by new clients are delayed, and all writes once a client has been "
      + "dropped",
    remedy: String, hasFailed: Bool = false, logger: Logger
  ) {
    warning = "cannot write client recovery records to \(location): \(effect); \(remedy)"
    self.logger = logger
    self.hasFailed = Atomic(hasFailed)
  }

  /// Runs a write and returns whether it succeeded.
  @discardableResult
  func perform(_ write: () throws -> Void) -> Bool {
    do {
      try write()
    } catch {
      if !hasFailed.exchange(true, ordering: .relaxed) {
        logger.warning(warning, metadata: ["error": "\(error)"])
      }
      return false
    }
    if hasFailed.exchange(false, ordering: .relaxed) {
      logger.notice("client recovery records can be written again")
    }
    return true
  }
}
