import NFSv4
import Support
import VFS

// A method of `VFS` takes the back end's own types, which only a generic function can name. That is
// the purpose of each local function `call`. A directory of the pseudo file system has no
// `StorageBackend`, so its result is stated here.

extension ExportTree: NamespaceReading {
  public func root() throws(Nfsstat4) -> ExportedObject {
    try namespace.object(at: table.root, for: nil)
  }

  public func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ExportedObject {
    try namespace.resolve(handle, for: caller)
  }

  public func objectUnchecked(_ handle: NfsFh4) throws(Nfsstat4) -> ExportedObject {
    try namespace.resolve(handle, for: nil)
  }

  public func cachedObject(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ExportedObject?
  {
    // A miss in a back end's cache costs less than finding the export.
    for backend in backends.all {
      if let object = try backend.resolveCached(handle, for: caller) { return object }
    }
    return nil
  }

  public func exportID(of handle: NfsFh4) -> UInt32 {
    table.entry(claimedBy: handle)?.export?.id ?? 0
  }

  public func exportDeferringReclaims(on handle: NfsFh4, for caller: Caller) -> UInt32? {
    guard let entry = table.entry(claimedBy: handle),
      backends[entry.storage]?.defersReclaims(in: entry, for: caller) == true
    else { return nil }
    return Filehandle.exportID(claimedBy: handle)
  }

  public func lookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject
  {
    try namespace.lookup(name, in: directory, for: caller)
  }

  public func cachedLookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject?
  {
    try backends.storage(of: directory)?.findCached(name, in: directory, for: caller)
  }

  public func parent(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject
  {
    try namespace.parent(of: directory, for: caller)
  }

  public func otherHandles(of object: ExportedObject) -> [NfsFh4] {
    backends.storage(of: object)?.otherHandles(of: object) ?? []
  }

  public func readLink(_ object: ExportedObject, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    guard let backend = backends.storage(of: object) else { throw .NFS4ERR_WRONG_TYPE }
    return try backend.readLink(object, for: caller)
  }

  public func readDirectory(
    _ directory: ExportedObject, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    try namespace.readDirectory(directory, after: cookie, mask: mask, for: caller, body)
  }

  public func listingVersion(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> Int64?
  {
    try backends.storage(of: directory)?.listingVersion(of: directory, for: caller)
  }

  public func wasChanged(anyOf fileids: [UInt64]) -> Bool {
    backends.all.contains { $0.wasChanged(anyOf: fileids) }
  }
}

extension ExportTree: AttributeReading {
  public func attributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    func call(_ backend: some Backend) throws(Nfsstat4) -> FileAttributes {
      try backend.attributes(of: backend.own(object), mask: mask)
    }
    return try call(backends.backend(of: object))
  }

  public func attributesAfterWrite(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    func call(_ backend: some Backend) throws(Nfsstat4) -> FileAttributes {
      try backend.attributesAfterWrite(of: backend.own(object), mask: mask)
    }
    return try call(backends.backend(of: object))
  }

  public func supportedAttributes(of object: ExportedObject) throws(Nfsstat4) -> Bitmap4 {
    func call(_ backend: some Backend) throws(Nfsstat4) -> Bitmap4 {
      try backend.supportedAttributes(of: backend.own(object))
    }
    return try call(backends.backend(of: object))
  }

  public func exclusiveCreateAttributes(of object: ExportedObject) throws(Nfsstat4) -> Bitmap4 {
    func call(_ backend: some Backend) throws(Nfsstat4) -> Bitmap4 {
      try backend.exclusiveCreateAttributes(of: backend.own(object))
    }
    return try call(backends.backend(of: object))
  }

  public func nameOwners(in attributes: inout FileAttributes) throws(Nfsstat4) {
    try owners.nameOwners(in: &attributes)
  }

  public func resolveOwners(in attributes: inout FileAttributes, for caller: Caller)
    throws(Nfsstat4)
  {
    try owners.resolveOwners(in: &attributes, for: caller)
  }

  public func access(to object: ExportedObject, wanted: UInt32, for caller: Caller) throws(Nfsstat4)
    -> UInt32
  {
    func call(_ backend: some Backend) throws(Nfsstat4) -> UInt32 {
      try backend.access(to: backend.own(object), wanted: wanted, for: caller)
    }
    return try call(backends.backend(of: object))
  }

  public func version(of object: ExportedObject) throws(Nfsstat4) -> ContentVersion {
    func call(_ backend: some Backend) throws(Nfsstat4) -> ContentVersion {
      try backend.version(of: backend.own(object))
    }
    return try call(backends.backend(of: object))
  }
}

extension ExportTree: FileReading {
  public func open(
    _ object: ExportedObject, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> ExportedFile {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> ExportedFile {
      ExportedFile(
        try backend.open(
          backend.own(object), access: access, ownerOverride: ownerOverride, for: caller))
    }
    guard let backend = backends.storage(of: object) else { throw .NFS4ERR_ISDIR }
    return try call(backend)
  }

  public func openUnchecked(_ object: ExportedObject) throws(Nfsstat4) -> ExportedFile {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> ExportedFile {
      ExportedFile(try backend.openUnchecked(backend.own(object)))
    }
    guard let backend = backends.storage(of: object) else { throw .NFS4ERR_ISDIR }
    return try call(backend)
  }

  public func mayUse(
    _ file: ExportedFile, of object: ExportedObject, _ access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> Bool {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> Bool {
      try backend.mayUse(backend.own(file), of: backend.own(object), access, for: caller)
    }
    guard file.storage == object.storage else { return false }
    return try call(backends.owner(of: file))
  }

  public func keepAlive(_ object: ExportedObject) -> ExportedFile {
    func call(_ backend: some StorageBackend) -> ExportedFile {
      ExportedFile(backend.keepAlive(backend.own(object)))
    }
    guard let backend = backends.storage(of: object) else {
      preconditionFailure("a pseudo directory")
    }
    return call(backend)
  }

  public func keepAlive(removed handle: NfsFh4) -> ExportedFile? {
    func call(_ backend: some StorageBackend) -> ExportedFile? {
      backend.keepAlive(removed: handle).map { ExportedFile($0) }
    }
    guard let backend = backends.storage(ofExport: exportID(of: handle)) else { return nil }
    return call(backend)
  }

  public func exportID(of file: ExportedFile) -> UInt32 {
    func call(_ backend: some StorageBackend) -> UInt32 {
      backend.exportID(of: backend.own(file))
    }
    return call(backends.owner(of: file))
  }

  public func isReplaced(_ file: ExportedFile) -> Bool {
    func call(_ backend: some StorageBackend) -> Bool {
      backend.isReplaced(backend.own(file))
    }
    return call(backends.owner(of: file))
  }

  public func version(of file: ExportedFile) throws(Nfsstat4) -> ContentVersion {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> ContentVersion {
      try backend.version(of: backend.own(file))
    }
    return try call(backends.owner(of: file))
  }

  public func read(
    _ file: ExportedFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> Int {
      try backend.read(backend.own(file), at: offset, into: buffer)
    }
    return try call(backends.owner(of: file))
  }

  public func readCached(
    _ file: ExportedFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int? {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> Int? {
      try backend.readCached(backend.own(file), at: offset, into: buffer)
    }
    return try call(backends.owner(of: file))
  }

  public func seek(_ file: ExportedFile, from offset: UInt64, to what: DataContent4)
    throws(Nfsstat4) -> (isEnd: Bool, offset: UInt64)
  {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> (isEnd: Bool, offset: UInt64) {
      try backend.seek(backend.own(file), from: offset, to: what)
    }
    return try call(backends.owner(of: file))
  }

  public func needsAccessTimeUpdate(_ file: ExportedFile) throws(Nfsstat4) -> Bool {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> Bool {
      try backend.needsAccessTimeUpdate(backend.own(file))
    }
    return try call(backends.owner(of: file))
  }

  public func updateAccessTime(of file: ExportedFile) {
    func call(_ backend: some StorageBackend) {
      backend.updateAccessTime(of: backend.own(file))
    }
    call(backends.owner(of: file))
  }
}

extension ExportTree: LocalWriterDetection, DescriptorManagement {
  public func isBeingWritten(_ file: ExportedFile) -> Bool {
    func call(_ backend: some StorageBackend) -> Bool {
      backend.isBeingWritten(backend.own(file))
    }
    return call(backends.owner(of: file))
  }

  public func takeReadLease(on file: ExportedFile) -> ExportedFile? {
    func call(_ backend: some StorageBackend) -> ExportedFile? {
      backend.takeReadLease(on: backend.own(file)).map { ExportedFile($0) }
    }
    return call(backends.owner(of: file))
  }

  public func takeFilerLeases(
    on objects: [ExportedObject], for caller: Caller,
    onEnd: @escaping @Sendable (NfsFh4, _ isLost: Bool) -> Void
  ) -> [ExportedFile?]? {
    func call(_ backend: some StorageBackend) -> [ExportedFile?]? {
      backend.takeFilerLeases(on: objects.map { backend.own($0) }, for: caller, onEnd: onEnd)?
        .map { file in file.map { ExportedFile($0) } }
    }
    guard let kind = objects.first?.storage, objects.allSatisfy({ $0.storage == kind }),
      let backend = backends[kind]
    else { return nil }
    return call(backend)
  }

  public func confirmLease(on file: ExportedFile) throws(Nfsstat4) -> Bool {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) -> Bool {
      try backend.confirmLease(on: backend.own(file))
    }
    return try call(backends.owner(of: file))
  }

  public func isFilerUnavailable(for file: NfsFh4) -> Bool {
    backends.all.contains { $0.isFilerUnavailable(for: file) }
  }

  public func trackLocalWriter(of file: ExportedFile) {
    func call(_ backend: some StorageBackend) {
      backend.trackLocalWriter(of: backend.own(file))
    }
    call(backends.owner(of: file))
  }

  public func revalidateTime(of object: ExportedObject) -> Duration? {
    func call(_ backend: some StorageBackend) -> Duration? {
      backend.revalidateTime(of: backend.own(object))
    }
    guard let backend = backends.storage(of: object) else { return nil }
    return call(backend)
  }

  public func revalidate(_ object: ExportedObject, maxAge: Duration) throws(Nfsstat4) {
    func call(_ backend: some StorageBackend) throws(Nfsstat4) {
      try backend.revalidate(backend.own(object), maxAge: maxAge)
    }
    guard let backend = backends.storage(of: object) else { return }
    try call(backend)
  }

  public func openToRead(_ name: [UInt8], in directory: ExportedObject, for caller: Caller) -> (
    ExportedObject, ExportedFile
  )? {
    func call(_ backend: some StorageBackend) -> (ExportedObject, ExportedFile)? {
      backend.openToRead(name, in: backend.own(directory), for: caller).map {
        (ExportedObject($0), ExportedFile($1))
      }
    }
    guard let backend = backends.storage(of: directory) else { return nil }
    return call(backend)
  }

  public func prepareToOpen(_ files: [(handle: NfsFh4, caller: Caller)]) {
    for backend in backends.all { backend.prepareToOpen(files) }
  }

  public func closesWithoutBlocking(_ file: ExportedFile) -> Bool {
    func call(_ backend: some StorageBackend) -> Bool {
      backend.closesWithoutBlocking(backend.own(file))
    }
    return call(backends.owner(of: file))
  }

  public func handleIfRemoved(_ file: ExportedFile) -> NfsFh4? {
    func call(_ backend: some StorageBackend) -> NfsFh4? {
      backend.handleIfRemoved(backend.own(file))
    }
    return call(backends.owner(of: file))
  }

  public var descriptorQuotaPerHost: Int? {
    backends.all.lazy.compactMap { $0.descriptorQuotaPerHost }.min()
  }

  public func releaseCachedDescriptors() {
    for backend in backends.all { backend.releaseCachedDescriptors() }
  }
}

extension ExportTree: ExportPolicy {
  public func isWorldReadable(_ object: ExportedObject, change: UInt64) -> Bool {
    backends.storage(of: object)?.isWorldReadable(object, change: change) ?? false
  }

  public func flavors(of object: ExportedObject, entry: [UInt8]?, for caller: Caller)
    -> [SecurityFlavor]
  {
    backends.backend(of: object).flavors(of: object, entry: entry, for: caller)
  }

  public func clientOptions(of object: ExportedObject, for caller: Caller) -> ClientOptions? {
    backends.storage(of: object)?.clientOptions(of: object, for: caller)
  }

  public func isLookingUp(_ address: HostAddress) -> Bool {
    definitions.contains { $0.match?(address) == .pending }
  }

  public func hasExports(for address: HostAddress) -> Bool {
    definitions.contains { $0.isClientAllowed(address) }
  }

  public func metadataExports(forPeerAt address: HostAddress) -> [UInt32] {
    table.ids {
      $0.servesMetadata && $0.isClientAllowed(address) && $0.isPeerAllowed?(address) != false
    }
  }

  public func keepsRights(of client: HostAddress, through peer: HostAddress, in export: UInt32)
    -> Bool
  {
    guard let node = table.node(id: export), let entry = node.entry,
      entry.waiting == nil || entry.storage.isExternal
    else { return false }
    return node.exports.allSatisfy {
      $0.rule(at: client, through: peer, .sys) == $0.rule(at: client, through: nil, .sys)
    }
  }

  public func hasWriters(_ export: UInt32) -> Bool {
    backends.storage(ofExport: export)?.hasWriters(export) ?? false
  }

  public func referralPaths(
    of object: ExportedObject, foundIn directory: ExportedObject, for caller: Caller
  ) -> ReferralPaths? {
    namespace.referralPaths(of: object, foundIn: directory, for: caller)
  }
}
