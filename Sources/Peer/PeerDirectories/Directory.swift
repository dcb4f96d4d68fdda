import ClusterWire
import Coherence
import NFSv4
import NIOCore
import Support
import Synchronization
import XDR

/// A verified directory object, indexed for lookups. See `DirectoryObject` for its fields.
package final class Directory: Sendable {
  package let name: ObjectName
  package var handle: NfsFh4 { name.directory }
  package var version: UInt64 { name.low }
  package let region: PROXY_SYNC.Region
  /// The directory itself.
  package let file: ListedFile
  package let entries: [ListedFile]
  package let pages: [UInt64]
  package let index: [UInt64]
  package let revalidateSeconds: UInt32?
  /// The first entry with each fingerprint of a name.
  private let byFingerprint: [FastKey<UInt32>: ListedFile]
  package let byHandle: [NfsFh4: ListedFile]
  /// The object's size in the cache, in entries. The directory's own attributes count as four.
  package let weight: Int

  /// - Returns: nil if it is malformed.
  package init?(_ object: DirectoryObject, named name: ObjectName) {
    let classes = object.classes.map {
      ListedFile.Class($0, isRemote: object.revalidateSeconds != nil)
    }
    func listed(_ entry: DirectoryObject.Entry) -> ListedFile? {
      classes.dropFirst(Int(entry.classIndex)).first.flatMap { ListedFile(entry, $0, in: name) }
    }
    entries = object.entries.compactMap(listed)
    guard let file = listed(object.directory), entries.count == object.entries.count else {
      return nil
    }
    self.name = name
    self.file = file
    pages = object.pages
    index = object.index
    region = PROXY_SYNC.Region(export: name.directory.exportID, label: object.region)
    revalidateSeconds = object.revalidateSeconds
    byFingerprint = Dictionary(entries.map { (FastKey($0.fingerprint), $0) }) { first, _ in first }
    byHandle = Dictionary(entries.map { ($0.handle, $0) }) { first, _ in first }
    let otherBytes = 8 * (pages.count + index.count) + classes.reduce(0) { $0 + $1.aclBytes }
    weight = entries.reduce(4 + otherBytes / 512) { $0 + 1 + $1.target.count / 512 }
  }

  /// Returns the entry with a name, whose `DirectoryObject.fingerprint` the caller has computed.
  package func entry(named name: [UInt8], fingerprint: UInt32) -> ListedFile? {
    guard let first = byFingerprint[FastKey(fingerprint)] else { return nil }
    return first.name == name ? first : entries.first { $0.name == name }
  }

  /// Whether the directory has no names other than those that its parts list.
  package var isComplete: Bool { file.flags.contains(.stable) }

  /// About how many entries the whole directory has. Call it on the head.
  package var totalEntryCount: Int { entries.count + 160 * pages.count }

  /// Returns the part of a directory in which a READDIR probably continues. Call it on the head.
  ///
  /// Most file systems list entries in ascending or descending order of their cookies.
  package func part(after cookie: UInt64) -> UInt32 {
    guard pages.count > 1, cookie != 0 else { return pages.isEmpty ? 0 : 1 }
    if let page = pages.firstIndex(of: cookie) { return UInt32(page + 1) }
    let isAscending = file.cookie < pages[1]
    return UInt32(pages.partitionPoint { $0 != 0 && ($0 > cookie) == isAscending })
  }
}

