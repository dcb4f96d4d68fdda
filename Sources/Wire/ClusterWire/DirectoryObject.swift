import NFSv4
import NIOCore
import XDR

/// A directory with the attributes of its entries, as the MDS distributes it to peers.
///
/// Only a directory that every user may read and search has an object. It lists all names, so a
/// peer can also reply to lookups of missing ones.
///
///     struct direntry1 {
///         opaque   name<255>;
///         uint64_t cookie;
///         nfs_fh4  fh;
///         uint32_t flags;
///         uint32_t access;
///         fattr4   attributes;
///         opaque   target<4096>;
///         uint32_t bundle;
///         uint32_t offset;
///     };
///     struct bundle1 { uint64_t high; uint64_t low; uint32_t bytes; };
///     struct directory1 {
///         fattr4    attributes;
///         bundle1   bundles<16384>;
///         direntry1 entries<16384>;
///     };
public struct DirectoryObject: XDRCodable, Hashable, Sendable {
  /// The maximum number of entries. Peers relay calls on larger directories to the MDS.
  public static let entryLimit = 16_384
  /// The maximum size of an encoded object, in bytes.
  public static let limitBytes = 8 << 20

  /// The attributes that differ from file to file within one file system.
  public static let entryAttributes = Bitmap4(attributes: [
    FATTR4.TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.FSID, FATTR4.FILEID, FATTR4.MODE,
    FATTR4.NUMLINKS, FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.RAWDEV, FATTR4.SPACE_USED,
    FATTR4.TIME_ACCESS, FATTR4.TIME_CREATE, FATTR4.TIME_METADATA, FATTR4.TIME_MODIFY,
    FATTR4.MOUNTED_ON_FILEID,
  ])

  /// The size of the largest file that a peer loads completely before it answers an OPEN, in bytes.
  /// A higher value needs fewer `held` files at the MDS, but makes an open wait for more data.
  public static let wholeFileBytes: UInt64 = 256 << 10

  /// The properties of an entry that determine which requests a peer can serve without the MDS.
  public struct Flags: OptionSet, Hashable, Sendable {
    public let rawValue: UInt32

    /// The file is not being changed and is on the directory's file system, so its attributes are
    /// valid until the directory log invalidates this directory object. Without this flag, only the
    /// name, the cookie and the filehandle are valid, and no other flag is set.
    public static let stable = Flags(rawValue: 1 << 0)
    /// Every user may read the object, and either all users or none may execute or search
    /// it. `access` then holds for every user.
    public static let worldReadable = Flags(rawValue: 1 << 1)
    /// The export's `serve` rules let peers cache the file's data.
    public static let cacheable = Flags(rawValue: 1 << 2)
    /// The file system supports extended attributes, and the object has none that clients can see.
    public static let noExtendedAttributes = Flags(rawValue: 1 << 3)
    /// The MDS keeps the file readable, even if it is removed, until every peer has acknowledged
    /// the end of this directory object and has named its open files.
    public static let held = Flags(rawValue: 1 << 4)

    public init(rawValue: UInt32) { self.rawValue = rawValue }
  }

  /// One name in the directory.
  public struct Entry: XDRCodable, Hashable, Sendable {
    /// The value of `bundle` for a file that is in no bundle.
    public static let noBundle = UInt32.max

    public var name: [UInt8]
    /// The MDS's READDIR cookie.
    public var cookie: UInt64
    public var handle: NfsFh4
    public var flags: Flags = []
    /// The ACCESS bits that are granted, if the entry is `worldReadable`.
    public var access: UInt32 = 0
    /// The values of `entryAttributes`. They include the type even if the entry is not stable.
    public var attributes: Fattr4
    /// The target of a symbolic link; empty for other types.
    public var target: [UInt8] = []
    /// The index of the bundle that contains the file.
    public var bundle = Self.noBundle
    /// The position of the file's first byte in that bundle.
    public var offset: UInt32 = 0

    public init(name: [UInt8], cookie: UInt64, handle: NfsFh4, attributes: Fattr4) {
      (self.name, self.cookie, self.handle, self.attributes) = (name, cookie, handle, attributes)
    }

    public init(from decoder: inout XDRDecoder) throws(XDRError) {
      name = try decoder.bytes(limit: NFS4.nameLimitBytes)
      cookie = try decoder.uint64()
      handle = try NfsFh4(from: &decoder)
      flags = Flags(rawValue: try decoder.uint32())
      access = try decoder.uint32()
      attributes = try Fattr4(from: &decoder)
      target = try decoder.bytes(limit: 4096)
      (bundle, offset) = try decoder.uint32s()
    }

    public func encode(to encoder: inout XDREncoder) {
      encoder.opaque(name)
      encoder.uint64(cookie)
      handle.encode(to: &encoder)
      encoder.uint32s(flags.rawValue, access)
      attributes.encode(to: &encoder)
      encoder.opaque(target)
      encoder.uint32s(bundle, offset)
    }
  }

  /// Small, world-readable files of the directory that travel as one object.
  public struct Bundle: Hashable, Sendable {
    /// The maximum size of a bundle, in bytes. A bundle and its length prefix fit in one block of
    /// the default size.
    public static let limitBytes = (256 << 10) - 128
    /// The size of the largest file in a bundle, in bytes. A higher value saves requests, but
    /// transfers more data that no client reads.
    public static let fileLimitBytes = 96 << 10

    /// The first 16 bytes of the SHA-256 of the members' filehandles, change attributes and sizes.
    /// A bundle therefore keeps its name, and stays cached, until one of its files changes.
    public var high, low: UInt64
    /// The total size of the files, in bytes.
    public var byteCount: UInt32

    public init(high: UInt64, low: UInt64, byteCount: UInt32) {
      (self.high, self.low, self.byteCount) = (high, low, byteCount)
    }
  }

  /// The `entryAttributes` of the directory itself.
  public var attributes: Fattr4
  public var bundles: [Bundle]
  /// The entries in the order of READDIR.
  public var entries: [Entry]

  public init(attributes: Fattr4, bundles: [Bundle], entries: [Entry]) {
    (self.attributes, self.bundles, self.entries) = (attributes, bundles, entries)
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    attributes = try Fattr4(from: &decoder)
    bundles = try decoder.array(limit: Self.entryLimit) { d throws(XDRError) in
      Bundle(high: try d.uint64(), low: try d.uint64(), byteCount: try d.uint32())
    }
    entries = try decoder.array(limit: Self.entryLimit) { d throws(XDRError) in try Entry(from: &d)
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    attributes.encode(to: &encoder)
    encoder.count(bundles.count)
    for bundle in bundles {
      encoder.uint64(bundle.high)
      encoder.uint64(bundle.low)
      encoder.uint32(bundle.byteCount)
    }
    encoder.count(entries.count)
    for entry in entries { entry.encode(to: &encoder) }
  }
}
