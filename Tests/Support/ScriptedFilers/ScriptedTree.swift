import Glibc
import NFSv4
import NIOCore
import ONCRPC
import TestMemoryTree
import TestSupport

/// A scripted filer's rules for an `InodeTable`. The exported directory is /a/b/c.
///
/// It checks permissions, and drops a file with its last name even if it is open.
struct ScriptedTree {
  typealias Node = Inode<Int, Details>

  /// The properties of a node beyond those of every `Inode`.
  struct Details {
    /// A user to whom its ACL denies everything.
    var deniedUser: UInt32?
    /// The error for reading the ACL with NFSv4, or NFS4ERR_MOVED for a referral.
    var refusal: Nfsstat4?
    /// How often NFSv4 repeats the ACL's last entry.
    var aclCount: Int
    /// The two lists of NFSv3's SETACL, which are stored but not enforced.
    var aclLists: ByteBuffer?
    var fsid: UInt64
    /// The index of the original, if it belongs to a snapshot.
    var original: Int?
    var accessed = ScriptedTree.longAgo
    var modified = ScriptedTree.longAgo
    var changed: Nfstime4
  }

  /// What the timestamps of changes are. NFSv4's change attribute is the ctime.
  enum Clock {
    case nanoseconds, wholeSeconds
    /// No change alters a timestamp.
    case stopped
  }

  static let root = 3
  static let longAgo = Nfstime4(seconds: 1_600_000_000, nseconds: 1)

  var clock = Clock.nanoseconds
  /// The length of handles, as far as the version of NFS allows.
  var handleBytes = NFS4.FHSIZE
  /// The fileid of all regular files, as when each has that of a removed one.
  var reusedFileid: UInt64?
  var squashesRoot = false
  /// The caller of the current request.
  var user = AuthsysParms(uid: 0, gid: 0) {
    didSet { if squashesRoot, user.uid == 0 { user = AuthsysParms(uid: 65534, gid: 65534) } }
  }
  var nodes = InodeTable(root: Node(type: .NF4DIR), id: 0)
  /// The number of entries that calls have added or removed.
  private(set) var entryChangeCount = 0

  init() {
    for (parent, name) in ["a", "b", "c"].enumerated() {
      add(name, Node(type: .NF4DIR, mode: 0o777), in: parent)
    }
  }

  // MARK: Changes at the filer itself

  /// Adds an object without changing any timestamp. It takes the name from any other object.
  @discardableResult
  mutating func add(_ name: String, _ node: Node = Node(), in directory: Int = root) -> Int {
    nodes.withdraw(Array(name.utf8), from: directory)
    return nodes.insert(node, as: Array(name.utf8), in: directory)
  }

  /// Returns the object at a path below the exported directory.
  func index(of path: String) -> Int? {
    path.split(separator: "/").reduce(Self.root) { directory, name in
      directory.flatMap { nodes[$0].child(Array(name.utf8)) }
    }
  }

  /// Changes an object and its ctime.
  mutating func change(_ index: Int, modifies: Bool = true, _ body: (inout Node) -> Void) {
    body(&nodes[index])
    var now = timespec()
    clock_gettime(CLOCK_REALTIME, &now)
    guard clock != .stopped else { return }
    nodes[index].changed = Nfstime4(
      seconds: Int64(now.tv_sec), nseconds: clock == .nanoseconds ? UInt32(now.tv_nsec) | 1 : 0)
    if modifies { nodes[index].modified = nodes[index].changed }
  }

  /// Copies the exported directory to `.snapshot`, which no listing shows. The copies are
  /// read-only, and have the fsid and the fileids of the originals.
  mutating func takeSnapshot() {
    func copy(_ index: Int, named name: [UInt8], in directory: Int) {
      var node = nodes[index]
      node.original = index
      let entries = exchange(&node.entries, with: [])
      nodes.withdraw(name, from: directory)
      let new = nodes.insert(node, as: name, in: directory)
      for entry in entries { copy(entry.id, named: entry.name, in: new) }
    }
    copy(Self.root, named: Array(".snapshot".utf8), in: Self.root)
  }

  // MARK: Queries

  func handle(_ index: Int, limitBytes: Int = NFS4.FHSIZE) -> NfsFh4 {
    var bytes = ByteBuffer(repeating: 7, count: min(handleBytes, limitBytes) - 8)
    bytes.writeInteger(index)
    return NfsFh4(bytes)
  }

  func index(of handle: NfsFh4, isOpen: (Int) -> Bool = { _ in false }) throws(Nfsstat4) -> Int {
    let index: Int = handle.bytes.getInteger(at: handle.bytes.writerIndex - 8) ?? -1
    guard let node = nodes.all[index], node.linkCount > 0 || isOpen(index) else {
      throw .NFS4ERR_STALE
    }
    return index
  }

  func fileid(_ index: Int) -> UInt64 {
    (nodes[index].type == .NF4REG ? reusedFileid : nil) ?? UInt64(nodes[index].original ?? index)
  }

  func changeAttribute(_ index: Int) -> Changeid4 {
    UInt64(nodes[index].changed.seconds) << 30 | UInt64(nodes[index].changed.nseconds)
  }

  /// Returns the caller's rights as the bits of a mode.
  private func rights(to index: Int) -> UInt32 {
    let node = nodes[index]
    guard user.uid == 0 || user.uid != node.deniedUser else { return 0 }
    return node.rights(of: user.uid, in: user.gids + [user.gid])
  }

  func access(to index: Int) -> Access4 {
    let bits: [(UInt32, Access4)] = [
      (4, .READ), (2, [.MODIFY, .EXTEND, .DELETE]), (1, [.LOOKUP, .EXECUTE]),
    ]
    return bits.reduce([]) { rights(to: index) & $1.0 != 0 ? $0.union($1.1) : $0 }
  }

