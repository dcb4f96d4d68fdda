import NFSv4
import NIOCore
import Support
import XDR

/// One part of a directory with the attributes of its entries, as the MDS distributes it to peers.
///
/// Part 0, the *head*, has all entries of a small directory. A large directory also has *pages*
/// with its entries in the order of READDIR, and *shards* of an index from names to pages. Together
/// the parts list all names, so a peer can also reply to lookups of missing ones.
///
/// A directory whose own entry is not stable is *incomplete*. Only its permission class and the
/// entries that it lists are valid.
///
///     part     0       1 … pages        pages + 1 … pages + shards
///              head    entries          index
///
///     struct class1 {
///         uint64_t id;
///         uint32_t flags;
///         uint32_t access;
///         fattr4   acl;
///         uint64_t pack_high;
///         uint32_t pack_low;
///     };
///     struct member1 { uint32_t position; uint32_t files; uint32_t offset; uint32_t bytes; };
///     struct direntry1 {
///         opaque   name<255>;
///         uint64_t cookie;
///         nfs_fh4  fh;
///         uint32_t flags;
///         uint32_t class;
///         fattr4   attributes;
///         opaque   target<4096>;
///         member1  *member;
///     };
///     struct directory1 {
///         uint32_t  region;
///         class1    classes<513>;
///         direntry1 directory;
///         direntry1 entries<512>;
///         uint64_t  pages<>;
///         uint64_t  index<>;
///         uint32_t  *revalidate_seconds;
///     };
public struct DirectoryObject: XDRCodable, Hashable, Sendable {
  /// The maximum number of entries in one part.
  public static let entryLimit = 512
  /// The maximum size of an encoded object, in bytes.
  public static let limitBytes = 8 << 20

  /// The attributes that differ from file to file within one file system.
  public static let entryAttributes = Bitmap4(attributes: [
    FATTR4.TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.FSID, FATTR4.FILEID, FATTR4.MODE,
    FATTR4.NUMLINKS, FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.RAWDEV, FATTR4.SPACE_USED,
    FATTR4.TIME_ACCESS, FATTR4.TIME_CREATE, FATTR4.TIME_METADATA, FATTR4.TIME_MODIFY,
    FATTR4.MOUNTED_ON_FILEID,
  ])

  /// The properties of an entry that determine which requests a peer can serve without the MDS.
  public struct Flags: OptionSet, Hashable, Sendable {
    public let rawValue: UInt32

    /// The file is not being changed and is on the directory's file system, so its attributes are
    /// valid until the directory log invalidates this directory object. Without this flag, only the
    /// name, the cookie, the filehandle, the type and the file IDs are valid, and no flag is set.
    public static let stable = Flags(rawValue: 1 << 0)
    /// The file has changed recently, and another directory object may still list it as it was.
    public static let relisted = Flags(rawValue: 1 << 1)
    /// The export's `serve` rules let peers cache the file's data.
    public static let cacheable = Flags(rawValue: 1 << 2)
    /// The file system supports extended attributes, and the object has none that clients can see.
    public static let noExtendedAttributes = Flags(rawValue: 1 << 3)
    /// The export records access times, so peers tell the MDS when they serve the file's data.
    public static let reportsReads = Flags(rawValue: 1 << 4)

    public init(rawValue: UInt32) { self.rawValue = rawValue }
  }

  /// A permission class: the objects to which each user has the same rights, below directories to
  /// which each user has the same rights. A peer learns those rights with ``ADMIT1args``.
  public struct Class: Hashable, Sendable {
    /// A digest of the permissions. It is never 0.
    public var id: UInt64
    /// Whether every user may read the objects and reach them, so that every peer may have them.
    public var isPublic = false
    /// Whether clients may write to the export, so that `access` can be incomplete.
    public var isWritable = false
    /// The ACCESS bits for reading and executing if they are the same for every user, or else 0.
    public var access: UInt32 = 0
    /// The result of a GETATTR for the ACL alone.
    public var acl = Fattr4()
    /// The small files of this class in this part of the directory.
    public var pack = Pack(high: 0, low: 0)

