import Accounts
import Exports
import Glibc
import Linux
import Logging
import NFSv4
import Support
import Synchronization
import Telemetry
import VFS

/// The back end for the exported directories of this host.
///
/// A filehandle is the kernel's handle (`name_to_handle_at`) plus an HMAC. If the file system or
/// the process's privileges do not allow kernel handles, an on-disk index is used instead. Objects
/// are held as descriptors. Names are resolved one component at a time without following symbolic
/// links, so nothing outside an export can be named. A file that a local process *moves* out of its
/// export stays reachable by its filehandle; a directory does for at most a second (see
/// `LookupCache`).
///
/// File systems mounted below an export are served with their own fsid, except kernel pseudo file
/// systems (proc, sysfs, …) and NFS mounts, which fail with NFS4ERR_ACCESS. A cached object keeps
/// its mount busy.
///
/// Modifications use the caller's identity (`CallerMode`), an open directory and a single name that
/// is not followed. No path is walked, so no component can be swapped in a race.
public final class PosixTree: Sendable {
  public typealias Object = PosixObject
  public typealias OpenFile = PosixFile
  public typealias Options = DiskOptions

  /// The exports of local directories.
  public let registry: DiskExports
  /// The periodic checks of the exported file systems.
  public let monitor: ExportMonitor
  /// The file systems below the exports.
  public let mountTracker: MountTracker
  /// The descriptors that stay open between requests.
  public let cache: DescriptorCache
  /// The files that clients removed while they were open.
  public let removedFiles: RemovedFiles
  /// The files that local processes are writing.
  public let localWriters = LocalWriters()
  /// The defences against changes that move no ctime.
  public let silentChanges: SilentChanges
  /// The files that are locked on remote file systems.
  public let remoteLocks: RemoteLocks
  /// The cached users and groups of this host.
  public let accounts: NameService
  /// Lists the files of an export.
  public let scanner: ExportScanner
  public let capabilities: FileSystemCapabilities<PosixObject, PosixFile>

  let options: Options
  package let catalog: ExportCatalog
  package let visibility: DiskVisibility
  package let events: TreeEvents
  package let host: HostFiles
  let changes: ChangeTracker
  let resolver: ObjectResolver
  let permissions: AccessControl
  let names: NameResolver
  let attributeReader: AttributeReader
  let directoryReader: DirectoryReader
  let opener: FileOpener
  let writer: FileWriter
  let mutator: NamespaceMutator
  let xattrs: ExtendedAttributeStore
  let locker: RangeLocker
  private let index: PathIndex

  /// Loads the definitions into the catalog, and opens their local directories. Those that cannot
  /// be opened are left to `ExportTree.startWaitingExports`.
  ///
  /// - Parameters:
  ///   - exports: may be empty, in which case the root is an empty directory.
  ///   - catalog: has no exports yet. Its state directory also holds the filehandle index.
  ///   - logger: receives messages for the operator, which never contain file names.
  /// - Throws: for invalid pseudo paths. With a shared store, also if this machine cannot continue
  ///   an export of the previous leader.
  package convenience init(
    exports definitions: [ExportDefinition], catalog: ExportCatalog, accounts: NameService,
    logger: Logger, options: Options
  ) throws(StorageError) {
    let obstacles = WaitingExport.obstacles(to: definitions)
    let portability = ExportPortability(store: catalog.store, options: options)
    let published = try portability.published()
    // A leader needs the exports of its predecessor, because it must compare them with its own.
    for export in definitions
    where published[export.pseudo] != nil && obstacles[export.exportID] != nil {
      logger.error(
        "the file system of an export is unavailable; to lead without it, remove it from 'exports'",
        metadata: ["path": "\(export.path)"])
    }
    let inherited = try portability.takeOver(published, with: definitions, logger: logger)
    try self.init(
      catalog: catalog, accounts: accounts, logger: logger, options: options, inherited: inherited)
    // With a shared store, a published export has just responded to the comparison.
    let compared = Set(definitions.filter { published[$0.pseudo] != nil }.map(\.exportID))
    try registry.load(definitions, obstacles: obstacles.filter { !compared.contains($0.key) })
  }

