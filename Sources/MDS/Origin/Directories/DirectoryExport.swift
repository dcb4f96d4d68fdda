import Backends
import ClusterNode
import ClusterWire
import Coherence
import Dispatch
import Exports
import LocalDisk
import NFSServer
import NFSv4
import NIOCore
import Support
import Synchronization
import Telemetry
import VFS

/// Builds directory objects for peers, and keeps a snapshot of each while peers may use it. If a
/// local process changes a directory, this class invalidates the object by adding an entry to the
/// directory log. This class is thread-safe.
///
/// An `ObjectName` always identifies the same bytes. An object is rebuilt only after its directory
/// has a new log entry, and that entry gives the new object a different name.
package final class DirectoryExport: Sendable {
  /// How many bytes of encoded objects the MDS caches. Peers get evicted ones from each other. If
  /// one asks the MDS, the object is invalidated and built again.
  private let contentLimitBytes: Int
  /// The minimum time between evictions, each of which frees an eighth of the table. In between,
  /// peers relay calls on directories that do not fit, which costs far less than building an
  /// object for each call. A shorter interval adapts sooner to a new working set, but every peer
  /// must acknowledge each eviction.
  static let evictionInterval = Duration.seconds(30)
  /// How often a directory is checked while it has entries that are still being changed.
  private static let settlingInterval = Duration.seconds(3)
  /// How long an unsuitable directory is refused without being read again.
  private static let refusalMemory = Duration.seconds(10)
  /// The highest average rate at which one large directory is listed again and again, in entries
  /// per second. While such a directory keeps changing, relaying its calls costs less.
  private static let indexRate = 20_000
  /// The maximum number of objects that a LOCK compares with the file system. A higher value can
  /// delay a lock for longer, and invalidates fewer unchanged objects.
  private static let checksPerLock = 8
  /// How often `outdateNames` checks whether the peers have acknowledged the end of an object.
  private static let acknowledgementPoll = DispatchTimeInterval.milliseconds(50)
  /// The maximum number of remembered refusals.
  private static let recordLimit = 4096
  /// How long after the end of an object its packs are checked. The change comes a little later.
  private static let packCheckDelay = Duration.seconds(3)

  /// A directory object that peers may be using, with the data needed to revalidate it.
  final class Distribution: Sendable {
    let name: ObjectName
    let key: UInt64
    let snapshot: DirectorySnapshot
    /// Whether an event has caused a full validation since the last periodic one.
    let isBusy = Atomic(false)
    /// Whether it has ended because no peer uses it.
    let isUnused = Atomic(false)
    /// When its build or its last revalidation began. It is locked during a revalidation.
    let checkedAt: Mutex<Instant>

    init(name: ObjectName, snapshot: DirectorySnapshot, builtAt: Instant) {
      self.name = name
      self.snapshot = snapshot
      key = name.key
      checkedAt = Mutex(builtAt)
    }

    /// The upper halves of the IDs of its packs.
    var packIDs: [UInt64] {
      snapshot.packs.map {
        let bundle = ObjectName(files: 0..<0, of: $0.id, directory: name.directory, part: name.part)
        return FileID(hashing: ObjectID.named(bundle).wire).high
      }
    }

    /// The amount that it counts toward `DirectoryScanner.entryLimit`.
    var weight: Int { snapshot.marks.count + (snapshot.paged?.index.count ?? 0) / 4 }

    func isCurrent(in log: DirectoryLog) -> Bool {
      log.isDistributed(key, head: key &- UInt64(name.part), epoch: name.high, version: name.low)
    }

    func interval(sweep: Duration) -> Duration {
      // No event tells a page of an incomplete directory that its file has got a further name.
      let isSettling = snapshot.hasUnstableEntries || snapshot.listed != nil
      return isSettling ? DirectoryExport.settlingInterval : sweep
    }
  }

  /// Objects are identified by their key in the log.
  private struct Table {
    var distributed = BoundedCache<UInt64, Distribution>(capacity: .max)
    var weight = 0
    /// The objects with their length prefixes (see `FramedObject`).
    var contents = BoundedCache<UInt64, ByteBuffer>(capacity: .max)
    var contentBytes = 0
    /// When each distributed object is to be validated.
    var due: [UInt64: Instant] = [:]
    var builds: [UInt64: DispatchGroup] = [:]
    var refusedUntil = BoundedCache<UInt64, Instant>(capacity: DirectoryExport.recordLimit)
    /// The objects with events that have not been checked yet, and the exports in which such a
    /// check is running. These checks do not wait for a sweep, which can take seconds.
    var reported: Set<UInt64> = []
    var checking: Set<UInt32> = []
    var nextEviction = Instant.zero
    /// The objects whose entries have not been compared since an event, with its serial number.
    var unverified: [UInt64: Int] = [:]
    var lastEvent = 0
    /// The packs of invalidated objects, by the upper halves of their IDs.
    var outdatedPacks: [(ids: [UInt64], due: Instant)] = []
    /// The directories for which `outdateNames` waits.
    var outdatedNames: Set<NfsFh4> = []
    /// The objects that lack a watch, and the last refusal with the limit at that time.
    var unwatched: Set<UInt64> = []
    var refusal = (reason: "", limit: 0)

    mutating func remove(_ distribution: Distribution) {
      guard distributed[distribution.key] === distribution else { return }
      distributed.removeValue(forKey: distribution.key)
      weight -= distribution.weight
      contentBytes -= contents.removeValue(forKey: distribution.key)?.readableBytes ?? 0
      forget(distribution.key)
    }

    /// Forgets the checks of an object, unless it is distributed or being built.
    mutating func forget(_ key: UInt64) {
      guard builds[key] == nil, distributed[key] == nil else { return }
      due[key] = nil
      unverified[key] = nil
      unwatched.remove(key)
    }
  }

  private let operations: MetadataOperations<ExportTree>
  private let serveRules: ServeRules
  private let problems: ProblemTracker
  private let schedule: @Sendable (_ export: UInt32, @escaping @Sendable (Bool) -> Void) -> Void
  private let remoteChecks: RemoteChecks
  private let watch: InodeWatch
  private let watchLimit: @Sendable () -> Int
  private let table = Mutex(Table())
  /// Held while events are on their way from the kernel to `table`.
  private let reading = Mutex(())
  private let built: Counter
  private let evicted: Counter
  private let declined: Counter
  private let directoryLimit: Int
  private var shared: SharedFiles { operations.fileSystem.shared }

  /// - Parameters:
  ///   - directoryLimit: the maximum number of distributed objects.
  ///   - schedule: runs work on a thread of an export, and tells it whether it may use that export.
  package init(
    operations: MetadataOperations<ExportTree>, serveRules: ServeRules, metrics: MetricRegistry,
    problems: ProblemTracker, directoryLimit: Int = 262_144, contentLimitBytes: Int = 64 << 20,
    watchLimit: @escaping @Sendable () -> Int = { InodeWatch.share },
    schedule: @escaping @Sendable (_ export: UInt32, @escaping @Sendable (Bool) -> Void) -> Void
  ) {
    self.operations = operations
    self.serveRules = serveRules
    self.problems = problems
    self.watchLimit = watchLimit
    watch = InodeWatch(for: .changesInDirectories, limit: watchLimit)
    self.schedule = schedule
    remoteChecks = RemoteChecks(operations: operations, schedule: schedule)
    self.directoryLimit = directoryLimit
    self.contentLimitBytes = contentLimitBytes
    declined = metrics.counter(
      "directory_objects_declined", "Directory objects that were not built for lack of room.")
    built = metrics.counter("directory_objects_built", "Directory objects built for peers.")
    evicted = metrics.counter(
      "directory_objects_evicted", "Directory objects that were withdrawn to make room for others.")
  }

  // MARK: Serving

  /// Returns a framed directory object, and builds it on the first request. May block.
  /// - Parameter isPatient: false to throw `busy` if another thread's build takes long.
  /// - Returns: also the permission class that the object states for its directory.
  func object(_ name: ObjectName, isPatient: Bool = true) throws(OriginFailure) -> (
    ByteBuffer, PermissionClass
  ) {
    let key = name.key
    let head = current(name.directory)
    if let head, head.name.high == name.high, head.name.low == name.low,
      let object = head.snapshot.indexObject(part: name.part)
    {
      return (FramedObject.framing(object.xdr), head.snapshot.permissionClass)
    }
    let group = DispatchGroup()
    group.enter()
    defer { group.leave() }
    while true {
      if let known = try contents(of: name) { return known }
      let other = table.withLock { table -> DispatchGroup? in
        if let other = table.builds[key] { return other }
        table.builds[key] = group
        return nil
      }
      guard let other else { break }
      let deadline: DispatchTime = isPatient ? .distantFuture : .now() + .milliseconds(50)
      guard other.wait(timeout: deadline) == .success else { throw .busy }
    }
    defer {
      table.withLock { table in
        table.builds[key] = nil
        table.forget(key)
      }
      checkReported()
    }
    if let known = try contents(of: name) { return known }
    return try build(name, head: head?.snapshot)
  }

  /// Lists a directory of a far filer whose object is about to be built, so that the checks of the
  /// peer's rights take no further round trip. May block.
  /// - Throws: the error of `requireReach`.
  func preload(_ name: ObjectName) throws(OriginFailure) {
    guard name.kind == .directory, current(name.directory) == nil else { return }
    try requireReach(for: name)
    guard name.part == 0, shared.isFar(name.directory.exportID),
      table.withLock({ $0.refusedUntil[name.key] }) ?? .zero <= operations.currentTime
    else { return }
    shared.preloading([(name.directory, 0)]) {}
  }

  /// - Throws: `gone` if an object cannot be built because its filer is out of reach. The peer then
  ///   relays its calls, which cached state may answer. After `busy`, they would all wait.
  private func requireReach(for name: ObjectName) throws(OriginFailure) {
    let filer = operations.fileSystem.export(id: name.directory.exportID)?.filerTraffic
    guard filer?.meter.isOutOfReach != true else { throw .gone }
  }

  /// Like `object`, but returns only the class, which needs no bytes that may have been dropped.
  func permissionClass(of name: ObjectName, isPatient: Bool) throws(OriginFailure)
    -> PermissionClass
  {
    if let known = current(name.directory, part: name.part), known.name == name {
      return known.snapshot.permissionClass
    }
    return try object(name, isPatient: isPatient).1
  }

  private func contents(of name: ObjectName) throws(OriginFailure) -> (ByteBuffer, PermissionClass)?
  {
    guard let known = current(name.directory, part: name.part), known.name == name else {
      return nil
    }
    let indexed = known.snapshot.indexObject(part: 0).map { FramedObject.framing($0.xdr) }
    let kept = table.withLock {
      $0.distributed[known.key] === known ? $0.contents.use(known.key) : nil
    }
    guard let bytes = indexed ?? kept else {
      log(known)
      throw .gone
    }
    return (bytes, known.snapshot.permissionClass)
  }

  /// Returns the pack of a bundle, with the snapshot that lists it.
  /// - Throws: `gone` unless the current object of its directory lists it.
  func pack(of name: ObjectName) throws(OriginFailure) -> (
    DirectorySnapshot.Pack, DirectorySnapshot
  ) {
    guard let snapshot = snapshot(of: name.directory, part: name.part),
      let pack = snapshot.packs.first(where: { $0.id == name.pack })
    else { throw .gone }
    return (pack, snapshot)
  }

  /// Returns the snapshots of the distributed objects that describe a file.
  func snapshots(describing fileid: UInt64) -> [DirectorySnapshot] {
    let keys = operations.directories.withLog { $0.keys(describing: fileid) }
    return table.withLock { table in keys.compactMap { table.distributed[$0]?.snapshot } }
  }

  /// Returns the files of a bundle. May block.
  func members(of name: ObjectName) throws(OriginFailure) -> [DirectoryScanner.Member] {
    let (pack, snapshot) = try pack(of: name)
    guard !name.files.isEmpty, name.files.upperBound <= pack.entries.count else { throw .refused }
    let members: [DirectoryScanner.Member]
    do throws(DirectoryScanner.Failure) {
      members =
        if let known = pack.members { Array(known[name.files]) } else {
          try DirectoryScanner(name.directory, operations: operations, serveRules: serveRules)
            .members(
              pack.entries[name.files], of: snapshot)
        }
    } catch {
      suspect(name.directory, part: name.part)
      throw OriginFailure(error)
    }
    guard members.reduce(0, { $0 + $1.size }) <= DirectoryObject.Pack.bundleLimitBytes else {
      throw .refused
    }
    return members
  }

  /// Returns the bundles in which peers can have the current version of a file. May block.
  package func bundles(of file: [UInt8], in directory: NfsFh4) -> [ObjectName] {
    guard let head = snapshot(of: directory),
      let scanner = try? DirectoryScanner(directory, operations: operations, serveRules: serveRules)
    else { return [] }
    for part in [0] + head.pages(listing: file) {
      guard let snapshot = snapshot(of: directory, part: part),
        let entry = scanner.position(of: file, in: snapshot)
      else { continue }
      for pack in snapshot.packs {
        guard let position = pack.entries.firstIndex(of: UInt16(entry)).map({ UInt16($0) }) else {
          continue
        }
        return ([position..<position + 1] + pack.bundles.filter { $0.contains(position) }).map {
          ObjectName(files: $0, of: pack.id, directory: directory, part: part)
        }
      }
    }
    return []
  }

  /// Returns the value by which `hasPack` finds the files of a pack.
  static func locator(of pack: DirectorySnapshot.Pack, part: UInt32, in snapshot: DirectorySnapshot)
    -> [UInt8]
  {
    var bytes = ByteBuffer()
    let audience = pack.permissionClass.isPublic ? 0 : pack.permissionClass.id
    bytes.writeMultipleIntegers(part, snapshot.start ?? 0, pack.id.high, pack.id.low, audience)
    for tag in pack.tags { bytes.writeInteger(tag) }
    return Array(bytes.readableBytesView)
  }

  /// Whether a directory still has all files of a pack, for the same readers. May block.
  ///
  /// They may have changed. Peers then keep the old pack as they keep the old version of a large
  /// file, and take the unchanged contents from it.
  func hasPack(in directory: NfsFh4, at locator: [UInt8]) -> Bool {
    var bytes = ByteBuffer(bytes: locator)
    guard
      let (part, start, high, low, audience) = bytes.readMultipleIntegers(
        as: (UInt32, UInt64, UInt64, UInt32, UInt64).self)
    else { return false }
    let id = DirectoryObject.Pack(high: high, low: low)
    let known = table.withLock { $0.distributed[PROXY_SYNC.key(of: directory) &+ UInt64(part)] }
    if let known, operations.directories.withLog({ known.isCurrent(in: $0) }) {
      // A client may have closed a directory above it, which invalidates no object here.
      let tree = operations.fileSystem
      let classes = try? serveRules.classes(of: tree.objectUnchecked(directory))
      if classes?.contains(known.snapshot.permissionClass) == false {
        log(known)
      } else if known.snapshot.packs.contains(where: { $0.id == id }) {
        return true
      }
    }
    do throws(DirectoryScanner.Failure) {
      var scanner = try DirectoryScanner(directory, operations: operations, serveRules: serveRules)
      let tags = Set(sequence(state: bytes) { $0.readInteger(as: UInt32.self) })
      return try scanner.hasFiles(tags, from: part == 0 ? nil : start, in: audience)
    } catch {
      // After an I/O error, the pack stays until the next pass.
      return OriginFailure(error) == .busy
    }
  }

  /// Returns the snapshot of a directory's current object; nil if there is no such object.
  package func snapshot(of directory: NfsFh4, part: UInt32 = 0) -> DirectorySnapshot? {
    current(directory, part: part)?.snapshot
  }

  private func current(_ directory: NfsFh4, part: UInt32 = 0) -> Distribution? {
    let key = PROXY_SYNC.key(of: directory) &+ UInt64(part)
    // The key is a weak hash, which an invented filehandle can match.
    guard let known = table.withLock({ $0.distributed.use(key) }),
      known.name.directory == directory
    else { return nil }
    return operations.directories.withLog { known.isCurrent(in: $0) } ? known : nil
  }

  private func build(_ name: ObjectName, head: DirectorySnapshot?) throws(OriginFailure)
    -> (ByteBuffer, PermissionClass)
  {
    let directories = operations.directories
    let now = operations.currentTime
    let key = name.key
    if let until = table.withLock({ $0.refusedUntil[key] }), until > now { throw .gone }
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
        table.withLock { $0.refusedUntil[key] = now + Self.refusalMemory }
      }
      throw OriginFailure(error)
    }
    let made = Distribution(name: name, snapshot: scanned.snapshot, builtAt: now)
    let isValid = directories.withLog { [described = scanned.described] in
      $0.endBuild(
        of: key, in: made.snapshot.region, directory: made.snapshot.fileid, describing: described)
    }
    guard isValid else { throw .gone }
    built.add(1)
    remoteChecks.recordBuild(of: name)
    let previous = table.withLock { table -> Distribution? in
      let previous = table.distributed[key]
      if let previous { table.remove(previous) }
      table.distributed[key] = made
      table.contents[key] = bytes
      table.weight += made.weight
      table.contentBytes += bytes.readableBytes
      while table.contentBytes > contentLimitBytes, let oldest = table.contents.removeOldest() {
        table.contentBytes -= oldest.value.readableBytes
      }
      // Keep an earlier validation time, which a change event during the build may have set.
      let due = now + made.interval(sweep: sweep)
      table.due[key] = min(table.due[key] ?? due, due)
      return previous
    }
    // Release the previous object outside the lock, because that removes its inotify watches.
    withExtendedLifetime(previous) {}
    // `releaseLogged` may have missed an entry that was made since the end of the build.
    if current(name.directory, part: name.part) == nil { table.withLock { $0.remove(made) } }
    return (bytes, made.snapshot.permissionClass)
  }

  /// Evicts the least recently used objects if the table is full and `evictionInterval` has passed.
  /// - Returns: whether an object may be built. The running builds can exceed the limits.
  private func makeRoom(now: Instant) -> Bool {
    let excess = table.withLock { table -> [Distribution]? in
      func isFilled(eighths: Int) -> Bool {
        table.weight * 8 >= DirectoryScanner.entryLimit * eighths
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
      for distribution in excess where distribution.isCurrent(in: log) {
        log.log(distribution.key, now: now)
      }
    }
    return true
  }

  private func scan(_ name: ObjectName, head: DirectorySnapshot?) throws(DirectoryScanner.Failure)
    -> (DirectoryScanner.Result, ByteBuffer)
  {
    _ = table.withLock { $0.unwatched.remove(name.key) }
    var scanner = try DirectoryScanner(
      name.directory, operations: operations, serveRules: serveRules
    ) { [self] in
      startWatching($0, name.key)
    }
    defer {
      let end = operations.currentTime + .seconds(scanner.indexedCount / Self.indexRate)
      if scanner.indexedCount >= Self.indexRate {
        table.withLock { $0.refusedUntil[name.key] = end }
      }
    }
    var scanned: DirectoryScanner.Result
    if name.part == 0 {
      scanned = try scanner.scanHead()
    } else {
      guard let head, head.mark == snapshot(of: name.directory)?.mark else { throw .changing }
      scanned = try scanner.scanPage(name.part, of: head)
    }
    if let path = scanner.remotePath {
      scanned.snapshot.remote = (path, Array(scanned.described))
    }
    let body = scanned.object.xdr
    guard body.readableBytes <= DirectoryObject.limitBytes else { throw .unsuitable }
    return (scanned, FramedObject.framing(body))
  }

  private func startWatching(_ directory: ExportedObject, _ key: UInt64) -> InodeWatch.Watch? {
    do throws(InodeWatch.Refusal) {
      return try watch.add(directory, token: key)
    } catch {
      let limit = watchLimit()
      table.withLock { table in
        table.unwatched.insert(key)
        table.refusal = (error.reason, limit)
      }
      return nil
    }
  }

  /// Reports the objects that lack a watch, and has them built again once the limit is raised.
  private func checkUnwatched() {
    let (keys, refusal) = table.withLock { ($0.unwatched, $0.refusal) }
    guard !keys.isEmpty else { return }
    guard watchLimit() > refusal.limit else {
      let problem = Problem(.directoriesUnwatched, subject: "inotify", detail: refusal.reason)
      return problems.report(problem, for: Problem.recurrence)
    }
    for known in table.withLock({ table in keys.compactMap { table.distributed[$0] } }) {
      log(known)
    }
  }

  /// Invalidates a directory object, and the others that contain attributes of the file IDs in
  /// `changed`. Does nothing if the object has already been invalidated.
  private func log(_ distribution: Distribution, changed: [UInt64] = []) {
    let now = operations.currentTime
    operations.directories.logging { log in
      guard distribution.isCurrent(in: log) else { return }
      log.log(distribution.key, now: now)
      log.log(describing: changed, now: now)
    }
  }

  // MARK: Changes on the server

  /// Checks directories as soon as inotify reports a change, instead of in the next round. Call it
  /// before the first object is built.
  package func startNotifications() { watch.onEvents { [weak self] in self?.readEvents() } }

  private func readEvents() {
    var unlinked: [(known: Distribution, fileids: [UInt64])] = []
    reading.withLock { _ in
      let changed = watch.takeChanged()
      table.withLock { table in
        table.lastEvent += 1
        for (key, names) in changed {
          var keys: Set = [key]
          // A large directory has one inotify watch, so pass each event on to the page with the
          // name.
          if let head = table.distributed[key]?.snapshot, let pages = head.paged?.pages {
            let parts = names.isEmpty ? Array(1...UInt32(pages.count)) : names.flatMap(head.pages)
            keys.formUnion(parts.map { key &+ UInt64($0) })
          }
          table.reported.formUnion(keys)
          for known in keys.compactMap({ table.distributed[$0] }) {
            let fileids = known.snapshot.unlinked(by: names)
            if !fileids.isEmpty { unlinked.append((known, fileids)) }
          }
          for key in keys
          where table.builds[key] != nil
            || table.distributed[key]?.snapshot.isAffected(by: names) == true
          {
            table.unverified[key] = table.lastEvent
          }
        }
      }
    }
    let now = operations.currentTime
    for (known, fileids) in unlinked {
      // A busy file was changed by a client, which has waited for the peers.
      let isSafe = operations.directories.withLog { log in
        fileids.allSatisfy { log.isBusy($0, now: now) }
      }
      if !isSafe { outdateNames(in: known) }
    }
    checkReported()
  }

  /// Makes clients look up the names in a directory again, because a program on the server has
  /// removed one that an incomplete object lists.
  ///
  /// A client may have had the directory's new change attribute from the MDS and then the old name
  /// from its peer. It would keep that name until the directory changes again, so the MDS changes
  /// it as soon as no peer uses the object.
  private func outdateNames(in known: Distribution) {
    let directory = known.name.directory
    guard table.withLock({ $0.outdatedNames.insert(directory).inserted }) else { return }
    advanceChange(of: directory, [DirectoryLog.permissions(of: known.snapshot.fileid)])
  }

  private func advanceChange(of directory: NfsFh4, _ fileids: [UInt64]) {
    let now = operations.currentTime
    guard operations.directories.logging({ $0.beginChange(of: fileids, now: now) }) == nil else {
      return DispatchQueue.global().asyncAfter(deadline: .now() + Self.acknowledgementPoll) {
        [weak self] in self?.advanceChange(of: directory, fileids)
      }
    }
    schedule(directory.exportID) { [self] mayRun in
      _ = table.withLock { $0.outdatedNames.remove(directory) }
      if mayRun {
        try? DirectoryScanner(directory, operations: operations, serveRules: serveRules)
          .advanceChange()
      }
      operations.directories.withLog { $0.endChange(of: fileids) }
    }
  }

  /// Logs every change that inotify has reported until now. Call it on a thread of `export`.
  ///
  /// It compares a few objects of that export with the file system. Any other object with events is
  /// invalidated unseen, because its file system may be stalled.
  package func logReported(on export: UInt32) {
    readEvents()
    var keys = table.withLock { Set($0.unverified.keys) }
    let own = table.withLock { table in
      keys.compactMap { table.builds[$0] == nil ? table.distributed[$0] : nil }
        .filter { $0.name.directory.exportID == export }
    }
    for known in own.prefix(Self.checksPerLock) where validate(known, entries: true) {
      keys.remove(known.key)
    }
    operations.directories.logging { [keys, now = operations.currentTime] log in
      for key in keys {
        log.cancelBuild(of: key)
        log.log(key, now: now)
      }
    }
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
        // second. For other events, compare only the directory and leave its entries to
        // `dueChecks`.
        for known in distributions where mayRun {
          let mayLackName =
            known.snapshot.listed != nil && table.withLock { $0.unverified[known.key] != nil }
          validate(known, entries: !known.isBusy.exchange(true, ordering: .relaxed) || mayLackName)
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

  /// Schedules a check of the objects that list a file, because a peer has an outdated version of
  /// it. May block.
  func suspect(file: NfsFh4) {
    let tree = operations.fileSystem
    let mask = Bitmap4(attributes: [FATTR4.FILEID])
    guard table.withLock({ !$0.distributed.isEmpty }),
      let fileid = try? tree.attributes(of: tree.objectUnchecked(file), mask: mask).fileid
    else { return }
    suspect(operations.directories.withLog { $0.keys(describing: fileid) })
  }

  /// Checks a watched directory at once, because a peer has relayed a call on it. Never blocks.
  ///
  /// inotify misses some changes, such as a new atime alone. A peer that has seen such a change in
  /// a reply cannot use the object, and would relay all calls in the directory until the sweep.
  package func checkRelayed(_ directory: NfsFh4) {
    let key = PROXY_SYNC.key(of: directory)
    let isDue = table.withLock { table in
      guard let known = table.distributed[key], known.snapshot.listed == nil,
        !known.snapshot.watches.isEmpty, !known.isBusy.load(ordering: .relaxed)
      else { return false }
      return table.reported.insert(key).inserted
    }
    if isDue { checkReported() }
  }

  /// Schedules a check of a directory object.
  func suspect(_ directory: NfsFh4, part: UInt32) {
    suspect([PROXY_SYNC.key(of: directory) &+ UInt64(part)])
  }

  private func suspect(_ keys: [UInt64]) {
    table.withLock { table in
      for key in keys where table.distributed[key] != nil || table.builds[key] != nil {
        table.due[key] = .zero
      }
    }
  }

  /// Handles REVALIDATE. It compares a remote directory with its object once for all peers that
  /// ask. Call it on a thread of the export.
  /// - Parameter arrival: when the call arrived.
  package func revalidate(_ arguments: REVALIDATE1args, arrival: Instant) -> REVALIDATE1res {
    guard let known = current(arguments.directory, part: arguments.part),
      known.name.high == arguments.epoch, known.name.low == arguments.version,
      let remote = known.snapshot.remote
    else { return .outdated }
    let since = arrival - .milliseconds(arguments.maxAgeMilliseconds)
    let checkedAt = remoteChecks.check(known, since: since) { [self] keys in
      table.withLock { table in keys.compactMap { table.distributed[$0] } }
    } validate: { [self] in
      validate($0, entries: true)
    }
    guard let checkedAt, current(arguments.directory, part: arguments.part) === known else {
      return .outdated
    }
    serveRules.distributed.recordUse(
      of: known.packIDs, inodes: remote.fileids)
    let age = max(0, (arrival - checkedAt) / .milliseconds(1)).rounded(.up)
    return REVALIDATE1res(ageMilliseconds: UInt32(min(age, Double(arguments.maxAgeMilliseconds))))
  }

  /// Invalidates the objects of the remote directories above, at and below a path as clients see
  /// it.
  /// - Returns: the log entries that peers have yet to acknowledge.
  package func refresh(_ path: String) -> [DirectoryLog.Serial] {
    let names = path.split(separator: "/")
    let (all, building) = table.withLock { ($0.distributed.map(\.value), Array($0.builds.keys)) }
    let affected = all.filter { known in
      known.snapshot.remote.map { zip($0.path.split(separator: "/"), names).allSatisfy(==) } == true
    }
    let now = operations.currentTime
    return operations.directories.logging { log in
      for key in building { log.cancelBuild(of: key) }
      for key in building + affected.map(\.key) { log.log(key, now: now) }
      return log.unacknowledged
    }
  }

  /// Releases invalidated directory objects, and returns the checks that are due, by export. Call
  /// it about once a second, but not on an event loop.
  /// - Parameter busy: the exports whose previous check is still running.
  func dueChecks(except busy: Set<UInt32> = []) -> [UInt32: Revalidator.Check] {
    readEvents()
    let now = operations.currentTime
    let sweep = operations.directories.withLog { $0.sweepInterval }
    releaseLogged(now: now)
    remoteChecks.expire(now: now)
    checkUnwatched()
    suspect(takeRemounted())
    let due = table.withLock { table in
      table.refusedUntil.expire(unusedFor: .seconds(600), now: now)
      var due: [UInt32: [(Distribution, isSuspect: Bool)]] = [:]
      for (key, time) in table.due.filter({ $1 <= now }) where table.builds[key] == nil {
        guard let known = table.distributed[key], case let export = known.name.directory.exportID,
          !busy.contains(export)
        else { continue }
        due[export, default: []].append((known, time == .zero))
        table.due[key] = now + known.interval(sweep: sweep)
      }
      return due
    }
    return due.mapValues { distributions in
      { @Sendable [self] in
        for (known, isSuspect) in distributions where !endIfUnused(known) {
          known.isBusy.store(false, ordering: .relaxed)
          if isSuspect || known.snapshot.remote == nil { validate(known, entries: true) }
        }
      }
    }
  }

  private func endIfUnused(_ known: Distribution) -> Bool {
    let now = operations.currentTime
    let time = shared.retentionTime(inExport: known.name.directory.exportID)
    let isUnused = operations.directories.withLog {
      known.isCurrent(in: $0)
        && ($0.holderCount == 0 || $0.isIdle(known.key, forAtLeast: time, now: now))
    }
    guard isUnused else { return false }
    // Peers drop their copies, so that the MDS need not keep checking who may have them.
    _ = serveRules.distributed.withdraw([
      FileID(hashing: ObjectID.named(known.name).wire).high
    ])
    known.isUnused.store(true, ordering: .relaxed)
    log(known)
    return true
  }

  private func releaseLogged(now: Instant) {
    let invalidated = operations.directories.withLog { $0.takeInvalidated() }
    let known = table.withLock { table in
      invalidated.compactMap { key, isLogged in table.distributed[key].map { ($0, isLogged) } }
    }
    let ended = operations.directories.withLog { log in known.filter { !$0.0.isCurrent(in: log) } }
    // The packs of the other objects wait for the next pass, because there can be very many.
    let packs = ended.filter { $1 && !$0.isUnused.load(ordering: .relaxed) }.flatMap(\.0.packIDs)
    let due = table.withLock { table in
      for (distribution, _) in ended { table.remove(distribution) }
      if !packs.isEmpty { table.outdatedPacks.append((packs, now + Self.packCheckDelay)) }
      defer { table.outdatedPacks.removeAll { $0.due <= now } }
      return table.outdatedPacks.filter { $0.due <= now }.flatMap(\.ids)
    }
    serveRules.distributed.suspect(due)
    withExtendedLifetime(ended) {}
  }

  /// Returns the directories that may list a mount point that has appeared or disappeared.
  private func takeRemounted() -> [UInt64] {
    let exports = operations.fileSystem.disk.monitor.takeExportsWithChangedMounts()
    guard !exports.isEmpty else { return [] }
    let (all, building) = table.withLock { ($0.distributed.map(\.value), Array($0.builds.keys)) }
    return building
      + all.filter { exports.contains($0.name.directory.exportID) }.map(\.key)
  }

  /// - Parameter entries: whether to compare the attributes of the entries too.
  /// - Returns: whether the object is still valid.
  @discardableResult
  private func validate(_ distribution: Distribution, entries: Bool) -> Bool {
    let key = distribution.key
    let event = table.withLock { $0.unverified[key] }
    guard operations.directories.withLog({ distribution.isCurrent(in: $0) }) else { return false }
    let changed: [UInt64]?
    do throws(DirectoryScanner.Failure) {
      var scanner = try DirectoryScanner(
        distribution.name.directory, operations: operations, serveRules: serveRules)
      changed = try scanner.differences(from: distribution.snapshot, entries: entries)
    } catch {
      // An outage says nothing about the directory, and peers stop using the object in time.
      if case .status(.NFS4ERR_DELAY) = error, distribution.snapshot.remote != nil { return false }
      changed = [distribution.snapshot.fileid]
      if distribution.snapshot.listed != nil { outdateNames(in: distribution) }
    }
    if let changed {
      log(distribution, changed: changed)
      // If the directory itself has changed, any of its files may have been removed.
      let all =
        changed.contains(distribution.snapshot.fileid) ? distribution.snapshot.remote?.fileids : nil
      serveRules.distributed.suspect(inodes: all ?? changed)
    }
    table.withLock { if entries, $0.unverified[key] == event { $0.unverified[key] = nil } }
    return changed == nil
  }

  var tableSizes: [TableSize] {
    let count = table.withLock { $0.distributed.count }
    let notes = table.withLock {
      $0.refusedUntil.count + $0.outdatedPacks.count + $0.outdatedNames.count
    }
    return [
      TableSize("directory_objects", count),
      TableSize("directory_notes", notes + remoteChecks.count),
      TableSize("directory_watches", watch.count),
    ]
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
