import ClusterWire
import NFSState
import NFSv4
import NIOCore
import Support
import VFS

/// The MDS's read-only exports as the peer serves them to mounts on its own node, with the MDS's
/// filehandles, file IDs, change attributes and cookies.
///
/// Every method may be called on an event loop. One that would have to wait there throws
/// NFS4ERR_DELAY instead, and the server repeats the operation on a worker thread.
final class ReplicaFileSystem: VirtualFileSystem, ExtendedAttributeReading, ExportPolicy {
  typealias Object = ReplicaNode
  typealias OpenFile = ReplicaFile

  /// The size of a forwarded READDIR or LISTXATTRS reply, in bytes.
  private static let pageBytes: UInt32 = 64 << 10

  let contents: ReplicaContents
  let forwarder: CallForwarder
  let locks: ForwardedLocks
  private let namespace: ReplicaNamespace
  private let lease: DirectoryLease

  init(lease: DirectoryLease, forwarder: CallForwarder, contents: ReplicaContents) {
    (self.lease, self.forwarder, self.contents) = (lease, forwarder, contents)
    locks = ForwardedLocks(forwarder: forwarder)
    namespace = ReplicaNamespace(lease: lease, forwarder: forwarder, contents: contents)
  }

  var capabilities: FileSystemCapabilities<ReplicaNode, ReplicaFile> {
    FileSystemCapabilities(extendedAttributeReading: self, byteRangeLocking: locks)
  }

  func mayBeServedByPeers(_ object: ReplicaNode) -> Bool { false }

  // MARK: Names

  func root() throws(Nfsstat4) -> ReplicaNode { try namespace.root() }

  func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ReplicaNode {
    try namespace.node(handle, for: caller)
  }

