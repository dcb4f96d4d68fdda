import NFSv4
import NIOCore

/// The name under which the block exchange moves a directory object or a bundle.
///
/// The exchange treats an object as a file. Its `handle` is the directory's filehandle with the
/// first byte replaced by the kind and eight bytes appended, so the export's ID stays in place.
public struct ObjectName: Hashable, Sendable {
  /// The kinds of object. No filehandle starts with one of these bytes.
  public enum Kind: UInt8, Sendable {
    /// A ``DirectoryObject``. `high` is the epoch of the directory log, and `low` is the number of
    /// the directory's latest entry in it, or 0.
    case directory = 0xd1
    /// The concatenated contents of small files of one directory. `high` and `low` are those of
    /// its ``DirectoryObject/Bundle``.
    case bundle = 0xd2
  }

  /// The first byte of the MDS's filehandles.
  public static let handleVersion: UInt8 = 2

  public var kind: Kind
  /// The directory's filehandle, of at most 120 bytes.
  public var directory: NfsFh4
  public var high: UInt64
  /// The value that the block exchange uses as the object's change attribute.
  public var low: UInt64

  public init(_ kind: Kind, directory: NfsFh4, high: UInt64, low: UInt64) {
    (self.kind, self.directory, self.high, self.low) = (kind, directory, high, low)
  }

  /// Decodes the handle and change attribute of a FETCH; nil if they name a file.
  public init?(handle: ByteBuffer, change: Changeid4) {
    var rest = handle
    guard let kind = rest.readInteger(as: UInt8.self).flatMap(Kind.init), rest.readableBytes > 8,
      let body = rest.readSlice(length: rest.readableBytes - 8),
      let high = rest.readInteger(as: UInt64.self)
    else { return nil }
    var directory = ByteBuffer(integer: Self.handleVersion)
    directory.writeImmutableBuffer(body)
    self.init(kind, directory: NfsFh4(directory), high: high, low: change)
  }

  /// The value that the block exchange uses as the object's filehandle.
  public var handle: NfsFh4 {
    var bytes = ByteBuffer(integer: kind.rawValue)
    bytes.writeBytes(directory.bytes.readableBytesView.dropFirst())
    bytes.writeInteger(high)
    return NfsFh4(bytes)
  }

  /// Whether the bytes look like an MDS filehandle, judging by the version, kind and length.
  public static func isFilehandle(_ bytes: ByteBuffer) -> Bool {
    guard let start = bytes.getInteger(at: bytes.readerIndex, as: UInt16.self) else { return false }
    return start >> 8 == handleVersion && start & 0xff < 4 && bytes.readableBytes >= 30
  }

  /// Whether a handle in the block exchange identifies a directory object or bundle, not a file.
  public static func isObject(_ handle: NfsFh4) -> Bool {
    handle.bytes.readableBytesView.first.flatMap(Kind.init) != nil
  }
}
