/// An error from a lab component that failed to start or respond, with the tail of the relevant
/// log.
public struct LabError: Error, CustomStringConvertible {
  /// A one-sentence description of the error.
  public let message: String

  /// The tail of the relevant log or console, or an empty string.
  public let logTail: String

  /// - Parameters:
  ///   - message: the action that failed and its result.
  ///   - logTail: the tail of the relevant log.
  public init(_ message: String, logTail: String = "") {
    self.message = message
    self.logTail = logTail
  }

  public var description: String {
    logTail.isEmpty ? message : message + "\n--- end of its log:\n" + logTail
  }
}
