import ClusterNode
import ClusterWire
import Coherence
import Exports
import NFSServer
import NFSv4
import NIOCore
import Support
import Telemetry

/// Decides whether a directory object may be built, builds it, and adds it to the table.
struct DirectoryBuilder: Sendable {
  /// How long an unsuitable directory is refused without being read again.
  private static let refusalMemory = Duration.seconds(10)
  /// The highest average rate at which one large directory is listed again and again, in entries
  /// per second. While such a directory keeps changing, relaying its calls costs less.
  private static let indexRate = 20_000

  private let operations: MetadataOperations<ExportTree>
  private let serveRules: ServeRules
  private let objects: DistributedDirectories
  private let watcher: DirectoryWatcher
  private let remoteChecks: RemoteChecks
  private let directoryLimit: Int
  /// How many bytes of encoded objects the MDS caches. Peers get evicted ones from each other. If
  /// one asks the MDS, the object is invalidated and built again.
  private let contentLimitBytes: Int
  private let built: Counter
  private let evicted: Counter
  private let declined: Counter
  private var shared: SharedFiles { operations.fileSystem.shared }

  init(
    operations: MetadataOperations<ExportTree>, serveRules: ServeRules,
    objects: DistributedDirectories, watcher: DirectoryWatcher, remoteChecks: RemoteChecks,
    directoryLimit: Int, contentLimitBytes: Int, metrics: MetricRegistry
  ) {
    self.operations = operations
    self.serveRules = serveRules
    self.objects = objects
    self.watcher = watcher
    self.remoteChecks = remoteChecks
    self.directoryLimit = directoryLimit
    self.contentLimitBytes = contentLimitBytes
    declined = metrics.counter(
      "directory_objects_declined", "Directory objects that were not built for lack of room.")
    built = metrics.counter("directory_objects_built", "Directory objects built for peers.")
    evicted = metrics.counter(
      "directory_objects_evicted", "Directory objects that were withdrawn to make room for others.")
  }

  /// Lists a directory of a far filer whose object is about to be built, so that the checks of the
  /// peer's rights take no further round trip. May block.
  /// - Throws: the error of `requireReach`.
  func preload(_ name: ObjectName) throws(OriginFailure) {
    guard name.kind == .directory, objects.current(name.directory) == nil else { return }
    try requireReach(for: name)
    guard name.part == 0, shared.isFar(name.directory.exportID),
      objects.withTable({ $0.refusedUntil[name.key] }) ?? .zero <= operations.currentTime
    else { return }
    shared.preloading([(name.directory, 0)]) {}
  }

  /// - Throws: `gone` if an object cannot be built because its filer is out of reach. The peer then
  ///   relays its calls, which cached state may answer. After `busy`, they would all wait.
  private func requireReach(for name: ObjectName) throws(OriginFailure) {
    let filer = operations.fileSystem.export(id: name.directory.exportID)?.filerTraffic
    guard filer?.meter.isOutOfReach != true else { throw .gone }
  }

  /// Builds and distributes an object. The caller must have registered the build in the table. May
  /// block.
  /// - Parameter head: the snapshot of the directory's first part, which its other parts need.
  func build(_ name: ObjectName, head: DirectorySnapshot?) throws(OriginFailure)
    -> (ByteBuffer, PermissionClass)
  {
    let directories = operations.directories
    let now = operations.currentTime
    let key = name.key
    if let until = objects.withTable({ $0.refusedUntil[key] }), until > now { throw .gone }
    // The object would describe a file as stable although its writer may still reclaim it.
    guard !operations.admission.mayReclaimLocks else { throw .gone }
    try requireReach(for: name)
    guard makeRoom(now: now) else {
      declined.add(1)
      throw .gone
    }
    let sweep = directories.withLog { log -> Duration? in
      let mayBuild = log.beginBuild(
        of: key, head: key &- UInt64(name.part), epoch: name.high, version: name.low, now: now)
      return mayBuild ? log.sweepInterval : nil
    }
    guard let sweep else { throw .gone }
    let (scanned, bytes): (DirectoryScanner.Result, ByteBuffer)
    do throws(DirectoryScanner.Failure) {
      let start = name.part == 0 ? 0 : head?.paged?.pages.dropFirst(Int(name.part) - 1).first
      (scanned, bytes) = try shared.preloading(start.map { [(name.directory, $0)] } ?? []) {
        () throws(DirectoryScanner.Failure) in try scan(name, head: head)
      }
    } catch {
      directories.withLog { $0.cancelBuild(of: key) }
      if case .unsuitable = error {
        objects.withTable { $0.refusedUntil[key] = now + Self.refusalMemory }
      }
      throw OriginFailure(error)
    }
    let made = DistributedDirectory(name: name, snapshot: scanned.snapshot, builtAt: now)
    let isValid = directories.withLog { [described = scanned.described] in
      $0.endBuild(
        of: key, in: made.snapshot.region, directory: made.snapshot.fileid, describing: described)
    }
    guard isValid else { throw .gone }
    built.add(1)
    remoteChecks.recordBuild(of: name)
    let due: Instant = now + made.interval(sweep: sweep)
    let previous: DistributedDirectory? = objects.withTable {
      $0.insert(made, bytes: bytes, contentLimitBytes: contentLimitBytes, dueAt: due)
    }
    // Release the previous object outside the lock, because that removes its inotify watches.
    withExtendedLifetime(previous) {}
    // `DirectorySweeper` may have missed an entry that was made since the end of the build.
    if objects.current(name.directory, part: name.part) == nil {
      objects.withTable { $0.remove(made) }
    }
    return (bytes, made.snapshot.permissionClass)
  }

  /// Evicts and invalidates the least recently used objects if the table is full.
  /// - Returns: whether an object may be built. The running builds can exceed the limits.
  private func makeRoom(now: Instant) -> Bool {
    let excess = objects.withTable { $0.evict(directoryLimit: directoryLimit, now: now) }
    guard let excess, !excess.isEmpty else { return excess != nil }
    evicted.add(excess.count)
    operations.directories.logging { log in
      for distribution in excess where distribution.isCurrent(in: log) {
        log.log(distribution.key, now: now)
      }
    }
    return true
  }

  private func scan(_ name: ObjectName, head: DirectorySnapshot?) throws(DirectoryScanner.Failure)
    -> (DirectoryScanner.Result, ByteBuffer)
  {
    _ = objects.withTable { $0.unwatched.remove(name.key) }
    var scanner = try DirectoryScanner(
      name.directory, operations: operations, serveRules: serveRules
    ) { [self] in
      watcher.startWatching($0, name.key)
    }
    defer {
      let end = operations.currentTime + .seconds(scanner.indexedCount / Self.indexRate)
      if scanner.indexedCount >= Self.indexRate {
        objects.withTable { $0.refusedUntil[name.key] = end }
      }
    }
    var scanned: DirectoryScanner.Result
    if name.part == 0 {
      scanned = try scanner.scanHead()
    } else {
      guard let head, head.mark == objects.snapshot(of: name.directory)?.mark else {
        throw .changing
      }
      scanned = try scanner.scanPage(name.part, of: head)
    }
    if let path = scanner.remotePath {
      scanned.snapshot.remote = (path, Array(scanned.described))
    }
    let body = scanned.object.xdr
    guard body.readableBytes <= DirectoryObject.limitBytes else { throw .unsuitable }
    return (scanned, FramedObject.framing(body))
  }
}

extension OriginFailure {
  init(_ failure: DirectoryScanner.Failure) {
    switch failure {
    case .changing: self = .gone
    case .unsuitable: self = .refused
    case .status(let status): self.init(status)
    }
  }
}
