import NFSv4
import Support
import VFS

extension ExportTree: NamespaceReading {
  public func root() throws(Nfsstat4) -> ExportedObject {
    try namespace.root()
  }

  public func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ExportedObject {
    try backends.backend(of: handle).object(handle, for: caller)
  }

  public func objectUnchecked(_ handle: NfsFh4) throws(Nfsstat4) -> ExportedObject {
    try backends.backend(of: handle).objectUnchecked(handle)
  }

  public func cachedObject(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ExportedObject?
  {
    try backends.root.cachedObject(handle, for: caller)
  }

  public func exportID(of handle: NfsFh4) -> UInt32 {
    let id = backends.root.exportID(of: handle)
    return id != 0 ? id : backends.backend(of: handle).exportID(of: handle)
  }

  public func exportDeferringReclaims(on handle: NfsFh4, for caller: Caller) -> UInt32? {
    backends.mounted(ofExport: Filehandle.exportID(claimedBy: handle) ?? 0)?
      .exportDeferringReclaims(on: handle, for: caller)
  }

  public func lookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject
  {
    try namespace.lookup(name, in: directory, for: caller)
  }

  public func cachedLookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject?
  {
    try backends.backend(of: directory).cachedLookup(name, in: directory, for: caller)
  }

  public func parent(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject
  {
    try namespace.parent(of: directory, for: caller)
  }

  public func otherHandles(of object: ExportedObject) -> [NfsFh4] {
    backends.backend(of: object).otherHandles(of: object)
  }

  public func readLink(_ object: ExportedObject, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    try backends.backend(of: object).readLink(object, for: caller)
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
    try backends.backend(of: directory).listingVersion(of: directory, for: caller)
  }

  public func wasChanged(anyOf fileids: [UInt64]) -> Bool {
    backends.root.wasChanged(anyOf: fileids)
  }
}

extension ExportTree: AttributeReading {
  public func attributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    try namespace.attributes(of: object, mask: mask)
  }

  public func attributesAfterWrite(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    try backends.backend(of: object).attributesAfterWrite(of: object, mask: mask)
  }

  public func supportedAttributes(of object: ExportedObject) throws(Nfsstat4) -> Bitmap4 {
    try backends.backend(of: object).supportedAttributes(of: object)
  }

  public func exclusiveCreateAttributes(of object: ExportedObject) throws(Nfsstat4) -> Bitmap4 {
    try backends.backend(of: object).exclusiveCreateAttributes(of: object)
  }

  public func nameOwners(in attributes: inout FileAttributes) throws(Nfsstat4) {
    try backends.root.nameOwners(in: &attributes)
  }

  public func resolveOwners(in attributes: inout FileAttributes, for caller: Caller)
    throws(Nfsstat4)
  {
    try backends.root.resolveOwners(in: &attributes, for: caller)
  }

  public func access(to object: ExportedObject, wanted: UInt32, for caller: Caller) throws(Nfsstat4)
    -> UInt32
  {
    try backends.backend(of: object).access(to: object, wanted: wanted, for: caller)
  }

  public func version(of object: ExportedObject) throws(Nfsstat4) -> ContentVersion {
    try backends.backend(of: object).version(of: object)
  }
}

extension ExportTree: FileReading {
  public func open(
    _ object: ExportedObject, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> ExportedFile {
    try backends.backend(of: object).open(
      object, access: access, ownerOverride: ownerOverride, for: caller)
  }

  public func openUnchecked(_ object: ExportedObject) throws(Nfsstat4) -> ExportedFile {
    try backends.backend(of: object).openUnchecked(object)
  }

  public func mayUse(
    _ file: ExportedFile, of object: ExportedObject, _ access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> Bool {
    try backends.backend(of: file).mayUse(file, of: object, access, for: caller)
  }

  public func keepAlive(_ object: ExportedObject) -> ExportedFile {
    backends.backend(of: object).keepAlive(object)
  }

  public func keepAlive(removed handle: NfsFh4) -> ExportedFile? {
    backends.root.keepAlive(removed: handle)
  }

  public func exportID(of file: ExportedFile) -> UInt32 {
    backends.backend(of: file).exportID(of: file)
  }

  public func isReplaced(_ file: ExportedFile) -> Bool {
    guard let backend = backends.mounted(of: file) else { return backends.root.isReplaced(file) }
    return backend.isWithdrawn(file) && export(id: backend.exportID(of: file)) != nil
  }

  public func version(of file: ExportedFile) throws(Nfsstat4) -> ContentVersion {
    try backends.backend(of: file).version(of: file)
  }

  public func read(
    _ file: ExportedFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int {
    try backends.backend(of: file).read(file, at: offset, into: buffer)
  }

  public func readCached(
    _ file: ExportedFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int? {
    try backends.backend(of: file).readCached(file, at: offset, into: buffer)
  }

  public func seek(_ file: ExportedFile, from offset: UInt64, to what: DataContent4)
    throws(Nfsstat4) -> (isEnd: Bool, offset: UInt64)
  {
    try backends.backend(of: file).seek(file, from: offset, to: what)
  }

  public func needsAccessTimeUpdate(_ file: ExportedFile) throws(Nfsstat4) -> Bool {
    try backends.backend(of: file).needsAccessTimeUpdate(file)
  }

  public func updateAccessTime(of file: ExportedFile) {
    backends.backend(of: file).updateAccessTime(of: file)
  }
}

extension ExportTree: LocalWriterDetection, DescriptorManagement {
  public func isBeingWritten(_ file: ExportedFile) -> Bool {
    backends.backend(of: file).isBeingWritten(file)
  }

  public func takeReadLease(on file: ExportedFile) -> ExportedFile? {
    backends.backend(of: file).takeReadLease(on: file)
  }

  public func takeFilerLeases(
    on objects: [ExportedObject], for caller: Caller,
    onEnd: @escaping @Sendable (NfsFh4, _ isLost: Bool) -> Void
  ) -> [ExportedFile?]? {
    guard let first = objects.first else { return nil }
    return backends.backend(of: first).takeFilerLeases(on: objects, for: caller, onEnd: onEnd)
  }

  public func confirmLease(on file: ExportedFile) throws(Nfsstat4) -> Bool {
    try backends.backend(of: file).confirmLease(on: file)
  }

  public func isFilerUnavailable(for file: NfsFh4) -> Bool {
    backends.mounted.contains { $0.isFilerUnavailable(for: file) }
  }

  public func trackLocalWriter(of file: ExportedFile) {
    backends.backend(of: file).trackLocalWriter(of: file)
  }

  public func revalidateTime(of object: ExportedObject) -> Duration? {
    backends.backend(of: object).revalidateTime(of: object)
  }

  public func revalidate(_ object: ExportedObject, maxAge: Duration) throws(Nfsstat4) {
    try backends.backend(of: object).revalidate(object, maxAge: maxAge)
  }

  public func openToRead(_ name: [UInt8], in directory: ExportedObject, for caller: Caller) -> (
    ExportedObject, ExportedFile
  )? {
    backends.backend(of: directory).openToRead(name, in: directory, for: caller)
  }

  public func prepareToOpen(_ files: [(handle: NfsFh4, caller: Caller)]) {
    for backend in backends.all { backend.prepareToOpen(files) }
  }

  public func closesWithoutBlocking(_ file: ExportedFile) -> Bool {
    backends.backend(of: file).closesWithoutBlocking(file)
  }

  public func handleIfRemoved(_ file: ExportedFile) -> NfsFh4? {
    backends.backend(of: file).handleIfRemoved(file)
  }

  public var descriptorQuotaPerHost: Int? { backends.root.descriptorQuotaPerHost }

  public func releaseCachedDescriptors() {
    backends.root.releaseCachedDescriptors()
  }
}

extension ExportTree: ExportPolicy {
  public func isWorldReadable(_ object: ExportedObject, change: UInt64) -> Bool {
    backends.backend(of: object).isWorldReadable(object, change: change)
  }

  public func flavors(of object: ExportedObject, entry: [UInt8]?, for caller: Caller)
    -> [SecurityFlavor]
  {
    namespace.flavors(of: object, entry: entry, for: caller)
  }

  public func clientOptions(of object: ExportedObject, for caller: Caller) -> ClientOptions? {
    backends.backend(of: object).clientOptions(of: object, for: caller)
  }

  public func isLookingUp(_ address: HostAddress) -> Bool {
    backends.root.isLookingUp(address)
  }

  public func hasExports(for address: HostAddress) -> Bool {
    backends.root.hasExports(for: address)
  }

  public func metadataExports(forPeerAt address: HostAddress) -> [UInt32] {
    backends.root.metadataExports(forPeerAt: address)
  }

  public func keepsRights(of client: HostAddress, through peer: HostAddress, in export: UInt32)
    -> Bool
  {
    backends.root.keepsRights(of: client, through: peer, in: export)
  }

  public func hasWriters(_ export: UInt32) -> Bool {
    let mounted = backends.mounted(ofExport: export)?.export(id: export)
    guard let host = mounted?.definition.filer?.host else {
      return backends.root.hasWriters(export)
    }
    return definitions.contains { $0.filer?.host == host && $0.isWritable }
  }

  public func referralPaths(
    of object: ExportedObject, foundIn directory: ExportedObject, for caller: Caller
  ) -> ReferralPaths? {
    namespace.referralPaths(of: object, foundIn: directory, for: caller)
  }
}