    public init(id: UInt64) { self.id = id }
  }

  /// Small files in the order of their names. Any run of them can travel as one object, a *bundle*.
  ///
  /// A pack is identified by the first 12 bytes of the SHA-256 of its files' filehandles, change
  /// attributes and sizes. Its bundles therefore stay cached until one of those files changes.
  public struct Pack: Hashable, Sendable {
    /// The maximum size of a bundle, in bytes. It is one block of the default size.
    public static let bundleLimitBytes = 256 << 10
    /// The size of the largest file in a pack, in bytes.
    public static let fileLimitBytes = 96 << 10

    public var high: UInt64
    public var low: UInt32

    public init(high: UInt64, low: UInt32) {
      self.high = high
      self.low = low
    }
  }

  /// The place of a file in its pack, and in the bundle that peers fetch once they read enough of
  /// that. On the wire, `files` is the first position times 65,536 plus the number of files.
  public struct Member: Hashable, Sendable {
    public var position: UInt16
    /// The positions of the bundle's files.
    public var files: Range<UInt16>
    /// The position of the file's first byte in the bundle, and the bundle's size in bytes.
    public var offset, byteCount: UInt32

    public init(position: UInt16, files: Range<UInt16>, offset: UInt32, byteCount: UInt32) {
      self.position = position
      self.files = files
      self.offset = offset
      self.byteCount = byteCount
    }

    /// Encodes a `member1`.
    public func encode(to fields: inout XDRFields) {
      fields.uint32(UInt32(position))
      fields.uint32(UInt32(files.lowerBound) << 16 | UInt32(files.count))
      fields.uint32(offset)
      fields.uint32(byteCount)
    }
  }

  /// One name in the directory.
  public struct Entry: XDRCodable, Hashable, Sendable {
    public var name: [UInt8]
    /// The MDS's READDIR cookie.
    public var cookie: UInt64
    public var handle: NfsFh4
    public var flags: Flags = []
    /// The index of its permission class in `classes`.
    public var classIndex: UInt32 = 0
    /// The values of `entryAttributes`.
    public var attributes: Fattr4
    /// The target of a symbolic link; empty for other types.
    public var target: [UInt8] = []
    public var member: Member?

    public init(name: [UInt8], cookie: UInt64, handle: NfsFh4, attributes: Fattr4) {
      self.name = name
      self.cookie = cookie
      self.handle = handle
      self.attributes = attributes
    }

    public init(from decoder: inout XDRDecoder) throws(XDRError) {
      name = try decoder.bytes(limit: NFS4.nameLimitBytes)
      cookie = try decoder.uint64()
      handle = try NfsFh4(from: &decoder)
      flags = Flags(rawValue: try decoder.uint32())
      classIndex = try decoder.uint32()
      attributes = try Fattr4(from: &decoder)
      target = try decoder.bytes(limit: 4096)
      guard try decoder.bool() else { return }
      let (position, files) = try decoder.uint32s()
      let (first, end) = (files >> 16, files >> 16 + files & 0xffff)
      guard (first..<end).contains(position), end <= DirectoryObject.entryLimit else {
        throw .badValue("position in a pack")
      }
      member = Member(
        position: UInt16(position), files: UInt16(first)..<UInt16(end),
        offset: try decoder.uint32(), byteCount: try decoder.uint32())
    }

    public func encode(to encoder: inout XDREncoder) {
      encoder.opaque(name)
      encoder.uint64(cookie)
      handle.encode(to: &encoder)
      encoder.uint32s(flags.rawValue, classIndex)
      attributes.encode(to: &encoder)
      encoder.opaque(target)
      encoder.optional(member) { member, encoder in
        encoder.fields(limitBytes: 16) { member.encode(to: &$0) }
      }
    }
  }

