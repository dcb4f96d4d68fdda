import NFSv4
import NIOCore
import TestSupport
import VFS

/// Space allocation, byte-range locks and extended attributes. Bytes with value zero count as
/// holes.
extension MemoryTree {
  package func seek(
    _ file: OpenFile, from offset: UInt64, to what: DataContent4
  ) throws(Nfsstat4) -> (isEnd: Bool, offset: UInt64) {
    let content = try node(file.id).content
    guard offset < UInt64(content.count) else { throw .NFS4ERR_NXIO }
    let isWanted: (UInt8) -> Bool =
      what == .NFS4_CONTENT_DATA ? { $0 != 0 } : { $0 == 0 }
    guard let index = content[Int(offset)...].firstIndex(where: isWanted) else {
      return (true, UInt64(content.count))
    }
    return (false, UInt64(index))
  }

  package func allocate(_ file: OpenFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    guard file.access.contains(.write) else { throw .NFS4ERR_OPENMODE }
    guard count > 0, count < 1 << 30, offset < 1 << 30 else { throw .NFS4ERR_INVAL }
    change(try object(file.id)) { node in
      node.content.resize(to: max(node.content.count, Int(offset + count)))
      node.details.advanceChange(simulation)
    }
  }

  package func deallocate(_ file: OpenFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    guard file.access.contains(.write) else { throw .NFS4ERR_OPENMODE }
    guard count > 0 else { throw .NFS4ERR_INVAL }
    change(try object(file.id)) { node in
      let end = min(UInt64(node.content.count), offset.addingReportingOverflow(count).partialValue)
      for index in Int(min(offset, end))..<Int(end) { node.content[index] = 0 }
      node.details.advanceChange(simulation)
    }
  }

  /// The maximum number of bytes that one call of `copy` copies.
  package static var copySliceBytes: UInt64 { 4 }

  package func copy(
    from source: OpenFile, at sourceOffset: UInt64, to target: OpenFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) -> UInt64 {
    guard source.access.contains(.read), target.access.contains(.write) else {
      throw .NFS4ERR_OPENMODE
    }
    if let failure = try node(target.id).changeFailure { throw failure }
    let content = try node(source.id).content.dropFirst(Int(sourceOffset))
    let bytes = ByteBuffer(bytes: content.prefix(Int(min(count, Self.copySliceBytes))))
    guard bytes.readableBytes > 0 else { return 0 }
    _ = try bytes.withUnsafeReadableBytes { bytes throws(Nfsstat4) in
      try write(target, at: targetOffset, bytes, stability: .UNSTABLE4)
    }
    return UInt64(bytes.readableBytes)
  }

  package func clone(
    from source: OpenFile, at sourceOffset: UInt64, to target: OpenFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) {
    guard sourceOffset % 4 == 0, targetOffset % 4 == 0 else { throw .NFS4ERR_INVAL }
    let content = try node(source.id).content.dropFirst(Int(sourceOffset))
    let bytes = ByteBuffer(bytes: count == 0 ? content : content.prefix(Int(count)))
    guard count == 0 || bytes.readableBytes == Int(count) else { throw .NFS4ERR_INVAL }
    _ = try bytes.withUnsafeReadableBytes { bytes throws(Nfsstat4) in
      try write(target, at: targetOffset, bytes, stability: .UNSTABLE4)
    }
  }

  // MARK: Byte-range locks

  /// The lock owner that represents a local process.
  package static var processOwner: UInt64 { 0 }

  package func confirmReclaim(on file: OpenFile, isLocked: Bool) -> Bool { isLocked }
  package func awaitsReclaims(_ file: NfsFh4) -> Bool { false }
  package func separatesOwners(of file: OpenFile) -> Bool { false }
  package func lockedFile(of holder: any RangeLockHolder, for file: OpenFile) -> OpenFile? { file }

  package func makeLockHolder(on file: OpenFile, owner: UInt64 = 0) throws(Nfsstat4)
    -> any RangeLockHolder
  {
    let owner = nextLocks.withLock { next in
      defer { next += 1 }
      return next
    }
    return RangeLocks(file: file.id, owner: owner, tree: self)
  }

  /// Locks a range on behalf of a local process.
  package func lockLocally(_ object: Object, _ range: LockRange, isExclusive: Bool = true) {
    change(object) {
      $0.locks.append(
        MemoryLock(owner: Self.processOwner, range: range, isExclusive: isExclusive))
    }
  }

