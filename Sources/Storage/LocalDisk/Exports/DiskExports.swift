import CLinux
import Exports
import Glibc
import Linux
import Logging
import NFSv4
import Support
import Synchronization
import Telemetry
import VFS

/// Opens the exports of local directories for `ExportCatalog`, and relates them to each other.
public final class DiskExports: ExportLifecycle {
  private let catalog: ExportCatalog
  private let procFD: Descriptor
  private let cache: DescriptorCache
  private let removedFiles: RemovedFiles
  private let codec: FilehandleCodec
  private let mountTracker: MountTracker
  private let events: TreeEvents
  private let fileSystemGenerations: FileSystemGenerations
  private let generations: ExportGenerations
  private let portability: ExportPortability
  private let options: DiskOptions
  private let problems: ProblemTracker
  private let logger: Logger
  private let aliases = Mutex(ExportAliases())
  private let movedIDs = Mutex<Set<UInt32>>([])
  private let hasAliases = Atomic<Bool>(false)

  package init(
    catalog: ExportCatalog, procFD: Descriptor, cache: DescriptorCache,
    removedFiles: RemovedFiles, codec: FilehandleCodec, mountTracker: MountTracker,
    events: TreeEvents,
    fileSystemGenerations: FileSystemGenerations, generations: ExportGenerations,
    portability: ExportPortability, options: DiskOptions,
    logger: Logger
  ) {
    self.catalog = catalog
    self.procFD = procFD
    self.cache = cache
    self.removedFiles = removedFiles
    self.codec = codec
    self.mountTracker = mountTracker
    self.events = events
    self.fileSystemGenerations = fileSystemGenerations
    self.generations = generations
    self.portability = portability
    self.options = options
    problems = catalog.problems
    self.logger = logger
  }

  package var storage: StorageKind { .disk }

  package var table: ExportTable { catalog.table }

  /// The exports of local directories that are in service.
  public var exports: [Export] { table.localExports }

  /// The export with this ID, if it is of a local directory and in service.
  public func export(id: UInt32) -> Export? { table.export(id: id)?.disk }

  /// Returns the pseudo directory whose place an object has as an export's root or on the way to a
  /// nested export. Never blocks.
  package func node(of object: PosixObject) -> PseudoNode? {
    let file = object.backing
    if file.isExportRoot { return table.node(of: file.export) }
    guard object.type == .NF4DIR, file.export.hasDeepExports.load(ordering: .acquiring) else {
      return nil
    }
    if let status = try? Linux.status(of: file.descriptor, asLastSeen: true),
      let node = table.node(at: status, in: file.export)
    {
      return node
    }
    guard let path = file.export.relativePath(of: file.descriptor, procFD) else { return nil }
    return path.split(separator: UInt8(ascii: "/"))
      .reduce(table.node(of: file.export)) { $0?.child(Array($1)) }
  }

  /// Whether the caller finds a pseudo directory or an export instead of the entry of that name.
  /// - Parameter caller: nil for the server itself.
  package func covers(_ child: PseudoNode, in directory: PosixObject, for caller: Caller?) -> Bool {
    let file = directory.backing
    guard child.yields(to: file.export, for: caller) else { return true }
    do throws(Errno) {
      let status = try Linux.status(of: child.directory.name, in: file.descriptor)
      return !status.isDirectory
        || mountTracker.isUnexported(status, in: file) && caller.map(child.isVisible) != false
    } catch {
      return error.code == ENOENT
    }
  }

  /// Whether a name leads to a nested export, so that clients must not change it.
  package func isCovered(_ name: [UInt8], in directory: PosixObject) -> Bool {
    guard let node = node(of: directory), !node.directory.children.isEmpty else { return false }
    if node.child(name) != nil { return true }
    let file = directory.backing
    if let status = try? Linux.status(of: name, in: file.descriptor) {
      return table.node(at: status, in: file.export) != nil
    }
    // An export whose directory is missing would start with what a client creates there.
    func folded(_ name: [UInt8]) -> String { String(decoding: name, as: UTF8.self).lowercased() }
    return node.children.contains {
      $0.entry?.isHidden == true && folded($0.directory.name) == folded(name)
    }
  }

  /// Authenticates and decodes a filehandle under the current generation of its export.
  package func decode(_ handle: NfsFh4) throws(Nfsstat4) -> Filehandle {
    let id = Filehandle.exportID(claimedBy: handle) ?? 0
    let generation = export(id: id)?.generation.load(ordering: .relaxed) ?? generations[id]
    return try codec.decode(handle, generation: generation)
  }

  // MARK: Starting and reloading

