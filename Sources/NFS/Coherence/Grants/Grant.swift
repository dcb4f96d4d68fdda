import ClusterWire
import NFSv4
import NIOCore
import ONCRPC
import Support

/// Identifies the reader and the file of a READ. The MDS authorizes each key separately.
package struct GrantKey: Hashable, Sendable {
  /// The client's ID at this data server, which is unique per owner and verifier.
  package var client: Clientid4
  /// The stateid of the READ without its seqid, which stock clients set to 0.
  package var stateid: StateidOther
  /// The filehandle as the client presents it. A filehandle from a layout starts with a routing
  /// cookie.
  package var handle: NfsFh4
  /// The cookie of the peer's registration, if the client has mounted the peer and so presents the
  /// MDS's filehandle; nil if it has a layout.
  package var mountCookie: UInt64?
  /// The user who reads.
  package var principal: RPCPrincipal
  /// See `Caller.isPrivileged`. Part of the key, so that a grant obtained from a reserved port
  /// never serves a connection from another port.
  package var isPrivileged: Bool
  /// The reader's address, which selects its entry in the export's list of clients.
  package var address = HostAddress.unknown

  package init(
    client: Clientid4, stateid: StateidOther, handle: NfsFh4, principal: RPCPrincipal,
    isPrivileged: Bool
  ) {
    self.client = client
    self.stateid = stateid
    self.handle = handle
    self.principal = principal
    self.isPrivileged = isPrivileged
  }

  /// The registration and the file, as `PROXY_OPEN4args.fh` encodes them.
  package var routedHandle: NfsFh4 {
    guard let mountCookie else { return handle }
    var bytes = ByteBuffer(integer: mountCookie)
    bytes.writeImmutableBuffer(handle.bytes)
    return NfsFh4(bytes)
  }
}

/// A file version, directory object or bundle, as the unit whose blocks are fetched and cached.
package struct BlockFile: Hashable, Sendable {
  package let objectID: ObjectID
  /// Identifies the file across versions.
  package var id: FileID
  /// The cache key. It includes the block size, because with another block size the block at the
  /// same index holds different bytes but may have the same length.
  package var version: FileVersion
  /// The file size in bytes.
  package var size: UInt64
  package let blockBytes: Int
  /// Whether the MDS reads the file from a filer, which should be spared unused bytes.
  package var isRemote = false

  package var handle: NfsFh4 { objectID.handle }

  /// Describes a file. Its filehandle is copied out of the request buffer.
  package init(handle: NfsFh4, change: Changeid4, size: UInt64, blockBytes: Int) {
    self.init(.file(handle.detached()), change: change, size: size, blockBytes: blockBytes)
  }

  /// Describes a file with the block size in which peers share it.
  package init(handle: NfsFh4, change: Changeid4, size: UInt64, geometry: BlockGeometry) {
    self.init(
      handle: handle, change: change, size: size, blockBytes: geometry.blockBytes(forFileOf: size))
  }

  package init(_ objectID: ObjectID, change: Changeid4, size: UInt64, blockBytes: Int) {
    let wire = objectID.wire
    self.objectID = objectID
    id = FileID(hashing: wire)
    version = FileVersion(handle: wire, change: change, blockBytes: blockBytes)
    self.size = size
    self.blockBytes = blockBytes
  }

  /// Returns the same version, divided into blocks of another size.
  package func divided(into blockBytes: Int) -> BlockFile {
    BlockFile(objectID, change: version.change, size: size, blockBytes: blockBytes)
  }

  /// Returns the uncompressed size of the block at `index`: a full block, the remainder of the
  /// file, or 0 beyond the end.
  package func uncompressedBytes(ofBlock index: UInt32) -> Int {
    let start = UInt64(index) * UInt64(blockBytes)
    guard start < size else { return 0 }
    return Int(min(UInt64(blockBytes), size - start))
  }

  /// Returns the size that a loaded block must have. It is nil for the first block of a directory
  /// object, which states the object's size.
  package func expectedBytes(ofBlock index: UInt32) -> Int? {
    index == 0 && objectID.name?.kind == .directory ? nil : uncompressedBytes(ofBlock: index)
  }

  /// The number of blocks in the file. Blocks beyond 2^32 cannot be addressed and are not
  /// counted.
  package var blockCount: UInt32 {
    let count = size / UInt64(blockBytes) + (size % UInt64(blockBytes) == 0 ? 0 : 1)
    return UInt32(clamping: count)
  }
}

/// The permission to serve a client's READs, which the MDS gives in reply to PROXY_OPEN.
package struct Grant: Sendable {
  /// Unique within the process. Distinguishes a grant from a later one with the same key.
  package let id: UInt64
  package let file: BlockFile
  /// The client's ID at the MDS.
  package let clientid: Clientid4
  /// Identifies the grant in CB_PROXY_REVOKE.
  package let proxyStateid: StateidOther
  /// When the grant must be requested again, on the process's monotonic clock.
  package var expires: Instant

  package init(
    id: UInt64, file: BlockFile, clientid: Clientid4, proxyStateid: StateidOther,
    expires: Instant
  ) {
    self.id = id
    self.file = file
    self.clientid = clientid
    self.proxyStateid = proxyStateid
    self.expires = expires
  }
}