  func cachedObject(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ReplicaNode? {
    try object(handle, for: caller)
  }

  func lookup(
    _ name: [UInt8], in directory: ReplicaNode, for caller: Caller
  ) throws(Nfsstat4) -> ReplicaNode {
    let node = try namespace.lookup(name, in: directory, for: caller)
    // A READ may follow in the same COMPOUND, without a PUTFH of the file.
    if node.type == .NF4REG { lease.openFiles.update(node) }
    return node
  }

  func cachedLookup(
    _ name: [UInt8], in directory: ReplicaNode, for caller: Caller
  ) throws(Nfsstat4) -> ReplicaNode? {
    try lookup(name, in: directory, for: caller)
  }

  func parent(of directory: ReplicaNode, for caller: Caller) throws(Nfsstat4) -> ReplicaNode {
    try namespace.parent(of: directory, for: caller)
  }

  func readLink(_ object: ReplicaNode, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    if let target = object.target { return target }
    return try forwarder.call(READLINK.self, Void4(), on: object.handle, for: caller).link
  }

  func readDirectory(
    _ node: ReplicaNode, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    if mask.intersection(DirectoryObject.forwardedAttributes).isEmpty,
      let directory = try namespace.directory(node, for: caller), directory.isStable,
      case let entries = directory.object.entries,
      let start = cookie == 0
        ? 0 : entries.firstIndex(where: { $0.cookie == cookie }).map({ $0 + 1 })
    {
      for entry in entries[start...] {
        guard let attributes = directory.attributes(of: entry) else { throw .NFS4ERR_SERVERFAULT }
        let listed = DirectoryEntry(name: entry.name, cookie: entry.cookie, attributes: attributes)
        guard body(listed) else { return false }
      }
      return true
    }
    let arguments = READDIR4args(
      cookie: cookie, cookieverf: 0, dircount: 0, maxcount: Self.pageBytes, attrRequest: mask)
    let page = try forwarder.call(READDIR.self, arguments, on: node.handle, for: caller)
    for entry in page.entries {
      let attributes = try Self.decode(entry.attrs)
      if let handle = attributes.filehandle {
        lease.cache.withLock { $0.record(attributes.change, of: handle, now: MonotonicClock.now()) }
      }
      let listed = DirectoryEntry(name: entry.name, cookie: entry.cookie, attributes: attributes)
      guard body(listed) else { return false }
    }
    return page.eof
  }

  // MARK: Attributes

  func attributes(of object: ReplicaNode, mask: Bitmap4) throws(Nfsstat4) -> FileAttributes {
    try object.checkExists()
    if mask.intersection(DirectoryObject.forwardedAttributes).isEmpty { return object.attributes }
    return try forwardedAttributes(of: object, mask: mask)
  }

  func supportedAttributes(of object: ReplicaNode) -> Bitmap4 {
    object.attributes.supportedAttrs ?? Bitmap4()
  }

  private func forwardedAttributes(
    of object: ReplicaNode, mask: Bitmap4
  ) throws(Nfsstat4) -> FileAttributes {
    try Self.decode(
      try forwarder.call(
        GETATTR.self, GETATTR4args(attrRequest: mask), on: object.handle, for: object.caller
      ).objAttributes)
  }

  private static func decode(_ fattr: Fattr4) throws(Nfsstat4) -> FileAttributes {
    guard let attributes = try? FileAttributes(decoding: fattr) else { throw .NFS4ERR_SERVERFAULT }
    return attributes
  }

  func access(to object: ReplicaNode, wanted: UInt32, for caller: Caller) throws(Nfsstat4) -> UInt32
  {
    let wanted = wanted & ReplicaNamespace.readRights.rawValue
    if let known = object.access, caller == object.caller { return known & wanted }
    let arguments = ACCESS4args(access: Access4(rawValue: wanted))
    return try forwarder.call(ACCESS.self, arguments, on: object.handle, for: caller).access
      .rawValue
  }

  func version(of object: ReplicaNode) throws(Nfsstat4) -> ContentVersion {
    try object.checkExists()
    let attributes = object.attributes
    return ContentVersion(
      change: attributes.change ?? 0, size: attributes.size ?? 0, isSettled: false,
      hasName: attributes.numlinks != 0)
  }

  func extendedAttribute(
    _ name: [UInt8], of object: ReplicaNode, for caller: Caller
  ) throws(Nfsstat4) -> [UInt8] {
    if lacksExtendedAttributes(object) { throw .NFS4ERR_NOXATTR }
    let reply = try forwarder.call(
      GETXATTR.self, GETXATTR4args(name: name), on: object.handle, for: caller)
    return Array(reply.value.readableBytesView)
  }

  func listExtendedAttributes(
    of object: ReplicaNode, after cookie: UInt64, for caller: Caller,
    _ body: (_ name: [UInt8], _ cookie: UInt64) -> Bool
  ) throws(Nfsstat4) -> Bool {
    if lacksExtendedAttributes(object) { return true }
    // A reply has only the cookie of its last name, so list from the start and count the names.
    var (position, next) = (UInt64(0), UInt64(0))
    while true {
      let arguments = LISTXATTRS4args(cookie: next, maxcount: Self.pageBytes)
      let page = try forwarder.call(LISTXATTRS.self, arguments, on: object.handle, for: caller)
      for name in page.names {
        position += 1
        if position > cookie, !body(name, position) { return false }
      }
      if page.eof || page.names.isEmpty { return true }
      next = page.cookie
    }
  }

  private func lacksExtendedAttributes(_ object: ReplicaNode) -> Bool {
    object.has([.worldReadable, .noExtendedAttributes]) && object.attributes.xattrSupport == true
  }

  // MARK: Files

  func open(
    _ object: ReplicaNode, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> ReplicaFile {
    try object.checkExists()
    // As at the MDS, a file that may be executed may be read.
    let rights = Access4([.READ, .EXECUTE]).rawValue
    if try self.access(to: object, wanted: rights, for: caller) == 0 {
      guard ownerOverride else { throw .NFS4ERR_ACCESS }
      // Only the MDS knows whether the caller owns the file after squashing.
      let nothing = READ4args(stateid: .anonymous, offset: 0, count: 0)
      _ = try forwarder.call(READ.self, nothing, on: object.handle, for: caller)
    }
    // The directory object may be stale, and the MDS cannot supply old contents. So load the start
    // of this version now, or else have the MDS confirm that the version is current.
    let isAvailable =
      object.has(.stable) && isCacheable(object) ? try contents.loadStart(of: object) : false
    let mayMixVersions = object.has(.stable) && contents.hasSeveralBlocks(object)
    let file = lease.openFiles.open(object, assuming: mayMixVersions ? AssumedVersion(object) : nil)
    // Check only now that the open is recorded, so that any later acknowledgement names the file.
    let isProtected = lease.protectsOpen(of: object)
    if isAvailable, isProtected { return file }
    let change = try forwarder.change(of: object.handle, for: caller, announces: !isProtected)
    if change == nil || object.has(.stable) { try namespace.require(change, for: object) }
    return file
  }

  func openUnchecked(_ object: ReplicaNode) -> ReplicaFile { lease.openFiles.open(object) }

  func keepAlive(_ object: ReplicaNode) -> ReplicaFile { openUnchecked(object) }

  /// The peer gives no delegations, because it does not learn of every change.
  func takeReadLease(on file: ReplicaFile) -> ReplicaFile? { nil }

  func version(of file: ReplicaFile) throws(Nfsstat4) -> ContentVersion {
    try version(of: try node(of: file))
  }

  private func node(of file: ReplicaFile) throws(Nfsstat4) -> ReplicaNode {
    guard let node = lease.openFiles.node(file.handle) else { throw .NFS4ERR_STALE }
    try node.checkExists()
    return node
  }

  func read(
    _ file: ReplicaFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int {
    let node = try node(of: file)
    if file.assumed?.wasAlreadyReplaced(by: node) == true { throw .NFS4ERR_STALE }
    let size = node.attributes.size ?? 0
    guard offset < size, !buffer.isEmpty else { return 0 }
    let range = offset..<offset + min(UInt64(buffer.count), size - offset)
    let parts =
      if let cached = try cachedData(of: node, range) { cached } else {
        try forwardedData(of: node, range, for: file.opener)
      }
    var filled = 0
    for part in parts {
      let rest = UnsafeMutableRawBufferPointer(rebasing: buffer[filled...])
      filled += part.withUnsafeReadableBytes { bytes in
        let fitting = UnsafeRawBufferPointer(rebasing: bytes.prefix(rest.count))
        rest.copyMemory(from: fitting)
        return fitting.count
      }
    }
    return filled
  }

  func readCached(
    _ file: ReplicaFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int? {
    try read(file, at: offset, into: buffer)
  }

  private func isCacheable(_ node: ReplicaNode) -> Bool {
    (node.has(.cacheable) || !node.has(.stable)) && lease.exports?.contains(node.exportID) == true
      && !lease.openFiles.isForwarded(node.handle, now: MonotonicClock.now())
  }

  /// Reads through the caches; nil if this version of the file is uncacheable or unavailable.
  private func cachedData(
    of node: ReplicaNode, _ range: Range<UInt64>
  ) throws(Nfsstat4) -> [ByteBuffer]? {
    guard isCacheable(node) else { return nil }
    if let data = try contents.data(of: node, range) { return data }
    lease.openFiles.forward(node.handle, until: MonotonicClock.now() + DirectoryCache.retryInterval)
    return nil
  }

  private func forwardedData(
    of node: ReplicaNode, _ range: Range<UInt64>, for opener: Caller
  ) throws(Nfsstat4) -> [ByteBuffer] {
    let arguments = READ4args(
      stateid: .anonymous, offset: range.lowerBound, count: UInt32(clamping: range.count))
    let (data, after) = try forwarder.call(on: node.handle, for: opener) { builder in
      builder.append(READ.self, arguments)
      builder.append(GETATTR.self, GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.CHANGE])))
    } read: { results throws(CompoundError) in
      (try results.next(READ.self).data, try results.next(GETATTR.self).objAttributes)
    }
    if node.has(.stable) { try namespace.require(try Self.decode(after).change, for: node) }
    // The file has shrunk, and the peer still has its old size. Linux would turn a reply with
    // neither data nor EOF into EIO.
    guard data.contains(where: { $0.readableBytes > 0 }) else { throw .NFS4ERR_DELAY }
    return data
  }
}