  /// Opens the initial exports and logs their limitations.
  /// - Parameter obstacles: by export ID, why exports must not be opened now.
  func load(_ definitions: [ExportDefinition], obstacles: [UInt32: StorageError])
    throws(StorageError)
  {
    try catalog.load(definitions, in: [self], obstacles: obstacles)
    logUnreadable(exports)
  }

  package func mayKeep(_ export: any BackendExport, for definition: ExportDefinition) -> Bool {
    export.disk?.checkResponse()
    return export.serves(definition)
  }

  package func open(_ definition: ExportDefinition) throws(StorageError) -> (any BackendExport)? {
    try openDirectory(of: definition)
  }

  package func willReload(from previous: ExportTable, to next: ExportTable) throws(StorageError) {
    let exports = next.localExports
    try portability.publish(exports, unchanged: exports.filter { previous.node(of: $0) != nil })
    generations.record(exports.filter { previous.node(of: $0) == nil })
    if next.definitions.contains(where: \.isWritable) { Self.prepareForWriting() }
    for export in exports { adopt(export, in: next) }
    followMovedMounts()
    events.observer?.exportsWillChange()
  }

  package func didReload(from previous: ExportTable, to next: ExportTable) {
    events.permissionsChanged(of: nil)
    let exports = next.localExports
    let responsive = exports.filter(\.isResponsive)
    for export in responsive { removedFiles.prepare(on: export.rootMount, of: export) }
    findAliases(exports)
    logLimitations(of: exports.filter { previous.node(of: $0) == nil })
    reportUnwritable(responsive)
    if previous.localExports.contains(where: \.isWithdrawn) {
      let dropped = cache.evict { $0.export.isWithdrawn }
      withExtendedLifetime(dropped) {}
    }
  }

  /// The exports have their rules from `willReload`.
  package func update(_ export: any BackendExport, to definition: ExportDefinition) -> Bool { true }

  package func start(_ definition: ExportDefinition) throws(StorageError) -> any BackendExport {
    let export = try openDirectory(of: definition)
    removedFiles.prepare(on: export.rootMount, of: export)
    return export
  }

  package func willServe(_ export: any BackendExport) throws(StorageError) {
    guard let export = export.disk else { return }
    let others = exports
    try portability.publish(others + [export], unchanged: others)
    generations.record([export])
    adopt(export, in: table)
    findAliases(others + [export])
  }

  package func didServe(_ export: any BackendExport) {
    guard let export = export.disk else { return }
    // Its directory may have come with a rename.
    followMovedMounts()
    logLimitations(of: [export])
    reportUnwritable([export])
  }

  package func stop(_ export: any BackendExport, because reason: StopReason) {
    export.disk?.withdraw()
  }

  /// Gives an export the rules that a table has for it.
  private func adopt(_ export: Export, in table: ExportTable) {
    guard let node = table.node(id: export.id), let definition = node.definition else { return }
    if !node.children.allSatisfy(\.children.isEmpty) {
      export.hasDeepExports.store(true, ordering: .releasing)
    }
    export.adopt(definition, among: table.definitions)
  }

  /// Lets the export at each mount's current place decide on it.
  func followMovedMounts() {
    let moved = exports.filter(mountTracker.locateMounts)
    guard !moved.isEmpty else { return }
    events.observer?.exportsWillChange()
    events.permissionsChanged(of: nil)
    movedIDs.withLock { $0.formUnion(moved.map(\.id)) }
  }

  /// Returns the exports in which a mount has moved since the previous call. The caller must revoke
  /// the state that the rules at its new place do not allow.
  public func takeExportsWithMovedMounts() -> Set<UInt32> {
    movedIDs.withLock { exchange(&$0, with: []) }
  }

  private func openDirectory(of definition: ExportDefinition) throws(StorageError) -> Export {
    let export = try Export(
      definition: definition, options: options, generations: fileSystemGenerations)
    try portability.verify([definition], against: [:])
    export.generation.store(generations.generation(of: export), ordering: .relaxed)
    _ = try? codec.rootHandle(of: export)
    return export
  }

  /// Clears the umask, because clients choose modes. Ignores SIGXFSZ, so that exceeding the
  /// process's file size limit fails one request instead of killing the process.
  private static func prepareForWriting() {
    umask(0)
    signal(SIGXFSZ, SIG_IGN)
  }

  private func logUnreadable(_ exports: [Export]) {
    for export in exports where Glibc.access(export.definition.path, R_OK | X_OK) != 0 {
      logger.warning(
        """
        cannot read an exported directory; run the MDS as root or give it \
        CAP_DAC_READ_SEARCH
        """, metadata: ["path": "\(export.definition.path)"])
    }
  }

