import ClusterNode
import ClusterWire
import Dispatch
import NFSServer
import NFSState
import NFSv4
import NIOCore
import PosixVFS
import Support
import Synchronization
import Telemetry
import VFS

/// Builds directory objects for peers and keeps each in memory while peers may use it. If a local
/// process changes a directory, this class invalidates the object by adding an entry to the
/// directory log. This class is thread-safe.
///
/// An `ObjectName` always identifies the same bytes. An object is rebuilt only after its directory
/// has a new log entry, and that entry gives the new object a different name.
final class DirectoryExport: Sendable {
  /// The maximum total size of the objects, in bytes. Their snapshots use a similar amount.
  static let limitBytes = 64 << 20
  /// The minimum time between evictions, each of which frees an eighth of the table. In between,
  /// peers relay calls on directories that do not fit, which costs far less than building an
  /// object for each call. A shorter interval adapts sooner to a new working set, but every peer
  /// must acknowledge each eviction.
  static let evictionInterval = Duration.seconds(30)
  /// How often a directory is checked for changes that inotify did not report. Each check costs one
  /// statx(2) per entry.
  static let sweepInterval = Duration.seconds(30)
  /// How often a directory is checked while it has entries that are still being changed.
  private static let settlingInterval = Duration.seconds(3)
  /// How long an unsuitable directory is refused without being read again.
  private static let refusalMemory = Duration.seconds(10)
  /// The maximum number of remembered refusals, and of files reported to `suspect`.
  private static let recordLimit = 4096

  /// A directory object that peers may be using, with the data needed to revalidate it.
  private final class Distribution: Sendable {
    let name: ObjectName
    let key: UInt64
    /// The directory object with its length prefix (see `FramedObject`).
    let bytes: ByteBuffer
    let snapshot: DirectorySnapshot
    let caller: Caller
    let interval: Duration
    /// Whether an event has caused a full validation since the last periodic one.
    let isBusy = Atomic(false)

    init(name: ObjectName, bytes: ByteBuffer, snapshot: DirectorySnapshot, caller: Caller) {
      (self.name, self.bytes, self.snapshot, self.caller) = (name, bytes, snapshot, caller)
      key = PROXY_SYNC.key(of: name.directory)
      interval =
        snapshot.hasUnstableEntries
        ? DirectoryExport.settlingInterval : DirectoryExport.sweepInterval
    }

    func isCurrent(in log: DirectoryLog) -> Bool {
      log.isDistributed(key, epoch: name.high, version: name.low)
    }
  }

  /// Directories are identified by their key in the log.
  private struct Table {
    var distributed = BoundedCache<UInt64, Distribution>(capacity: .max)
    var byteCount = 0
    /// When each distributed directory is to be validated.
    var due: [UInt64: Instant] = [:]
    var builds: [UInt64: DispatchGroup] = [:]
    var refusedUntil = BoundedCache<UInt64, Instant>(capacity: DirectoryExport.recordLimit)
    /// The hashes of the filehandles of which a peer has requested an outdated version.
    var suspects: Set<UInt64> = []
    /// The exports whose directories are being validated.
    var validating: Set<UInt32> = []
    /// The directories with events that have not been checked yet, and the exports in which such a
    /// check is running. These checks do not wait for a sweep, which can take seconds.
    var reported: Set<UInt64> = []
    var checking: Set<UInt32> = []
    /// The value of `DirectoryLog.revision` when invalidated objects were last released.
    var revision: UInt64?
    var nextEviction = Instant.zero
    /// The offers of removed objects. Each lasts until all peers have acknowledged the revision at
    /// which its object was first seen to be invalid, and have thereby named their open files.
    var retired: [(offer: KeptFiles<PosixTree>.Offer, export: UInt32, revision: UInt64?)] = []

    mutating func remove(_ distribution: Distribution) {
      guard distributed[distribution.key] === distribution else { return }
      distributed.removeValue(forKey: distribution.key)
      byteCount -= distribution.bytes.readableBytes
      retired.append((distribution.snapshot.offer, distribution.name.directory.exportID, nil))
      if builds[distribution.key] == nil { due[distribution.key] = nil }
    }
  }

  private let operations: MetadataOperations<PosixTree>
  private let problems: ProblemTracker
  private let schedule: @Sendable (_ export: UInt32, @escaping @Sendable (Bool) -> Void) -> Void
  private let watch = DirectoryWatch()
  private let table = Mutex(Table())
  private let built: Counter
  private let evicted: Counter
  private let declined: Counter
  private let directoryLimit: Int

