/// A key or certificate cannot be read, written, issued or used.
public struct CertificateError: Error, Hashable, Sendable, CustomStringConvertible {
  /// The fault and, where there is one, its remedy. It never contains key material.
  public let description: String

  public init(_ description: String) { self.description = description }

  /// Runs `body` and puts `context` before the text of any error that it throws.
  static func during<Value>(_ context: String, _ body: () throws -> Value) throws -> Value {
    do {
      return try body()
    } catch {
      throw CertificateError("\(context): \(error)")
    }
  }
}
