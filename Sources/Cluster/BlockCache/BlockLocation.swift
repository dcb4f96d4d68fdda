/// The location of a record on disk: its segment, offset and length.
public struct BlockLocation: Hashable, Sendable {
  /// The segment's number.
  public var segment: UInt64
  /// Bytes from the start of the segment file to the record's header.
  public var offset: Int
  /// The record's length in bytes, header included.
  public var recordBytes: Int
}