  /// - Parameters:
  ///   - directoryLimit: the maximum number of distributed directories.
  ///   - schedule: runs work on a thread of an export, and tells it whether it may use that export.
  init(
    operations: MetadataOperations<PosixTree>, metrics: MetricRegistry,
    problems: ProblemTracker, directoryLimit: Int = 16_384,
    schedule: @escaping @Sendable (_ export: UInt32, @escaping @Sendable (Bool) -> Void) -> Void
  ) {
    self.operations = operations
    self.problems = problems
    self.schedule = schedule
    self.directoryLimit = directoryLimit
    declined = metrics.counter(
      "directory_objects_declined", "Directory objects that were not built for lack of room.")
    built = metrics.counter("directory_objects_built", "Directory objects built for peers.")
    evicted = metrics.counter(
      "directory_objects_evicted", "Directory objects that were withdrawn to make room for others.")
  }

  // MARK: Serving

  /// Returns the framed object of a directory, and builds it on the first request. May block.
  func object(_ name: ObjectName, for caller: Caller) throws(OriginFailure) -> ByteBuffer {
    let key = PROXY_SYNC.key(of: name.directory)
    let group = DispatchGroup()
    group.enter()
    defer { group.leave() }
    while true {
      if let known = current(key), known.name == name { return known.bytes }
      let other = table.withLock { table -> DispatchGroup? in
        if let other = table.builds[key] { return other }
        table.builds[key] = group
        return nil
      }
      guard let other else { break }
      other.wait()
    }
    defer {
      table.withLock { table in
        table.builds[key] = nil
        if table.distributed[key] == nil { table.due[key] = nil }
      }
      checkReported()
    }
    if let known = current(key), known.name == name { return known.bytes }
    return try build(name, key, for: caller)
  }

  /// Returns the files of a bundle.
  /// - Throws: `gone` unless the current object of its directory lists it.
  func members(of name: ObjectName) throws(OriginFailure) -> [DirectorySnapshot.Member] {
    guard let snapshot = self.snapshot(of: name.directory),
      let index = snapshot.bundles.firstIndex(where: { $0.high == name.high && $0.low == name.low })
    else { throw .gone }
    return snapshot.members[index]
  }

  /// Returns the snapshot of a directory's current object; nil if there is no such object.
  func snapshot(of directory: NfsFh4) -> DirectorySnapshot? {
    // The key is a weak hash, which an invented filehandle can match.
    let known = current(PROXY_SYNC.key(of: directory))
    return known?.name.directory == directory ? known?.snapshot : nil
  }

  private func current(_ key: UInt64) -> Distribution? {
    guard let known = table.withLock({ $0.distributed.use(key) }) else { return nil }
    return operations.directories.withLog { known.isCurrent(in: $0) } ? known : nil
  }

  private func build(
    _ name: ObjectName, _ key: UInt64, for caller: Caller
  ) throws(OriginFailure) -> ByteBuffer {
    let (directories, now) = (operations.directories, operations.currentTime)
    if let until = table.withLock({ $0.refusedUntil[key] }), until > now { throw .refused }
    guard makeRoom(now: now) else {
      declined.add(1)
      throw .gone
    }
    guard
      directories.withLog({ $0.beginBuild(of: key, epoch: name.high, version: name.low, now: now) })
    else { throw .gone }
    let export = name.directory.exportID
    let made: Distribution
    do throws(OriginFailure) {
      made = try scan(name, key, for: caller)
    } catch {
      _ = directories.withLog { $0.endBuild(of: key, in: export, describing: nil) }
      if error == .refused { table.withLock { $0.refusedUntil[key] = now + Self.refusalMemory } }
      throw error
    }
    let described = made.snapshot.described
    guard directories.withLog({ $0.endBuild(of: key, in: export, describing: described) }) else {
      throw .gone
    }
    built.add(1)
    let previous = table.withLock { table -> Distribution? in
      let previous = table.distributed[key]
      if let previous { table.remove(previous) }
      table.distributed[key] = made
      table.byteCount += made.bytes.readableBytes
      // Keep an earlier validation time, which a change event during the build may have set.
      table.due[key] = min(table.due[key] ?? now + made.interval, now + made.interval)
      table.revision = nil
      return previous
    }
    // Release the previous object outside the lock, because that removes its inotify watches.
    withExtendedLifetime(previous) {}
    return made.bytes
  }