  /// - Parameter ownerOverride: whether the owner needs no rights, as for READ and WRITE.
  func require(_ wanted: UInt32, to index: Int, ownerOverride: Bool = false) throws(Nfsstat4) {
    guard wanted & 2 == 0 || nodes[index].original == nil else { throw .NFS4ERR_ROFS }
    guard rights(to: index) & wanted == wanted || ownerOverride && user.uid == nodes[index].uid
    else { throw .NFS4ERR_ACCESS }
  }

  func lookup(_ name: [UInt8], in directory: Int) throws(Nfsstat4) -> Int {
    guard nodes[directory].type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    try require(1, to: directory)
    if name == Array("..".utf8) { return nodes[directory].parent }
    return try nodes[directory].existingChild(name)
  }

  func list(_ directory: Int) throws(Nfsstat4) -> [(name: [UInt8], node: Int, cookie: UInt64)] {
    try require(4, to: directory)
    return nodes[directory].entries.filter { $0.name != Array(".snapshot".utf8) }
      .map { (name: $0.name, node: $0.id, cookie: $0.cookie) }
  }

  func read(_ index: Int, at offset: UInt64, count: Int) throws(Nfsstat4) -> (
    data: ArraySlice<UInt8>, isEnd: Bool
  ) {
    try require(4, to: index, ownerOverride: true)
    return nodes[index].content.read(at: offset, count: count)
  }

  // MARK: Changes by callers

  mutating func write(_ bytes: [UInt8], to index: Int, at offset: Int) throws(Nfsstat4) {
    try require(2, to: index, ownerOverride: true)
    change(index) { $0.content.write(bytes, at: offset) }
  }

  /// - Parameter new: has numeric owners.
  mutating func set(_ new: FileAttributes, of index: Int) throws(Nfsstat4) {
    if new.size != nil { try require(2, to: index, ownerOverride: true) }
    let isOwner = nodes[index].isOwned(by: user.uid)
    guard isOwner || new.mode == nil && new.ownerGroup == nil, user.uid == 0 || new.owner == nil
    else { throw .NFS4ERR_PERM }
    change(index, modifies: new.size != nil) { node in
      node.mode = new.mode ?? node.mode
      if case .id(let id)? = new.owner { node.uid = id }
      if case .id(let id)? = new.ownerGroup { node.gid = id }
      if let size = new.size { node.content.resize(to: Int(size)) }
    }
    if case .clientTime(let time)? = new.timeAccessSet { nodes[index].accessed = time }
    if case .clientTime(let time)? = new.timeModifySet { nodes[index].modified = time }
  }

  mutating func create(
    _ name: [UInt8], _ type: NfsFtype4, _ new: FileAttributes, data: [UInt8] = [], in directory: Int
  ) throws(Nfsstat4) -> Int {
    try require(3, to: directory)
    try nodes[directory].requireNoChild(name)
    let index = nodes.allocate(
      Node(type: type, data: data, uid: user.uid, gid: user.gid, fsid: nodes[directory].fsid))
    change(index) { _ in }
    nodes[index].accessed = nodes[index].modified
    try set(new, of: index)
    nodes.enter(index, as: name, in: directory)
    entryChanged(in: directory)
    return index
  }

  mutating func link(_ index: Int, as name: [UInt8], in directory: Int) throws(Nfsstat4) {
    try require(3, to: directory)
    guard nodes[index].fsid == nodes[directory].fsid else { throw .NFS4ERR_XDEV }
    try nodes[directory].requireNoChild(name)
    nodes.link(index, as: name, in: directory)
    change(index, modifies: false) { _ in }
    entryChanged(in: directory)
  }

  mutating func remove(_ name: [UInt8], in directory: Int) throws(Nfsstat4) {
    let index = try lookup(name, in: directory)
    try require(3, to: directory)
    guard nodes[index].entries.isEmpty else { throw .NFS4ERR_NOTEMPTY }
    nodes.unlink(name, in: directory)
    change(index, modifies: false) { _ in }
    entryChanged(in: directory)
  }

  mutating func rename(_ name: [UInt8], in from: Int, to newName: [UInt8], in to: Int)
    throws(Nfsstat4)
  {
    let index = try lookup(name, in: from)
    for directory in [from, to] { try require(3, to: directory) }
    guard nodes[from].fsid == nodes[to].fsid else { throw .NFS4ERR_XDEV }
    if let target = nodes[to].child(newName) {
      guard target != index else { return }
      guard (nodes[target].type == .NF4DIR) == (nodes[index].type == .NF4DIR) else {
        throw nodes[target].type == .NF4DIR ? .NFS4ERR_ISDIR : .NFS4ERR_NOTDIR
      }
      try remove(newName, in: to)
    }
    nodes.move(index, named: name, in: from, to: newName, in: to)
    change(index, modifies: false) { _ in }
    for directory in [from, to] { entryChanged(in: directory) }
  }

  private mutating func entryChanged(in directory: Int) {
    entryChangeCount += 1
    change(directory) { _ in }
  }
}

extension ScriptedTree.Node {
  init(
    type: NfsFtype4 = .NF4REG, data: [UInt8] = [], mode: UInt32 = 0o755, uid: UInt32 = 1000,
    gid: UInt32 = 1000, refusal: Nfsstat4? = nil, aclCount: Int = 1, fsid: UInt64 = 77,
    original: Int? = nil, changed: Nfstime4 = ScriptedTree.longAgo
  ) {
    self.init(
      type: type, content: data, mode: mode, uid: uid, gid: gid,
      details: Details(
        refusal: refusal, aclCount: aclCount, fsid: fsid, original: original, changed: changed))
  }
}
