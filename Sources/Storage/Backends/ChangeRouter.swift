import Filer
import LocalDisk
import NFSv4
import NIOCore
import VFS

/// Passes each change to the back end of the object's export. A change that names objects of two
/// back ends fails with NFS4ERR_XDEV.
struct ChangeRouter: Sendable {
  typealias Object = ExportedObject
  typealias OpenFile = ExportedFile

  let disk: FileSystemCapabilities<PosixObject, PosixFile>
  let filers: FilerExports
}

extension ChangeRouter: FileWriting {
  func isReadOnly(_ object: Object, for caller: Caller) -> Bool {
    switch object.kind {
    case .disk(let object): disk.writing.isReadOnly(object, for: caller)
    case .filer(let object): !object.export.isWritable(for: caller)
    }
  }

  func isOwner(_ caller: Caller, of object: Object) throws(Nfsstat4) -> Bool {
    switch object.kind {
    case .disk(let object): try disk.writing.isOwner(caller, of: object)
    case .filer(let object): try object.export.attributes.isOwner(caller, of: object)
    }
  }

  func upgrade(_ file: OpenFile, adding access: FileAccess, for caller: Caller) throws(Nfsstat4)
    -> OpenFile
  {
    switch file.kind {
    case .disk(let file): OpenFile(try disk.writing.upgrade(file, adding: access, for: caller))
    case .filer(let file):
      OpenFile(try file.export.contents.upgrade(file, adding: access, for: caller))
    }
  }

  func canWriteLater(_ object: Object) -> Bool {
    object.disk.map(disk.writing.canWriteLater) ?? true
  }

  func prepareWriting(_ file: OpenFile) throws(Nfsstat4) -> OpenFile {
    guard let local = file.disk else { return file }
    return OpenFile(try disk.writing.prepareWriting(local))
  }

  func setAttributes(
    _ attributes: FileAttributes, of object: Object, through file: OpenFile?, for caller: Caller
  )
    -> SetAttributesResult
  {
    switch object.kind {
    case .disk(let object):
      disk.writing.setAttributes(attributes, of: object, through: file?.disk, for: caller)
    case .filer(let object):
      object.export.attributes.set(attributes, of: object, through: file?.filer, for: caller)
    }
  }

  func write(
    _ file: OpenFile, at offset: UInt64, _ data: UnsafeRawBufferPointer, stability: StableHow4
  )
    throws(Nfsstat4) -> (count: Int, committed: StableHow4)
  {
    switch file.kind {
    case .disk(let file): try disk.writing.write(file, at: offset, data, stability: stability)
    case .filer(let file):
      try file.export.contents.write(
        file, at: offset, ByteBuffer(bytes: data), stability: stability)
    }
  }

  func commit(_ file: OpenFile) throws(Nfsstat4) {
    switch file.kind {
    case .disk(let file): try disk.writing.commit(file)
    case .filer(let file): try file.export.contents.commit(file)
    }
  }

  /// The MDS acknowledges nothing as stable that a filer has not.
  func isAsync(_ object: Object, for caller: Caller) -> Bool {
    object.disk.map { disk.writing.isAsync($0, for: caller) } ?? false
  }

  func skipCommit(_ file: OpenFile) { file.disk.map(disk.writing.skipCommit) }

  func isUncommitted(_ file: OpenFile) -> Bool {
    switch file.kind {
    case .disk(let file): disk.writing.isUncommitted(file)
    case .filer(let file): file.isUncommitted
    }
  }

  var dataLossCount: UInt32 { disk.writing.dataLossCount &+ filers.dataLossCount }
}

extension ChangeRouter: SpaceManagement, ServerSideCopy {
  func allocate(_ file: OpenFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    switch file.kind {
    case .disk(let file): try disk.space.allocate(file, at: offset, count: count)
    case .filer(let file):
      try file.export.contents.changeSpace(of: file, at: offset, count: count, allocates: true)
    }
  }

  func deallocate(_ file: OpenFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    switch file.kind {
    case .disk(let file): try disk.space.deallocate(file, at: offset, count: count)
    case .filer(let file):
      try file.export.contents.changeSpace(of: file, at: offset, count: count, allocates: false)
    }
  }

