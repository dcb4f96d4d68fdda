import NFSv4
import VFS

/// Passes each change to the back end of the object's export. A change that names objects of two
/// back ends fails with NFS4ERR_XDEV.
struct ChangeRouter: Sendable {
  typealias Object = ExportedObject
  typealias OpenFile = ExportedFile

  let backends: BackendTable
}

extension ChangeRouter: FileWriting {
  func isReadOnly(_ object: ExportedObject, for caller: Caller) -> Bool {
    backends.backend(of: object).isReadOnly(object, for: caller)
  }

  func isOwner(_ caller: Caller, of object: ExportedObject) throws(Nfsstat4) -> Bool {
    try backends.backend(of: object).isOwner(caller, of: object)
  }

  func upgrade(_ file: ExportedFile, adding access: FileAccess, for caller: Caller) throws(Nfsstat4)
    -> ExportedFile
  {
    try backends.backend(of: file).upgrade(file, adding: access, for: caller)
  }

  func canWriteLater(_ object: ExportedObject) -> Bool {
    backends.backend(of: object).canWriteLater(object)
  }

  func prepareWriting(_ file: ExportedFile) throws(Nfsstat4) -> ExportedFile {
    try backends.backend(of: file).prepareWriting(file)
  }

  func setAttributes(
    _ attributes: FileAttributes, of object: ExportedObject, through file: ExportedFile?,
    for caller: Caller
  ) -> SetAttributesResult {
    backends.backend(of: object).setAttributes(attributes, of: object, through: file, for: caller)
  }

  func write(
    _ file: ExportedFile, at offset: UInt64, _ data: UnsafeRawBufferPointer, stability: StableHow4
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4) {
    try backends.backend(of: file).write(file, at: offset, data, stability: stability)
  }

  func commit(_ file: ExportedFile) throws(Nfsstat4) {
    try backends.backend(of: file).commit(file)
  }

  func isAsync(_ object: ExportedObject, for caller: Caller) -> Bool {
    backends.backend(of: object).isAsync(object, for: caller)
  }

  func skipCommit(_ file: ExportedFile) {
    backends.backend(of: file).skipCommit(file)
  }

  func isUncommitted(_ file: ExportedFile) -> Bool {
    backends.backend(of: file).isUncommitted(file)
  }

  var dataLossCount: UInt32 { backends.all.reduce(0) { $0 &+ $1.dataLossCount } }
}

extension ChangeRouter: SpaceManagement, ServerSideCopy {
  func allocate(_ file: ExportedFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    try backends.backend(of: file).allocate(file, at: offset, count: count)
  }

  func deallocate(_ file: ExportedFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    try backends.backend(of: file).deallocate(file, at: offset, count: count)
  }

  func copy(
    from source: ExportedFile, at sourceOffset: UInt64, to target: ExportedFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) -> UInt64 {
    try backends.backend(of: source).copy(
      from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
  }

  func clone(
    from source: ExportedFile, at sourceOffset: UInt64, to target: ExportedFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) {
    try backends.backend(of: source).clone(
      from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
  }
}

extension ChangeRouter: NamespaceMutation {
  func create(
    _ name: [UInt8], in directory: ExportedObject, _ mode: CreateMode, attributes: FileAttributes,
    access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<ExportedObject, ExportedFile> {
    try backends.backend(of: directory).create(
      name, in: directory, mode, attributes: attributes, access: access, for: caller)
  }

  func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: ExportedObject,
    attributes: FileAttributes, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<ExportedObject, ExportedFile> {
    try backends.backend(of: directory).makeNode(
      type, named: name, in: directory, attributes: attributes, for: caller)
  }

  func link(
    _ object: ExportedObject, as name: [UInt8], in directory: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try backends.backend(of: object).link(object, as: name, in: directory, for: caller)
  }

  func remove(
    _ name: [UInt8], in directory: ExportedObject, expecting expected: ExpectedEntry,
    for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try backends.backend(of: directory).remove(
      name, in: directory, expecting: expected, for: caller)
  }

  func rename(
    _ name: [UInt8], in directory: ExportedObject, to newName: [UInt8],
    in newDirectory: ExportedObject, expecting source: ExpectedEntry,
    replacing target: ExpectedEntry, for caller: Caller
  ) throws(Nfsstat4) -> RenameResult {
    try backends.backend(of: directory).rename(
      name, in: directory, to: newName, in: newDirectory, expecting: source, replacing: target,
      for: caller)
  }
}

extension ChangeRouter: ExtendedAttributeWriting {
  func extendedAttribute(_ name: [UInt8], of object: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> [UInt8]
  {
    try backends.backend(of: object).extendedAttribute(name, of: object, for: caller)
  }

  func listExtendedAttributes(
    of object: ExportedObject, after cookie: UInt64, for caller: Caller,
    _ body: ([UInt8], UInt64) -> Bool
  ) throws(Nfsstat4) -> Bool {
    try backends.backend(of: object).listExtendedAttributes(
      of: object, after: cookie, for: caller, body)
  }

  func setExtendedAttribute(
    _ name: [UInt8], to value: UnsafeRawBufferPointer, _ option: SetxattrOption4,
    of object: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try backends.backend(of: object).setExtendedAttribute(
      name, to: value, option, of: object, for: caller)
  }

  func removeExtendedAttribute(_ name: [UInt8], of object: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ChangeInfo4
  {
    try backends.backend(of: object).removeExtendedAttribute(name, of: object, for: caller)
  }
}

extension ChangeRouter: ByteRangeLocking {
  func makeLockHolder(on file: ExportedFile, owner: UInt64) throws(Nfsstat4) -> any RangeLockHolder
  {
    try backends.backend(of: file).makeLockHolder(on: file, owner: owner)
  }

  func conflict(with range: LockRange, isExclusive: Bool, on file: ExportedFile) throws(Nfsstat4)
    -> RangeConflict?
  {
    try backends.backend(of: file).conflict(with: range, isExclusive: isExclusive, on: file)
  }

  func confirmReclaim(on file: ExportedFile, isLocked: Bool) -> Bool {
    backends.backend(of: file).confirmReclaim(on: file, isLocked: isLocked)
  }

  func awaitsReclaims(_ file: NfsFh4) -> Bool {
    backends.root.awaitsReclaims(file)
  }

  func separatesOwners(of file: ExportedFile) -> Bool {
    backends.backend(of: file).separatesOwners(of: file)
  }

  func lockedFile(of holder: any RangeLockHolder, for file: ExportedFile) -> ExportedFile? {
    backends.backend(of: file).lockedFile(of: holder, for: file)
  }
}
