import NFSv4
import VFS

/// Passes each change to the back end of the object's export. A change that names objects of two
/// back ends fails with NFS4ERR_XDEV, and one in the pseudo file system with NFS4ERR_ROFS.
///
/// Each local function `call` is generic, so that it can name the back end's own types.
struct ChangeRouter: Sendable {
  typealias Object = ExportedObject
  typealias OpenFile = ExportedFile
  typealias Created = CreateResult<ExportedObject, ExportedFile>

  let backends: BackendTable

  /// - Throws: NFS4ERR_XDEV if the objects belong to different back ends. A local directory and a
  ///   pseudo directory pass, because the latter is refused as read-only.
  private func checkSameStorage(_ one: ExportedObject, _ other: ExportedObject) throws(Nfsstat4) {
    if one.storage == other.storage { return }
    guard one.storage == .pseudo || other.storage == .pseudo,
      !one.storage.isExternal, !other.storage.isExternal
    else { throw .NFS4ERR_XDEV }
  }
}

extension ChangeRouter: FileWriting {
  func isReadOnly(_ object: ExportedObject, for caller: Caller) -> Bool {
    func call(_ backend: some StorageBackend) -> Bool {
      backend.capabilities.writing.isReadOnly(backend.own(object), for: caller)
    }
    guard let backend = backends.storage(of: object) else { return true }
    return call(backend)
  }

  func isOwner(_ caller: Caller, of object: ExportedObject) throws(Nfsstat4) -> Bool {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> Bool {
      try backend.capabilities.writing.isOwner(caller, of: backend.own(object))
    }
    guard let backend = backends.storage(of: object) else { return false }
    return try call(backend)
  }

  func upgrade(_ file: ExportedFile, adding access: FileAccess, for caller: Caller) throws(Nfsstat4)
    -> ExportedFile
  {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> ExportedFile {
      ExportedFile(
        try backend.capabilities.writing.upgrade(backend.own(file), adding: access, for: caller))
    }
    return try call(backends.owner(of: file))
  }

  func canWriteLater(_ object: ExportedObject) -> Bool {
    func call(_ backend: some StorageBackend) -> Bool {
      backend.capabilities.writing.canWriteLater(backend.own(object))
    }
    guard let backend = backends.storage(of: object) else { return true }
    return call(backend)
  }

  func prepareWriting(_ file: ExportedFile) throws(Nfsstat4) -> ExportedFile {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> ExportedFile {
      ExportedFile(try backend.capabilities.writing.prepareWriting(backend.own(file)))
    }
    return try call(backends.owner(of: file))
  }

  func setAttributes(
    _ attributes: FileAttributes, of object: ExportedObject, through file: ExportedFile?,
    for caller: Caller
  ) -> SetAttributesResult {
    func call(_ backend: some StorageBackend) -> SetAttributesResult {
      let open = file.flatMap { $0.storage == object.storage ? backend.own($0) : nil }
      return backend.capabilities.writing.setAttributes(
        attributes, of: backend.own(object), through: open, for: caller)
    }
    guard let backend = backends.storage(of: object) else {
      let status = backends.pseudo.refusal(.NFS4ERR_ROFS, of: object, for: caller)
      return SetAttributesResult(status: status, set: Bitmap4())
    }
    return call(backend)
  }

  func write(
    _ file: ExportedFile, at offset: UInt64, _ data: UnsafeRawBufferPointer, stability: StableHow4
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4) {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> (
      count: Int, committed: StableHow4
    ) {
      try backend.capabilities.writing.write(
        backend.own(file), at: offset, data, stability: stability)
    }
    return try call(backends.owner(of: file))
  }

  func commit(_ file: ExportedFile) throws(Nfsstat4) {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) {
      try backend.capabilities.writing.commit(backend.own(file))
    }
    try call(backends.owner(of: file))
  }

  func isAsync(_ object: ExportedObject, for caller: Caller) -> Bool {
    func call(_ backend: some StorageBackend) -> Bool {
      backend.capabilities.writing.isAsync(backend.own(object), for: caller)
    }
    guard let backend = backends.storage(of: object) else { return false }
    return call(backend)
  }

  func skipCommit(_ file: ExportedFile) {
    func call(_ backend: some StorageBackend) {
      backend.capabilities.writing.skipCommit(backend.own(file))
    }
    call(backends.owner(of: file))
  }

  func isUncommitted(_ file: ExportedFile) -> Bool {
    func call(_ backend: some StorageBackend) -> Bool {
      backend.capabilities.writing.isUncommitted(backend.own(file))
    }
    return call(backends.owner(of: file))
  }

  var dataLossCount: UInt32 { backends.all.reduce(0) { $0 &+ $1.dataLossCount } }
}

