import NFSServer
import NFSv4
import NIOCore
import Support
import Synchronization
import VFS

/// An exported tree in memory.
final class MemoryTree: VirtualFileSystem, NamespaceMutation, SpaceManagement, ServerSideCopy,
  ExtendedAttributeWriting, ByteRangeLocking, ServePolicy
{
  struct Object: FileObject {
    let id: UInt64
    let type: NfsFtype4
    let exportID: UInt32
    var handle: NfsFh4 { NfsFh4(ByteBuffer(integer: id)) }
  }

  struct OpenFile: Sendable {
    let id: UInt64
    var access: FileAccess = .read
  }

  struct Node: Sendable {
    var type: NfsFtype4
    var parent: UInt64
    var names: [[UInt8]] = []
    var children: [UInt64] = []
    var content: [UInt8] = []
    var mode: UInt32
    var uid: UInt32 = 0
    var gid: UInt32 = 0
    var linkCount: UInt32 = 1
    var device = Specdata4(specdata1: 0, specdata2: 0)
    /// The verifier of the EXCLUSIVE4_1 create that made the file.
    var verifier: Verifier4?
    var extended: [[UInt8]: [UInt8]] = [:]
    var locks: [MemoryLock] = []
    /// Whether the file has uncommitted writes.
    var isDirty = false
    /// Whether writeback of the dirty data will fail. The error is reported once, to the next
    /// commit.
    var isDoomed = false
    var change: Changeid4 = 1
    var isSettled = true
    var isBeingWritten = false
    var isServed = true
    /// The error with which every query of the file's version fails.
    var versionFailure: Nfsstat4?
    /// The number of further opens that fail as stale.
    var staleOpens = 0
    /// The error with which the next WRITE, COMMIT or SETATTR fails.
    var changeFailure: Nfsstat4?
  }

  static let rootID: UInt64 = 1
  static let rootObject = Object(id: rootID, type: .NF4DIR, exportID: 0)

  let nodes = Mutex<[UInt64: Node]>([
    MemoryTree.rootID: Node(type: .NF4DIR, parent: MemoryTree.rootID, mode: 0o755)
  ])

  /// Whether all metadata counts as cached, so that operations can run inline on an event loop.
  let isAtHand = Atomic<Bool>(true)
  /// Whether file content counts as cached too.
  let isContentAtHand = Atomic<Bool>(true)
  /// An address that may not use the export.
  let refusedAddress = Mutex<HostAddress?>(nil)
  /// A peer that may serve nothing.
  let refusedPeer = Mutex<HostAddress?>(nil)
  /// Whether export 1 has `serve.metadata`. Its pseudo path is /env.
  let servesMetadata = Mutex(false)
  /// Whether writers get a delegation without requesting one.
  let delegatesUnasked = Mutex(false)
  /// The version of every directory, and the recently changed objects.
  let listing = Mutex<(version: Int64?, changed: Set<UInt64>)>((nil, []))
  /// The error with which every operation on an object fails, once its filehandle has been
  /// resolved.
  let fault = Mutex<Nfsstat4?>(nil)
  private let readOnly = Mutex(false)
  /// Makes the whole export read-only.
  func setReadOnly() { readOnly.withLock { $0 = true } }
  var isReadOnly: Bool { readOnly.withLock { $0 } }
  /// Additional attributes that the file system supports.
  let moreAttributes = Mutex(Bitmap4())
  /// A closure that runs in the middle of a change, at the point where another change could race
  /// with it.
  let interlude = Mutex<(@Sendable () -> Void)?>(nil)
  let nextLocks = Mutex<UInt64>(1)
  /// The error with which the next unlock fails.
  let lockFailure = Mutex<Nfsstat4?>(nil)
  /// The export IDs of the objects that are not in the first export.
  let exports = Mutex<[UInt64: UInt32]>([:])
  private let twins = Mutex<[NfsFh4: NfsFh4]>([:])
  /// The number of times that written data was lost.
  let losses = Atomic<UInt32>(0)
  /// Whether opens under the server's own identity are refused, as with root squashing by another
  /// NFS server.
  let isSquashed = Atomic<Bool>(false)

  /// Adds an object to the root, or to another directory.
  @discardableResult
  func add(
    _ name: String, _ type: NfsFtype4 = .NF4REG, content: [UInt8] = Array("content".utf8),
    mode: UInt32 = 0o644, uid: UInt32 = 0, in directory: UInt64 = MemoryTree.rootID
  ) -> Object {
    nodes.withLock { nodes in
      let node = Node(
        type: type, parent: directory, content: type == .NF4DIR ? [] : content, mode: mode,
        uid: uid)
      return Self.insert(node, as: Array(name.utf8), in: directory, &nodes)
    }
  }

  static func insert(
    _ node: Node, as name: [UInt8], in directory: UInt64, _ nodes: inout [UInt64: Node]
  ) -> Object {
    let id = (nodes.keys.max() ?? 0) + 1
    nodes[id] = node
    nodes[directory]?.names.append(name)
    nodes[directory]?.children.append(id)
    return Object(id: id, type: node.type, exportID: 1)
  }

  /// The object's current node, or nil if it was removed.
  subscript(object: Object) -> Node? { nodes.withLock { $0[object.id] } }

  /// Returns the object with the given name in the root or in another directory.
  func named(_ name: String, in directory: UInt64 = MemoryTree.rootID) -> Object? {
    nodes.withLock { nodes in
      guard let node = nodes[directory], let index = node.names.firstIndex(of: Array(name.utf8)),
        let child = nodes[node.children[index]]
      else { return nil }
      return Object(id: node.children[index], type: child.type, exportID: 1)
    }
  }

  func change(_ object: Object, _ body: (inout Node) -> Void) {
    nodes.withLock { nodes in
      guard var node = nodes[object.id] else { return }
      body(&node)
      nodes[object.id] = node
    }
  }

  /// Replaces the content and updates the change attribute.
  func rewrite(_ object: Object, _ content: String = "another") {
    change(object) {
      $0.content = Array(content.utf8)
      $0.change += 1
    }
  }

  /// Makes two objects aliases of the same file.
  func makeOne(_ first: Object, _ second: Object) {
    twins.withLock {
      $0[first.handle] = second.handle
      $0[second.handle] = first.handle
    }
  }

  func hasExports(for address: HostAddress) -> Bool { refusedAddress.withLock { $0 } != address }

  func otherHandles(of object: Object) -> [NfsFh4] {
    twins.withLock { [$0[object.handle]].compactMap { $0 } }
  }

  func remove(_ object: Object) { nodes.withLock { $0[object.id] = nil } }

  func node(_ id: UInt64) throws(Nfsstat4) -> Node {
    if let fault = fault.withLock({ $0 }) { throw fault }
    guard let node = nodes.withLock({ $0[id] }) else { throw .NFS4ERR_STALE }
    return node
  }

  func may(_ access: FileAccess, _ node: Node, _ caller: Caller) -> Bool {
    let bits = (access.contains(.read) ? 4 : 0) | (access.contains(.write) ? 2 : 0) as UInt32
    switch caller.principal {
    case .sys(let uid, _, _) where uid == 0: return true
    case .sys(let uid, _, _) where uid == node.uid: return node.mode >> 6 & bits == bits
    default: return node.mode & bits == bits
    }
  }

  func owns(_ node: Node, _ caller: Caller) -> Bool {
    if case .sys(let uid, _, _) = caller.principal { return uid == 0 || uid == node.uid }
    return false
  }

  func object(_ id: UInt64) throws(Nfsstat4) -> Object {
    let handle = NfsFh4(ByteBuffer(integer: id))
    return Object(id: id, type: try node(id).type, exportID: exportID(of: handle))
  }

  // MARK: VirtualFileSystem

  func root() throws(Nfsstat4) -> Object { try object(Self.rootID) }

  func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> Object {
    let object = try objectUnchecked(handle)
    guard refusedAddress.withLock({ $0 }) != caller.address else { throw .NFS4ERR_ACCESS }
    return object
  }

  func objectUnchecked(_ handle: NfsFh4) throws(Nfsstat4) -> Object {
    guard handle.bytes.readableBytes == 8,
      let id: UInt64 = handle.bytes.getInteger(at: handle.bytes.readerIndex)
    else { throw .NFS4ERR_BADHANDLE }
    guard let node = nodes.withLock({ $0[id] }) else { throw .NFS4ERR_STALE }
    return Object(id: id, type: node.type, exportID: exportID(of: handle))
  }

  func exportID(of handle: NfsFh4) -> UInt32 {
    guard let id: UInt64 = handle.bytes.getInteger(at: handle.bytes.readerIndex) else { return 0 }
    return exports.withLock { $0[id] } ?? (id == Self.rootID ? 0 : 1)
  }

  func cachedObject(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> Object? {
    isAtHand.load(ordering: .relaxed) ? try object(handle, for: caller) : nil
  }

  func cachedLookup(
    _ name: [UInt8], in directory: Object, for caller: Caller
  ) throws(Nfsstat4) -> Object? {
    isAtHand.load(ordering: .relaxed) ? try lookup(name, in: directory, for: caller) : nil
  }

  func readCached(
    _ file: OpenFile, at offset: UInt64, into room: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int? {
    isAtHand.load(ordering: .relaxed) && isContentAtHand.load(ordering: .relaxed)
      ? try read(file, at: offset, into: room) : nil
  }

  func lookup(
    _ name: [UInt8], in directory: Object, for caller: Caller
  ) throws(Nfsstat4) -> Object {
    let node = try node(directory.id)
    guard node.type == .NF4DIR else {
      throw node.type == .NF4LNK ? .NFS4ERR_SYMLINK : .NFS4ERR_NOTDIR
    }
    try checkName(name)
    guard let index = node.names.firstIndex(of: name) else { throw .NFS4ERR_NOENT }
    return try object(node.children[index])
  }

  func parent(of directory: Object, for caller: Caller) throws(Nfsstat4) -> Object {
    let node = try node(directory.id)
    guard node.type == .NF4DIR else {
      throw node.type == .NF4LNK ? .NFS4ERR_SYMLINK : .NFS4ERR_NOTDIR
    }
    guard directory.id != Self.rootID else { throw .NFS4ERR_NOENT }
    return try object(node.parent)
  }

  func attributes(of object: Object, mask: Bitmap4) throws(Nfsstat4) -> FileAttributes {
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

  func access(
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

  func readLink(_ object: Object, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    try node(object.id).content
  }

  func readDirectory(
    _ directory: Object, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    let node = try node(directory.id)
    // The first entry's cookie is 3.
    let skipped = cookie == 0 ? 0 : Int(cookie) - 2
    for index in node.names.indices.dropFirst(skipped) {
      let object = try object(node.children[index])
      var attributes = try attributes(of: object, mask: mask)
      if mask.contains(bit: FATTR4.FILEHANDLE) { attributes.filehandle = object.handle }
      let entry = DirectoryEntry(
        name: node.names[index], cookie: UInt64(index + 3), attributes: attributes)
      guard body(entry) else { return false }
    }
    return true
  }

  func open(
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

  func prepareWriting(_ file: OpenFile) throws(Nfsstat4) -> OpenFile {
    OpenFile(id: file.id, access: file.access.union(.write))
  }

  func upgrade(
    _ file: OpenFile, adding access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> OpenFile {
    let added = try open(
      try object(file.id), access: access, ownerOverride: false, for: caller)
    return OpenFile(id: file.id, access: file.access.union(added.access))
  }

  func keepAlive(_ object: Object) -> OpenFile { OpenFile(id: object.id) }

  func isBeingWritten(_ file: OpenFile) -> Bool {
    nodes.withLock { $0[file.id]?.isBeingWritten == true }
  }

  func openUnchecked(_ object: Object) throws(Nfsstat4) -> OpenFile {
    if isSquashed.load(ordering: .relaxed) { throw .NFS4ERR_ACCESS }
    return OpenFile(id: try node(object.id).type == .NF4REG ? object.id : 0)
  }

  func read(
    _ file: OpenFile, at offset: UInt64, into room: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int {
    let content = try node(file.id).content.dropFirst(Int(offset)).prefix(room.count)
    room.copyBytes(from: content)
    return content.count
  }

  func version(of file: OpenFile) throws(Nfsstat4) -> ContentVersion {
    let node = try node(file.id)
    if let failure = node.versionFailure { throw failure }
    return ContentVersion(
      change: node.change, size: UInt64(node.content.count), isSettled: node.isSettled,
      hasName: node.linkCount > 0)
  }

  func version(of object: Object) throws(Nfsstat4) -> ContentVersion {
    try version(of: OpenFile(id: object.id))
  }

  func peersAllowed(for object: Object) -> (@Sendable (HostAddress) -> Bool)? {
    guard let refused = refusedPeer.withLock({ $0 }) else { return nil }
    return { address in address != refused }
  }

  func delegatesWriting(_ object: Object) -> Bool { delegatesUnasked.withLock { $0 } }

  func listingVersion(of directory: Object, for caller: Caller) -> Int64? {
    listing.withLock { $0.version }
  }

  func wasChanged(anyOf fileids: [UInt64]) -> Bool {
    listing.withLock { !$0.changed.isDisjoint(with: fileids) }
  }

  func metadataExports(forPeerAt address: HostAddress) -> [UInt32] {
    servesMetadata.withLock { $0 } && refusedPeer.withLock { $0 } != address ? [1] : []
  }

  func referralPaths(of object: Object, foundIn directory: Object) -> ReferralPaths? {
    guard servesMetadata.withLock({ $0 }), object.type == .NF4DIR else { return nil }
    return ReferralPaths(path: ["env"], directPath: [".direct", "env"])
  }

  func flavors(of object: Object, entry: [UInt8]?, for caller: Caller) -> [SecurityFlavor] {
    [.sys]
  }
  func isServedPrivately(_ object: Object) -> Bool { false }

  func mayBeServedByPeers(_ object: Object) -> Bool {
    (try? node(object.id).isServed) ?? false
  }
}