  package func conflict(
    with range: LockRange, isExclusive: Bool, on file: OpenFile
  ) throws(Nfsstat4) -> RangeConflict? {
    try makeLockHolder(on: file).conflict(with: range, isExclusive: isExclusive)
  }

  // MARK: Extended attributes

  package func extendedAttribute(
    _ name: [UInt8], of object: Object, for caller: Caller
  ) throws(Nfsstat4) -> [UInt8] {
    let node = try node(object.id)
    guard may(.read, node, caller) else { throw .NFS4ERR_ACCESS }
    guard let value = node.extended[name] else { throw .NFS4ERR_NOXATTR }
    return value
  }

  package func setExtendedAttribute(
    _ name: [UInt8], to value: UnsafeRawBufferPointer, _ option: SetxattrOption4,
    of object: Object, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let node = try node(object.id)
    guard !isReadOnly else { throw .NFS4ERR_ROFS }
    guard may(.write, node, caller) else { throw .NFS4ERR_ACCESS }
    switch option {
    case .SETXATTR4_EITHER: break
    case .SETXATTR4_CREATE: if node.extended[name] != nil { throw .NFS4ERR_EXIST }
    case .SETXATTR4_REPLACE: if node.extended[name] == nil { throw .NFS4ERR_NOXATTR }
    }
    let bytes = Array(value)
    change(object) {
      $0.extended[name] = bytes
      $0.details.advanceChange(simulation)
    }
    return ChangeInfo4(atomic: false, before: node.change, after: node.change + 1)
  }

  package func listExtendedAttributes(
    of object: Object, after cookie: UInt64, for caller: Caller,
    _ body: (_ name: [UInt8], _ cookie: UInt64) -> Bool
  ) throws(Nfsstat4) -> Bool {
    let names = try node(object.id).extended.keys.sorted { $0.lexicographicallyPrecedes($1) }
    for (index, name) in names.enumerated().dropFirst(Int(cookie)) {
      guard body(name, UInt64(index + 1)) else { return false }
    }
    return true
  }

  package func removeExtendedAttribute(
    _ name: [UInt8], of object: Object, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let node = try node(object.id)
    guard !isReadOnly else { throw .NFS4ERR_ROFS }
    guard may(.write, node, caller) else { throw .NFS4ERR_ACCESS }
    guard node.extended[name] != nil else { throw .NFS4ERR_NOXATTR }
    change(object) {
      $0.extended[name] = nil
      $0.details.advanceChange(simulation)
    }
    return ChangeInfo4(atomic: false, before: node.change, after: node.change + 1)
  }
}

extension MemoryTree.RangeLocks: RangeLockHolder {
  package func lock(
    _ range: LockRange, isExclusive: Bool
  ) throws(Nfsstat4) -> RangeConflict? {
    if let conflict = try conflict(with: range, isExclusive: isExclusive) {
      return conflict
    }
    try unlock(range)
    tree.change(try tree.object(file)) {
      $0.locks.append(
        MemoryLock(owner: owner, range: range, isExclusive: isExclusive))
    }
    return nil
  }

  package func conflict(
    with range: LockRange, isExclusive: Bool
  ) throws(Nfsstat4) -> RangeConflict? {
    let held = try tree.node(file).locks.first {
      $0.owner != owner && $0.overlaps(range) && ($0.isExclusive || isExclusive)
    }
    return held.map {
      RangeConflict(
        range: $0.range, isExclusive: $0.isExclusive,
        processID: $0.owner == MemoryTree.processOwner ? 4711 : nil)
    }
  }

  package func unlock(_ range: LockRange) throws(Nfsstat4) {
    let failure = tree.lockFailure.withLock { failure in
      defer { failure = nil }
      return failure
    }
    if let failure { throw failure }
    tree.change(try tree.object(file)) { node in
      node.locks = node.locks.flatMap { held -> [MemoryLock] in
        guard held.owner == owner, held.overlaps(range) else { return [held] }
        var rest: [MemoryLock] = []
        if held.range.offset < range.offset {
          rest.append(
            MemoryLock(
              owner: held.owner,
              range: LockRange(first: held.range.offset, last: range.offset - 1),
              isExclusive: held.isExclusive))
        }
        if held.range.last > range.last {
          rest.append(
            MemoryLock(
              owner: held.owner, range: LockRange(first: range.last + 1, last: held.range.last),
              isExclusive: held.isExclusive))
        }
        return rest
      }
    }
  }
}
