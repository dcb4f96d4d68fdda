import Accounts
import Crypto
import Exports
import Filer
import LocalDisk
import NFSv4
import Support
import VFS

/// All exports as one namespace. It passes each call to the back end of the object's export.
///
/// The local disks' tree also has the pseudo file system, in which an export of a filer is a mount
/// point. A lookup crosses it as the kernel's does.
public final class ExportTree: VirtualFileSystem, Sendable {
  public typealias Object = ExportedObject
  public typealias OpenFile = ExportedFile

  /// An export in service.
  public struct Served: Sendable {
    public let id: UInt32
    public let definition: ExportDefinition
    /// Whether its file system or its filer has responded to the last check.
    public let isResponsive: Bool
    /// Nil unless it is of a filer.
    public let filerTraffic: FilerTraffic?
  }

  /// The back end for mounted file systems, whose descriptors and mounts need maintenance.
  public let disk: PosixTree
  let filers: FilerExports

  /// Starts the exports of filers among the tree's definitions. It waits for up to three seconds,
  /// and leaves the rest to `startWaitingExports`.
  public convenience init(_ disk: PosixTree) {
    let filers = FilerExports(
      key: disk.key, store: disk.store, accounts: disk.accounts, problems: disk.problems
    ) { [events = disk.events] in events.observer }
    self.init(disk, filers)
  }

  init(_ disk: PosixTree, _ filers: FilerExports) {
    self.disk = disk
    self.filers = filers
    _ = filers.reload(disk.registry.definitions)
  }

  deinit { filers.stop() }

  public var capabilities: FileSystemCapabilities<ExportedObject, ExportedFile> {
    let changes = ChangeRouter(disk: disk.capabilities, filers: filers)
    return FileSystemCapabilities(
      writing: changes, namespace: changes, space: changes, copying: changes, xattrs: changes,
      locking: changes)
  }

  /// Finds files by path, for the admin API.
  public var paths: PathResolver { PathResolver(tree: self) }

  // MARK: Exports

  /// The configured exports, including those that wait.
  public var definitions: [ExportDefinition] { disk.registry.definitions }

  /// The exports in service, in the order of the configuration.
  public var exports: [Served] { definitions.compactMap { export(id: $0.exportID) } }

  /// Returns the export with this ID, if it is in service.
  public func export(id: UInt32) -> Served? {
    if let export = disk.registry.export(id: id) {
      return Served(
        id: id, definition: export.definition, isResponsive: export.isResponsive,
        filerTraffic: nil)
    }
    return (try? filers.export(id: id)).map {
      Served(
        id: id, definition: $0.definition, isResponsive: $0.isResponsive, filerTraffic: $0.traffic)
    }
  }

  /// The exports that have not started, or that do not respond.
  public var unavailable: [ExportDefinition] {
    definitions.filter { export(id: $0.exportID)?.isResponsive != true }
  }

  /// The IDs of the exports in service that do not respond.
  public var unresponsiveIDs: Set<UInt32> { Set(exports.filter { !$0.isResponsive }.map(\.id)) }

  /// Returns the path under which clients see an export, or nil if it does not admit the caller.
  public func pseudoPath(ofExport id: UInt32, admitting caller: Caller) -> String? {
    guard let definition = export(id: id)?.definition, definition.admits(caller) else { return nil }
    return definition.pseudo
  }

  /// Whether the directories in service are still the ones that these definitions name.
  public func serves(_ definitions: [ExportDefinition]) -> Bool {
    disk.registry.serves(definitions.filter { $0.filer == nil })
      && definitions.allSatisfy {
        $0.filer == nil || (try? filers.export(id: $0.exportID))?.serves($0) == true
      }
  }

