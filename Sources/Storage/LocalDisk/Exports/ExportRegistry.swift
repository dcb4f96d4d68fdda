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

/// The exports in service, which a reload replaces.
public final class ExportRegistry: Sendable {
  private let procFD: Descriptor
  private let callers: CallerMode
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
  /// Held while the next table is built, which may block.
  private let replacing = Mutex(())
  private let served: Mutex<ExportTable>
  private let aliases = Mutex(ExportAliases())
  private let movedIDs = Mutex<Set<UInt32>>([])
  private let hasAliases = Atomic<Bool>(false)

  package init(
    table: ExportTable, procFD: Descriptor, callers: CallerMode, cache: DescriptorCache,
    removedFiles: RemovedFiles, codec: FilehandleCodec, mountTracker: MountTracker,
    events: TreeEvents,
    fileSystemGenerations: FileSystemGenerations, generations: ExportGenerations,
    portability: ExportPortability, options: DiskOptions, problems: ProblemTracker,
    logger: Logger
  ) {
    self.procFD = procFD
    self.callers = callers
    self.cache = cache
    self.removedFiles = removedFiles
    self.codec = codec
    self.mountTracker = mountTracker
    self.events = events
    self.fileSystemGenerations = fileSystemGenerations
    self.generations = generations
    self.portability = portability
    self.options = options
    self.problems = problems
    self.logger = logger
    served = Mutex(table)
  }

  /// The current exports. An operation that needs them twice should read this once.
  package var table: ExportTable { served.withLock { $0 } }

  /// The exports in service.
  public var exports: [Export] { table.exports }

  /// The configured exports, including those that wait for their file systems.
  public var definitions: [ExportDefinition] { table.definitions }

  /// The exports that have not started, or whose file systems did not respond to the last check.
  public var unavailable: [ExportDefinition] {
    let table = table
    return zip(table.definitions, table.entries)
      .filter { !$1.isForeign && $1.export?.isResponsive != true }.map(\.0)
  }

  /// The export with this ID, if it is in service.
  public func export(id: UInt32) -> Export? { table.export(id: id) }

  /// - Throws: NFS4ERR_DELAY if the export waits; NFS4ERR_STALE if it is unknown or missing.
  package func servedExport(id: UInt32) throws(Nfsstat4) -> Export {
    guard let entry = table.entry(id: id), !entry.isMissing else { throw .NFS4ERR_STALE }
    guard let export = entry.export else { throw .NFS4ERR_DELAY }
    return export
  }

  /// Returns the exports whose files the peer at an address may cache.
  public func exportIDs(forPeerAt address: HostAddress) -> [UInt32] {
    exportIDs { $0.isPeerAllowed?(address) != false }
  }

  /// Also returns the exports in which the peer's entry is unknown. It gets no new blocks of those,
  /// but an outage of the name service must not empty its cache.
  public func exportIDs(keptByPeerAt address: HostAddress) -> [UInt32] {
    exportIDs { export in
      export.match.map { $0(address).value == nil } == true
        || export.isPeerAllowed?(address) != false
    }
  }

  package func exportIDs(where isIncluded: (ExportDefinition) -> Bool) -> [UInt32] {
    let table = table
    return zip(table.ids, table.definitions).filter { isIncluded($1) }.map(\.0)
  }

