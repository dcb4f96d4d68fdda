import Glibc

/// The reason why a setup command stopped, with its remedy.
public struct SetupError: Error, CustomStringConvertible {
  /// One or more lines for the operator. They never contain a key.
  public let description: String

  init(_ description: String) { self.description = description }

  /// Describes the failure of the last system call.
  static func system(_ verb: String, _ path: String, code: Int32 = errno) -> SetupError {
    SetupError("cannot \(verb) \(path): \(String(cString: strerror(code)))")
  }
}