  /// Evicts the least recently used objects if the table is full and `evictionInterval` has passed.
  /// - Returns: whether an object may be built. The running builds can exceed the limits.
  private func makeRoom(now: Instant) -> Bool {
    let excess = table.withLock { table -> [Distribution]? in
      func isFilled(eighths: Int) -> Bool {
        table.byteCount * 8 >= Self.limitBytes * eighths
          || table.distributed.count * 8 >= directoryLimit * eighths
      }
      guard isFilled(eighths: 8) else { return [] }
      guard now >= table.nextEviction else { return nil }
      table.nextEviction = now + Self.evictionInterval
      var excess: [Distribution] = []
      while isFilled(eighths: 7), let oldest = table.distributed.oldest?.value {
        table.remove(oldest)
        excess.append(oldest)
      }
      return excess
    }
    guard let excess, !excess.isEmpty else { return excess != nil }
    evicted.add(excess.count)
    operations.directories.logging { log in
      for distribution in excess where distribution.isCurrent(in: log) { log.log(distribution.key) }
    }
    return true
  }

  private func scan(
    _ name: ObjectName, _ key: UInt64, for caller: Caller
  ) throws(OriginFailure) -> Distribution {
    let scanned: (object: DirectoryObject, snapshot: DirectorySnapshot)
    do throws(DirectoryScanner.Failure) {
      scanned = try DirectoryScanner(operations: operations, caller: caller)
        .scan(name.directory) { startWatching($0, key) }
    } catch {
      switch error {
      case .changing: throw .gone
      case .unsuitable: throw .refused
      case .status(let status): throw OriginFailure(status)
      }
    }
    let body = scanned.object.xdr
    guard body.readableBytes <= DirectoryObject.limitBytes else { throw .refused }
    let bytes = FramedObject.framing(body)
    return Distribution(name: name, bytes: bytes, snapshot: scanned.snapshot, caller: caller)
  }

  private func startWatching(_ directory: PosixObject, _ key: UInt64) -> DirectoryWatch.Watch? {
    do throws(DirectoryWatch.Refusal) {
      return try watch.add(directory, token: key)
    } catch {
      problems.report(Problem(.directoriesUnwatched, subject: "inotify", detail: error.reason))
      return nil
    }
  }

  /// Invalidates a directory object, and the others that contain attributes of the file IDs in
  /// `changed`. Does nothing if the object has already been invalidated.
  private func log(_ distribution: Distribution, changed: [UInt64] = []) {
    operations.directories.logging { log in
      guard distribution.isCurrent(in: log) else { return }
      log.log(distribution.key)
      log.log(describing: changed)
    }
  }

  // MARK: Changes on the server

  /// Checks directories as soon as inotify reports a change, instead of at the next `tick`. Call it
  /// before the first object is built.
  func startNotifications() { watch.onEvents { [weak self] in self?.readEvents() } }

  private func readEvents() {
    let changed = watch.takeChanged()
    table.withLock { $0.reported.formUnion(changed) }
    checkReported()
  }

  /// Starts to check the directories with events, except those that have to wait for a running
  /// build or check. The end of that calls this method again.
  private func checkReported() {
    let exports = table.withLock { table in
      var exports: [UInt32: [Distribution]] = [:]
      for key in table.reported where table.builds[key] == nil {
        if let known = table.distributed[key] {
          if table.checking.contains(known.name.directory.exportID) { continue }
          exports[known.name.directory.exportID, default: []].append(known)
        }
        table.reported.remove(key)
      }
      table.checking.formUnion(exports.keys)
      return exports
    }
    for (export, distributions) in exports {
      schedule(export) { [self] mayRun in
        // A file that is being written causes many events. Compare all entries at most once a
        // second. For other events, compare only the directory and leave its entries to `tick`.
        for known in distributions where mayRun {
          validate(known, entries: !known.isBusy.exchange(true, ordering: .relaxed))
        }
        table.withLock { table in
          for known in distributions where table.distributed[known.key] === known {
            table.due[known.key] = .zero
          }
          table.checking.remove(export)
        }
        checkReported()
      }
    }
  }

  /// Schedules a check of the directories that list a file, because a peer has requested an
  /// outdated version of it.
  func suspect(_ file: NfsFh4) {
    let hash = FileID(hashing: file.bytes).high
    table.withLock { table in
      guard !table.distributed.isEmpty, table.suspects.count < Self.recordLimit else { return }
      table.suspects.insert(hash)
    }
  }

