import NFSv4
import NIOCore
import Support
import XDR

/// Something whose blocks are exchanged and cached. Only this file knows how it is encoded.
public enum ObjectID: Hashable, Sendable {
  case file(NfsFh4)
  /// A directory object or a bundle.
  case named(ObjectName)

  /// Decodes the fields of a request. Anything but a valid name is taken for a filehandle.
  public init(wire: ByteBuffer, change: Changeid4) {
    self = ObjectName(wire: wire, change: change).map(Self.named) ?? .file(NfsFh4(wire))
  }

  /// The bytes that are sent in a request's filehandle field and hashed into the cache key.
  public var wire: ByteBuffer { name?.wire ?? handle.bytes }

  /// The name of a directory object or a bundle; nil for a file.
  public var name: ObjectName? { if case .named(let name) = self { name } else { nil } }

  /// The MDS's filehandle of the file, or of the directory that the object belongs to.
  public var handle: NfsFh4 {
    switch self {
    case .file(let handle): handle
    case .named(let name): name.directory
    }
  }
}

/// The name of a directory object or a bundle.
///
/// It is encoded as the directory's filehandle with the first byte replaced by the kind and twelve
/// bytes appended, so the export's ID stays in place.
public struct ObjectName: Hashable, Sendable {
  /// The kinds of object. No filehandle starts with one of these bytes.
  public enum Kind: UInt8, Sendable {
    /// A `DirectoryObject`. `high` is the epoch of the directory log, and `low` is the number of
    /// the latest entry in it for this part or for part 0, or else 0.
    case directory = 0xd1
    /// The concatenated contents of consecutive files of a `DirectoryObject.Pack`.
    case bundle = 0xd2
  }

  /// The first byte of the MDS's filehandles.
  public static let handleVersion: UInt8 = 2
  /// The maximum length of `directory`, in bytes.
  public static let directoryLimitBytes = 116

  public var kind: Kind
  /// The directory's filehandle.
  public var directory: NfsFh4
  /// The part of the directory; see `DirectoryObject`.
  public var part: UInt32
  public var high: UInt64
  /// The value that the block exchange uses as the object's change attribute.
  public var low: UInt64

  public init(_ kind: Kind, directory: NfsFh4, part: UInt32 = 0, high: UInt64, low: UInt64) {
    self.kind = kind
    self.directory = directory
    self.part = part
    self.high = high
    self.low = low
  }

  fileprivate init?(wire: ByteBuffer, change: Changeid4) {
    var rest = wire
    guard let kind = rest.readInteger(as: UInt8.self).flatMap(Kind.init), rest.readableBytes > 12,
      let body = rest.readSlice(length: rest.readableBytes - 12),
      let (part, high) = rest.readMultipleIntegers(as: (UInt32, UInt64).self)
    else { return nil }
    var directory = ByteBuffer(integer: Self.handleVersion)
    directory.writeImmutableBuffer(body)
    self.init(kind, directory: NfsFh4(directory), part: part, high: high, low: change)
  }

  fileprivate var wire: ByteBuffer {
    var bytes = ByteBufferAllocator().buffer(capacity: directory.bytes.readableBytes + 13)
    bytes.writeImmutableBuffer(directory.bytes)
    bytes.setInteger(kind.rawValue, at: 0)
    bytes.moveWriterIndex(to: max(1, bytes.writerIndex))
    bytes.writeMultipleIntegers(part, high)
    return bytes
  }

  /// The key of the directory's part in the directory log.
  public var key: UInt64 { PROXY_SYNC.key(of: directory) &+ UInt64(part) }

  /// The positions of a bundle's files in its pack.
  public var files: Range<Int> {
    let first = Int(low >> 16 & 0xffff)
    return first..<first + Int(low & 0xffff)
  }

  /// Whether the bytes look like an MDS filehandle, judging by the version, kind and length.
  public static func isFilehandle(_ bytes: ByteBuffer) -> Bool {
    guard bytes.readableBytes >= 30, let start: UInt32 = bytes.integer(at: 0) else { return false }
    return start >> 24 == handleVersion && start >> 16 & 0xff < 4
  }
}

extension FileVersion {
  /// Creates the cache key of an object from its encoded `ObjectID`.
  ///
  /// The upper half of its ID, by which the MDS withdraws it, depends only on the handle. The lower
  /// half includes the block size, because the same index means other bytes with another one. It
  /// also tells the bundles of a pack apart, because a cache keeps few versions of one file.
  public init(handle: ByteBuffer, change: Changeid4, blockBytes: Int) {
    var id = FileID(hashing: handle)
    id.low ^= UInt64(blockBytes)
    if handle.readableBytesView.first == ObjectName.Kind.bundle.rawValue {
      id.low ^= change & 0xffff_ffff
    }
    self.init(file: id, change: change)
  }
}

extension ObjectName {
  /// Names the bundle of some files of a pack. All bundles of a pack differ only in `low`.
  public init(
    files: Range<UInt16>, of pack: DirectoryObject.Pack, directory: NfsFh4, part: UInt32
  ) {
    let low = UInt64(pack.low) << 32 | UInt64(files.lowerBound) << 16 | UInt64(files.count)
    self.init(.bundle, directory: directory, part: part, high: pack.high, low: low)
  }

  /// The pack of a bundle.
  public var pack: DirectoryObject.Pack { .init(high: high, low: UInt32(low >> 32)) }
}
