import NFSv4
import NIOCore
import Support
import Synchronization
import TestSupport
import VFS

/// An exported tree in memory.
package final class MemoryTree: VirtualFileSystem, NamespaceMutation, SpaceManagement,
  ServerSideCopy,
  ExtendedAttributeWriting, ByteRangeLocking, ServePolicy
{
  package struct Object: FileObject {
    package let id: UInt64
    package let type: NfsFtype4
    package let exportID: UInt32
    package var handle: NfsFh4 { MemoryTree.handle(of: id) }

    package init(id: UInt64, type: NfsFtype4, exportID: UInt32) {
      self.id = id
      self.type = type
      self.exportID = exportID
    }
  }

  package struct OpenFile: Sendable {
    package let id: UInt64
    package var access: FileAccess

    package init(id: UInt64, access: FileAccess = .read) {
      self.id = id
      self.access = access
    }
  }

  package typealias Node = Inode<UInt64, Details>

  /// The properties of a node beyond those of every ``Inode``.
  package struct Details: Sendable {
    package var device = Specdata4(specdata1: 0, specdata2: 0)
    package var extended: [[UInt8]: [UInt8]] = [:]
    package var locks: [MemoryLock] = []
    /// Whether the file has uncommitted writes.
    package var isDirty = false
    /// Whether writeback of the dirty data will fail. The error is reported once, to the next
    /// commit.
    package var isDoomed = false
    package var change: Changeid4 = 1
    package var isSettled = true
    package var isBeingWritten = false
    package var isServed = true
    package var isPrivate = false
    package var isWorldReadable = false
    /// The error with which every query of the file's version fails.
    package var versionFailure: Nfsstat4?
    /// The number of further opens that fail as stale.
    package var staleOpens = 0
    /// The error with which the next WRITE, COMMIT or SETATTR fails.
    package var changeFailure: Nfsstat4?

    mutating func advanceChange(_ simulation: (any MemoryTreeSimulation)?) {
      change = simulation?.change(after: change) ?? change + 1
    }
  }

  package static let rootID: UInt64 = 1
  package static let rootObject = Object(id: rootID, type: .NF4DIR, exportID: 0)

  package let nodes = Mutex(
    InodeTable(root: Node(type: .NF4DIR, mode: 0o755, details: Details()), id: MemoryTree.rootID))

  /// Whether all metadata counts as cached, so that operations can run inline on an event loop.
  package let isAtHand = Atomic<Bool>(true)
  /// Whether file content counts as cached too.
  package let isContentAtHand = Atomic<Bool>(true)
  /// An address that may not use the export.
  package let refusedAddress = Mutex<HostAddress?>(nil)
  /// A peer that may serve nothing.
  package let refusedPeer = Mutex<HostAddress?>(nil)
  /// Whether export 1 has `serve.metadata`. Its pseudo path is /env.
  package let servesMetadata = Mutex(false)
  /// The version of every directory, and the recently changed objects.
  package let listing = Mutex<(version: Int64?, changed: Set<UInt64>)>((nil, []))
  /// The error with which every operation on an object fails, once its filehandle has been
  /// resolved.
  package let fault = Mutex<Nfsstat4?>(nil)
  private let readOnly = Mutex(false)
  /// Makes the whole export read-only.
  package func setReadOnly() { readOnly.withLock { $0 = true } }
  package var isReadOnly: Bool { readOnly.withLock { $0 } }
  /// A closure that runs in the middle of a change, at the point where another change could race
  /// with it.
  package let interlude = Mutex<(@Sendable () -> Void)?>(nil)
  package let nextLocks = Mutex<UInt64>(1)
  /// The error with which the next unlock fails.
  package let lockFailure = Mutex<Nfsstat4?>(nil)
  /// The export IDs of the objects that are not in the first export.
  package let exports = Mutex<[UInt64: UInt32]>([:])
  private let twins = Mutex<[NfsFh4: NfsFh4]>([:])
  /// The number of times that written data was lost.
  package let losses = Atomic<UInt32>(0)
  /// Whether opens under the server's own identity are refused, as with root squashing by another
  /// NFS server.
  package let isSquashed = Atomic<Bool>(false)

  package let simulation: (any MemoryTreeSimulation)?

  package init(simulation: (any MemoryTreeSimulation)? = nil) { self.simulation = simulation }

  /// Adds an object to the root, or to another directory.
  @discardableResult
  package func add(
    _ name: String, _ type: NfsFtype4 = .NF4REG, content: [UInt8] = Array("content".utf8),
    mode: UInt32 = 0o644, uid: UInt32 = 0, in directory: UInt64 = MemoryTree.rootID
  ) -> Object {
    let node = Node(
      type: type, content: type == .NF4DIR ? [] : content, mode: mode, uid: uid, details: Details())
    return insert(node, as: Array(name.utf8), in: directory)
  }

  func insert(_ node: Node, as name: [UInt8], in directory: UInt64) -> Object {
    let id = nodes.withLock { $0.insert(node, as: name, in: directory) }
    return Object(id: id, type: node.type, exportID: 1)
  }

  /// The object's current node, or nil if it was removed.
  package subscript(object: Object) -> Node? { nodes.withLock { $0.all[object.id] } }

  /// Returns the object with the given name in the root or in another directory.
  package func named(_ name: String, in directory: UInt64 = MemoryTree.rootID) -> Object? {
    nodes.withLock { nodes in
      guard let id = nodes.all[directory]?.child(Array(name.utf8)), let child = nodes.all[id]
      else { return nil }
      return Object(id: id, type: child.type, exportID: 1)
    }
  }

  package func change(_ object: Object, _ body: (inout Node) -> Void) {
    nodes.withLock { nodes in
      nodes.update(object.id) { node in
        let before = node.content
        body(&node)
        simulation?.contentChanged(of: object.id, from: before, to: node.content)
      }
    }
  }

  /// Replaces the content and updates the change attribute.
  package func rewrite(_ object: Object, _ content: String = "another") {
    change(object) {
      $0.content = Array(content.utf8)
      $0.details.advanceChange(simulation)
    }
  }

  /// Makes two objects aliases of the same file.
  package func makeOne(_ first: Object, _ second: Object) {
    twins.withLock {
      $0[first.handle] = second.handle
      $0[second.handle] = first.handle
    }
  }

  package func hasExports(for address: HostAddress) -> Bool {
    refusedAddress.withLock { $0 } != address
  }

  package func otherHandles(of object: Object) -> [NfsFh4] {
    twins.withLock { [$0[object.handle]].compactMap { $0 } }
  }

  package func remove(_ object: Object) { nodes.withLock { $0.discard(object.id) } }

  package func node(_ id: UInt64) throws(Nfsstat4) -> Node {
    if let fault = fault.withLock({ $0 }) { throw fault }
    guard let node = nodes.withLock({ $0.all[id] }) else { throw .NFS4ERR_STALE }
    return node
  }

  package func may(_ access: FileAccess, _ node: Node, _ caller: Caller) -> Bool {
    let bits = (access.contains(.read) ? 4 : 0) | (access.contains(.write) ? 2 : 0) as UInt32
    return node.rights(of: user(caller)) & bits == bits
  }

  package func owns(_ node: Node, _ caller: Caller) -> Bool { node.isOwned(by: user(caller)) }

  private func user(_ caller: Caller) -> UInt32? {
    if case .sys(let uid, _, _) = caller.principal { uid } else { nil }
  }

  package func object(_ id: UInt64) throws(Nfsstat4) -> Object {
    let handle = Self.handle(of: id)
    return Object(id: id, type: try node(id).type, exportID: exportID(of: handle))
  }

  // MARK: VirtualFileSystem

  package var capabilities: FileSystemCapabilities<Object, OpenFile> {
    FileSystemCapabilities(
      writing: self, namespace: self, space: self, copying: self, xattrs: self, locking: self)
  }

  package func root() throws(Nfsstat4) -> Object { try object(Self.rootID) }

  package func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> Object {
    let object = try objectUnchecked(handle)
    guard refusedAddress.withLock({ $0 }) != caller.address else { throw .NFS4ERR_ACCESS }
    return object
  }

  package func objectUnchecked(_ handle: NfsFh4) throws(Nfsstat4) -> Object {
    guard handle.bytes.readableBytes == 8, let id = Self.id(of: handle) else {
      throw .NFS4ERR_BADHANDLE
    }
    guard let node = nodes.withLock({ $0.all[id] }) else { throw .NFS4ERR_STALE }
    return Object(id: id, type: node.type, exportID: exportID(of: handle))
  }

  /// Makes a filehandle name export 1, in the place where a peer expects that.
  private static let exportBit: UInt64 = 1 << 16

  static func handle(of id: UInt64) -> NfsFh4 { NfsFh4(ByteBuffer(integer: id ^ exportBit)) }

  package static func id(of handle: NfsFh4) -> UInt64? {
    handle.bytes.peekInteger(as: UInt64.self).map { $0 ^ exportBit }
  }

  package func exportID(of handle: NfsFh4) -> UInt32 {
    guard let id = Self.id(of: handle) else { return 0 }
    return exports.withLock { $0[id] } ?? (id == Self.rootID ? 0 : 1)
  }

  package func cachedObject(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> Object? {
    isAtHand.load(ordering: .relaxed) ? try object(handle, for: caller) : nil
  }

  package func cachedLookup(
    _ name: [UInt8], in directory: Object, for caller: Caller
  ) throws(Nfsstat4) -> Object? {
    isAtHand.load(ordering: .relaxed) ? try lookup(name, in: directory, for: caller) : nil
  }

  package func readCached(
    _ file: OpenFile, at offset: UInt64, into room: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int? {
    isAtHand.load(ordering: .relaxed) && isContentAtHand.load(ordering: .relaxed)
      ? try read(file, at: offset, into: room) : nil
  }

  package func lookup(
    _ name: [UInt8], in directory: Object, for caller: Caller
  ) throws(Nfsstat4) -> Object {
    let node = try node(directory.id)
    guard node.type == .NF4DIR else {
      throw node.type == .NF4LNK ? .NFS4ERR_SYMLINK : .NFS4ERR_NOTDIR
    }
    try checkName(name)
    return try object(node.existingChild(name))
  }

  package func parent(of directory: Object, for caller: Caller) throws(Nfsstat4) -> Object {
    let node = try node(directory.id)
    guard node.type == .NF4DIR else {
      throw node.type == .NF4LNK ? .NFS4ERR_SYMLINK : .NFS4ERR_NOTDIR
    }
    guard directory.id != Self.rootID else { throw .NFS4ERR_NOENT }
    return try object(node.parent)
  }

  package func attributes(of object: Object, mask: Bitmap4) throws(Nfsstat4) -> FileAttributes {
    simulation?.interleave()
    defer { simulation?.interleave() }
    let node = try node(object.id)
    var attributes = FileAttributes()
    attributes.type = node.type
    attributes.size = UInt64(node.content.count)
    attributes.change = node.change
    attributes.fileid = object.id
    attributes.mode = node.mode
    attributes.numlinks = node.linkCount
    attributes.owner = .id(node.uid)
    attributes.ownerGroup = .id(node.gid)
    attributes.rawdev = node.device
    attributes.fsid = Fsid4(major: UInt64(object.exportID), minor: 0)
    return attributes
  }

  package func access(
    to object: Object, wanted: UInt32, for caller: Caller
  ) throws(Nfsstat4) -> UInt32 {
    let node = try node(object.id)
    var granted: Access4 = []
    if may(.read, node, caller) { granted.formUnion([.READ, .LOOKUP, .XAREAD, .XALIST]) }
    if may(.write, node, caller), !isReadOnly {
      granted.formUnion([.MODIFY, .EXTEND, .DELETE, .XAWRITE])
    }
    return wanted & granted.rawValue
  }

  package func readLink(_ object: Object, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    try node(object.id).content
  }

  package func readDirectory(
    _ directory: Object, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    let node = try node(directory.id)
    // Cookies are positions, and the first entry's is 3.
    let skipped = cookie == 0 ? 0 : Int(cookie) - 2
    for (index, child) in node.entries.enumerated().dropFirst(skipped) {
      let object = try object(child.id)
      var attributes = try attributes(of: object, mask: mask)
      if mask.contains(bit: FATTR4.FILEHANDLE) { attributes.filehandle = object.handle }
      let entry = DirectoryEntry(
        name: child.name, cookie: UInt64(index + 3), attributes: attributes)
      guard body(entry) else { return false }
    }
    return true
  }

  package func open(
    _ object: Object, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> OpenFile {
    simulation?.interleave()
    return try openAtomically(object, access: access, ownerOverride: ownerOverride, for: caller)
  }

  private func openAtomically(
    _ object: Object, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> OpenFile {
    let node = try node(object.id)
    if node.staleOpens > 0 {
      change(object) { $0.staleOpens -= 1 }
      throw .NFS4ERR_STALE
    }
    if access.contains(.write), isReadOnly { throw .NFS4ERR_ROFS }
    guard may(access, node, caller) || ownerOverride && owns(node, caller) else {
      throw .NFS4ERR_ACCESS
    }
    return OpenFile(id: object.id, access: access.contains(.later) ? .read : access)
  }

  package func prepareWriting(_ file: OpenFile) throws(Nfsstat4) -> OpenFile {
    simulation?.interleave()
    return OpenFile(id: file.id, access: file.access.union(.write))
  }

  package func upgrade(
    _ file: OpenFile, adding access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> OpenFile {
    let added = try openAtomically(
      try object(file.id), access: access, ownerOverride: false, for: caller)
    return OpenFile(id: file.id, access: file.access.union(added.access))
  }

  package func keepAlive(_ object: Object) -> OpenFile { OpenFile(id: object.id) }

  package func isBeingWritten(_ file: OpenFile) -> Bool {
    nodes.withLock { $0.all[file.id]?.isBeingWritten == true }
  }

  package func openUnchecked(_ object: Object) throws(Nfsstat4) -> OpenFile {
    if isSquashed.load(ordering: .relaxed) { throw .NFS4ERR_ACCESS }
    return OpenFile(id: try node(object.id).type == .NF4REG ? object.id : 0)
  }

  package func read(
    _ file: OpenFile, at offset: UInt64, into room: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int {
    simulation?.interleave()
    let content = try node(file.id).content.read(at: offset, count: room.count).data
    room.copyBytes(from: content)
    return content.count
  }

  package func version(of file: OpenFile) throws(Nfsstat4) -> ContentVersion {
    simulation?.interleave()
    defer { simulation?.interleave() }
    let node = try node(file.id)
    if let failure = node.versionFailure { throw failure }
    if let simulation {
      return simulation.version(change: node.change, size: UInt64(node.content.count))
    }
    return ContentVersion(
      change: node.change, size: UInt64(node.content.count), isSettled: node.isSettled,
      hasName: node.linkCount > 0)
  }

  package func version(of object: Object) throws(Nfsstat4) -> ContentVersion {
    try version(of: OpenFile(id: object.id))
  }

  package func peersAllowed(for object: Object) -> (@Sendable (HostAddress) -> Bool)? {
    guard let refused = refusedPeer.withLock({ $0 }) else { return nil }
    return { address in address != refused }
  }

  package var descriptorQuotaPerHost: Int? { simulation?.descriptorQuotaPerHost }

  package func isWorldReadable(_ object: Object, change: UInt64) -> Bool {
    self[object]?.isWorldReadable ?? false
  }

  package func listingVersion(of directory: Object, for caller: Caller) -> Int64? {
    listing.withLock { $0.version }
  }

  package func wasChanged(anyOf fileids: [UInt64]) -> Bool {
    listing.withLock { !$0.changed.isDisjoint(with: fileids) }
  }

  package func metadataExports(forPeerAt address: HostAddress) -> [UInt32] {
    servesMetadata.withLock { $0 } && refusedPeer.withLock { $0 } != address ? [1] : []
  }

  package func referralPaths(of object: Object, foundIn directory: Object, for caller: Caller)
    -> ReferralPaths?
  {
    guard servesMetadata.withLock({ $0 }), object.type == .NF4DIR else { return nil }
    return ReferralPaths(path: ["env"], directPath: [".direct", "env"])
  }

  package func flavors(of object: Object, entry: [UInt8]?, for caller: Caller) -> [SecurityFlavor] {
    [.sys]
  }
  package func isServedPrivately(_ object: Object) -> Bool {
    (try? node(object.id).isPrivate) ?? false
  }

  package func mayBeServedByPeers(_ object: Object) -> Bool {
    (try? node(object.id).isServed) ?? false
  }
}