  /// Switches to a new set of exports. See `ExportRegistry.reload`.
  /// - Returns: the numbers of exports added and removed.
  /// - Throws: if a pseudo path is invalid or etcd fails. The exports are then unchanged.
  @discardableResult
  public func reload(_ definitions: [ExportDefinition]) throws(StorageError) -> (
    added: Int, withdrawn: Int
  ) {
    let local = try disk.registry.reload(definitions)
    let remote = filers.reload(definitions)
    if definitions.contains(where: { $0.filer != nil }) {
      disk.events.observer?.exportsWillChange()
      disk.events.observer?.permissionsChanged(of: nil, at: nil)
    }
    return (local.added + remote.added, local.withdrawn + remote.withdrawn)
  }

  /// Checks that this machine could take over the exports from the leader. May block.
  /// - Throws: an error that names the export, the reason and the remedy.
  public static func checkPortability(of definitions: [ExportDefinition], store: any StateStore)
    throws(StorageError)
  {
    try PosixTree.checkPortability(of: definitions, store: store)
    try FilerExports.checkPortability(of: definitions, store: store)
  }

  /// Reports the exports that cannot be served yet, and tries to start them in the background. Call
  /// it about once a second.
  /// - Parameter onStart: called when one has started, on a thread that may block.
  public func startWaitingExports(onStart: @escaping @Sendable () -> Void) {
    disk.registry.startWaitingExports(onStart: onStart)
    filers.startWaiting(among: definitions, onStart: onStart)
  }

  // MARK: Maintenance

  /// Releases what is unused, and stores what the next run needs, in the background. Call it about
  /// once a second.
  /// - Parameters:
  ///   - mayReclaim: whether a client may still reclaim locks of the previous run.
  ///   - hasMissedLocks: whether a client has failed to reclaim a lock, or may have.
  ///   - isInGrace: whether an export's opens may be reclaimed although its locks may not.
  public func maintain(
    mayReclaim: Bool, hasMissedLocks: () -> Bool = { false },
    isInGrace: (_ export: UInt32) -> Bool = { _ in false }
  ) {
    disk.remoteLocks.save(mayReclaim: mayReclaim)
    filers.expire(hasMissedLocks: hasMissedLocks) { mayReclaim || isInGrace($0) }
  }

  /// Forgets what the name service and the filers have said about users.
  public func invalidateRights() {
    disk.accounts.invalidate()
    for export in filers.served { export.invalidateRights() }
  }

  /// Ends the calls that wait for filers, and leaves the locks there for the next run.
  public func disconnect() { filers.stop() }

  /// The number of entries in each long-lived table. docs/design/state.md describes them.
  public var tableSizes: [TableSize] {
    let sizes = (disk.tableSizes + filers.tableSizes).map { ($0.name, $0.entries) }
    return Dictionary(sizes, uniquingKeysWith: +).sorted { $0.key < $1.key }.map(TableSize.init)
  }
}

extension ExportTree: NamespaceReading {
  /// Returns the root of the export that is mounted on an object, or else the object itself.
  /// - Parameter caller: nil for the server itself.
  func entering(_ object: PosixObject, for caller: Caller?) throws(Nfsstat4) -> ExportedObject {
    guard let definition = disk.foreignExport(at: object), caller.map(definition.admits) != false
    else { return ExportedObject(object) }
    do throws(Nfsstat4) {
      guard let export = try filers.export(id: definition.exportID) else { throw .NFS4ERR_DELAY }
      return ExportedObject(try export.root())
    } catch {
      throw error == .NFS4ERR_STALE ? .NFS4ERR_NOENT : error
    }
  }

  /// Returns the filer's export that a filehandle names, without verifying the handle.
  private func filer(of handle: NfsFh4) throws(Nfsstat4) -> FilerExport? {
    try filers.export(id: Filehandle.exportID(claimedBy: handle) ?? 0)
  }

  public func root() throws(Nfsstat4) -> ExportedObject { try entering(disk.root(), for: nil) }

  public func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ExportedObject {
    guard let export = try filer(of: handle) else {
      return ExportedObject(try disk.object(handle, for: caller))
    }
    try export.admit(caller)
    return ExportedObject(try export.object(handle))
  }

