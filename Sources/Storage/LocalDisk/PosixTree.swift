import Accounts
import Crypto
import Exports
import Glibc
import Linux
import Logging
import NFSv4
import Support
import Synchronization
import Telemetry
import VFS

/// The exported directories of this host as one namespace (RFC 8881 §7).
///
/// A filehandle is the kernel's handle (`name_to_handle_at`) plus an HMAC. If the file system or
/// the process's privileges do not allow kernel handles, an on-disk index is used instead. Objects
/// are held as descriptors. Names are resolved one component at a time without following symbolic
/// links, so nothing outside an export can be named. A file that a local process *moves* out of its
/// export stays reachable by its filehandle; a directory does for at most a second (see
/// `AccessCache`).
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

  /// The secret in the state store. The server derives its other persistent keys from it.
  public let key: SymmetricKey
  /// The exports in service.
  public let registry: ExportRegistry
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
  /// Finds files by name, for the admin API.
  package let lookups: ServerLookups

  let options: Options
  package let store: any StateStore
  package let visibility: DiskVisibility
  package let events: TreeEvents
  package let problems: ProblemTracker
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

  /// Opens the exported directories. Those that cannot be opened are left to
  /// `ExportRegistry.startWaitingExports`.
  ///
  /// - Parameters:
  ///   - exports: may be empty, in which case the root is an empty directory.
  ///   - stateDirectory: holds the filehandle index; created with mode 0700 if missing.
  ///   - store: holds the filehandle key and the other documents; by default the state directory.
  ///   - logger: receives messages for the operator, which never contain file names.
  /// - Throws: for invalid pseudo paths and an unreadable key. With a shared store, also if this
  ///   machine cannot continue an export of the previous leader.
  public init(
    exports definitions: [ExportDefinition], stateDirectory: String,
    store: (any StateStore)? = nil, logger: Logger, options: Options = Options()
  ) throws(StorageError) {
    self.options = options
    let problems = options.problems ?? ProblemTracker(logger: logger)
    self.problems = problems
    accounts = NameService(problems: problems, keytab: options.keytab)
    if mkdir(stateDirectory, 0o700) != 0, errno != EEXIST {
      throw StorageError.stateDirectory(stateDirectory, Errno(errno))
    }
    let stateInode: InodeKey
    do throws(Errno) {
      let opened = try Linux.open(path: stateDirectory, flags: O_RDONLY | O_DIRECTORY | O_CLOEXEC)
      stateInode = InodeKey(try Linux.status(of: opened))
    } catch {
      throw StorageError.stateDirectory(stateDirectory, error)
    }
    let store: any StateStore = store ?? DirectoryStateStore(directory: stateDirectory)
    let handleKey = try FilehandleKey(store: store, stateDirectory: stateDirectory)
    key = handleKey.secret
    let procFD: Descriptor
    do throws(Errno) {
      procFD = try Linux.open(
        path: "/proc/self/fd", flags: O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    } catch {
      throw StorageError("/proc/self/fd: \(error.text); /proc must be mounted")
    }
    let obstacles = WaitingExport.obstacles(to: definitions)
    let portability = ExportPortability(store: store, options: options)
    let published = try portability.published()
    // A leader needs the exports of its predecessor, because it must compare them with its own.
    for export in definitions
    where published[export.pseudo] != nil && obstacles[export.exportID] != nil {
      logger.error(
        "the file system of an export is unavailable; to lead without it, remove it from 'exports'",
        metadata: ["path": "\(export.path)"])
    }
    let inherited = try portability.verify(definitions, against: published)
    for pseudo in Set(published.keys).subtracting(definitions.map(\.pseudo)) {
      logger.warning(
        "an export of the previous leader is not configured here, so its filehandles are stale",
        metadata: ["export": "\(pseudo)"])
    }
    let generations = try ExportGenerations(store: store, logger: logger)
    let fileSystemGenerations = try FileSystemGenerations(
      store: store, bootID: options.bootID, isFirstRun: handleKey.isNew, inherited: inherited,
      logger: logger)
    remoteLocks = try RemoteLocks(store: store, problems: problems)
    let table = try ExportTable(definitions) { definition in
      // With a shared store, a published export has just responded to the comparison.
      let obstacle = published[definition.pseudo] == nil ? obstacles[definition.exportID] : nil
      return ExportTable.Entry(definition, obstacle: obstacle) { () throws(StorageError) in
        let export = try Export(
          definition: definition, options: options, generations: fileSystemGenerations)
        try portability.verify([definition], against: [:])
        export.generation.store(generations.generation(of: export), ordering: .relaxed)
        return export
      }
    }
    try portability.publish(table.exports)
    generations.record(table.exports)
    // `isBeingWritten` briefly takes a lease, and the kernel sends SIGIO if that lease is broken.
    signal(SIGIO, SIG_IGN)
    let index = PathIndex(path: stateDirectory + "/filehandles.sqlite", logger: logger)
    self.index = index
    let callers = options.forcesChecking ? .checking : CallerMode.probe()

    // Each component depends only on those above it.
    cache = DescriptorCache(
      objectLimit: options.cachedObjectLimit, streamLimit: options.cachedStreamLimit,
      budget: options.descriptors)
    removedFiles = RemovedFiles(procFD: procFD, cache: cache, index: index, logger: logger)
    host = HostFiles(procFD: procFD, callers: callers, cache: cache, removedFiles: removedFiles)
    changes = ChangeTracker(host: host, options: options, problems: problems)
    let storage = StableStorage(host: host)
    self.store = store
    visibility = DiskVisibility(host: host, key: key)
    events = TreeEvents(visibility: visibility)
    let codec = FilehandleCodec(key: key, stateDirectory: stateInode, host: host)
    mountTracker = MountTracker(
      procFD: procFD, cache: cache, removedFiles: removedFiles,
      fileSystemGenerations: fileSystemGenerations, options: options, hasFailover: store.isShared,
      problems: problems, logger: logger)
    registry = ExportRegistry(
      table: table, procFD: procFD, callers: callers, cache: cache, removedFiles: removedFiles,
      codec: codec, mountTracker: mountTracker, events: events,
      fileSystemGenerations: fileSystemGenerations, generations: generations,
      portability: portability, options: options, problems: problems, logger: logger)
    monitor = ExportMonitor(
      mountTracker: mountTracker, registry: registry, fileSystemGenerations: fileSystemGenerations,
      problems: problems)
    silentChanges = SilentChanges(
      host: host, registry: registry, generations: fileSystemGenerations, storage: storage,
      closes: changes.closes, names: changes.names, problems: problems)
    scanner = ExportScanner(host: host, cache: cache, codec: codec, mountTracker: mountTracker)
    resolver = ObjectResolver(
      host: host, cache: cache, index: index, codec: codec, mountTracker: mountTracker,
      registry: registry)
    permissions = AccessControl(
      host: host, registry: registry, accounts: accounts, problems: problems)
    lookups = ServerLookups(
      host: host, mountTracker: mountTracker, registry: registry, resolver: resolver)
    names = NameResolver(
      host: host, cache: cache, mountTracker: mountTracker, registry: registry, resolver: resolver,
      permissions: permissions)
    attributeReader = AttributeReader(
      host: host, removedFiles: removedFiles, codec: codec, mountTracker: mountTracker,
      registry: registry, changes: changes, birth: handleKey.birth)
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
    registry.start()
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

  public var capabilities: FileSystemCapabilities<PosixObject, PosixFile> {
    FileSystemCapabilities(
      writing: writer, namespace: mutator, space: writer, copying: writer, xattrs: xattrs,
      locking: locker)
  }

  /// The change attribute of a file modified one second ago. Any change from now on gets a later
  /// one, even with a coarse kernel clock.
  public var settledChange: Changeid4 {
    let now = options.now()
    let seconds = max(0, now.seconds - 1)
    return UInt64(seconds) << 30 | UInt64(now.nanoseconds & 0x3fff_ffff)
  }

  /// Evicts removed files, whose disk space is not freed while they are open here.
  public func forgetRemoved(_ objects: [PosixObject]) {
    for object in objects {
      if case .file(let file) = object.backing { _ = try? host.liveStatus(of: object, file) }
    }
  }

  /// Releases expired lookups and access checks.
  public func expireCaches(now: Instant) {
    permissions.expire(now: now)
    host.readers.expire(now: now)
    for mount in registry.exports.flatMap(\.knownMounts) { mount.remote?.expire(now: now) }
    names.expire(now: now)
    visibility.expire(now: now)
  }

  /// The number of entries in each long-lived table. docs/design/state.md describes them.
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
      accounts.tableSizes, visibility.tableSizes,
      locker.proxies.tableSizes, remoteLocks.tableSizes,
    ]
    return Array(parts.joined())
  }
}

extension StorageError {
  /// Returns an error that explains why the state directory is unusable and how to fix it.
  fileprivate static func stateDirectory(_ path: String, _ error: Errno) -> StorageError {
    let advice =
      switch error.code {
      case ENOENT: "create the directory above it, or set state_dir to another directory"
      case EACCES, EPERM:
        "give it to the daemon's user (uid \(geteuid())), mode 0700, or set state_dir to another"
          + " directory"
      case EROFS:
        "mount the file system writable (a systemd unit needs ReadWritePaths= with the path), or"
          + " set state_dir to another directory"
      default: "set state_dir to a directory that only the server uses"
      }
    return StorageError("state_dir \(path): \(error.text): \(advice)")
  }
}