  func copy(
    from source: OpenFile, at sourceOffset: UInt64, to target: OpenFile, at targetOffset: UInt64,
    count: UInt64
  )
    throws(Nfsstat4) -> UInt64
  {
    switch (source.kind, target.kind) {
    case (.disk(let source), .disk(let target)):
      try disk.copying.copy(
        from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
    case (.filer(let source), .filer(let target)):
      try target.export.contents.copy(
        from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
    // Linux then copies the data itself.
    default: throw .NFS4ERR_NOTSUPP
    }
  }

  func clone(
    from source: OpenFile, at sourceOffset: UInt64, to target: OpenFile, at targetOffset: UInt64,
    count: UInt64
  )
    throws(Nfsstat4)
  {
    switch (source.kind, target.kind) {
    case (.disk(let source), .disk(let target)):
      try disk.copying.clone(
        from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
    case (.filer(let source), .filer(let target)):
      try target.export.contents.clone(
        from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
    default: throw .NFS4ERR_XDEV
    }
  }
}

extension ChangeRouter: NamespaceMutation {
  typealias Created = CreateResult<Object, OpenFile>

  func create(
    _ name: [UInt8], in directory: Object, _ mode: CreateMode, attributes: FileAttributes,
    access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> Created {
    switch directory.kind {
    case .disk(let directory):
      try disk.namespace.create(
        name, in: directory, mode, attributes: attributes, access: access, for: caller
      ).exported
    case .filer(let directory):
      try directory.export.mutator.create(
        name, in: directory, mode, attributes: attributes, access: access, for: caller
      ).exported
    }
  }

  func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: Object, attributes: FileAttributes,
    for caller: Caller
  ) throws(Nfsstat4) -> Created {
    switch directory.kind {
    case .disk(let directory):
      try disk.namespace.makeNode(
        type, named: name, in: directory, attributes: attributes, for: caller
      ).exported
    case .filer(let directory):
      try directory.export.mutator.makeNode(
        type, named: name, in: directory, attributes: attributes, for: caller
      ).exported
    }
  }

  func link(_ object: Object, as name: [UInt8], in directory: Object, for caller: Caller)
    throws(Nfsstat4) -> ChangeInfo4
  {
    switch (object.kind, directory.kind) {
    case (.disk(let object), .disk(let directory)):
      try disk.namespace.link(object, as: name, in: directory, for: caller)
    case (.filer(let object), .filer(let directory)):
      try directory.export.mutator.link(object, as: name, in: directory, for: caller)
    default: throw .NFS4ERR_XDEV
    }
  }

  func remove(
    _ name: [UInt8], in directory: Object, expecting expected: ExpectedEntry, for caller: Caller
  )
    throws(Nfsstat4) -> ChangeInfo4
  {
    switch directory.kind {
    case .disk(let directory):
      try disk.namespace.remove(name, in: directory, expecting: expected, for: caller)
    case .filer(let directory):
      try directory.export.mutator.remove(name, in: directory, expecting: expected, for: caller)
    }
  }

  func rename(
    _ name: [UInt8], in directory: Object, to newName: [UInt8], in newDirectory: Object,
    expecting source: ExpectedEntry, replacing target: ExpectedEntry, for caller: Caller
  ) throws(Nfsstat4) -> RenameResult {
    switch (directory.kind, newDirectory.kind) {
    case (.disk(let from), .disk(let to)):
      try disk.namespace.rename(
        name, in: from, to: newName, in: to, expecting: source, replacing: target, for: caller)
    case (.filer(let from), .filer(let to)):
      try from.export.mutator.rename(
        name, in: from, to: newName, in: to, expecting: source, replacing: target, for: caller)
    default: throw .NFS4ERR_XDEV
    }
  }
}

extension ChangeRouter: ExtendedAttributeWriting {
  func extendedAttribute(_ name: [UInt8], of object: Object, for caller: Caller) throws(Nfsstat4)
    -> [UInt8]
  {
    switch object.kind {
    case .disk(let object): try disk.xattrs.extendedAttribute(name, of: object, for: caller)
    case .filer(let object):
      try object.export.attributes.extendedAttribute(name, of: object, for: caller)
    }
  }

  func listExtendedAttributes(
    of object: Object, after cookie: UInt64, for caller: Caller, _ body: ([UInt8], UInt64) -> Bool
  ) throws(Nfsstat4) -> Bool {
    switch object.kind {
    case .disk(let object):
      try disk.xattrs.listExtendedAttributes(of: object, after: cookie, for: caller, body)
    case .filer(let object):
      try object.export.attributes.listExtendedAttributes(
        of: object, after: cookie, for: caller, body)
    }
  }

  func setExtendedAttribute(
    _ name: [UInt8], to value: UnsafeRawBufferPointer, _ option: SetxattrOption4, of object: Object,
    for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    switch object.kind {
    case .disk(let object):
      try disk.xattrs.setExtendedAttribute(name, to: value, option, of: object, for: caller)
    case .filer(let object):
      try object.export.attributes.setExtendedAttribute(
        name, to: (Array(value), option), of: object, for: caller)
    }
  }

  func removeExtendedAttribute(_ name: [UInt8], of object: Object, for caller: Caller)
    throws(Nfsstat4) -> ChangeInfo4
  {
    switch object.kind {
    case .disk(let object): try disk.xattrs.removeExtendedAttribute(name, of: object, for: caller)
    case .filer(let object):
      try object.export.attributes.setExtendedAttribute(name, to: nil, of: object, for: caller)
    }
  }
}

extension ChangeRouter: ByteRangeLocking {
  func makeLockHolder(on file: OpenFile, owner: UInt64) throws(Nfsstat4) -> any RangeLockHolder {
    switch file.kind {
    case .disk(let file): try disk.locking.makeLockHolder(on: file, owner: owner)
    case .filer(let file): try file.export.locker.makeLockHolder(on: file, owner: owner)
    }
  }

  func conflict(with range: LockRange, isExclusive: Bool, on file: OpenFile) throws(Nfsstat4)
    -> RangeConflict?
  {
    switch file.kind {
    case .disk(let file): try disk.locking.conflict(with: range, isExclusive: isExclusive, on: file)
    case .filer(let file):
      try file.export.locker.conflict(with: range, isExclusive: isExclusive, on: file)
    }
  }

  func confirmReclaim(on file: OpenFile, isLocked: Bool) -> Bool {
    switch file.kind {
    case .disk(let file): disk.locking.confirmReclaim(on: file, isLocked: isLocked)
    case .filer(let file): file.export.locker.confirmReclaim(on: file, isLocked: isLocked)
    }
  }

  func awaitsReclaims(_ file: NfsFh4) -> Bool { disk.locking.awaitsReclaims(file) }

  func separatesOwners(of file: OpenFile) -> Bool {
    switch file.kind {
    case .disk(let file): disk.locking.separatesOwners(of: file)
    case .filer(let file): file.export.locker.separatesOwners(of: file)
    }
  }

  func lockedFile(of holder: any RangeLockHolder, for file: OpenFile) -> OpenFile? {
    switch file.kind {
    case .disk(let file): disk.locking.lockedFile(of: holder, for: file).map { OpenFile($0) }
    case .filer(let file): file.export.locker.lockedFile(of: holder, for: file).map { OpenFile($0) }
    }
  }
}

extension CreateResult<PosixObject, PosixFile> {
  fileprivate var exported: ChangeRouter.Created {
    ChangeRouter.Created(
      object: ExportedObject(object), file: file.map { ExportedFile($0) },
      attributesSet: attributesSet, directoryChange: directoryChange)
  }
}

extension CreateResult<FilerObject, FilerFile> {
  fileprivate var exported: ChangeRouter.Created {
    ChangeRouter.Created(
      object: ExportedObject(object), file: file.map { ExportedFile($0) },
      attributesSet: attributesSet, directoryChange: directoryChange)
  }
}
