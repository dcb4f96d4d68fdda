import NFSv4
import NIOCore
import TestSupport
import VFS

/// A byte-range lock and its owner.
package struct MemoryLock: Sendable {
  package let owner: UInt64
  package let range: LockRange
  package let isExclusive: Bool

  package func overlaps(_ other: LockRange) -> Bool {
    range.offset <= other.last && other.offset <= range.last
  }
}

extension MemoryTree {
  package final class RangeLocks: Sendable {
    let file: UInt64
    let owner: UInt64
    let tree: MemoryTree

    init(file: UInt64, owner: UInt64, tree: MemoryTree) {
      self.file = file
      self.owner = owner
      self.tree = tree
    }

    deinit {
      tree.nodes.withLock { nodes in
        nodes.update(file) { $0.locks.removeAll { $0.owner == self.owner } }
      }
    }
  }

  package func isReadOnly(_ object: Object, for caller: Caller) -> Bool { isReadOnly }

  package func isOwner(_ caller: Caller, of object: Object) throws(Nfsstat4) -> Bool {
    owns(try node(object.id), caller)
  }

  package func supportedAttributes(of object: Object) throws(Nfsstat4) -> Bitmap4 {
    Bitmap4(attributes: [
      FATTR4.FH_EXPIRE_TYPE, FATTR4.LINK_SUPPORT, FATTR4.SYMLINK_SUPPORT, FATTR4.NAMED_ATTR,
      FATTR4.UNIQUE_HANDLES, FATTR4.TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.FSID, FATTR4.FILEID,
      FATTR4.MODE,
      FATTR4.NUMLINKS, FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.RAWDEV, FATTR4.FILEHANDLE,
      FATTR4.TIME_ACCESS_SET, FATTR4.TIME_MODIFY_SET, FATTR4.MODE_UMASK, FATTR4.MODE_SET_MASKED,
    ])
  }

  package func exclusiveCreateAttributes(of object: Object) throws(Nfsstat4) -> Bitmap4 {
    Bitmap4(attributes: [
      FATTR4.SIZE, FATTR4.MODE, FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.MODE_UMASK,
    ])
  }

  // MARK: Names

  private func pause() {
    let body = interlude.withLock { interlude in
      defer { interlude = nil }
      return interlude
    }
    body?()
    simulation?.interleave()
  }

  package func checkName(_ name: [UInt8]) throws(Nfsstat4) {
    guard !name.isEmpty else { throw .NFS4ERR_INVAL }
    guard name.count <= NFS4.nameLimitBytes else { throw .NFS4ERR_NAMETOOLONG }
    guard !name.contains(UInt8(ascii: "/")), !name.contains(0) else { throw .NFS4ERR_BADCHAR }
    guard name != Array(".".utf8), name != Array("..".utf8) else { throw .NFS4ERR_BADNAME }
  }

  /// Returns a directory's node, or throws unless the caller may modify its entries.
  private func changeable(_ directory: Object, _ caller: Caller) throws(Nfsstat4) -> Node {
    let node = try node(directory.id)
    guard node.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    guard !isReadOnly else { throw .NFS4ERR_ROFS }
    guard may(.write, node, caller) else { throw .NFS4ERR_ACCESS }
    return node
  }

  private func advanceChange(of id: UInt64, in nodes: inout InodeTable<UInt64, Details>) {
    nodes.update(id) { $0.details.advanceChange(simulation) }
  }

  private func bump(_ directory: UInt64) -> ChangeInfo4 {
    nodes.withLock { nodes in
      let before = nodes.all[directory]?.change ?? 0
      advanceChange(of: directory, in: &nodes)
      return ChangeInfo4(
        atomic: true, before: before, after: nodes.all[directory]?.change ?? before + 1)
    }
  }

  private func newNode(_ type: NfsFtype4, _ attributes: FileAttributes, _ caller: Caller) -> Node {
    let umask = attributes.modeUmask.map { $0.mode & ~$0.umask }
    var node = Node(type: type, mode: attributes.mode ?? umask ?? 0o600, details: Details())
    if case .sys(let uid, let gid, _) = caller.principal {
      node.uid = uid
      node.gid = gid
    }
    if let size = attributes.size { node.content.resize(to: Int(size)) }
    return node
  }

  private func set(_ attributes: FileAttributes) -> Bitmap4 { Fattr4(attributes).attrmask }