  /// The label of the `PROXY_SYNC.Region` whose lease a peer needs to use this object.
  public var region = PROXY_SYNC.Region.allCold
  /// The permission classes of the entries. The first is that of the directory.
  public var classes: [Class]
  /// The directory itself, with an empty name. In a head, its cookie is that of the first entry.
  public var directory: Entry
  /// The entries in the order of READDIR.
  public var entries: [Entry] = []
  /// In the head of a large directory, the cookie after which each page starts.
  public var pages: [UInt64] = []
  /// In a shard, or in a head without shards: for each name, its `fingerprint` in the upper 32 bits
  /// and the part that lists it in the lower. The values are sorted.
  public var index: [UInt64] = []
  /// For a remote directory, how long a peer may trust the result of ``REVALIDATE1args``.
  public var revalidateSeconds: UInt32?

  public init(directory: Entry, class: Class) {
    self.directory = directory
    classes = [`class`]
  }

  /// Returns the hash by which the index finds a name.
  public static func fingerprint(of name: [UInt8]) -> UInt32 {
    UInt32(truncatingIfNeeded: xxh3Hash64(name))
  }

  /// Returns the number of shards of a directory; 0 if its head has the whole index.
  public static func shardCount(pageCount: Int) -> Int { pageCount > 16 ? pageCount / 16 : 0 }

  /// Returns the part whose `index` has a fingerprint.
  public static func shard(of fingerprint: UInt32, pageCount: Int) -> UInt32 {
    let count = UInt64(shardCount(pageCount: pageCount))
    return count == 0 ? 0 : UInt32(pageCount + 1) + UInt32((UInt64(fingerprint) * count) >> 32)
  }

  /// Returns the parts that may list a name, according to a sorted `index`.
  public static func pages(of fingerprint: UInt32, in index: [UInt64]) -> [UInt32] {
    positions(of: fingerprint, in: index).map { UInt32(truncatingIfNeeded: index[$0]) }
  }

  /// Returns where a sorted `index` has a fingerprint. The lower half of each element is a part.
  public static func positions(of fingerprint: UInt32, in index: [UInt64]) -> Range<Int> {
    let first = index.partitionPoint { $0 >> 32 >= UInt64(fingerprint) }
    var end = first
    while end < index.count, index[end] >> 32 == UInt64(fingerprint) { end += 1 }
    return first..<end
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    region = try decoder.uint32()
    classes = try decoder.array(limit: Self.entryLimit + 1) { d throws(XDRError) in
      var value = Class(id: try d.uint64())
      let flags = try d.uint32()
      value.isPublic = flags & 1 != 0
      value.isWritable = flags & 2 != 0
      value.access = try d.uint32()
      value.acl = try Fattr4(from: &d)
      value.pack = Pack(high: try d.uint64(), low: try d.uint32())
      return value
    }
    directory = try Entry(from: &decoder)
    entries = try decoder.array(limit: Self.entryLimit) { d throws(XDRError) in try Entry(from: &d)
    }
    pages = try decoder.array(limit: Self.limitBytes / 8) { d throws(XDRError) in try d.uint64() }
    index = try decoder.array(limit: Self.limitBytes / 8) { d throws(XDRError) in try d.uint64() }
    revalidateSeconds = try decoder.optional { d throws(XDRError) in try d.uint32() }
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint32(region)
    encoder.array(classes) { value, encoder in
      encoder.uint64(value.id)
      encoder.uint32s((value.isPublic ? 1 : 0) | (value.isWritable ? 2 : 0), value.access)
      value.acl.encode(to: &encoder)
      encoder.uint64(value.pack.high)
      encoder.uint32(value.pack.low)
    }
    directory.encode(to: &encoder)
    encoder.array(entries) { $0.encode(to: &$1) }
    encoder.array(pages) { $1.uint64($0) }
    encoder.array(index) { $1.uint64($0) }
    encoder.optional(revalidateSeconds) { $1.uint32($0) }
  }
}