extension ChangeRouter: SpaceManagement, ServerSideCopy {
  func allocate(_ file: ExportedFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) {
      try backend.capabilities.space.allocate(backend.own(file), at: offset, count: count)
    }
    try call(backends.owner(of: file))
  }

  func deallocate(_ file: ExportedFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) {
      try backend.capabilities.space.deallocate(backend.own(file), at: offset, count: count)
    }
    try call(backends.owner(of: file))
  }

  func copy(
    from source: ExportedFile, at sourceOffset: UInt64, to target: ExportedFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) -> UInt64 {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> UInt64 {
      try backend.capabilities.copying.copy(
        from: backend.own(source), at: sourceOffset, to: backend.own(target), at: targetOffset,
        count: count)
    }
    // Linux copies the data itself after this error.
    guard source.storage == target.storage else { throw .NFS4ERR_NOTSUPP }
    return try call(backends.owner(of: source))
  }

  func clone(
    from source: ExportedFile, at sourceOffset: UInt64, to target: ExportedFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) {
      try backend.capabilities.copying.clone(
        from: backend.own(source), at: sourceOffset, to: backend.own(target), at: targetOffset,
        count: count)
    }
    guard source.storage == target.storage else { throw .NFS4ERR_XDEV }
    try call(backends.owner(of: source))
  }
}

extension ChangeRouter: NamespaceMutation {
  func create(
    _ name: [UInt8], in directory: ExportedObject, _ mode: CreateMode, attributes: FileAttributes,
    access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> Created {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> Created {
      try backend.capabilities.namespace.create(
        name, in: backend.own(directory), mode, attributes: attributes, access: access, for: caller
      ).exported
    }
    guard let backend = backends.storage(of: directory) else {
      throw backends.pseudo.refusal(
        toCreate: name, in: directory, for: caller,
        existing: mode == .unchecked ? .NFS4ERR_ISDIR : .NFS4ERR_EXIST)
    }
    return try call(backend)
  }

  func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: ExportedObject,
    attributes: FileAttributes, for caller: Caller
  ) throws(Nfsstat4) -> Created {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> Created {
      try backend.capabilities.namespace.makeNode(
        type, named: name, in: backend.own(directory), attributes: attributes, for: caller
      ).exported
    }
    guard let backend = backends.storage(of: directory) else {
      throw backends.pseudo.refusal(toCreate: name, in: directory, for: caller)
    }
    return try call(backend)
  }

  func link(
    _ object: ExportedObject, as name: [UInt8], in directory: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> ChangeInfo4 {
      try backend.capabilities.namespace.link(
        backend.own(object), as: name, in: backend.own(directory), for: caller)
    }
    try checkSameStorage(object, directory)
    guard object.storage == directory.storage, let backend = backends.storage(of: object) else {
      try backends.backend(of: directory)
        .checkChange(of: name, in: directory, isNew: true, for: caller)
      throw .NFS4ERR_ISDIR
    }
    return try call(backend)
  }

  func remove(
    _ name: [UInt8], in directory: ExportedObject, expecting expected: ExpectedEntry,
    for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> ChangeInfo4 {
      try backend.capabilities.namespace.remove(
        name, in: backend.own(directory), expecting: expected, for: caller)
    }
    guard let backend = backends.storage(of: directory) else {
      throw backends.pseudo.refusal(.NFS4ERR_ROFS, of: directory, for: caller)
    }
    return try call(backend)
  }

  func rename(
    _ name: [UInt8], in directory: ExportedObject, to newName: [UInt8],
    in newDirectory: ExportedObject, expecting source: ExpectedEntry,
    replacing target: ExpectedEntry, for caller: Caller
  ) throws(Nfsstat4) -> RenameResult {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> RenameResult {
      try backend.capabilities.namespace.rename(
        name, in: backend.own(directory), to: newName, in: backend.own(newDirectory),
        expecting: source, replacing: target, for: caller)
    }
    try checkSameStorage(directory, newDirectory)
    guard newDirectory.storage != .pseudo, let backend = backends.storage(of: directory) else {
      for (name, directory) in [(name, directory), (newName, newDirectory)] {
        try backends.backend(of: directory)
          .checkChange(of: name, in: directory, isNew: false, for: caller)
      }
      throw .NFS4ERR_ROFS
    }
    return try call(backend)
  }
}