  /// Returns the pseudo directory that an object is, or whose place it has as an export's root or
  /// on the way to a nested export. Never blocks.
  package func node(of object: PosixObject) -> PseudoNode? {
    switch object.backing {
    case .pseudo(let node): return node
    case .file(let file):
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
  }

  /// Whether the caller finds a pseudo directory or an export instead of the entry of that name.
  /// - Parameter caller: nil for the server itself.
  package func covers(_ child: PseudoNode, in directory: PosixObject, for caller: Caller?) -> Bool {
    guard case .file(let file) = directory.backing, child.yields(to: file.export, for: caller)
    else { return true }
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
    guard case .file(let file) = directory.backing else { return false }
    if let status = try? Linux.status(of: name, in: file.descriptor) {
      return table.node(at: status, in: file.export) != nil
    }
    // An export whose directory is missing would start with what a client creates there.
    func folded(_ name: [UInt8]) -> String { String(decoding: name, as: UTF8.self).lowercased() }
    return node.children.contains {
      $0.entry?.isMissing == true && folded($0.directory.name) == folded(name)
    }
  }

  /// Authenticates and decodes a filehandle under the current generation of its export.
  package func decode(_ handle: NfsFh4) throws(Nfsstat4) -> Filehandle {
    let id = Filehandle.exportID(claimedBy: handle) ?? 0
    let generation = table.export(id: id)?.generation.load(ordering: .relaxed) ?? generations[id]
    return try codec.decode(handle, generation: generation)
  }

  // MARK: Referrals

  /// Whether the peer's entry allows all that the client's does, also in the nested exports.
  package func keepsRights(of client: HostAddress, through peer: HostAddress, in id: UInt32) -> Bool
  {
    let table = table
    guard table.entry(id: id)?.waiting == nil else { return false }
    return table.node(id: id)?.exports.allSatisfy {
      $0.rule(at: client, through: peer, .sys) == $0.rule(at: client, through: nil, .sys)
    } == true
  }

  /// See `ExportPolicy.referralPaths`.
  package func referralPaths(
    of object: PosixObject, foundIn directory: PosixObject, for caller: Caller
  )
    -> ReferralPaths?
  {
    // A client that mounts its peer could not enter a nested export that needs Kerberos.
    func isReferred(_ node: PseudoNode) -> Bool {
      guard let export = node.definition, export.isReferred, export.admits(caller) else {
        return false
      }
      return node.exports.allSatisfy { $0.admits(caller) || !$0.admits(caller.withAnyFlavor) }
    }
    guard !object.isBelowExportRoot, let node = self.node(of: object),
      object.exportID != 0 || node.entry?.isForeign == true,
      let definition = node.definition, isReferred(node),
      let above = self.node(of: directory), !above.directory.isDirect,
      // A client that has stayed here for an enclosing export may have come through "/.direct".
      !sequence(first: above, next: \.parent).contains(where: isReferred)
    else { return nil }
    let path = definition.pseudo.split(separator: "/").map(String.init)
    return ReferralPaths(path: path, directPath: [PseudoFileSystem.directName] + path)
  }

  // MARK: Starting and reloading

  /// Prepares the initial exports and logs their limitations.
  package func start() {
    let exports = table.exports
    for export in exports { export.adopt(export.definition, among: definitions) }
    for export in exports { _ = try? codec.rootHandle(of: export) }
    findAliases(exports)
    logModes(exports)
    for export in exports { mountTracker.logLimitations(of: export.rootMount, in: export) }
    if definitions.contains(where: \.isWritable) { Self.prepareForWriting() }
    for export in exports { removedFiles.prepare(on: export.rootMount, of: export) }
    reportWaitingExports(after: nil)
  }

  private func reportWaitingExports(after previous: ExportTable?) {
    let table = table
    let detail = "its clients wait, because the configuration has no valid entry for it"
    let current =
      table.entries.compactMap(\.waiting?.problem)
      + table.definitions.filter(\.isSuspended).map {
        Problem(.exportUnavailable, subject: $0.pseudo, detail: detail)
      }
    for former in previous?.definitions.map(\.pseudo) ?? []
    where !current.contains(where: { $0.subject == former }) {
      problems.resolve(.exportWaiting, subject: former)
      problems.resolve(.exportUnavailable, subject: former)
    }
    for problem in current { problems.report(problem, for: Problem.recurrence) }
  }

  /// Reports the exports that cannot be served yet, and tries to start them in the
  /// background. Call it about once a second.
  /// - Parameter onStart: called when one has started, on a thread that may block.
  public func startWaitingExports(onStart: @escaping @Sendable () -> Void) {
    reportWaitingExports(after: nil)
    for waiting in table.entries.compactMap(\.waiting) {
      waiting.attempt { () throws(StorageError) in if try self.start(waiting) { onStart() } }
    }
  }

  /// - Returns: false if a reload has replaced the entry meanwhile.
  private func start(_ waiting: WaitingExport) throws(StorageError) -> Bool {
    let id = waiting.definition.exportID
    guard table.entry(id: id)?.waiting === waiting else { return false }
    // These calls are outside the lock, because the file system may stall again.
    let export = try open(waiting.definition)
    removedFiles.prepare(on: export.rootMount, of: export)
    let isStarted = try replacing.withLock { _ throws(StorageError) -> Bool in
      let previous = table
      guard previous.entry(id: id)?.waiting === waiting else { return false }
      let next = try ExportTable(previous.definitions, after: (previous, now)) {
        ($0.exportID == id ? nil : previous.entry(id: $0.exportID)) ?? .served(export)
      }
      try portability.publish(next.exports, unchanged: previous.exports)
      generations.record([export])
      export.adopt(export.definition, among: next.definitions)
      findAliases(next.exports)
      served.withLock { $0 = next }
      reportWaitingExports(after: previous)
      return true
    }
    guard isStarted else { return false }
    // Its directory may have come with a rename.
    followMovedMounts()
    logIndexed([export])
    reportUnwritable([export])
    mountTracker.logLimitations(of: export.rootMount, in: export)
    return true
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

  private func open(_ definition: ExportDefinition) throws(StorageError) -> Export {
    let export = try Export(
      definition: definition, options: options, generations: fileSystemGenerations)
    try portability.verify([definition], against: [:])
    export.generation.store(generations.generation(of: export), ordering: .relaxed)
    _ = try? codec.rootHandle(of: export)
    return export
  }

  private var now: Changeid4 {
    let time = options.now()
    return clinux_time(seconds: time.seconds, nanoseconds: time.nanoseconds, reserved: 0).change
  }

  /// Whether the served directories are still the ones at these exports' paths, which may have been
  /// mounted over.
  public func serves(_ definitions: [ExportDefinition]) -> Bool {
    let table = table
    return definitions.allSatisfy { table.export(id: $0.exportID)?.serves($0) == true }
  }

  /// Switches to a new set of exports. An export of the same directory keeps its filehandles and
  /// cached objects and only gets the new rules. Objects of removed exports fail with
  /// NFS4ERR_STALE. An export that cannot be opened is reported, and does not hold up the others.
  /// - Returns: the numbers of exports added and removed.
  /// - Throws: if a pseudo path is invalid or etcd fails. The exports are then unchanged.
  @discardableResult
  public func reload(
    _ definitions: [ExportDefinition]
  ) throws(StorageError) -> (added: Int, withdrawn: Int) {
    try replacing.withLock { _ throws(StorageError) in try replace(with: definitions) }
  }

  private func replace(
    with definitions: [ExportDefinition]
  ) throws(StorageError) -> (added: Int, withdrawn: Int) {
    let previous = table
    for export in previous.exports { export.checkResponse() }
    let kept = previous.exports.filter { definitions.contains(where: $0.serves) }
    let new = definitions.filter { definition in !kept.contains { $0.id == definition.exportID } }
    let obstacles = WaitingExport.obstacles(to: new)
    let next = try ExportTable(definitions, after: (previous, now)) { definition in
      if let same = kept.first(where: { $0.id == definition.exportID }) { return .served(same) }
      return ExportTable.Entry(definition, obstacle: obstacles[definition.exportID]) {
        () throws(StorageError) in try open(definition)
      }
    }
    let added = next.exports.filter { previous.node(of: $0) == nil }
    try portability.publish(next.exports, unchanged: kept)
    generations.record(added)
    if definitions.contains(where: \.isWritable) { Self.prepareForWriting() }
    for (entry, definition) in zip(next.entries, definitions) {
      entry.export?.adopt(definition, among: definitions)
    }
    followMovedMounts()
    events.observer?.exportsWillChange()
    served.withLock { $0 = next }
    events.permissionsChanged(of: nil)
    reportWaitingExports(after: previous)
    let responsive = next.exports.filter(\.isResponsive)
    for export in responsive { removedFiles.prepare(on: export.rootMount, of: export) }
    findAliases(next.exports)
    let withdrawn = previous.exports.filter { next.node(of: $0) == nil }
    for export in withdrawn { export.withdraw() }
    logIndexed(added)
    for export in added { mountTracker.logLimitations(of: export.rootMount, in: export) }
    reportUnwritable(responsive)
    if !withdrawn.isEmpty {
      let dropped = cache.evict { $0.export.isWithdrawn }
      withExtendedLifetime(dropped) {}
    }
    return (added.count, withdrawn.count)
  }

  /// Clears the umask, because clients choose modes. Ignores SIGXFSZ, so that exceeding the
  /// process's file size limit fails one request instead of killing the process.
  private static func prepareForWriting() {
    umask(0)
    signal(SIGXFSZ, SIG_IGN)
  }

  private func logModes(_ exports: [Export]) {
    if case .checking = callers {
      logger.notice(
        """
        cannot switch to callers' identities (needs root with CAP_SETUID and CAP_SETGID); \
        the server checks modes and POSIX ACLs itself
        """)
    }
    logIndexed(exports)
    reportUnwritable(exports)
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

  private func logIndexed(_ exports: [Export]) {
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
  }

  // MARK: Aliases

  /// Computes the export aliases again, after a change of the mount table.
  func updateAliases() { replacing.withLock { _ in findAliases(exports) } }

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
    guard hasAliases.load(ordering: .acquiring), case .file(let file) = object.backing else {
      return []
    }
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