  /// Creates a back end without exports. The catalog's next reload can give it some.
  /// - Parameter inherited: the result of `ExportPortability.verify`.
  /// - Throws: if /proc or the state store cannot be read.
  package init(
    catalog: ExportCatalog, accounts: NameService, logger: Logger, options: Options,
    inherited: [UInt32: UInt64] = [:]
  ) throws(StorageError) {
    self.options = options
    self.catalog = catalog
    self.accounts = accounts
    let problems = catalog.problems
    let store = catalog.store
    let key = catalog.key.secret
    let procFD: Descriptor
    do throws(Errno) {
      procFD = try Linux.open(
        path: "/proc/self/fd", flags: O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    } catch {
      throw StorageError("/proc/self/fd: \(error.text); /proc must be mounted")
    }
    let portability = ExportPortability(store: store, options: options)
    let generations = try ExportGenerations(store: store, logger: logger)
    let fileSystemGenerations = try FileSystemGenerations(
      store: store, bootID: options.bootID, isFirstRun: catalog.key.isNew, inherited: inherited,
      logger: logger)
    remoteLocks = try RemoteLocks(store: store, problems: problems)
    // `isBeingWritten` briefly takes a lease, and the kernel sends SIGIO if that lease is broken.
    signal(SIGIO, SIG_IGN)
    let index = PathIndex(path: catalog.stateDirectory + "/filehandles.sqlite", logger: logger)
    self.index = index
    let callers = options.forcesChecking ? .checking : CallerMode.probe()
    if case .checking = callers {
      logger.notice(
        """
        cannot switch to callers' identities (needs root with CAP_SETUID and CAP_SETGID); \
        the server checks modes and POSIX ACLs itself
        """)
    }

    // Each component depends only on those above it.
    cache = DescriptorCache(
      objectLimit: options.cachedObjectLimit, streamLimit: options.cachedStreamLimit,
      budget: options.descriptors)
    removedFiles = RemovedFiles(procFD: procFD, cache: cache, index: index, logger: logger)
    host = HostFiles(procFD: procFD, callers: callers, cache: cache, removedFiles: removedFiles)
    changes = ChangeTracker(host: host, options: options, problems: problems)
    let storage = StableStorage(host: host)
    visibility = DiskVisibility(host: host, key: key)
    events = TreeEvents(visibility: visibility, catalog: catalog)
    let codec = FilehandleCodec(key: key, stateDirectory: catalog.stateInode, host: host)
    mountTracker = MountTracker(
      procFD: procFD, cache: cache, removedFiles: removedFiles,
      fileSystemGenerations: fileSystemGenerations, options: options, hasFailover: store.isShared,
      problems: problems, logger: logger)
    registry = DiskExports(
      catalog: catalog, procFD: procFD, cache: cache, removedFiles: removedFiles,
      codec: codec, mountTracker: mountTracker, events: events,
      fileSystemGenerations: fileSystemGenerations, generations: generations,
      portability: portability, options: options, logger: logger)
    monitor = ExportMonitor(
      mountTracker: mountTracker, registry: registry, fileSystemGenerations: fileSystemGenerations,
      problems: problems)
    silentChanges = SilentChanges(
      host: host, registry: registry, generations: fileSystemGenerations, storage: storage,
      closes: changes.closes, names: changes.names, problems: problems)
    scanner = ExportScanner(host: host, cache: cache, codec: codec, mountTracker: mountTracker)
    resolver = ObjectResolver(
      host: host, cache: cache, index: index, codec: codec, mountTracker: mountTracker,
      registry: registry, pseudo: PseudoBackend(catalog))
    permissions = AccessControl(
      host: host, registry: registry, accounts: accounts, problems: problems)
    names = NameResolver(
      host: host, cache: cache, mountTracker: mountTracker, registry: registry, resolver: resolver,
      permissions: permissions)
    attributeReader = AttributeReader(
      host: host, removedFiles: removedFiles, codec: codec, mountTracker: mountTracker,
      registry: registry, changes: changes)
    directoryReader = DirectoryReader(
      host: host, cache: cache, index: index, registry: registry, resolver: resolver,
      permissions: permissions, changes: changes, attributeReader: attributeReader)
    opener = FileOpener(
      host: host, cache: cache, removedFiles: removedFiles, permissions: permissions,
      events: events, storage: storage)
    writer = FileWriter(
      host: host, permissions: permissions, changes: changes, storage: storage, opener: opener)
    mutator = NamespaceMutator(
      host: host, cache: cache, removedFiles: removedFiles, index: index, codec: codec,
      mountTracker: mountTracker, registry: registry, resolver: resolver, permissions: permissions,
      changes: changes, events: events, storage: storage, names: names, opener: opener,
      writer: writer)
    xattrs = ExtendedAttributeStore(
      host: host, permissions: permissions, changes: changes, storage: storage)
    locker = RangeLocker(
      host: host, opener: opener, hasLocalLocks: options.hasLocalLocks, remote: remoteLocks)
    capabilities = FileSystemCapabilities(
      writing: writer, namespace: mutator, space: writer, copying: writer, xattrs: xattrs,
      locking: locker)
  }

  /// Checks that this machine could take over the exports from the leader. Blocks on the store and
  /// the file systems, and changes neither. If the store cannot be read, the exports are checked
  /// without comparing them with the leader's.
  /// - Throws: an error that names the export, the reason and the remedy.
  public static func checkPortability(
    of definitions: [ExportDefinition], store: any StateStore, options: Options = Options()
  ) throws(StorageError) {
    let portability = ExportPortability(store: store, options: options)
    try portability.verify(definitions, against: (try? portability.published()) ?? [:])
  }

  /// Evicts removed files, whose disk space is not freed while they are open here.
  public func forgetRemoved(_ objects: [PosixObject]) {
    for object in objects { _ = try? host.liveStatus(of: object, object.backing) }
  }

  /// Releases expired lookups and access checks.
  package func expireCaches(now: Instant) {
    permissions.expire(now: now)
    host.readers.expire(now: now)
    for mount in registry.exports.flatMap(\.knownMounts) { mount.remote?.expire(now: now) }
    names.expire(now: now)
    visibility.expire(now: now)
  }

  /// The names in `tableSizes`, whose gauges exist even on a server without this back end.
  package static let tableNames: [String] = [
    "access_checks", "cached_objects", "changed_directories", "changing_objects",
    "directory_streams", "ended_versions", "file_watches", "handle_index", "handle_index_unwritten",
    "kernel_leases", "known_readers", "local_writers", "lock_proxies", "lookups", "mounts",
    "name_locks", "name_watches", "pinned_objects", "remote_ctimes", "remote_locks",
    "removed_open_files", "searchable_directories", "searched_directories",
  ]

  /// The number of entries in each long-lived table. docs/internals/code.md describes them.
  public var tableSizes: [TableSize] {
    let mounts = registry.exports.flatMap(\.knownMounts)
    let counts: [TableSize] = [
      TableSize("directory_streams", cache.streams.withLock { $0.count }),
      TableSize("remote_ctimes", mounts.compactMap(\.remote).reduce(0) { $0 + $1.sightingCount }),
      TableSize("kernel_leases", WriterWatch.leaseCount),
      host.readers.tableSize,
      TableSize("name_locks", mutator.nameLocks.deviceCount),
      TableSize("mounts", mounts.count),
    ]
    let parts: [[TableSize]] = [
      permissions.tableSizes, counts, cache.objects.withLock { $0.tableSizes }, names.tableSizes,
      index.tableSizes, silentChanges.tableSizes,
      changes.inFlight.tableSizes, removedFiles.tableSizes, localWriters.tableSizes,
      visibility.tableSizes,
      locker.proxies.tableSizes, remoteLocks.tableSizes,
    ]
    return Array(parts.joined())
  }
}

extension PosixTree: StorageBackend {
  package var storage: StorageKind { .disk }
  package var lifecycle: any ExportLifecycle { registry }
  package var sharing: any FileSharing { PeerReader(self) }
  package var dataLossCount: UInt32 { writer.dataLossCount }

  package func maintain(
    mayReclaim: Bool, hasMissedLocks: () -> Bool, isInGrace: (_ export: UInt32) -> Bool
  ) {
    remoteLocks.save(mayReclaim: mayReclaim)
  }

  /// The cached permission checks are by identity, so they do not depend on the name service.
  package func invalidateRights() {}
}