/// An entry of a ``Directory``, of any type. See `DirectoryObject.Entry` for its fields.
///
/// It shares no memory with the directory, because an open can keep it for much longer.
package final class ListedFile: Sendable {
  /// A bundle of small files, and the size of its body in bytes.
  package struct Bundle: Hashable, Sendable {
    package let name: ObjectName
    package let byteCount: UInt32

    package init(name: ObjectName, byteCount: UInt32) {
      self.name = name
      self.byteCount = byteCount
    }
  }

  /// The objects in which a cache can have a file's contents.
  package final class Locations: Sendable {
    /// The file under its own name.
    package let own: BlockFile
    /// See `ListedFile.bundles`.
    package let bundles: (alone: BlockFile, shared: BlockFile)?

    fileprivate init(of file: ListedFile, geometry: BlockGeometry) {
      var own = BlockFile(
        handle: file.handle, change: file.change, size: file.size, geometry: geometry)
      own.isRemote = file.permissions.isRemote
      self.own = own
      bundles = file.bundles.map { alone, shared in
        (
          BlockFile(alone.name, size: Int(alone.byteCount), geometry: geometry),
          BlockFile(shared.name, size: Int(shared.byteCount), geometry: geometry)
        )
      }
    }
  }

  /// A permission class that the files of one directory object share.
  package final class Class: Sendable {
    package let value: DirectoryObject.Class
    /// See `BlockFile.isRemote`.
    package let isRemote: Bool
    fileprivate var aclBytes: Int { value.acl.attrVals.readableBytes }

    package init(_ decoded: DirectoryObject.Class, isRemote: Bool = false) {
      self.isRemote = isRemote
      var copy = decoded
      copy.acl.attrVals = ByteBuffer(bytes: decoded.acl.attrVals.readableBytesView)
      value = copy
    }
  }

  /// The attributes that `encodeAttributes` can provide.
  package static let attributeMask = DirectoryObject.entryAttributes.union(addedAttributes)
  /// The attributes that are valid even if the entry is not stable.
  package static let lastingAttributes = Bitmap4(attributes: [
    FATTR4.RDATTR_ERROR, FATTR4.TYPE, FATTR4.FILEID, FATTR4.MOUNTED_ON_FILEID,
  ])
  private static let addedAttributes = Bitmap4(attributes: [FATTR4.RDATTR_ERROR, FATTR4.FILEHANDLE])

  /// The directory object that lists the file.
  package let source: ObjectName
  /// The `ObjectName.key` of `source`.
  package let sourceKey: UInt64
  package let name: [UInt8]
  let fingerprint: UInt32
  package let cookie: UInt64
  package let handle: NfsFh4
  package let id: FileID
  package let flags: DirectoryObject.Flags
  package let permissions: Class
  package let target: [UInt8]
  package let member: DirectoryObject.Member?
  package let type: NfsFtype4
  package let change: Changeid4
  package let size: UInt64
  package let modified: Nfstime4?
  let attributes: Fattr4
  /// The objects that have the file's contents. They are computed when it is first read.
  private let located = AtomicLazyReference<Locations>()

  package init?(_ entry: DirectoryObject.Entry, _ permissions: Class, in source: ObjectName) {
    guard entry.attributes.attrmask.isSubset(of: DirectoryObject.entryAttributes),
      let decoded = try? FileAttributes(decoding: entry.attributes)
    else { return nil }
    self.source = source
    self.permissions = permissions
    member = entry.member
    name = entry.name
    fingerprint = DirectoryObject.fingerprint(of: entry.name)
    cookie = entry.cookie
    target = entry.target
    flags = entry.flags
    handle = entry.handle.detached()
    id = FileID(hashing: entry.handle.bytes)
    type = decoded.type ?? .NF4REG
    change = decoded.change ?? 0
    size = decoded.size ?? 0
    modified = decoded.timeModify
    sourceKey = source.key
    attributes = Fattr4(
      attrmask: entry.attributes.attrmask,
      attrVals: ByteBuffer(bytes: entry.attributes.attrVals.readableBytesView))
  }

  /// The file's attributes and flags, as an entry without a name.
  package var entry: DirectoryObject.Entry {
    var entry = DirectoryObject.Entry(name: [], cookie: 0, handle: handle, attributes: attributes)
    entry.flags = flags
    entry.member = member
    return entry
  }

  /// Returns the file as it is after its last name was removed, with any new times.
  package func unlinked(accessed: Nfstime4? = nil, modified: Nfstime4? = nil) -> ListedFile? {
    guard var decoded = try? FileAttributes(decoding: attributes) else { return nil }
    decoded.numlinks = 0
    if let accessed { decoded.timeAccess = accessed }
    if let modified { decoded.timeModify = modified }
    var entry = entry
    entry.attributes = Fattr4(decoded)
    return ListedFile(entry, permissions, in: source)
  }

  /// The bundle of a small file alone, and the one that it shares with its neighbours.
  package var bundles: (alone: Bundle, shared: Bundle)? {
    guard let member else { return nil }
    func bundle(_ files: Range<UInt16>, _ byteCount: UInt32) -> Bundle {
      let name = ObjectName(
        files: files, of: permissions.value.pack, directory: source.directory, part: source.part)
      return Bundle(name: name, byteCount: byteCount)
    }
    return (
      bundle(member.position..<member.position + 1, UInt32(clamping: size)),
      bundle(member.files, member.byteCount)
    )
  }

  /// Encodes a `fattr4` with those of the attributes in `mask` that the file has.
  ///
  /// It copies the stored values instead of decoding them, because nearly every call of a mount
  /// asks for attributes.
  package func encodeAttributes(_ mask: Bitmap4, to encoder: inout XDREncoder) {
    let values = attributes.attrVals
    let stored = attributes.attrmask.lowBits
    let wanted = attributes.attrmask.union(Self.addedAttributes).intersection(mask)
    let limitBytes = Bitmap4.encodedLimitBytes + 12 + NFS4.FHSIZE + values.readableBytes
    encoder.fields(limitBytes: limitBytes) { fields in
      wanted.encode(to: &fields)
      let lengthOffset = fields.byteCount
      fields.uint32(0)
      // Values are copied in runs, which end at one that is left out or added.
      var breaks = stored ^ wanted.lowBits
      var (start, end, rest) = (0, 0, stored)
      while breaks != 0 {
        let number = breaks.trailingZeroBitCount
        breaks &= breaks - 1
        while rest.trailingZeroBitCount < number {
          end += byteCount(of: rest.trailingZeroBitCount, at: end)
          rest &= rest - 1
        }
        if start < end { fields.copy(start..<end, of: values) }
        switch number {
        case FATTR4.FILEHANDLE: fields.opaque(handle.bytes)
        case FATTR4.RDATTR_ERROR: fields.uint32(Nfsstat4.NFS4_OK.rawValue)
        default:
          end += byteCount(of: number, at: end)
          rest &= rest - 1
        }
        start = end
      }
      fields.copy(start..<values.readableBytes, of: values)
      fields.setUInt32(UInt32(fields.byteCount - lengthOffset - 4), at: lengthOffset)
    }
  }

  /// Returns the size of a stored value, which the initializer has validated.
  @inline(__always) private func byteCount(of number: Int, at offset: Int) -> Int {
    switch number {
    case FATTR4.TYPE, FATTR4.MODE, FATTR4.NUMLINKS: return 4
    case FATTR4.TIME_ACCESS, FATTR4.TIME_CREATE, FATTR4.TIME_METADATA, FATTR4.TIME_MODIFY: return 12
    case FATTR4.FSID: return 16
    case FATTR4.OWNER, FATTR4.OWNER_GROUP:
      return 4 + XDRFields.paddedBytes(Int(attributes.attrVals.integer(at: offset) ?? UInt32(0)))
    default: return 8
    }
  }

  /// Returns where a cache can have the file's contents.
  /// - Parameter geometry: the same in each call.
  package func locations(in geometry: BlockGeometry) -> Locations {
    located.load() ?? located.storeIfNil(Locations(of: self, geometry: geometry))
  }
}

extension BlockFile {
  /// Describes a directory object or a bundle.
  package init(_ name: ObjectName, size: Int, geometry: BlockGeometry) {
    self.init(.named(name), change: name.low, size: UInt64(size), blockBytes: geometry.baseBytes)
  }
}