  /// Releases invalidated directory objects and starts the validations that are due. Call it about
  /// once a second, but not on an event loop.
  func tick() {
    if operations.keptFiles.takeRefusals() > 0 {
      problems.report(Problem(.openFilesNotKept, subject: "peers' mounts"))
    }
    readEvents()
    releaseOffers()
    releaseLogged()
    let now = operations.currentTime
    let changed = takeSuspected() + takeRemounted()
    let due = table.withLock { table -> [UInt32: [Distribution]] in
      table.refusedUntil.expire(now: now)
      for key in changed where table.distributed[key] != nil || table.builds[key] != nil {
        table.due[key] = now
      }
      let due = table.due.compactMap { $1 <= now && table.builds[$0] == nil ? $0 : nil }
        .compactMap { table.distributed[$0] }
      let exports = Dictionary(grouping: due) { $0.name.directory.exportID }
        .filter { !table.validating.contains($0.key) }
      table.validating.formUnion(exports.keys)
      for next in exports.values.joined() { table.due[next.key] = now + next.interval }
      return exports
    }
    for (export, distributions) in due {
      schedule(export) { [self] mayRun in
        for known in distributions where mayRun {
          known.isBusy.store(false, ordering: .relaxed)
          validate(known, entries: true)
        }
        _ = table.withLock { $0.validating.remove(export) }
      }
    }
  }

  private func releaseLogged() {
    let revision = operations.directories.withLog { $0.revision }
    let all = table.withLock { table -> [Distribution] in
      defer { table.revision = revision }
      return table.revision == revision ? [] : table.distributed.map(\.value)
    }
    guard !all.isEmpty else { return }
    let logged = operations.directories.withLog { log in all.filter { !$0.isCurrent(in: log) } }
    table.withLock { table in
      for distribution in logged { table.remove(distribution) }
    }
    withExtendedLifetime(logged) {}
  }

  private func releaseOffers() {
    guard table.withLock({ !$0.retired.isEmpty }) else { return }
    let (latest, acknowledged) = operations.directories.withLog {
      ($0.revision, $0.acknowledgedRevision)
    }
    let exports = table.withLock { table in
      defer {
        for index in table.retired.indices where table.retired[index].revision == nil {
          table.retired[index].revision = latest
        }
      }
      return Set(table.retired.filter { $0.revision ?? .max <= acknowledged }.map(\.export))
    }
    for export in exports {
      // The last close of a removed file can block on its file system.
      schedule(export) { [self] mayRun in
        guard mayRun else { return }
        let released = table.withLock { table in
          let kept = table.retired.partition {
            $0.export == export && $0.revision ?? .max <= acknowledged
          }
          defer { table.retired.removeSubrange(kept...) }
          return Array(table.retired[kept...])
        }
        withExtendedLifetime(released) {}
      }
    }
  }

  private func takeSuspected() -> [UInt64] {
    let (suspects, all) = table.withLock { table -> (Set<UInt64>, [Distribution]) in
      defer { table.suspects = [] }
      return (table.suspects, table.suspects.isEmpty ? [] : table.distributed.map(\.value))
    }
    return all.filter { $0.snapshot.entries.contains { suspects.contains($0.handleHash) } }
      .map(\.key)
  }

  /// Returns the directories that may list a mount point that has appeared or disappeared.
  private func takeRemounted() -> [UInt64] {
    let exports = operations.fileSystem.monitor.takeExportsWithChangedMounts()
    guard !exports.isEmpty else { return [] }
    let (all, building) = table.withLock { ($0.distributed.map(\.value), Array($0.builds.keys)) }
    return building
      + all.filter { exports.contains($0.name.directory.exportID) }.map(\.key)
  }

  /// - Parameter entries: whether to compare the attributes of the entries too.
  private func validate(_ distribution: Distribution, entries: Bool) {
    guard operations.directories.withLog({ distribution.isCurrent(in: $0) }) else { return }
    // If no peer reads the log, the object is unused, so drop it instead of revalidating it.
    guard operations.directories.withLog({ $0.holderCount > 0 }) else { return log(distribution) }
    do throws(DirectoryScanner.Failure) {
      let changed = try DirectoryScanner(operations: operations, caller: distribution.caller)
        .differences(of: distribution.name.directory, from: distribution.snapshot, entries: entries)
      if let changed { log(distribution, changed: changed) }
    } catch {
      log(distribution, changed: [distribution.snapshot.directoryMark.fileid])
    }
  }

  var tableSizes: [TableSize] {
    let (count, notes) = table.withLock {
      ($0.distributed.count, $0.refusedUntil.count + $0.suspects.count)
    }
    return [
      TableSize("directory_objects", count), TableSize("directory_notes", notes),
      TableSize("directory_watches", watch.count),
    ]
  }
}

extension Problem.Kind {
  static let directoriesUnwatched = Problem.Kind(
    "directories_unwatched",
    summary: "a directory cannot be watched, so peers see changes on the server up to 30 s late",
    remedy: "raise fs.inotify.max_user_watches and fs.inotify.max_user_instances on the MDS's host")
  static let openFilesNotKept = Problem.Kind(
    "open_files_not_kept",
    summary: "the MDS cannot keep some files open for peers' mounts; removing them causes ESTALE",
    remedy: "do not remove files of an export with 'serve.metadata' while programs use them")
}
