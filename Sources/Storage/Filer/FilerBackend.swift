import Exports
import NFSv4
import NIOCore
import Support
import VFS

/// Presents the exports of filers to `ExportTree`. Each call goes to a part of its `FilerExport`.
package final class FilerBackend: MountedBackend {
  package typealias Object = ExportedObject
  package typealias OpenFile = ExportedFile

  private let exports: FilerExports

  package init(_ exports: FilerExports) { self.exports = exports }

  package func owns(_ object: ExportedObject) -> Bool { object.filer != nil }

  package func owns(_ file: ExportedFile) -> Bool { file.filer != nil }

  private func own(_ object: ExportedObject) -> FilerObject {
    guard let own = object.filer else { preconditionFailure("an object of another back end") }
    return own
  }

  private func own(_ file: ExportedFile) -> FilerFile {
    guard let own = file.filer else { preconditionFailure("a file of another back end") }
    return own
  }

  /// Returns the export that a filehandle names, without verifying the handle.
  /// - Throws: NFS4ERR_DELAY if it waits; NFS4ERR_STALE if it is unknown or missing.
  private func export(of handle: NfsFh4) throws(Nfsstat4) -> FilerExport {
    try servedExport(id: Filehandle.exportID(claimedBy: handle) ?? 0)
  }

  private func servedExport(id: UInt32) throws(Nfsstat4) -> FilerExport {
    guard let export = try exports.export(id: id) else { throw .NFS4ERR_STALE }
    return export
  }

  // MARK: Exports and maintenance

  package var tableSizes: [TableSize] { exports.tableSizes }

  package func hasExport(id: UInt32) -> Bool { exports.contains(id: id) }

  package func export(id: UInt32) -> ExportTree.Served? {
    (try? exports.export(id: id)).map {
      ExportTree.Served(
        id: id, definition: $0.definition, isResponsive: $0.isResponsive, filerTraffic: $0.traffic)
    }
  }

  package func serves(_ definitions: [ExportDefinition]) -> Bool {
    definitions.allSatisfy {
      $0.filer == nil || (try? exports.export(id: $0.exportID))?.serves($0) == true
    }
  }

  package func reload(_ definitions: [ExportDefinition]) -> (added: Int, withdrawn: Int) {
    exports.reload(definitions)
  }

  package func isWithdrawn(_ file: ExportedFile) -> Bool { own(file).export.isWithdrawn }

  package func startWaitingExports(
    among definitions: [ExportDefinition], onStart: @escaping @Sendable () -> Void
  ) {
    exports.startWaiting(among: definitions, onStart: onStart)
  }

  package func maintain(
    mayReclaim: Bool, hasMissedLocks: () -> Bool, isInGrace: (_ export: UInt32) -> Bool
  ) {
    exports.expire(hasMissedLocks: hasMissedLocks) { mayReclaim || isInGrace($0) }
  }

  package func invalidateRights() {
    for export in exports.served { export.invalidateRights() }
  }

  package func disconnect() {
    exports.stop()
  }

  // MARK: Names

  package func root(ofExport id: UInt32) throws(Nfsstat4) -> ExportedObject {
    guard let export = try exports.export(id: id) else { throw .NFS4ERR_DELAY }
    return ExportedObject(try export.root())
  }

  package func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ExportedObject {
    let export = try export(of: handle)
    try export.admit(caller)
    return ExportedObject(try export.object(handle))
  }

  package func objectUnchecked(_ handle: NfsFh4) throws(Nfsstat4) -> ExportedObject {
    ExportedObject(try export(of: handle).object(handle))
  }

  package func exportID(of handle: NfsFh4) -> UInt32 {
    (try? export(of: handle))?.id ?? 0
  }

  package func exportDeferringReclaims(on handle: NfsFh4, for caller: Caller) -> UInt32? {
    if let export = try? self.export(of: handle) {
      return (try? export.admit(caller)).map { export.id }
    }
    let id = Filehandle.exportID(claimedBy: handle)
    let export = exports.waiting.first { $0.definition.exportID == id }
    return export.flatMap { !$0.isMissing && $0.definition.admits(caller) ? id : nil }
  }

  package func lookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject
  {
    let directory = own(directory)
    return ExportedObject(try directory.export.names.lookup(name, in: directory, for: caller))
  }

  package func cachedLookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject?
  {
    nil
  }

  package func parent(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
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

  package func readDirectory(
    _ directory: ExportedObject, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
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

  package func child(_ name: [UInt8], of directory: ExportedObject) throws(Nfsstat4)
    -> ExportedObject
  {
    let directory = own(directory)
    return ExportedObject(try directory.export.names.find(name, in: directory))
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

  // MARK: Attributes and rules

  package func attributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    let object = own(object)
    return try object.export.attributes.attributes(of: object, mask: mask, since: nil)
  }

  package func lastKnownAttributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    let object = own(object)
    return try object.export.attributes.attributes(
      of: object, mask: mask, since: .seconds(Int32.min))
  }

  package func attributesAfterWrite(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    let object = own(object)
    return try object.export.attributes.attributesAfterWrite(of: object, mask: mask)
  }

  package func supportedAttributes(of object: ExportedObject) throws(Nfsstat4) -> Bitmap4 {
    own(object).export.attributes.supported
  }

  package func exclusiveCreateAttributes(of object: ExportedObject) throws(Nfsstat4) -> Bitmap4 {
    FileAttributes.exclusive(among: own(object).export.attributes.supported)
  }

  package func access(to object: ExportedObject, wanted: UInt32, for caller: Caller)
    throws(Nfsstat4) -> UInt32
  {
    let object = own(object)
    return try object.export.attributes.rights(to: object, for: caller).rawValue & wanted
  }

  package func version(of object: ExportedObject) throws(Nfsstat4) -> ContentVersion {
    let object = own(object)
    return try object.export.attributes.version(of: object)
  }

  /// A filer may apply rules that are not visible here.
  package func isWorldReadable(_ object: ExportedObject, change: UInt64) -> Bool {
    false
  }

  package func clientOptions(of object: ExportedObject, for caller: Caller) -> ClientOptions? {
    own(object).export.definition.rule(for: caller)
  }

  // MARK: Reading files

  package func open(
    _ object: ExportedObject, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> ExportedFile {
    let object = own(object)
    return ExportedFile(
      try object.export.contents.open(
        object, access: access, ownerOverride: ownerOverride, for: caller))
  }

  package func openUnchecked(_ object: ExportedObject) throws(Nfsstat4) -> ExportedFile {
    let object = own(object)
    return ExportedFile(try object.export.contents.openUnchecked(object))
  }

  package func mayUse(
    _ file: ExportedFile, of object: ExportedObject, _ access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> Bool {
    guard let file = file.filer, owns(object) else { return false }
    return try file.export.contents.mayUse(file, access, for: caller)
  }

  package func keepAlive(_ object: ExportedObject) -> ExportedFile {
    let object = own(object)
    return ExportedFile(object.export.contents.keepAlive(object))
  }

  package func exportID(of file: ExportedFile) -> UInt32 {
    own(file).export.id
  }

  package func version(of file: ExportedFile) throws(Nfsstat4) -> ContentVersion {
    let file = own(file)
    return try file.export.attributes.version(of: file.object)
  }

  package func read(
    _ file: ExportedFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int {
    let file = own(file)
    let bytes = try file.export.contents.read(file, at: offset, count: buffer.count)
    return bytes.withUnsafeReadableBytes {
      buffer.copyMemory(from: $0)
      return $0.count
    }
  }

  package func seek(_ file: ExportedFile, from offset: UInt64, to what: DataContent4)
    throws(Nfsstat4) -> (isEnd: Bool, offset: UInt64)
  {
    let file = own(file)
    return try file.export.contents.seek(file, from: offset, to: what)
  }

  package func needsAccessTimeUpdate(_ file: ExportedFile) throws(Nfsstat4) -> Bool {
    // The export notes the read, and updates the access time in the background.
    let file = own(file)
    file.export.accessTimes.recordUse(of: file.object)
    return false
  }

  package func isBeingWritten(_ file: ExportedFile) -> Bool {
    let file = own(file)
    return file.export.locker.hasLostLocks(on: file.object)
  }

  package func takeReadLease(on file: ExportedFile) -> ExportedFile? {
    nil
  }

  package func takeFilerLeases(
    on objects: [ExportedObject], for caller: Caller,
    onEnd: @escaping @Sendable (NfsFh4, _ isLost: Bool) -> Void
  ) -> [ExportedFile?]? {
    let files = objects.compactMap(\.filer)
    guard files.count == objects.count, let export = files.first?.export else { return nil }
    return export.contents.lease(files, for: caller, onEnd: onEnd).map { $0.map(ExportedFile.init) }
  }

  package func confirmLease(on file: ExportedFile) throws(Nfsstat4) -> Bool {
    let file = own(file)
    return try file.export.locker.confirmLease(on: file.object)
  }

  package func isFilerUnavailable(for file: NfsFh4) -> Bool {
    (try? export(of: file))?.isUnavailable == true
  }

  package func revalidateTime(of object: ExportedObject) -> Duration? {
    own(object).export.definition.revalidateTime
  }

  package func revalidate(_ object: ExportedObject, maxAge: Duration) throws(Nfsstat4) {
    let object = own(object)
    try object.export.attributes.revalidate(object, maxAge: maxAge)
  }

  package func openToRead(_ name: [UInt8], in directory: ExportedObject, for caller: Caller) -> (
    ExportedObject, ExportedFile
  )? {
    let directory = own(directory)
    guard let file = try? directory.export.contents.openToRead(name, in: directory, for: caller)
    else { return nil }
    return (ExportedObject(file.object), ExportedFile(file))
  }

  package func prepareToOpen(_ files: [(handle: NfsFh4, caller: Caller)]) {
    for (id, files) in Dictionary(grouping: files, by: { exportID(of: $0.handle) }) {
      guard let export = try? exports.export(id: id) else { continue }
      export.contents.prepareToOpen(
        files.compactMap { handle, caller in (try? export.object(handle)).map { ($0, caller) } })
    }
  }

  package func closesWithoutBlocking(_ file: ExportedFile) -> Bool {
    false
  }

  package func handleIfRemoved(_ file: ExportedFile) -> NfsFh4? {
    let file = own(file)
    return file.isRemoved ? file.object.handle : nil
  }

  // MARK: Changes

  package func isReadOnly(_ object: ExportedObject, for caller: Caller) -> Bool {
    !own(object).export.isWritable(for: caller)
  }

  package func isOwner(_ caller: Caller, of object: ExportedObject) throws(Nfsstat4) -> Bool {
    let object = own(object)
    return try object.export.attributes.isOwner(caller, of: object)
  }

  package func upgrade(_ file: ExportedFile, adding access: FileAccess, for caller: Caller)
    throws(Nfsstat4) -> ExportedFile
  {
    let file = own(file)
    return ExportedFile(try file.export.contents.upgrade(file, adding: access, for: caller))
  }

  package func setAttributes(
    _ attributes: FileAttributes, of object: ExportedObject, through file: ExportedFile?,
    for caller: Caller
  ) -> SetAttributesResult {
    let object = own(object)
    return object.export.attributes.set(attributes, of: object, through: file?.filer, for: caller)
  }

  package func write(
    _ file: ExportedFile, at offset: UInt64, _ data: UnsafeRawBufferPointer, stability: StableHow4
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4) {
    let file = own(file)
    return try file.export.contents.write(
      file, at: offset, ByteBuffer(bytes: data), stability: stability)
  }

  package func commit(_ file: ExportedFile) throws(Nfsstat4) {
    let file = own(file)
    try file.export.contents.commit(file)
  }

  /// The MDS acknowledges nothing as stable that a filer has not.
  package func isAsync(_ object: ExportedObject, for caller: Caller) -> Bool {
    false
  }

  package func isUncommitted(_ file: ExportedFile) -> Bool {
    own(file).isUncommitted
  }

  package var dataLossCount: UInt32 { exports.dataLossCount }

  package func allocate(_ file: ExportedFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    let file = own(file)
    try file.export.contents.changeSpace(of: file, at: offset, count: count, allocates: true)
  }

  package func deallocate(_ file: ExportedFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    let file = own(file)
    try file.export.contents.changeSpace(of: file, at: offset, count: count, allocates: false)
  }

  package func copy(
    from source: ExportedFile, at sourceOffset: UInt64, to target: ExportedFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) -> UInt64 {
    // Linux copies the data itself after this error.
    guard let source = source.filer, let target = target.filer else { throw .NFS4ERR_NOTSUPP }
    return try target.export.contents.copy(
      from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
  }

  package func clone(
    from source: ExportedFile, at sourceOffset: UInt64, to target: ExportedFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) {
    guard let source = source.filer, let target = target.filer else { throw .NFS4ERR_XDEV }
    try target.export.contents.clone(
      from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
  }

  package func create(
    _ name: [UInt8], in directory: ExportedObject, _ mode: CreateMode, attributes: FileAttributes,
    access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<ExportedObject, ExportedFile> {
    let directory = own(directory)
    return try directory.export.mutator.create(
      name, in: directory, mode, attributes: attributes, access: access, for: caller
    ).exported
  }

  package func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: ExportedObject,
    attributes: FileAttributes, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<ExportedObject, ExportedFile> {
    let directory = own(directory)
    return try directory.export.mutator.makeNode(
      type, named: name, in: directory, attributes: attributes, for: caller
    ).exported
  }

  package func link(
    _ object: ExportedObject, as name: [UInt8], in directory: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    guard let object = object.filer, let directory = directory.filer else { throw .NFS4ERR_XDEV }
    return try directory.export.mutator.link(object, as: name, in: directory, for: caller)
  }

  package func remove(
    _ name: [UInt8], in directory: ExportedObject, expecting expected: ExpectedEntry,
    for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let directory = own(directory)
    return try directory.export.mutator.remove(
      name, in: directory, expecting: expected, for: caller)
  }

  package func rename(
    _ name: [UInt8], in directory: ExportedObject, to newName: [UInt8],
    in newDirectory: ExportedObject, expecting source: ExpectedEntry,
    replacing target: ExpectedEntry, for caller: Caller
  ) throws(Nfsstat4) -> RenameResult {
    guard let directory = directory.filer, let newDirectory = newDirectory.filer else {
      throw .NFS4ERR_XDEV
    }
    return try directory.export.mutator.rename(
      name, in: directory, to: newName, in: newDirectory, expecting: source, replacing: target,
      for: caller)
  }

  package func extendedAttribute(_ name: [UInt8], of object: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> [UInt8]
  {
    let object = own(object)
    return try object.export.attributes.extendedAttribute(name, of: object, for: caller)
  }

  package func listExtendedAttributes(
    of object: ExportedObject, after cookie: UInt64, for caller: Caller,
    _ body: ([UInt8], UInt64) -> Bool
  ) throws(Nfsstat4) -> Bool {
    let object = own(object)
    return try object.export.attributes.listExtendedAttributes(
      of: object, after: cookie, for: caller, body)
  }

  package func setExtendedAttribute(
    _ name: [UInt8], to value: UnsafeRawBufferPointer, _ option: SetxattrOption4,
    of object: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let object = own(object)
    return try object.export.attributes.setExtendedAttribute(
      name, to: (Array(value), option), of: object, for: caller)
  }

  package func removeExtendedAttribute(
    _ name: [UInt8], of object: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let object = own(object)
    return try object.export.attributes.setExtendedAttribute(name, to: nil, of: object, for: caller)
  }

  // MARK: Locks

  package func makeLockHolder(on file: ExportedFile, owner: UInt64) throws(Nfsstat4)
    -> any RangeLockHolder
  {
    let file = own(file)
    return try file.export.locker.makeLockHolder(on: file, owner: owner)
  }

  package func conflict(with range: LockRange, isExclusive: Bool, on file: ExportedFile)
    throws(Nfsstat4) -> RangeConflict?
  {
    let file = own(file)
    return try file.export.locker.conflict(with: range, isExclusive: isExclusive, on: file)
  }

  package func confirmReclaim(on file: ExportedFile, isLocked: Bool) -> Bool {
    let file = own(file)
    return file.export.locker.confirmReclaim(on: file, isLocked: isLocked)
  }

  package func awaitsReclaims(_ file: NfsFh4) -> Bool {
    false
  }

  package func separatesOwners(of file: ExportedFile) -> Bool {
    let file = own(file)
    return file.export.locker.separatesOwners(of: file)
  }

  package func lockedFile(of holder: any RangeLockHolder, for file: ExportedFile) -> ExportedFile? {
    let file = own(file)
    return file.export.locker.lockedFile(of: holder, for: file).map { ExportedFile($0) }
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

  package func definition(ofExport id: UInt32) throws(Nfsstat4) -> ExportDefinition {
    try servedExport(id: id).definition
  }

  package func forEachExcludedFile(inExport id: UInt32, _ body: (FileID) -> Void) -> Bool? {
    guard let export = try? exports.export(id: id) else { return nil }
    return export.names.forEachExcludedFile { body(FileID(hashing: $0.bytes)) }
  }

  package func read(_ parts: [SharedFiles.Part], isPublic: Bool, buffer: (Int) -> ByteBuffer) -> (
    contents: [ByteBuffer], failure: Nfsstat4?
  ) {
    let remote = parts.prefix { owns($0.object) }.map {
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
    guard let export = try? exports.export(id: id) else { return }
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
    guard let first = files.first, let export = try? export(of: first) else { return }
    export.attributes.refresh(files.compactMap { try? export.object($0) })
  }

  package func invalidate(_ path: String, seenBefore time: Instant) {
    for export in exports.served { export.invalidate(path, seenBefore: time) }
  }

  package func isFar(_ export: UInt32) -> Bool {
    (try? exports.export(id: export))?.traffic.meter.isFar == true
  }

  package func retentionTime(inExport id: UInt32) -> Duration {
    (try? exports.export(id: id))?.retentionTime ?? .zero
  }

  package func timeUntilLasting(of objects: [ExportedObject]) -> Duration {
    Dictionary(grouping: objects.compactMap(\.filer), by: \.exportID).values
      .map { $0[0].export.contents.timeUntilLasting(of: $0) }.max() ?? .zero
  }
}