extension ChangeRouter: ExtendedAttributeWriting {
  func extendedAttribute(_ name: [UInt8], of object: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> [UInt8]
  {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> [UInt8] {
      try backend.capabilities.xattrs.extendedAttribute(name, of: backend.own(object), for: caller)
    }
    guard let backend = backends.storage(of: object) else {
      throw backends.pseudo.refusal(.NFS4ERR_NOTSUPP, of: object, for: caller)
    }
    return try call(backend)
  }

  func listExtendedAttributes(
    of object: ExportedObject, after cookie: UInt64, for caller: Caller,
    _ body: ([UInt8], UInt64) -> Bool
  ) throws(Nfsstat4) -> Bool {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> Bool {
      try backend.capabilities.xattrs.listExtendedAttributes(
        of: backend.own(object), after: cookie, for: caller, body)
    }
    guard let backend = backends.storage(of: object) else {
      throw backends.pseudo.refusal(.NFS4ERR_NOTSUPP, of: object, for: caller)
    }
    return try call(backend)
  }

  func setExtendedAttribute(
    _ name: [UInt8], to value: UnsafeRawBufferPointer, _ option: SetxattrOption4,
    of object: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> ChangeInfo4 {
      try backend.capabilities.xattrs.setExtendedAttribute(
        name, to: value, option, of: backend.own(object), for: caller)
    }
    guard let backend = backends.storage(of: object) else {
      throw backends.pseudo.refusal(.NFS4ERR_ROFS, of: object, for: caller)
    }
    return try call(backend)
  }

  func removeExtendedAttribute(_ name: [UInt8], of object: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ChangeInfo4
  {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> ChangeInfo4 {
      try backend.capabilities.xattrs.removeExtendedAttribute(
        name, of: backend.own(object), for: caller)
    }
    guard let backend = backends.storage(of: object) else {
      throw backends.pseudo.refusal(.NFS4ERR_ROFS, of: object, for: caller)
    }
    return try call(backend)
  }
}

extension ChangeRouter: ByteRangeLocking {
  func makeLockHolder(on file: ExportedFile, owner: UInt64) throws(Nfsstat4) -> any RangeLockHolder
  {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> any RangeLockHolder {
      try backend.capabilities.locking.makeLockHolder(on: backend.own(file), owner: owner)
    }
    return try call(backends.owner(of: file))
  }

  func conflict(with range: LockRange, isExclusive: Bool, on file: ExportedFile) throws(Nfsstat4)
    -> RangeConflict?
  {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> RangeConflict? {
      try backend.capabilities.locking.conflict(
        with: range, isExclusive: isExclusive, on: backend.own(file))
    }
    return try call(backends.owner(of: file))
  }

  func confirmReclaim(on file: ExportedFile, isLocked: Bool) -> Bool {
    func call(_ backend: some StorageBackend) -> Bool {
      backend.capabilities.locking.confirmReclaim(on: backend.own(file), isLocked: isLocked)
    }
    return call(backends.owner(of: file))
  }

  func awaitsReclaims(_ file: NfsFh4) -> Bool {
    func call(_ backend: some StorageBackend) -> Bool {
      backend.capabilities.locking.awaitsReclaims(file)
    }
    return backends.all.contains { call($0) }
  }

  func separatesOwners(of file: ExportedFile) -> Bool {
    func call(_ backend: some StorageBackend) -> Bool {
      backend.capabilities.locking.separatesOwners(of: backend.own(file))
    }
    return call(backends.owner(of: file))
  }

  func lockedFile(of holder: any RangeLockHolder, for file: ExportedFile) -> ExportedFile? {
    func call(_ backend: some StorageBackend) -> ExportedFile? {
      backend.capabilities.locking.lockedFile(of: holder, for: backend.own(file)).map {
        ExportedFile($0)
      }
    }
    return call(backends.owner(of: file))
  }
}