  public func objectUnchecked(_ handle: NfsFh4) throws(Nfsstat4) -> ExportedObject {
    guard let export = try filer(of: handle) else {
      return ExportedObject(try disk.objectUnchecked(handle))
    }
    return ExportedObject(try export.object(handle))
  }

  public func cachedObject(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ExportedObject?
  {
    try disk.cachedObject(handle, for: caller).map { ExportedObject($0) }
  }

  public func exportID(of handle: NfsFh4) -> UInt32 {
    let id = disk.exportID(of: handle)
    return id != 0 ? id : (try? filer(of: handle))?.id ?? 0
  }

  public func exportDeferringReclaims(on handle: NfsFh4, for caller: Caller) -> UInt32? {
    if let export = try? filer(of: handle) { return (try? export.admit(caller)).map { export.id } }
    let id = Filehandle.exportID(claimedBy: handle)
    let export = filers.waiting.first { $0.definition.exportID == id }
    return export.flatMap { !$0.isMissing && $0.definition.admits(caller) ? id : nil }
  }

  public func lookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject
  {
    switch directory.kind {
    case .disk(let directory):
      try entering(disk.lookup(name, in: directory, for: caller), for: caller)
    case .filer(let directory):
      ExportedObject(try directory.export.names.lookup(name, in: directory, for: caller))
    }
  }

  public func cachedLookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject?
  {
    guard let directory = directory.disk else { return nil }
    return try disk.cachedLookup(name, in: directory, for: caller).map { ExportedObject($0) }
  }

  public func parent(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject
  {
    switch directory.kind {
    case .disk(let directory): ExportedObject(try disk.parent(of: directory, for: caller))
    case .filer(let root) where root.isExportRoot:
      ExportedObject(try disk.parent(of: disk.mountPoint(ofExport: root.exportID), for: caller))
    case .filer(let directory):
      ExportedObject(try directory.export.names.parent(of: directory, for: caller))
    }
  }

  public func otherHandles(of object: ExportedObject) -> [NfsFh4] {
    switch object.kind {
    case .disk(let object): disk.otherHandles(of: object)
    case .filer(let object): object.otherHandles
    }
  }

  public func readLink(_ object: ExportedObject, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    switch object.kind {
    case .disk(let link): return try disk.readLink(link, for: caller)
    case .filer(let link):
      try link.export.admit(caller)
      return try link.export.names.readLink(link)
    }
  }

  public func readDirectory(
    _ directory: ExportedObject, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    switch directory.kind {
    case .filer(let directory):
      return try directory.export.names.readDirectory(
        directory, after: cookie, mask: mask, for: caller, body)
    case .disk(let directory):
      let points = disk.mountPoints(in: directory)
      return try disk.readDirectory(directory, after: cookie, mask: mask, for: caller) { entry in
        guard !points.isEmpty, let point = points[entry.name] else { return body(entry) }
        var entry = entry
        do throws(Nfsstat4) {
          // A filer that is down must not keep clients from the other exports.
          entry.attributes = try attributes(
            of: entering(point, for: caller), mask: mask, since: .seconds(Int32.min))
        } catch {
          if error == .NFS4ERR_NOENT { return true }
          entry.attributes = .refused(error)
        }
        return body(entry)
      }
    }
  }

  public func listingVersion(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> Int64?
  {
    guard let directory = directory.disk else { return nil }
    return try disk.listingVersion(of: directory, for: caller)
  }

  public func wasChanged(anyOf fileids: [UInt64]) -> Bool { disk.wasChanged(anyOf: fileids) }
}

extension ExportTree: AttributeReading {
  public func attributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    try attributes(of: object, mask: mask, since: nil)
  }

  /// - Parameter since: the time of the oldest attributes of a filer that may answer.
  private func attributes(of object: ExportedObject, mask: Bitmap4, since: Instant?)
    throws(Nfsstat4) -> FileAttributes
  {
    switch object.kind {
    case .disk(let object): return try disk.attributes(of: object, mask: mask)
    case .filer(let object):
      var attributes = try object.export.attributes.attributes(of: object, mask: mask, since: since)
      if object.isExportRoot, object.export.definition.pseudo != "/" {
        let point = try disk.mountPoint(ofExport: object.exportID)
        attributes.mountedOnFileid = try disk.attributes(of: point, mask: mask).fileid
      }
      return attributes
    }
  }

  public func attributesAfterWrite(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    switch object.kind {
    case .disk(let object): try disk.attributesAfterWrite(of: object, mask: mask)
    case .filer(let object):
      try object.export.attributes.attributesAfterWrite(of: object, mask: mask)
    }
  }

  public func supportedAttributes(of object: ExportedObject) throws(Nfsstat4) -> Bitmap4 {
    switch object.kind {
    case .disk(let object): try disk.supportedAttributes(of: object)
    case .filer(let object): object.export.attributes.supported
    }
  }

  public func exclusiveCreateAttributes(of object: ExportedObject) throws(Nfsstat4) -> Bitmap4 {
    switch object.kind {
    case .disk(let object): try disk.exclusiveCreateAttributes(of: object)
    case .filer(let object): FileAttributes.exclusive(among: object.export.attributes.supported)
    }
  }

  public func nameOwners(in attributes: inout FileAttributes) throws(Nfsstat4) {
    try disk.nameOwners(in: &attributes)
  }

  public func resolveOwners(in attributes: inout FileAttributes, for caller: Caller)
    throws(Nfsstat4)
  {
    try disk.resolveOwners(in: &attributes, for: caller)
  }

  public func access(to object: ExportedObject, wanted: UInt32, for caller: Caller) throws(Nfsstat4)
    -> UInt32
  {
    switch object.kind {
    case .disk(let object): try disk.access(to: object, wanted: wanted, for: caller)
    case .filer(let object):
      try object.export.attributes.rights(to: object, for: caller).rawValue & wanted
    }
  }

  public func version(of object: ExportedObject) throws(Nfsstat4) -> ContentVersion {
    switch object.kind {
    case .disk(let object): try disk.version(of: object)
    case .filer(let object): try object.export.attributes.version(of: object)
    }
  }
}

extension ExportTree: FileReading {
  public func open(
    _ object: ExportedObject, access: FileAccess, ownerOverride: Bool, for caller: Caller
  )
    throws(Nfsstat4) -> ExportedFile
  {
    switch object.kind {
    case .disk(let object):
      ExportedFile(try disk.open(object, access: access, ownerOverride: ownerOverride, for: caller))
    case .filer(let object):
      ExportedFile(
        try object.export.contents.open(
          object, access: access, ownerOverride: ownerOverride, for: caller))
    }
  }

  public func openUnchecked(_ object: ExportedObject) throws(Nfsstat4) -> ExportedFile {
    switch object.kind {
    case .disk(let object): ExportedFile(try disk.openUnchecked(object))
    case .filer(let object): ExportedFile(try object.export.contents.openUnchecked(object))
    }
  }

  public func mayUse(
    _ file: ExportedFile, of object: ExportedObject, _ access: FileAccess, for caller: Caller
  )
    throws(Nfsstat4) -> Bool
  {
    switch (file.kind, object.kind) {
    case (.disk(let file), .disk(let object)):
      try disk.mayUse(file, of: object, access, for: caller)
    case (.filer(let file), .filer): try file.export.contents.mayUse(file, access, for: caller)
    default: false
    }
  }

  public func keepAlive(_ object: ExportedObject) -> ExportedFile {
    switch object.kind {
    case .disk(let object): ExportedFile(disk.keepAlive(object))
    case .filer(let object): ExportedFile(object.export.contents.keepAlive(object))
    }
  }

  public func keepAlive(removed handle: NfsFh4) -> ExportedFile? {
    disk.keepAlive(removed: handle).map { ExportedFile($0) }
  }

  public func exportID(of file: ExportedFile) -> UInt32 {
    switch file.kind {
    case .disk(let file): disk.exportID(of: file)
    case .filer(let file): file.export.id
    }
  }

  public func isReplaced(_ file: ExportedFile) -> Bool {
    switch file.kind {
    case .disk(let file): disk.isReplaced(file)
    case .filer(let file): file.export.isWithdrawn && export(id: file.export.id) != nil
    }
  }

  public func version(of file: ExportedFile) throws(Nfsstat4) -> ContentVersion {
    switch file.kind {
    case .disk(let file): try disk.version(of: file)
    case .filer(let file): try file.export.attributes.version(of: file.object)
    }
  }

  public func read(
    _ file: ExportedFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  )
    throws(Nfsstat4) -> Int
  {
    switch file.kind {
    case .disk(let file): try disk.read(file, at: offset, into: buffer)
    case .filer(let file):
      try file.export.contents.read(file, at: offset, count: buffer.count).withUnsafeReadableBytes {
        buffer.copyMemory(from: $0)
        return $0.count
      }
    }
  }

  public func readCached(
    _ file: ExportedFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  )
    throws(Nfsstat4) -> Int?
  {
    guard let file = file.disk else { return nil }
    return try disk.readCached(file, at: offset, into: buffer)
  }

  public func seek(_ file: ExportedFile, from offset: UInt64, to what: DataContent4)
    throws(Nfsstat4)
    -> (isEnd: Bool, offset: UInt64)
  {
    switch file.kind {
    case .disk(let file): try disk.seek(file, from: offset, to: what)
    case .filer(let file): try file.export.contents.seek(file, from: offset, to: what)
    }
  }

  /// A filer's export notes the read, and updates the access time in the background.
  /// - Throws: an I/O error if the file's times cannot be read.
  public func needsAccessTimeUpdate(_ file: ExportedFile) throws(Nfsstat4) -> Bool {
    switch file.kind {
    case .disk(let file): return try disk.needsAccessTimeUpdate(file)
    case .filer(let file):
      file.export.accessTimes.recordUse(of: file.object)
      return false
    }
  }

  public func updateAccessTime(of file: ExportedFile) { file.disk.map(disk.updateAccessTime) }
}

extension ExportTree: LocalWriterDetection, DescriptorManagement {
  public func isBeingWritten(_ file: ExportedFile) -> Bool {
    switch file.kind {
    case .disk(let file): disk.isBeingWritten(file)
    case .filer(let file): file.export.locker.hasLostLocks(on: file.object)
    }
  }

  public func takeReadLease(on file: ExportedFile) -> ExportedFile? {
    file.disk.flatMap(disk.takeReadLease).map { ExportedFile($0) }
  }

  public func takeFilerLeases(
    on objects: [ExportedObject], for caller: Caller,
    onEnd: @escaping @Sendable (NfsFh4, _ isLost: Bool) -> Void
  ) -> [ExportedFile?]? {
    let files = objects.compactMap(\.filer)
    guard files.count == objects.count, let export = files.first?.export else { return nil }
    return export.contents.lease(files, for: caller, onEnd: onEnd).map { $0.map(ExportedFile.init) }
  }

  public func confirmLease(on file: ExportedFile) throws(Nfsstat4) -> Bool {
    guard case .filer(let file) = file.kind else { return true }
    return try file.export.locker.confirmLease(on: file.object)
  }

  public func isFilerUnavailable(for file: NfsFh4) -> Bool {
    (try? filer(of: file))?.isUnavailable == true
  }

  public func trackLocalWriter(of file: ExportedFile) { file.disk.map(disk.trackLocalWriter) }

  public func revalidateTime(of object: ExportedObject) -> Duration? {
    switch object.kind {
    case .disk(let object): disk.revalidateTime(of: object)
    case .filer(let object): object.export.definition.revalidateTime
    }
  }

  public func revalidate(_ object: ExportedObject, maxAge: Duration) throws(Nfsstat4) {
    switch object.kind {
    case .disk(let object): try disk.revalidate(object, maxAge: maxAge)
    case .filer(let object): try object.export.attributes.revalidate(object, maxAge: maxAge)
    }
  }

  public func openToRead(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    -> (ExportedObject, ExportedFile)?
  {
    guard case .filer(let directory) = directory.kind,
      let file = try? directory.export.contents.openToRead(name, in: directory, for: caller)
    else { return nil }
    return (ExportedObject(file.object), ExportedFile(file))
  }

  public func prepareToOpen(_ files: [(handle: NfsFh4, caller: Caller)]) {
    for (id, files) in Dictionary(grouping: files, by: { exportID(of: $0.handle) }) {
      guard let export = try? filers.export(id: id) else { continue }
      export.contents.prepareToOpen(
        files.compactMap { handle, caller in (try? export.object(handle)).map { ($0, caller) } })
    }
  }

  public func closesWithoutBlocking(_ file: ExportedFile) -> Bool {
    file.disk.map(disk.closesWithoutBlocking) ?? false
  }

  public func handleIfRemoved(_ file: ExportedFile) -> NfsFh4? {
    switch file.kind {
    case .disk(let file): disk.handleIfRemoved(file)
    case .filer(let file): file.isRemoved ? file.object.handle : nil
    }
  }

  public var descriptorQuotaPerHost: Int? { disk.descriptorQuotaPerHost }

  public func releaseCachedDescriptors() { disk.releaseCachedDescriptors() }
}

extension ExportTree: ExportPolicy {
  /// Returns what stands for an object in the pseudo file system; nil below a filer's root.
  private func place(of object: ExportedObject) -> PosixObject? {
    switch object.kind {
    case .disk(let object): object
    case .filer(let object):
      object.isExportRoot ? try? disk.mountPoint(ofExport: object.exportID) : nil
    }
  }

  /// A filer may apply rules that are not visible here.
  public func isWorldReadable(_ object: ExportedObject, change: UInt64) -> Bool {
    object.disk.map { disk.isWorldReadable($0, change: change) } ?? false
  }

  public func flavors(of object: ExportedObject, entry: [UInt8]?, for caller: Caller)
    -> [SecurityFlavor]
  {
    let isBelow = object.disk == nil && entry?.elementsEqual("..".utf8) == false
    guard !isBelow, let place = place(of: object) else {
      return object.definition?.flavors(for: caller) ?? []
    }
    return disk.flavors(of: place, entry: entry, for: caller)
  }

  public func clientOptions(of object: ExportedObject, for caller: Caller) -> ClientOptions? {
    switch object.kind {
    case .disk(let object): disk.clientOptions(of: object, for: caller)
    case .filer(let object): object.export.definition.rule(for: caller)
    }
  }

  public func isLookingUp(_ address: HostAddress) -> Bool { disk.isLookingUp(address) }

  public func hasExports(for address: HostAddress) -> Bool { disk.hasExports(for: address) }

  public func metadataExports(forPeerAt address: HostAddress) -> [UInt32] {
    disk.metadataExports(forPeerAt: address)
  }

  public func keepsRights(of client: HostAddress, through peer: HostAddress, in export: UInt32)
    -> Bool
  {
    disk.keepsRights(of: client, through: peer, in: export)
  }

  public func hasWriters(_ export: UInt32) -> Bool {
    guard let host = (try? filers.export(id: export))?.definition.filer?.host else {
      return disk.hasWriters(export)
    }
    return definitions.contains { $0.filer?.host == host && $0.isWritable }
  }

  public func referralPaths(
    of object: ExportedObject, foundIn directory: ExportedObject, for caller: Caller
  )
    -> ReferralPaths?
  {
    guard let directory = directory.disk, let place = place(of: object) else { return nil }
    return disk.referralPaths(of: place, foundIn: directory, for: caller)
  }
}