  package func create(
    _ name: [UInt8], in directory: Object, _ mode: CreateMode, attributes: FileAttributes,
    access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<Object, OpenFile> {
    simulation?.interleave()
    defer { simulation?.interleave() }
    try checkName(name)
    let node = try node(directory.id)
    guard node.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    if let id = node.child(name) {
      let object = try object(id)
      let existing = try self.node(object.id)
      var attributesSet = Bitmap4()
      switch mode {
      case .unchecked: break
      case .guarded: throw .NFS4ERR_EXIST
      case .exclusive(let verifier):
        guard existing.verifier == verifier else { throw .NFS4ERR_EXIST }
        attributesSet = set(attributes)
      }
      return CreateResult(
        object: object, file: nil, attributesSet: attributesSet,
        directoryChange: ChangeInfo4(atomic: true, before: node.change, after: node.change))
    }
    _ = try changeable(directory, caller)
    var new = newNode(.NF4REG, attributes, caller)
    if case .exclusive(let verifier) = mode { new.verifier = verifier }
    let object = insert(new, as: name, in: directory.id)
    var attributesSet = set(attributes)
    if new.verifier != nil { attributesSet.insert(bit: FATTR4.TIME_ACCESS_SET) }
    return CreateResult(
      object: object, file: OpenFile(id: object.id, access: access),
      attributesSet: attributesSet, directoryChange: bump(directory.id))
  }

  package func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: Object, attributes: FileAttributes,
    for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<Object, OpenFile> {
    simulation?.interleave()
    try checkName(name)
    let parent = try changeable(directory, caller)
    try parent.requireNoChild(name)
    var node: Node
    switch type {
    case .reg, .attrdir, .namedattr, .undefined: throw .NFS4ERR_BADTYPE
    case .dir: node = newNode(.NF4DIR, attributes, caller)
    case .lnk(let text):
      node = newNode(.NF4LNK, attributes, caller)
      node.content = text
    case .blk(let device), .chr(let device):
      if case .sys(let uid, _, _) = caller.principal, uid != 0 { throw .NFS4ERR_PERM }
      var isBlock = false
      if case .blk = type { isBlock = true }
      node = newNode(isBlock ? .NF4BLK : .NF4CHR, attributes, caller)
      node.device = device
    case .sock: node = newNode(.NF4SOCK, attributes, caller)
    case .fifo: node = newNode(.NF4FIFO, attributes, caller)
    }
    let object = insert(node, as: name, in: directory.id)
    defer { simulation?.interleave() }
    return CreateResult(
      object: object, file: nil, attributesSet: set(attributes),
      directoryChange: bump(directory.id))
  }

  package func link(
    _ object: Object, as name: [UInt8], in directory: Object, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    simulation?.interleave()
    try checkName(name)
    let parent = try changeable(directory, caller)
    guard object.type != .NF4DIR else { throw .NFS4ERR_ISDIR }
    try parent.requireNoChild(name)
    _ = try node(object.id)
    nodes.withLock { nodes in
      nodes.link(object.id, as: name, in: directory.id)
      advanceChange(of: object.id, in: &nodes)
    }
    defer { simulation?.interleave() }
    return bump(directory.id)
  }

  private func isExpected(_ id: UInt64?, _ expected: ExpectedEntry) -> Bool {
    switch expected {
    case .anything: true
    case .nothing: id == nil
    case .object(let handle): id.map(Self.handle) == handle
    }
  }

  private func unlink(_ name: [UInt8], in directory: UInt64) {
    nodes.withLock { nodes in
      if let id = nodes.unlink(name, in: directory) { advanceChange(of: id, in: &nodes) }
    }
  }

  package func remove(
    _ name: [UInt8], in directory: Object, expecting expected: ExpectedEntry, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    pause()
    try checkName(name)
    let parent = try changeable(directory, caller)
    let id = try parent.existingChild(name)
    guard isExpected(id, expected) else { throw .NFS4ERR_DELAY }
    let node = try node(id)
    guard node.type != .NF4DIR || node.entries.isEmpty else { throw .NFS4ERR_NOTEMPTY }
    unlink(name, in: directory.id)
    defer { simulation?.interleave() }
    return bump(directory.id)
  }

  package func rename(
    _ name: [UInt8], in directory: Object, to newName: [UInt8], in newDirectory: Object,
    expecting expectedSource: ExpectedEntry, replacing expectedTarget: ExpectedEntry,
    for caller: Caller
  ) throws(Nfsstat4) -> RenameResult {
    pause()
    try checkName(name)
    try checkName(newName)
    let source = try changeable(directory, caller)
    let target = try changeable(newDirectory, caller)
    let id = try source.existingChild(name)
    let replaced = target.child(newName)
    guard isExpected(id, expectedSource), isExpected(replaced, expectedTarget) else {
      throw .NFS4ERR_DELAY
    }
    if let replaced {
      let (moved, old) = (try node(id), try node(replaced))
      guard (moved.type == .NF4DIR) == (old.type == .NF4DIR), old.entries.isEmpty else {
        throw .NFS4ERR_EXIST
      }
      if name != newName || directory.id != newDirectory.id { unlink(newName, in: newDirectory.id) }
    }
    nodes.withLock { nodes in
      nodes.move(id, named: name, in: directory.id, to: newName, in: newDirectory.id)
      advanceChange(of: id, in: &nodes)
    }
    let change = bump(directory.id)
    defer { simulation?.interleave() }
    return RenameResult(
      source: change, target: directory.id == newDirectory.id ? change : bump(newDirectory.id))
  }

  // MARK: Attributes and content

  package func setAttributes(
    _ attributes: FileAttributes, of object: Object, through file: OpenFile?, for caller: Caller
  ) -> SetAttributesResult {
    simulation?.interleave()
    defer { simulation?.interleave() }
    if let fault = fault.withLock({ $0 }) {
      return SetAttributesResult(status: fault, set: Bitmap4())
    }
    guard var node = self[object] else {
      return SetAttributesResult(status: .NFS4ERR_STALE, set: Bitmap4())
    }
    guard !isReadOnly else { return SetAttributesResult(status: .NFS4ERR_ROFS, set: Bitmap4()) }
    var done = Bitmap4()
    if let size = attributes.size {
      let isAllowed = file?.access.contains(.write) ?? may(.write, node, caller)
      guard isAllowed else { return SetAttributesResult(status: .NFS4ERR_ACCESS, set: done) }
      node.content.resize(to: Int(clamping: size))
      done.insert(bit: FATTR4.SIZE)
      change(object) { $0.content = node.content }
    }
    if let failure = node.changeFailure {
      change(object) { $0.changeFailure = nil }
      return SetAttributesResult(status: failure, set: done)
    }
    if let mode = attributes.mode {
      guard owns(node, caller) else { return SetAttributesResult(status: .NFS4ERR_PERM, set: done) }
      change(object) { $0.mode = mode }
      done.insert(bit: FATTR4.MODE)
    }
    if case .id(let uid)? = attributes.owner {
      change(object) { $0.uid = uid }
      done.insert(bit: FATTR4.OWNER)
    }
    change(object) { $0.details.advanceChange(simulation) }
    return SetAttributesResult(status: .NFS4_OK, set: done.union(set(attributes)))
  }

  package func write(
    _ file: OpenFile, at offset: UInt64, _ data: UnsafeRawBufferPointer, stability: StableHow4
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4) {
    pause()
    let node = try node(file.id)
    guard file.access.contains(.write) else { throw .NFS4ERR_OPENMODE }
    if let failure = node.changeFailure { throw failure }
    guard offset < 1 << 40 else { throw .NFS4ERR_FBIG }
    let bytes = simulation?.nextBlock() ?? Array(data)
    change(try object(file.id)) { node in
      node.content.write(bytes, at: Int(offset))
      node.details.advanceChange(simulation)
      node.isDirty = stability == .UNSTABLE4
    }
    defer { simulation?.interleave() }
    return (bytes.count, stability)
  }

  package func commit(_ file: OpenFile) throws(Nfsstat4) {
    let node = try node(file.id)
    if let failure = node.changeFailure { throw failure }
    change(try object(file.id)) { $0.isDirty = false }
    guard node.isDirty, node.isDoomed else { return }
    losses.add(1, ordering: .relaxed)
    throw .NFS4ERR_IO
  }

  package func isUncommitted(_ file: OpenFile) -> Bool {
    file.access.contains(.write) && nodes.withLock { $0.all[file.id]?.isDirty == true }
  }

  /// Simulates evicting a file from the page cache, which also discards any pending writeback
  /// error.
  package func forget(_ object: Object) {
    change(object) {
      $0.isDirty = false
      $0.isDoomed = false
    }
  }

  package var dataLossCount: UInt32 { losses.load(ordering: .relaxed) }
}