  /// Reports writable exports on read-only mounts. A systemd unit's sandbox makes a directory
  /// writable only if it exists at the start.
  private func reportUnwritable(_ exports: [Export]) {
    for export in exports {
      let path = export.definition.path
      if export.isWritable, Glibc.access(path, W_OK) != 0, errno == EROFS {
        problems.report(Problem(.exportReadOnly, subject: path), for: .seconds(Int32.max))
      } else {
        problems.resolve(.exportReadOnly, subject: path)
      }
    }
  }

  private func logLimitations(of exports: [Export]) {
    let indexed = exports.filter { $0.rootMount.handleMount == nil }
    if !indexed.isEmpty {
      logger.notice(
        """
        using the filehandle index in state_dir because the file system has no kernel handles or \
        CAP_DAC_READ_SEARCH is missing
        """,
        metadata: [
          "exports": "\(indexed.map(\.definition.pseudo).joined(separator: " "))",
          "capability":
            "\(clinux_effective_capabilities() >> UInt64(CLINUX_CAP_DAC_READ_SEARCH) & 1)",
        ])
    }
    for export in exports { mountTracker.logLimitations(of: export.rootMount, in: export) }
  }

  // MARK: Aliases

  /// Computes the export aliases again, after a change of the mount table.
  func updateAliases() { catalog.excludingReloads { findAliases(exports) } }

  private func findAliases(_ exports: [Export]) {
    let mounts = MountInfo.all()
    var subtrees: [ExportAliases.Subtree] = []
    for export in exports {
      guard let local = mounts.first(where: { $0.kernelID == export.rootMount.kernelID }),
        let path = try? Linux.linkText("\(export.root.number)", in: procFD.number)
      else { continue }
      let point = local.point == [UInt8(ascii: "/")] ? [] : local.point
      subtrees.append(
        ExportAliases.Subtree(
          mount: ExportAliases.MountKey(exportID: export.id, mountID: 0), device: local.device,
          path: Self.trimmed(local.root + path.dropFirst(point.count))))
      // Filter by path first, because a host may have hundreds of exports and unrelated mounts.
      for mount in mounts where mount.kernelID != local.kernelID && mount.point.starts(with: path) {
        guard let id = mountTracker.mountID(of: mount, export) else { continue }
        subtrees.append(
          ExportAliases.Subtree(
            mount: ExportAliases.MountKey(exportID: export.id, mountID: id), device: mount.device,
            path: Self.trimmed(mount.root)))
      }
    }
    let found = ExportAliases(subtrees)
    aliases.withLock { $0 = found }
    hasAliases.store(!found.isEmpty, ordering: .releasing)
  }

  /// Removes repeated and trailing slashes from a path.
  private static func trimmed(_ path: [UInt8]) -> [UInt8] {
    let slash = UInt8(ascii: "/")
    var result: [UInt8] = []
    for byte in path where byte != slash || result.last != slash { result.append(byte) }
    if result.last == slash { result.removeLast() }
    return result
  }

  /// See `ExportPolicy.hasWriters`.
  package func hasWriters(_ id: UInt32) -> Bool {
    let overlapping = aliases.withLock {
      $0.others.flatMap { $0.key.exportID == id ? $0.value : [] }
    }
    return ([id] + overlapping.map(\.exportID)).contains {
      table.definition(id: $0)?.isWritable == true
    }
  }

  package func otherHandles(of object: PosixObject) -> [NfsFh4] {
    guard hasAliases.load(ordering: .acquiring) else { return [] }
    let file = object.backing
    let local = ExportAliases.MountKey(exportID: file.export.id, mountID: file.mount.id)
    var (others, siblings) = aliases.withLock { ($0.others[local] ?? [], $0.siblings[local] ?? []) }
    var moved: [NfsFh4] = []
    if !siblings.isEmpty, object.type == .NF4REG {
      if let status = try? Linux.status(of: file.descriptor, asLastSeen: true), status.nlink > 1 {
        others += siblings
      }
      // The file may have been moved to another export locally while a client had it open.
      moved = cache.objects.withLock { $0.pinnedAliases(of: object) }
    }
    guard !others.isEmpty, let known = try? decode(object.handle), known.body != .exportRoot else {
      return moved
    }
    let handles = others.map { mount in
      var other = known
      other.exportID = mount.exportID
      other.mountID = mount.mountID
      other.generation = generations[mount.exportID]
      if case .indexed(var identity) = known.body {
        identity.mountID = mount.mountID
        other.body = .indexed(identity)
      }
      return codec.encode(other)
    }
    return handles + moved.filter { !handles.contains($0) }
  }
}

extension ExportTable {
  fileprivate var localExports: [Export] { exports.compactMap { $0.disk } }
}
