/// The reason a message from another member is invalid.
public enum AvailabilityError: Error, Hashable, Sendable {
  /// The input ended inside a value, or is too short for the count that it states.
  case truncated
  /// Extra bytes follow the value.
  case trailingBytes(count: Int)
  /// The message exceeds its size limit.
  case tooLong
  /// The kind of message is unknown.
  case unknownKind(UInt8)
  /// A number is encoded with more bytes than necessary, or exceeds 64 bits.
  case invalidVarint
  /// A block index exceeds 32 bits.
  case outOfRange
  /// The versions of a page are not in ascending order within the range that it covers.
  case outOfOrder
}
