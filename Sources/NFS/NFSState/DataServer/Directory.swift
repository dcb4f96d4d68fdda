import ClusterWire
import NFSv4
import NIOCore
import Support
import XDR

/// A verified directory object, indexed for lookups.
package final class Directory: Sendable {
  package let name: ObjectName
  package var handle: NfsFh4 { name.directory }
  /// The number of the directory's latest log entry when this object was built, or 0.
  package var version: UInt64 { name.low }
  /// The directory itself.
  package let file: ListedFile
  /// The entries in the order of READDIR.
  package let entries: [ListedFile]
  package let bundles: [ListedFile.Bundle]
  package let byName: [[UInt8]: ListedFile]
  package let byHandle: [NfsFh4: ListedFile]
  /// The object's size in the cache, in entries. The directory's own attributes count as four.
  package let weight: Int

  /// - Returns: nil if any attributes are malformed.
  package init?(_ object: DirectoryObject, named name: ObjectName) {
    // Only a directory that every user may read and search has an object.
    var local = DirectoryObject.Entry(
      name: [], cookie: 0, handle: name.directory, attributes: object.attributes)
    local.flags = [.stable, .worldReadable]
    local.access = Access4([.READ, .LOOKUP, .XAREAD, .XALIST]).rawValue
    let bundles = object.bundles.map {
      ListedFile.Bundle(
        name: ObjectName(.bundle, directory: name.directory, high: $0.high, low: $0.low),
        byteCount: $0.byteCount)
    }
    let entries = object.entries.compactMap {
      ListedFile($0, in: name, bundle: bundles.dropFirst(Int($0.bundle)).first)
    }
    guard let file = ListedFile(local, in: name, bundle: nil), entries.count == object.entries.count
    else { return nil }
    (self.name, self.file, self.entries, self.bundles) = (name, file, entries, bundles)
    byName = Dictionary(entries.map { ($0.name, $0) }) { first, _ in first }
    byHandle = Dictionary(entries.map { ($0.handle, $0) }) { first, _ in first }
    weight = entries.reduce(4) { $0 + 1 + $1.target.count / 512 }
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
      (self.name, self.byteCount) = (name, byteCount)
    }
  }

  /// The attributes that `encodeAttributes` can provide.
  package static let attributeMask = DirectoryObject.entryAttributes.union(addedAttributes)
  private static let addedAttributes = Bitmap4(attributes: [FATTR4.RDATTR_ERROR, FATTR4.FILEHANDLE])

  /// The directory object that lists the file.
  package let source: ObjectName
  package let name: [UInt8]
  package let cookie: UInt64
  package let handle: NfsFh4
  package let id: FileID
  package let flags: DirectoryObject.Flags
  package let access: Access4
  package let target: [UInt8]
  package let bundle: Bundle?
  package let bundleOffset: UInt32
  package let type: NfsFtype4
  package let change: Changeid4
  package let size: UInt64
  package let modified: Nfstime4?
  private let attributes: Fattr4

  package init?(_ entry: DirectoryObject.Entry, in source: ObjectName, bundle: Bundle?) {
    guard entry.attributes.attrmask.isSubset(of: DirectoryObject.entryAttributes),
      let decoded = try? FileAttributes(decoding: entry.attributes)
    else { return nil }
    (self.source, self.bundle, bundleOffset) = (source, bundle, entry.offset)
    (name, cookie, target) = (entry.name, entry.cookie, entry.target)
    (handle, id) = (entry.handle.detached(), FileID(hashing: entry.handle.bytes))
    (flags, access) = (entry.flags, Access4(rawValue: entry.access))
    (type, change, size) = (decoded.type ?? .NF4REG, decoded.change ?? 0, decoded.size ?? 0)
    modified = decoded.timeModify
    attributes = Fattr4(
      attrmask: entry.attributes.attrmask,
      attrVals: ByteBuffer(bytes: entry.attributes.attrVals.readableBytesView))
  }

  /// Returns the file as it is after its last name was removed.
  package func unlinked() -> ListedFile? {
    guard var decoded = try? FileAttributes(decoding: attributes) else { return nil }
    decoded.numlinks = 0
    var entry = DirectoryObject.Entry(
      name: [], cookie: 0, handle: handle, attributes: Fattr4(decoded))
    (entry.flags, entry.access) = (flags, access.rawValue)
    return ListedFile(entry, in: source, bundle: nil)
  }

  /// Encodes a `fattr4` with those of the attributes in `mask` that the file has.
  ///
  /// It copies the stored values instead of decoding them, because nearly every call of a mount
  /// asks for attributes.
  package func encodeAttributes(_ mask: Bitmap4, to encoder: inout XDREncoder) {
    let present = attributes.attrmask.union(Self.addedAttributes)
    let wanted = present.intersection(mask)
    wanted.encode(to: &encoder)
    let length = encoder.reserveUInt32()
    let start = encoder.byteCount
    attributes.attrVals.withUnsafeReadableBytes { values in
      // The values from `first` to `end` are wanted and not copied yet.
      var (first, end) = (0, 0)
      var bits = UInt64(present.word1) << 32 | UInt64(present.word0)
      while bits != 0 {
        let number = bits.trailingZeroBitCount
        bits &= bits - 1
        let next = end + Self.byteCount(of: number, at: end, in: values)
        let isWanted = wanted.contains(bit: number)
        if isWanted != (next > end) {
          encoder.fixedOpaque(UnsafeRawBufferPointer(rebasing: values[first..<end]))
          first = next
        }
        if isWanted, number == FATTR4.FILEHANDLE { handle.encode(to: &encoder) }
        if isWanted, number == FATTR4.RDATTR_ERROR { Nfsstat4.NFS4_OK.encode(to: &encoder) }
        end = next
      }
      encoder.fixedOpaque(UnsafeRawBufferPointer(rebasing: values[first..<end]))
    }
    encoder.setUInt32(UInt32(encoder.byteCount - start), at: length)
  }

  /// Returns the size of a value, which the initializer has validated; 0 if it is not stored.
  private static func byteCount(of number: Int, at offset: Int, in values: UnsafeRawBufferPointer)
    -> Int
  {
    switch number {
    case FATTR4.RDATTR_ERROR, FATTR4.FILEHANDLE: 0
    case FATTR4.TYPE, FATTR4.MODE, FATTR4.NUMLINKS: 4
    case FATTR4.TIME_ACCESS, FATTR4.TIME_CREATE, FATTR4.TIME_METADATA, FATTR4.TIME_MODIFY: 12
    case FATTR4.FSID: 16
    case FATTR4.OWNER, FATTR4.OWNER_GROUP:
      4 + (Int(values.loadUnaligned(fromByteOffset: offset, as: UInt32.self).bigEndian) + 3) & ~3
    default: 8
    }
  }
}
