import Crypto
import Exports
import NFSv4
import NIOCore
import Support
import Telemetry
import VFS

/// Presents a `PosixTree` to `ExportTree`, as the back end for mounted file systems and for the
/// pseudo file system.
package final class DiskBackend: RootBackend {
  package typealias Object = ExportedObject
  package typealias OpenFile = ExportedFile

  let tree: PosixTree
  private var reader: PeerReader { PeerReader(tree) }

  package init(_ tree: PosixTree) { self.tree = tree }

  package func owns(_ object: ExportedObject) -> Bool { object.disk != nil }

  package func owns(_ file: ExportedFile) -> Bool { file.disk != nil }

  private func own(_ object: ExportedObject) -> PosixObject {
    guard let own = object.disk else { preconditionFailure("an object of another back end") }
    return own
  }

  private func own(_ file: ExportedFile) -> PosixFile {
    guard let own = file.disk else { preconditionFailure("a file of another back end") }
    return own
  }

  // MARK: Exports and maintenance

  package var key: SymmetricKey { tree.key }
  package var store: any StateStore { tree.store }
  package var problems: ProblemTracker { tree.problems }
  package var definitions: [ExportDefinition] { tree.registry.definitions }
  package var tableSizes: [TableSize] { tree.tableSizes }

  package var observer: (any TreeObserver)? {
    get { tree.events.observer }
    set { tree.events.observer = newValue }
  }

  package func export(id: UInt32) -> ExportTree.Served? {
    tree.registry.export(id: id).map {
      ExportTree.Served(
        id: id, definition: $0.definition, isResponsive: $0.isResponsive, filerTraffic: nil)
    }
  }

  package func exports(for address: HostAddress) -> [ExportDefinition] {
    tree.exports(for: address)
  }

  package func exportIDs(forPeerAt address: HostAddress) -> [UInt32] {
    tree.registry.exportIDs(forPeerAt: address)
  }

  package func exportIDs(keptByPeerAt address: HostAddress) -> [UInt32] {
    tree.registry.exportIDs(keptByPeerAt: address)
  }

  package func takeExportsWithChangedMounts() -> Set<UInt32> {
    tree.monitor.takeExportsWithChangedMounts()
  }

  package func serves(_ definitions: [ExportDefinition]) -> Bool {
    tree.registry.serves(definitions.filter { $0.filer == nil })
  }

  package func reload(_ definitions: [ExportDefinition]) throws(StorageError) -> (
    added: Int, withdrawn: Int
  ) {
    try tree.registry.reload(definitions)
  }

  package func startWaitingExports(
    among definitions: [ExportDefinition], onStart: @escaping @Sendable () -> Void
  ) {
    tree.registry.startWaitingExports(onStart: onStart)
  }

  package func maintain(
    mayReclaim: Bool, hasMissedLocks: () -> Bool, isInGrace: (_ export: UInt32) -> Bool
  ) {
    tree.remoteLocks.save(mayReclaim: mayReclaim)
  }

  package func invalidateRights() {
    tree.accounts.invalidate()
  }

  // MARK: Mount points

  package func mountedExport(at object: ExportedObject) -> ExportDefinition? {
    guard case .pseudo(let node) = object.disk?.backing, node.entry?.isForeign == true else {
      return nil
    }
    return node.definition
  }

  package func mountPoints(in directory: ExportedObject) -> [[UInt8]: ExportedObject] {
    guard let directory = directory.disk else { return [:] }
    let children = tree.registry.node(of: directory)?.children.filter {
      $0.entry?.isForeign == true
    }
    return Dictionary(
      uniqueKeysWithValues: (children ?? []).map {
        ($0.directory.name, ExportedObject(tree.resolver.pseudoObject($0)))
      })
  }

  package func mountPoint(ofExport id: UInt32) throws(Nfsstat4) -> ExportedObject {
    guard let node = tree.registry.table.node(id: id) else { throw .NFS4ERR_STALE }
    return ExportedObject(tree.resolver.pseudoObject(node))
  }

  // MARK: Names

  package func root() throws(Nfsstat4) -> ExportedObject {
    ExportedObject(try tree.root())
  }

  package func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ExportedObject {
    ExportedObject(try tree.object(handle, for: caller))
  }

  package func objectUnchecked(_ handle: NfsFh4) throws(Nfsstat4) -> ExportedObject {
    ExportedObject(try tree.objectUnchecked(handle))
  }

  package func cachedObject(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject?
  {
    try tree.cachedObject(handle, for: caller).map { ExportedObject($0) }
  }

  package func exportID(of handle: NfsFh4) -> UInt32 {
    tree.exportID(of: handle)
  }

  package func lookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject
  {
    ExportedObject(try tree.lookup(name, in: own(directory), for: caller))
  }

  package func cachedLookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject?
  {
    try tree.cachedLookup(name, in: own(directory), for: caller).map { ExportedObject($0) }
  }

  package func parent(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject
  {
    ExportedObject(try tree.parent(of: own(directory), for: caller))
  }

  package func otherHandles(of object: ExportedObject) -> [NfsFh4] {
    tree.otherHandles(of: own(object))
  }

  package func readLink(_ object: ExportedObject, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    try tree.readLink(own(object), for: caller)
  }

  package func readDirectory(
    _ directory: ExportedObject, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    try tree.readDirectory(own(directory), after: cookie, mask: mask, for: caller, body)
  }

  package func listingVersion(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> Int64?
  {
    try tree.listingVersion(of: own(directory), for: caller)
  }

  package func wasChanged(anyOf fileids: [UInt64]) -> Bool {
    tree.wasChanged(anyOf: fileids)
  }

  package func child(_ name: [UInt8], of directory: ExportedObject) throws(Nfsstat4)
    -> ExportedObject
  {
    ExportedObject(try tree.lookups.child(name, of: own(directory)))
  }

  package func childNames(of directory: ExportedObject) throws(Nfsstat4) -> [[UInt8]] {
    try tree.lookups.childNames(of: own(directory))
  }

  package func text(of link: ExportedObject) throws(Nfsstat4) -> [UInt8] {
    try tree.lookups.text(of: own(link))
  }

  package func relativePath(of object: ExportedObject) -> [UInt8]? {
    tree.lookups.relativePath(of: own(object))
  }

  // MARK: Attributes and rules

  package func attributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    try tree.attributes(of: own(object), mask: mask)
  }

  package func attributesAfterWrite(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    try tree.attributesAfterWrite(of: own(object), mask: mask)
  }

  package func supportedAttributes(of object: ExportedObject) throws(Nfsstat4) -> Bitmap4 {
    try tree.supportedAttributes(of: own(object))
  }

  package func exclusiveCreateAttributes(of object: ExportedObject) throws(Nfsstat4) -> Bitmap4 {
    try tree.exclusiveCreateAttributes(of: own(object))
  }

  package func nameOwners(in attributes: inout FileAttributes) throws(Nfsstat4) {
    try tree.nameOwners(in: &attributes)
  }

  package func resolveOwners(in attributes: inout FileAttributes, for caller: Caller)
    throws(Nfsstat4)
  {
    try tree.resolveOwners(in: &attributes, for: caller)
  }

  package func access(to object: ExportedObject, wanted: UInt32, for caller: Caller)
    throws(Nfsstat4) -> UInt32
  {
    try tree.access(to: own(object), wanted: wanted, for: caller)
  }

  package func version(of object: ExportedObject) throws(Nfsstat4) -> ContentVersion {
    try tree.version(of: own(object))
  }

  package func isWorldReadable(_ object: ExportedObject, change: UInt64) -> Bool {
    tree.isWorldReadable(own(object), change: change)
  }

  package func flavors(of object: ExportedObject, entry: [UInt8]?, for caller: Caller)
    -> [SecurityFlavor]
  {
    tree.flavors(of: own(object), entry: entry, for: caller)
  }

  package func clientOptions(of object: ExportedObject, for caller: Caller) -> ClientOptions? {
    tree.clientOptions(of: own(object), for: caller)
  }

  package func isLookingUp(_ address: HostAddress) -> Bool {
    tree.isLookingUp(address)
  }

  package func hasExports(for address: HostAddress) -> Bool {
    tree.hasExports(for: address)
  }

  package func metadataExports(forPeerAt address: HostAddress) -> [UInt32] {
    tree.metadataExports(forPeerAt: address)
  }

  package func keepsRights(of client: HostAddress, through peer: HostAddress, in export: UInt32)
    -> Bool
  {
    tree.keepsRights(of: client, through: peer, in: export)
  }

  package func hasWriters(_ export: UInt32) -> Bool {
    tree.hasWriters(export)
  }

  package func referralPaths(
    of object: ExportedObject, foundIn directory: ExportedObject, for caller: Caller
  ) -> ReferralPaths? {
    tree.referralPaths(of: own(object), foundIn: own(directory), for: caller)
  }

  // MARK: Reading files

  package func open(
    _ object: ExportedObject, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> ExportedFile {
    ExportedFile(
      try tree.open(own(object), access: access, ownerOverride: ownerOverride, for: caller))
  }

  package func openUnchecked(_ object: ExportedObject) throws(Nfsstat4) -> ExportedFile {
    ExportedFile(try tree.openUnchecked(own(object)))
  }

  package func mayUse(
    _ file: ExportedFile, of object: ExportedObject, _ access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> Bool {
    guard let file = file.disk, let object = object.disk else { return false }
    return try tree.mayUse(file, of: object, access, for: caller)
  }

  package func keepAlive(_ object: ExportedObject) -> ExportedFile {
    ExportedFile(tree.keepAlive(own(object)))
  }

  package func keepAlive(removed handle: NfsFh4) -> ExportedFile? {
    tree.keepAlive(removed: handle).map { ExportedFile($0) }
  }

  package func exportID(of file: ExportedFile) -> UInt32 {
    tree.exportID(of: own(file))
  }

  package func isReplaced(_ file: ExportedFile) -> Bool {
    tree.isReplaced(own(file))
  }

  package func version(of file: ExportedFile) throws(Nfsstat4) -> ContentVersion {
    try tree.version(of: own(file))
  }

  package func read(
    _ file: ExportedFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int {
    try tree.read(own(file), at: offset, into: buffer)
  }

  package func readCached(
    _ file: ExportedFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int? {
    try tree.readCached(own(file), at: offset, into: buffer)
  }

  package func seek(_ file: ExportedFile, from offset: UInt64, to what: DataContent4)
    throws(Nfsstat4) -> (isEnd: Bool, offset: UInt64)
  {
    try tree.seek(own(file), from: offset, to: what)
  }

  package func needsAccessTimeUpdate(_ file: ExportedFile) throws(Nfsstat4) -> Bool {
    try tree.needsAccessTimeUpdate(own(file))
  }

  package func updateAccessTime(of file: ExportedFile) {
    tree.updateAccessTime(of: own(file))
  }

  package func isBeingWritten(_ file: ExportedFile) -> Bool {
    tree.isBeingWritten(own(file))
  }

  package func takeReadLease(on file: ExportedFile) -> ExportedFile? {
    tree.takeReadLease(on: own(file)).map { ExportedFile($0) }
  }

  package func trackLocalWriter(of file: ExportedFile) {
    tree.trackLocalWriter(of: own(file))
  }

  package func revalidateTime(of object: ExportedObject) -> Duration? {
    tree.revalidateTime(of: own(object))
  }

  package func revalidate(_ object: ExportedObject, maxAge: Duration) throws(Nfsstat4) {
    try tree.revalidate(own(object), maxAge: maxAge)
  }

  package func closesWithoutBlocking(_ file: ExportedFile) -> Bool {
    tree.closesWithoutBlocking(own(file))
  }

  package func handleIfRemoved(_ file: ExportedFile) -> NfsFh4? {
    tree.handleIfRemoved(own(file))
  }

  package var descriptorQuotaPerHost: Int? { tree.descriptorQuotaPerHost }

  package func releaseCachedDescriptors() {
    tree.releaseCachedDescriptors()
  }

  // MARK: Changes

  package func isReadOnly(_ object: ExportedObject, for caller: Caller) -> Bool {
    tree.writer.isReadOnly(own(object), for: caller)
  }

  package func isOwner(_ caller: Caller, of object: ExportedObject) throws(Nfsstat4) -> Bool {
    try tree.writer.isOwner(caller, of: own(object))
  }

  package func upgrade(_ file: ExportedFile, adding access: FileAccess, for caller: Caller)
    throws(Nfsstat4) -> ExportedFile
  {
    ExportedFile(try tree.writer.upgrade(own(file), adding: access, for: caller))
  }

  package func canWriteLater(_ object: ExportedObject) -> Bool {
    tree.writer.canWriteLater(own(object))
  }

  package func prepareWriting(_ file: ExportedFile) throws(Nfsstat4) -> ExportedFile {
    ExportedFile(try tree.writer.prepareWriting(own(file)))
  }

  package func setAttributes(
    _ attributes: FileAttributes, of object: ExportedObject, through file: ExportedFile?,
    for caller: Caller
  ) -> SetAttributesResult {
    tree.writer.setAttributes(attributes, of: own(object), through: file?.disk, for: caller)
  }

  package func write(
    _ file: ExportedFile, at offset: UInt64, _ data: UnsafeRawBufferPointer, stability: StableHow4
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4) {
    try tree.writer.write(own(file), at: offset, data, stability: stability)
  }

  package func commit(_ file: ExportedFile) throws(Nfsstat4) {
    try tree.writer.commit(own(file))
  }

  package func isAsync(_ object: ExportedObject, for caller: Caller) -> Bool {
    tree.writer.isAsync(own(object), for: caller)
  }

  package func skipCommit(_ file: ExportedFile) {
    tree.writer.skipCommit(own(file))
  }

  package func isUncommitted(_ file: ExportedFile) -> Bool {
    tree.writer.isUncommitted(own(file))
  }

  package var dataLossCount: UInt32 { tree.writer.dataLossCount }

  package func allocate(_ file: ExportedFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    try tree.writer.allocate(own(file), at: offset, count: count)
  }

  package func deallocate(_ file: ExportedFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    try tree.writer.deallocate(own(file), at: offset, count: count)
  }

  package func copy(
    from source: ExportedFile, at sourceOffset: UInt64, to target: ExportedFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) -> UInt64 {
    // Linux copies the data itself after this error.
    guard let source = source.disk, let target = target.disk else { throw .NFS4ERR_NOTSUPP }
    return try tree.writer.copy(
      from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
  }

  package func clone(
    from source: ExportedFile, at sourceOffset: UInt64, to target: ExportedFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) {
    guard let source = source.disk, let target = target.disk else { throw .NFS4ERR_XDEV }
    try tree.writer.clone(
      from: source, at: sourceOffset, to: target, at: targetOffset, count: count)
  }

  package func create(
    _ name: [UInt8], in directory: ExportedObject, _ mode: CreateMode, attributes: FileAttributes,
    access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<ExportedObject, ExportedFile> {
    try tree.mutator.create(
      name, in: own(directory), mode, attributes: attributes, access: access, for: caller
    ).exported
  }

  package func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: ExportedObject,
    attributes: FileAttributes, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<ExportedObject, ExportedFile> {
    try tree.mutator.makeNode(
      type, named: name, in: own(directory), attributes: attributes, for: caller
    ).exported
  }

  package func link(
    _ object: ExportedObject, as name: [UInt8], in directory: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    guard let object = object.disk, let directory = directory.disk else { throw .NFS4ERR_XDEV }
    return try tree.mutator.link(object, as: name, in: directory, for: caller)
  }

  package func remove(
    _ name: [UInt8], in directory: ExportedObject, expecting expected: ExpectedEntry,
    for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try tree.mutator.remove(name, in: own(directory), expecting: expected, for: caller)
  }

  package func rename(
    _ name: [UInt8], in directory: ExportedObject, to newName: [UInt8],
    in newDirectory: ExportedObject, expecting source: ExpectedEntry,
    replacing target: ExpectedEntry, for caller: Caller
  ) throws(Nfsstat4) -> RenameResult {
    guard let directory = directory.disk, let newDirectory = newDirectory.disk else {
      throw .NFS4ERR_XDEV
    }
    return try tree.mutator.rename(
      name, in: directory, to: newName, in: newDirectory, expecting: source, replacing: target,
      for: caller)
  }

  package func extendedAttribute(_ name: [UInt8], of object: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> [UInt8]
  {
    try tree.xattrs.extendedAttribute(name, of: own(object), for: caller)
  }

  package func listExtendedAttributes(
    of object: ExportedObject, after cookie: UInt64, for caller: Caller,
    _ body: ([UInt8], UInt64) -> Bool
  ) throws(Nfsstat4) -> Bool {
    try tree.xattrs.listExtendedAttributes(of: own(object), after: cookie, for: caller, body)
  }

  package func setExtendedAttribute(
    _ name: [UInt8], to value: UnsafeRawBufferPointer, _ option: SetxattrOption4,
    of object: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try tree.xattrs.setExtendedAttribute(name, to: value, option, of: own(object), for: caller)
  }

  package func removeExtendedAttribute(
    _ name: [UInt8], of object: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    try tree.xattrs.removeExtendedAttribute(name, of: own(object), for: caller)
  }

  // MARK: Locks

  package func makeLockHolder(on file: ExportedFile, owner: UInt64) throws(Nfsstat4)
    -> any RangeLockHolder
  {
    try tree.locker.makeLockHolder(on: own(file), owner: owner)
  }

  package func conflict(with range: LockRange, isExclusive: Bool, on file: ExportedFile)
    throws(Nfsstat4) -> RangeConflict?
  {
    try tree.locker.conflict(with: range, isExclusive: isExclusive, on: own(file))
  }

  package func confirmReclaim(on file: ExportedFile, isLocked: Bool) -> Bool {
    tree.locker.confirmReclaim(on: own(file), isLocked: isLocked)
  }

  package func awaitsReclaims(_ file: NfsFh4) -> Bool {
    tree.locker.awaitsReclaims(file)
  }

  package func separatesOwners(of file: ExportedFile) -> Bool {
    tree.locker.separatesOwners(of: own(file))
  }

  package func lockedFile(of holder: any RangeLockHolder, for file: ExportedFile) -> ExportedFile? {
    tree.locker.lockedFile(of: holder, for: own(file)).map { ExportedFile($0) }
  }

  // MARK: Files for peers

  package func inspector(of directory: ExportedObject) throws(Nfsstat4) -> any BackendInspector {
    try PosixInspector(own(directory), in: tree)
  }

  package func versionLifetime(of object: ExportedObject) -> Duration? {
    tree.versionLifetime(of: own(object))
  }

  package func status(of object: ExportedObject) throws(Nfsstat4) -> ObjectStatus {
    try reader.status(of: own(object))
  }

  package func isRemoved(_ object: ExportedObject) -> Bool {
    reader.isRemoved(own(object))
  }

  package func publicPath(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4)
    -> [UInt8]?
  {
    try tree.visibility.publicPath(of: own(object), hint: hint)
  }

  package func names(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4)
    -> [ClassifiedPath]
  {
    try tree.visibility.names(of: own(object), hint: hint)
  }

  package func guards(above path: [UInt8], of object: ExportedObject) throws(Nfsstat4) -> [UInt64]?
  {
    try reader.guards(above: path, of: own(object))
  }

  package func rights(
    to object: ExportedObject, with pack: [NfsFh4], in directory: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> (class: PermissionClass, access: Access4, isReadable: Bool) {
    guard let object = object.disk, let directory = directory.disk else { throw .NFS4ERR_ACCESS }
    return try tree.rights(to: object, in: directory, for: caller)
  }

  package func containsExports(_ directory: ExportedObject) -> Bool {
    tree.containsExports(own(directory))
  }

  package func definition(ofExport id: UInt32) throws(Nfsstat4) -> ExportDefinition {
    try tree.registry.servedExport(id: id).definition
  }

  package func belongsToNestedExport(_ handle: NfsFh4, at path: [UInt8], inExport id: UInt32) -> Bool {
    tree.registry.export(id: id)?.hasNestedExport(at: path) == true
      && (try? tree.objectUnchecked(handle))?.belongsToNestedExport == true
  }

  package func inspect(_ path: [UInt8], inExport id: UInt32, inode: UInt64, changed: Int64)
    throws(Nfsstat4) -> (isPublic: Bool, guards: [UInt64]?)?
  {
    guard let export = tree.registry.export(id: id) else { return nil }
    return try reader.inspect(path, in: export, inode: inode, changed: changed)
  }

  package func isMounted(_ handle: NfsFh4, inExport id: UInt32) -> Bool {
    tree.registry.export(id: id).map { reader.isMounted(handle, in: $0) } ?? true
  }

  package func forEachExcludedFile(inExport id: UInt32, _ body: (FileID) -> Void) -> Bool? {
    guard let export = tree.registry.export(id: id) else { return nil }
    return tree.scanner.forEachExcludedFile(of: export, body)
  }

  package func read(_ parts: [SharedFiles.Part], isPublic: Bool, buffer: (Int) -> ByteBuffer) -> (
    contents: [ByteBuffer], failure: Nfsstat4?
  ) {
    var contents: [ByteBuffer] = []
    do throws(Nfsstat4) {
      while contents.count < parts.count, case let next = parts[contents.count],
        let object = next.object.disk
      {
        let ranges = parts[contents.count...].prefix { $0.object.disk === object }.map(\.range)
        contents += try reader.read(ranges, of: object, version: next.version, buffer: buffer)
      }
    } catch {
      return (contents, error)
    }
    return (contents, nil)
  }

  package func obstacle(toReading object: ExportedObject) -> Nfsstat4? {
    guard !object.isRemote, let file = try? tree.openUnchecked(own(object)) else { return nil }
    return tree.silentChanges.obstacle(toProtecting: file)
  }

  package func endVersion(of object: ExportedObject) throws(Nfsstat4) -> Bool {
    try tree.silentChanges.endVersion(of: own(object))
  }
}
