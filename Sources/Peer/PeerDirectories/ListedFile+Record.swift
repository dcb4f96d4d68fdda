import ClusterWire
import NFSv4
import XDR

/// The form in which a peer stores the entry of an open file, without its name.
extension ListedFile {
  /// The maximum size of the record, in bytes.
  package var recordLimitBytes: Int {
    2 * (NFS4.FHSIZE + Bitmap4.encodedLimitBytes) + 112 + attributes.attrVals.readableBytes
      + permissions.value.acl.attrVals.readableBytes
  }

  package func encodeRecord(to fields: inout XDRFields) {
    source.encodeRecord(to: &fields)
    fields.uint64(permissions.value.id)
    fields.uint32(
      (permissions.value.isPublic ? 1 : 0) | (permissions.value.isWritable ? 2 : 0)
        | (permissions.isRemote ? 4 : 0))
    fields.uint32(permissions.value.access)
    permissions.value.acl.attrmask.encode(to: &fields)
    fields.opaque(permissions.value.acl.attrVals)
    fields.uint64(permissions.value.pack.high)
    fields.uint32(permissions.value.pack.low)
    // The rest is a `direntry1`.
    fields.uint32(0)
    fields.uint64(0)
    fields.opaque(handle.bytes)
    fields.uint32(flags.rawValue)
    fields.uint32(0)
    attributes.attrmask.encode(to: &fields)
    fields.opaque(attributes.attrVals)
    fields.uint32(0)
    fields.bool(member != nil)
    member?.encode(to: &fields)
  }

  package static func decodeRecord(from decoder: inout XDRDecoder) throws(XDRError) -> ListedFile {
    let source = try ObjectName(record: &decoder)
    var value = DirectoryObject.Class(id: try decoder.uint64())
    let flags = try decoder.uint32()
    value.isPublic = flags & 1 != 0
    value.isWritable = flags & 2 != 0
    value.access = try decoder.uint32()
    value.acl = try Fattr4(from: &decoder)
    value.pack = try DirectoryObject.Pack(high: decoder.uint64(), low: decoder.uint32())
    let permissions = Class(value, isRemote: flags & 4 != 0)
    guard let file = ListedFile(try .init(from: &decoder), permissions, in: source) else {
      throw .badValue("pinned file")
    }
    return file
  }
}

/// The form in which a peer stores the name of a directory object.
extension ObjectName {
  package static var recordLimitBytes: Int { NFS4.FHSIZE + 24 }

  package func encodeRecord(to fields: inout XDRFields) {
    fields.opaque(directory.bytes)
    fields.uint32(part)
    fields.uint64(high)
    fields.uint64(low)
  }

  package init(record decoder: inout XDRDecoder) throws(XDRError) {
    try self.init(
      .directory, directory: NfsFh4(from: &decoder).detached(), part: decoder.uint32(),
      high: decoder.uint64(), low: decoder.uint64())
  }
}
