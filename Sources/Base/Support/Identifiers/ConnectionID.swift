/// Identifies an RPC connection within one process. Identifiers are never reused.
public struct ConnectionID: FastHashable, Sendable {
  /// The connection's serial number.
  public let rawValue: UInt64

  @inlinable public init(_ rawValue: UInt64) { self.rawValue = rawValue }

  @inlinable public var hashedWords: (UInt64, UInt64) { (rawValue, 0) }
}

extension ConnectionID: CustomStringConvertible, ExpressibleByIntegerLiteral {
  @inlinable public init(integerLiteral value: UInt64) { self.init(value) }

  /// The serial number in decimal.
  public var description: String { String(rawValue) }
}
