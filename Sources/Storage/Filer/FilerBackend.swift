import Accounts
import Exports
import FilerClients
import NFSv4
import NIOCore
import Support
import VFS

/// The back end for the exports of filers. Each call goes to a part of its `FilerExport`.
package final class FilerBackend: StorageBackend, SpaceManagement, ServerSideCopy,
  NamespaceMutation, ExtendedAttributeWriting, ByteRangeLocking, FileSharing, RemoteCaching
{
  package typealias Object = FilerObject
  package typealias OpenFile = FilerFile

  private let exports: FilerExports
  private var table: ExportTable { exports.catalog.table }

  /// - Parameter catalog: already has its first definitions.
  package init(
    _ catalog: ExportCatalog, accounts: NameService, environment: NFSv3Environment = .standard
  ) {
    exports = FilerExports(catalog, accounts: accounts, environment: environment)
  }

  package var storage: StorageKind { .filer }
  package var lifecycle: any ExportLifecycle { exports }
  package var sharing: any FileSharing { self }

  package var capabilities: FileSystemCapabilities<FilerObject, FilerFile> {
    FileSystemCapabilities(
      writing: self, namespace: self, space: self, copying: self, xattrs: self, locking: self)
  }

  /// Returns the export that a filehandle names, without verifying the handle.
  private func export(of handle: NfsFh4) -> FilerExport? {
    Filehandle.exportID(claimedBy: handle).flatMap(exports.export(id:))
  }

  // MARK: Maintenance

  package var tableSizes: [TableSize] { exports.tableSizes }

  package func maintain(
    mayReclaim: Bool, hasMissedLocks: () -> Bool, isInGrace: (_ export: UInt32) -> Bool
  ) {
    for export in exports.served {
      if !mayReclaim, !isInGrace(export.id) { export.endGrace(hasMissedLocks: hasMissedLocks()) }
      export.expire(now: MonotonicClock.now())
    }
  }

  package func invalidateRights() {
    for export in exports.served { export.invalidateRights() }
  }

  // MARK: Names

  package func root(of export: any BackendExport) throws(Nfsstat4) -> ExportedObject {
    do throws(Nfsstat4) {
      guard let export = export.filer else { throw .NFS4ERR_STALE }
      return ExportedObject(try export.root())
    } catch {
      throw error == .NFS4ERR_STALE ? .NFS4ERR_NOENT : error
    }
  }

  package func resolve(_ handle: NfsFh4, in entry: ExportTable.Entry, for caller: Caller?)
    throws(Nfsstat4) -> ExportedObject
  {
    guard let export = try entry.served().filer else { throw .NFS4ERR_STALE }
    if let caller { try export.admit(caller) }
    return ExportedObject(try export.object(handle))
  }

  package func resolveCached(_ handle: NfsFh4, for caller: Caller) -> ExportedObject? { nil }

  package func defersReclaims(in entry: ExportTable.Entry, for caller: Caller) -> Bool {
    switch entry {
    case .served(let export): (try? export.filer?.admit(caller)) != nil
    case .waiting(let export): !export.isMissing && export.definition.admits(caller)
    }
  }

  package func node(of object: ExportedObject) -> PseudoNode? {
    own(object).isExportRoot ? table.node(id: object.exportID) : nil
  }

  package func nodes(in directory: ExportedObject, for caller: Caller) -> [PseudoNode]? { nil }

  package func find(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> LookupResult
  {
    let directory = own(directory)
    let found = try directory.export.names.lookup(name, in: directory, for: caller)
    return .object(ExportedObject(found))
  }

  package func checkChange(
    of name: [UInt8], in directory: ExportedObject, isNew: Bool, for caller: Caller
  ) throws(Nfsstat4) {
    let directory = own(directory)
    _ = try directory.export.mutator.writer(of: directory, [name], caller)
  }

  package func findCached(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    -> ExportedObject?
  {
    nil
  }

  package func findParent(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject
  {
    let directory = own(directory)
    return ExportedObject(try directory.export.names.parent(of: directory, for: caller))
  }

  package func otherHandles(of object: ExportedObject) -> [NfsFh4] {
    own(object).otherHandles
  }

  package func readLink(_ object: ExportedObject, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    let link = own(object)
    try link.export.admit(caller)
    return try link.export.names.readLink(link)
  }

  package func readEntries(
    of directory: ExportedObject, except hidden: [[UInt8]], after cookie: UInt64, mask: Bitmap4,
    for caller: Caller, _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    let directory = own(directory)
    return try directory.export.names.readDirectory(
      directory, after: cookie, mask: mask, for: caller, body)
  }

  package func listingVersion(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> Int64?
  {
    nil
  }

  package func wasChanged(anyOf fileids: [UInt64]) -> Bool { false }

  package func child(_ name: [UInt8], of directory: ExportedObject) throws(Nfsstat4)
    -> LookupResult
  {
    let directory = own(directory)
    return .object(ExportedObject(try directory.export.names.find(name, in: directory)))
  }

  package func childNames(of directory: ExportedObject) throws(Nfsstat4) -> [[UInt8]] {
    let directory = own(directory)
    return try directory.export.names.names(in: directory)
  }

  package func text(of link: ExportedObject) throws(Nfsstat4) -> [UInt8] {
    let link = own(link)
    return try link.export.names.readLink(link)
  }

  package func relativePath(of object: ExportedObject) -> [UInt8]? {
    let object = own(object)
    return object.export.visibility.lastPath(of: object)
  }

  // MARK: Rules

  /// A filer may apply rules that are not visible here.
  package func isWorldReadable(_ object: ExportedObject, change: UInt64) -> Bool {
    false
  }

  package func clientOptions(of object: ExportedObject, for caller: Caller) -> ClientOptions? {
    own(object).export.definition.rule(for: caller)
  }

  package func flavors(of object: ExportedObject, entry: [UInt8]?, for caller: Caller)
    -> [SecurityFlavor]
  {
    guard entry?.elementsEqual("..".utf8) != false, let node = node(of: object) else {
      return own(object).export.definition.flavors(for: caller)
    }
    return node.following(entry)?.flavors(for: caller) ?? [.sys]
  }

  package func hasWriters(_ export: UInt32) -> Bool {
    guard let host = exports.export(id: export)?.definition.filer?.host else {
      return table.definition(id: export)?.isWritable == true
    }
    return table.definitions.contains { $0.filer?.host == host && $0.isWritable }
  }

  // MARK: Attributes

  package func attributes(of object: FilerObject, mask: Bitmap4) throws(Nfsstat4) -> FileAttributes
  {
    try attributes(of: object, mask: mask, since: nil)
  }

  package func lastKnownAttributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    try attributes(of: own(object), mask: mask, since: .seconds(Int32.min))
  }

  private func attributes(of object: FilerObject, mask: Bitmap4, since: Instant?) throws(Nfsstat4)
    -> FileAttributes
  {
    var attributes = try object.export.attributes.attributes(of: object, mask: mask, since: since)
    if object.isExportRoot, object.export.definition.pseudo != "/" {
      guard let node = table.node(id: object.exportID) else { throw .NFS4ERR_STALE }
      attributes.mountedOnFileid = node.directory.fileid
    }
    return attributes
  }

  package func attributesAfterWrite(of object: FilerObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    try object.export.attributes.attributesAfterWrite(of: object, mask: mask)
  }

  package func supportedAttributes(of object: FilerObject) throws(Nfsstat4) -> Bitmap4 {
    object.export.attributes.supported
  }

  package func exclusiveCreateAttributes(of object: FilerObject) throws(Nfsstat4) -> Bitmap4 {
    FileAttributes.exclusive(among: object.export.attributes.supported)
  }

  package func access(to object: FilerObject, wanted: UInt32, for caller: Caller)
    throws(Nfsstat4) -> UInt32
  {
    try object.export.attributes.rights(to: object, for: caller).rawValue & wanted
  }

  package func version(of object: FilerObject) throws(Nfsstat4) -> ContentVersion {
    try object.export.attributes.version(of: object)
  }

  // MARK: Reading files

  package func open(
    _ object: FilerObject, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> FilerFile {
    try object.export.contents.open(
      object, access: access, ownerOverride: ownerOverride, for: caller)
  }

  package func openUnchecked(_ object: FilerObject) throws(Nfsstat4) -> FilerFile {
    try object.export.contents.openUnchecked(object)
  }

  package func mayUse(
    _ file: FilerFile, of object: FilerObject, _ access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> Bool {
    try file.export.contents.mayUse(file, access, for: caller)
  }

  package func keepAlive(_ object: FilerObject) -> FilerFile {
    object.export.contents.keepAlive(object)
  }

  package func exportID(of file: FilerFile) -> UInt32 {
    file.export.id
  }

  package func isReplaced(_ file: FilerFile) -> Bool {
    file.export.isWithdrawn && table.export(id: file.export.id) != nil
  }

  package func version(of file: FilerFile) throws(Nfsstat4) -> ContentVersion {
    try file.export.attributes.version(of: file.object)
  }

  package func read(
    _ file: FilerFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int {
    let bytes = try file.export.contents.read(file, at: offset, count: buffer.count)
    return bytes.withUnsafeReadableBytes {
      buffer.copyMemory(from: $0)
      return $0.count
    }
  }

  package func seek(_ file: FilerFile, from offset: UInt64, to what: DataContent4)
    throws(Nfsstat4) -> (isEnd: Bool, offset: UInt64)
  {
    try file.export.contents.seek(file, from: offset, to: what)
  }

  package func needsAccessTimeUpdate(_ file: FilerFile) throws(Nfsstat4) -> Bool {
    // The export notes the read, and updates the access time in the background.
    file.export.accessTimes.recordUse(of: file.object)
    return false
  }

  package func isBeingWritten(_ file: FilerFile) -> Bool {
    file.export.locker.hasLostLocks(on: file.object)
  }

  package func takeReadLease(on file: FilerFile) -> FilerFile? {
    nil
  }

  package func takeFilerLeases(
    on objects: [FilerObject], for caller: Caller,
    onEnd: @escaping @Sendable (NfsFh4, _ isLost: Bool) -> Void
  ) -> [FilerFile?]? {
    objects.first?.export.contents.lease(objects, for: caller, onEnd: onEnd)
  }

  package func confirmLease(on file: FilerFile) throws(Nfsstat4) -> Bool {
    try file.export.locker.confirmLease(on: file.object)
  }

  package func isFilerUnavailable(for file: NfsFh4) -> Bool {
    export(of: file)?.isUnavailable == true
  }

  package func revalidateTime(of object: FilerObject) -> Duration? {
    object.export.definition.revalidateTime
  }

  package func revalidate(_ object: FilerObject, maxAge: Duration) throws(Nfsstat4) {
    try object.export.attributes.revalidate(object, maxAge: maxAge)
  }

  package func openToRead(_ name: [UInt8], in directory: FilerObject, for caller: Caller) -> (
    FilerObject, FilerFile
  )? {
    guard let file = try? directory.export.contents.openToRead(name, in: directory, for: caller)
    else { return nil }
    return (file.object, file)
  }

  package func prepareToOpen(_ files: [(handle: NfsFh4, caller: Caller)]) {
    for (id, files) in Dictionary(grouping: files, by: { export(of: $0.handle)?.id ?? 0 }) {
      guard let export = exports.export(id: id) else { continue }
      export.contents.prepareToOpen(
        files.compactMap { handle, caller in (try? export.object(handle)).map { ($0, caller) } })
    }
  }

  package func closesWithoutBlocking(_ file: FilerFile) -> Bool {
    false
  }

  package func handleIfRemoved(_ file: FilerFile) -> NfsFh4? {
    file.isRemoved ? file.object.handle : nil
  }

  // MARK: Changes

  package func isReadOnly(_ object: FilerObject, for caller: Caller) -> Bool {
    !object.export.isWritable(for: caller)
  }

  package func isOwner(_ caller: Caller, of object: FilerObject) throws(Nfsstat4) -> Bool {
    try object.export.attributes.isOwner(caller, of: object)
  }

  package func upgrade(_ file: FilerFile, adding access: FileAccess, for caller: Caller)
    throws(Nfsstat4) -> FilerFile
  {
    try file.export.contents.upgrade(file, adding: access, for: caller)
  }

  package func setAttributes(
    _ attributes: FileAttributes, of object: FilerObject, through file: FilerFile?,
    for caller: Caller
  ) -> SetAttributesResult {
    object.export.attributes.set(attributes, of: object, through: file, for: caller)
  }

  package func write(
    _ file: FilerFile, at offset: UInt64, _ data: UnsafeRawBufferPointer, stability: StableHow4
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4) {
    try file.export.contents.write(
      file, at: offset, ByteBuffer(bytes: data), stability: stability)
  }

  package func commit(_ file: FilerFile) throws(Nfsstat4) {
    try file.export.contents.commit(file)
  }

  /// The MDS acknowledges nothing as stable that a filer has not.
  package func isAsync(_ object: FilerObject, for caller: Caller) -> Bool {
    false
  }

  package func isUncommitted(_ file: FilerFile) -> Bool {
    file.isUncommitted
  }

  package var dataLossCount: UInt32 { exports.dataLossCount }

  package func allocate(_ file: FilerFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    try file.export.contents.changeSpace(of: file, at: offset, count: count, allocates: true)
  }

  package func deallocate(_ file: FilerFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    try file.export.contents.changeSpace(of: file, at: offset, count: count, allocates: false)
  }

  package func copy(
    from source: FilerFile, at sourceOffset: UInt64, to target: FilerFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) -> UInt64 {
    try target.export.contents.copy(
      from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
  }

  package func clone(
    from source: FilerFile, at sourceOffset: UInt64, to target: FilerFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) {
    try target.export.contents.clone(
      from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
  }

  package func create(
    _ name: [UInt8], in directory: FilerObject, _ mode: CreateMode, attributes: FileAttributes,
    access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<FilerObject, FilerFile> {
    try directory.export.mutator.create(
      name, in: directory, mode, attributes: attributes, access: access, for: caller)
  }

  package func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: FilerObject,
    attributes: FileAttributes, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<FilerObject, FilerFile> {
    try directory.export.mutator.makeNode(
      type, named: name, in: directory, attributes: attributes, for: caller)
  }

  package func link(
    _ object: FilerObject, as name: [UInt8], in directory: FilerObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try directory.export.mutator.link(object, as: name, in: directory, for: caller)
  }

  package func remove(
    _ name: [UInt8], in directory: FilerObject, expecting expected: ExpectedEntry,
    for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try directory.export.mutator.remove(
      name, in: directory, expecting: expected, for: caller)
  }

  package func rename(
    _ name: [UInt8], in directory: FilerObject, to newName: [UInt8],
    in newDirectory: FilerObject, expecting source: ExpectedEntry,
    replacing target: ExpectedEntry, for caller: Caller
  ) throws(Nfsstat4) -> RenameResult {
    try directory.export.mutator.rename(
      name, in: directory, to: newName, in: newDirectory, expecting: source, replacing: target,
      for: caller)
  }

  package func extendedAttribute(_ name: [UInt8], of object: FilerObject, for caller: Caller)
    throws(Nfsstat4) -> [UInt8]
  {
    try object.export.attributes.extendedAttribute(name, of: object, for: caller)
  }

  package func listExtendedAttributes(
    of object: FilerObject, after cookie: UInt64, for caller: Caller,
    _ body: ([UInt8], UInt64) -> Bool
  ) throws(Nfsstat4) -> Bool {
    try object.export.attributes.listExtendedAttributes(
      of: object, after: cookie, for: caller, body)
  }

  package func setExtendedAttribute(
    _ name: [UInt8], to value: UnsafeRawBufferPointer, _ option: SetxattrOption4,
    of object: FilerObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try object.export.attributes.setExtendedAttribute(
      name, to: (Array(value), option), of: object, for: caller)
  }

  package func removeExtendedAttribute(
    _ name: [UInt8], of object: FilerObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try object.export.attributes.setExtendedAttribute(name, to: nil, of: object, for: caller)
  }

  // MARK: Locks

  package func makeLockHolder(on file: FilerFile, owner: UInt64) throws(Nfsstat4)
    -> any RangeLockHolder
  {
    try file.export.locker.makeLockHolder(on: file, owner: owner)
  }

  package func conflict(with range: LockRange, isExclusive: Bool, on file: FilerFile)
    throws(Nfsstat4) -> RangeConflict?
  {
    try file.export.locker.conflict(with: range, isExclusive: isExclusive, on: file)
  }

  package func confirmReclaim(on file: FilerFile, isLocked: Bool) -> Bool {
    file.export.locker.confirmReclaim(on: file, isLocked: isLocked)
  }

  package func awaitsReclaims(_ file: NfsFh4) -> Bool {
    false
  }

  package func separatesOwners(of file: FilerFile) -> Bool {
    file.export.locker.separatesOwners(of: file)
  }

  package func lockedFile(of holder: any RangeLockHolder, for file: FilerFile) -> FilerFile? {
    file.export.locker.lockedFile(of: holder, for: file)
  }

  // MARK: Files for peers

  package func inspector(of directory: ExportedObject) throws(Nfsstat4) -> any BackendInspector {
    try FilerInspector(own(directory))
  }

  package func versionLifetime(of object: ExportedObject) -> Duration? {
    nil
  }

  package func status(of object: ExportedObject) throws(Nfsstat4) -> ObjectStatus {
    let object = own(object)
    return try object.export.attributes.status(of: object)
  }

  package func isRemoved(_ object: ExportedObject) -> Bool {
    false
  }

  package func publicPath(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4)
    -> [UInt8]?
  {
    try names(of: object, hint: hint).first(where: \.permissionClass.isPublic)?.path
  }

  package func names(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4)
    -> [ClassifiedPath]
  {
    let object = own(object)
    return try object.export.visibility.names(of: object, hint: hint())
  }

  package func guards(above path: [UInt8], of object: ExportedObject) throws(Nfsstat4) -> [UInt64]?
  {
    try own(object).export.visibility.guards(above: path)
  }

  package func rights(
    to object: ExportedObject, with pack: [NfsFh4], in directory: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> (class: PermissionClass, access: Access4, isReadable: Bool) {
    guard let object = object.filer, let directory = directory.filer else { throw .NFS4ERR_ACCESS }
    let others = try pack.filter { $0 != object.handle }.map(object.export.object)
    return try object.export.visibility.rights(to: [object] + others, in: directory, for: caller)
  }

  package func forEachExcludedFile(inExport id: UInt32, _ body: (FileID) -> Void) -> Bool {
    guard let export = exports.export(id: id) else { return false }
    return export.names.forEachExcludedFile { body(FileID(hashing: $0.bytes)) }
  }

  package func read(_ parts: [SharedFiles.Part], isPublic: Bool, buffer: (Int) -> ByteBuffer) -> (
    contents: [ByteBuffer], failure: Nfsstat4?
  ) {
    let remote = parts.prefix { $0.object.storage == .filer }.map {
      part -> (FilerObject, Changeid4, Range<UInt64>) in
      (own(part.object), part.version.change, part.range)
    }
    var contents: [ByteBuffer] = []
    do throws(Nfsstat4) {
      for result in remote.first?.0.export.contents.read(remote, mustBePublic: isPublic) ?? [] {
        contents.append(try result.get())
      }
    } catch {
      return (contents, error)
    }
    return (contents, nil)
  }

  package func obstacle(toReading object: ExportedObject) -> Nfsstat4? {
    nil
  }

  package func endVersion(of object: ExportedObject) throws(Nfsstat4) -> Bool {
    let object = own(object)
    return try object.export.attributes.endVersion(of: object)
  }

  // MARK: Cached state

  package func preload(_ listings: [(directory: NfsFh4, cookie: UInt64)], inExport id: UInt32) {
    guard let export = exports.export(id: id) else { return }
    export.names.preload(
      listings.compactMap { handle, cookie in (try? export.object(handle)).map { ($0, cookie) } })
  }

  package func survey(_ directory: ExportedObject, limit: Int, needs: ([UInt8]) -> Bool)
    throws(Nfsstat4) -> (types: [[UInt8]: NfsFtype4?], isComplete: Bool)
  {
    let directory = own(directory)
    return try directory.export.names.survey(directory, limit: limit, needs: needs)
  }

  package func refresh(_ files: [NfsFh4]) {
    guard let first = files.first, let export = export(of: first) else { return }
    export.attributes.refresh(files.compactMap { try? export.object($0) })
  }

  package func invalidate(_ path: String, seenBefore time: Instant) {
    for export in exports.served { export.invalidate(path, seenBefore: time) }
  }

  package func isFar(_ export: UInt32) -> Bool {
    exports.export(id: export)?.traffic.meter.isFar == true
  }

  package func retentionTime(inExport id: UInt32) -> Duration {
    exports.export(id: id)?.retentionTime ?? .zero
  }

  package func timeUntilLasting(of objects: [ExportedObject]) -> Duration {
    Dictionary(grouping: objects.compactMap(\.filer), by: \.exportID).values
      .map { $0[0].export.contents.timeUntilLasting(of: $0) }.max() ?? .zero
  }
}
