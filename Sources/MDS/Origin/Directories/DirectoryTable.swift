import ClusterWire
import Coherence
import Dispatch
import NFSv4
import NIOCore
import Support

/// The distributed directory objects, with the builds and checks that are pending for them. Objects
/// are identified by their key in the log. `DistributedDirectories` holds it behind one lock.
struct DirectoryTable: Sendable {
  /// The minimum time between evictions, each of which frees an eighth of the table. In between,
  /// peers relay calls on directories that do not fit, which costs far less than building an
  /// object for each call. A shorter interval adapts sooner to a new working set, but every peer
  /// must acknowledge each eviction.
  static let evictionInterval = Duration.seconds(30)
  /// The maximum number of remembered refusals.
  private static let recordLimit = 4096
  /// How long after the end of an object its packs are checked. The change comes a little later.
  private static let packCheckDelay = Duration.seconds(3)

  private(set) var distributed = BoundedCache<UInt64, DistributedDirectory>(capacity: .max)
  private var weight = 0
  /// The objects with their length prefixes (see `FramedObject`).
  private var contents = BoundedCache<UInt64, ByteBuffer>(capacity: .max)
  private var contentBytes = 0
  /// When each distributed object is to be validated.
  private var due: [UInt64: Instant] = [:]
  private var builds: [UInt64: DispatchGroup] = [:]
  var refusedUntil = BoundedCache<UInt64, Instant>(capacity: DirectoryTable.recordLimit)
  /// The objects with events that have not been checked yet, and the exports in which such a
  /// check is running. These checks do not wait for a sweep, which can take seconds.
  private var reported: Set<UInt64> = []
  private var checking: Set<UInt32> = []
  private var nextEviction = Instant.zero
  /// The objects whose entries have not been compared since an event, with its serial number.
  private var unverified: [UInt64: Int] = [:]
  private var lastEvent = 0
  /// The packs of invalidated objects, by the upper halves of their IDs.
  private var outdatedPacks: [(ids: [UInt64], due: Instant)] = []
  /// The directories for which `DirectoryValidator.outdateNames` waits.
  var outdatedNames: Set<NfsFh4> = []
  /// The objects that lack a watch, and the last refusal with the limit at that time.
  var unwatched: Set<UInt64> = []
  var refusal = (reason: "", limit: 0)

  /// The keys of the objects that are being built.
  var building: [UInt64] { Array(builds.keys) }

  /// The number of entries that belong to no distributed object.
  var noteCount: Int { refusedUntil.count + outdatedPacks.count + outdatedNames.count }

  // MARK: Objects

  /// Returns the distributed objects among some keys.
  func objects(among keys: some Sequence<UInt64>) -> [DistributedDirectory] {
    keys.compactMap { distributed[$0] }
  }

  /// Returns an object, and makes it the last one to be evicted.
  mutating func use(_ key: UInt64) -> DistributedDirectory? { distributed.use(key) }

  /// Returns the bytes of an object; nil if they have been dropped.
  mutating func useContents(of known: DistributedDirectory) -> ByteBuffer? {
    distributed[known.key] === known ? contents.use(known.key) : nil
  }

  /// Registers a build, unless the object is already being built.
  /// - Returns: the group of that other build.
  mutating func beginBuild(of key: UInt64, in group: DispatchGroup) -> DispatchGroup? {
    if let other = builds[key] { return other }
    builds[key] = group
    return nil
  }

  mutating func endBuild(of key: UInt64) {
    builds[key] = nil
    forget(key)
  }

  /// Adds an object, and drops the least recently used bytes that exceed `contentLimitBytes`.
  /// - Returns: the object that it replaces.
  mutating func insert(
    _ made: DistributedDirectory, bytes: ByteBuffer, contentLimitBytes: Int, dueAt time: Instant
  ) -> DistributedDirectory? {
    let key: UInt64 = made.key
    let previous: DistributedDirectory? = distributed[key]
    if let previous { remove(previous) }
    distributed[key] = made
    contents[key] = bytes
    weight += made.weight
    contentBytes += bytes.readableBytes
    while contentBytes > contentLimitBytes, let oldest = contents.removeOldest() {
      contentBytes -= oldest.value.readableBytes
    }
    // Keep an earlier validation time, which a change event during the build may have set.
    due[key] = min(due[key] ?? time, time)
    return previous
  }

  /// Removes the least recently used objects if the table is full.
  /// - Returns: those objects; nil if the table is full and `evictionInterval` has not passed.
  mutating func evict(directoryLimit: Int, now: Instant) -> [DistributedDirectory]? {
    guard isFilled(eighths: 8, directoryLimit: directoryLimit) else { return [] }
    guard now >= nextEviction else { return nil }
    nextEviction = now + Self.evictionInterval
    var excess: [DistributedDirectory] = []
    while isFilled(eighths: 7, directoryLimit: directoryLimit),
      let oldest = distributed.oldest?.value
    {
      remove(oldest)
      excess.append(oldest)
    }
    return excess
  }

  private func isFilled(eighths: Int, directoryLimit: Int) -> Bool {
    weight * 8 >= DirectoryScanner.entryLimit * eighths
      || distributed.count * 8 >= directoryLimit * eighths
  }

  mutating func remove(_ distribution: DistributedDirectory) {
    guard distributed[distribution.key] === distribution else { return }
    distributed.removeValue(forKey: distribution.key)
    weight -= distribution.weight
    contentBytes -= contents.removeValue(forKey: distribution.key)?.readableBytes ?? 0
    forget(distribution.key)
  }

  /// Forgets the checks of an object, unless it is distributed or being built.
  private mutating func forget(_ key: UInt64) {
    guard builds[key] == nil, distributed[key] == nil else { return }
    due[key] = nil
    unverified[key] = nil
    unwatched.remove(key)
  }

  // MARK: Events

  /// Records the events that inotify has reported.
  /// - Parameter changed: the changed names, by the key of their directory.
  /// - Returns: the objects with the file IDs that may have lost a name in them.
  mutating func recordEvents(_ changed: [UInt64: Set<[UInt8]>])
    -> [(known: DistributedDirectory, fileids: [UInt64])]
  {
    var unlinked: [(known: DistributedDirectory, fileids: [UInt64])] = []
    lastEvent += 1
    for (key, names) in changed {
      var keys: Set = [key]
      // A large directory has one inotify watch, so pass each event on to the page with the name.
      if let head = distributed[key]?.snapshot, let pages = head.paged?.pages {
        let parts = names.isEmpty ? Array(1...UInt32(pages.count)) : names.flatMap(head.pages)
        keys.formUnion(parts.map { key &+ UInt64($0) })
      }
      reported.formUnion(keys)
      for known in objects(among: keys) {
        let fileids = known.snapshot.unlinked(by: names)
        if !fileids.isEmpty { unlinked.append((known, fileids)) }
      }
      for key in keys
      where builds[key] != nil || distributed[key]?.snapshot.isAffected(by: names) == true {
        unverified[key] = lastEvent
      }
    }
    return unlinked
  }

  /// Treats a relayed call like an event, if the object is complete, watched and not busy.
  /// - Returns: whether that has made a check due.
  mutating func recordRelayedCall(on key: UInt64) -> Bool {
    guard let known = distributed[key], known.snapshot.listed == nil,
      !known.snapshot.watches.isEmpty, !known.isBusy.load(ordering: .relaxed)
    else { return false }
    return reported.insert(key).inserted
  }

  /// Returns the objects with events by export, except those that have to wait for a running build
  /// or check. Call `endCheck` for each export.
  mutating func beginReportedChecks() -> [UInt32: [DistributedDirectory]] {
    var exports: [UInt32: [DistributedDirectory]] = [:]
    for key in reported where builds[key] == nil {
      if let known = distributed[key] {
        if checking.contains(known.name.directory.exportID) { continue }
        exports[known.name.directory.exportID, default: []].append(known)
      }
      reported.remove(key)
    }
    checking.formUnion(exports.keys)
    return exports
  }

  /// Ends a check from `beginReportedChecks`, and makes its objects due in the next sweep.
  mutating func endCheck(of checked: [DistributedDirectory], in export: UInt32) {
    for known in checked where distributed[known.key] === known { due[known.key] = .zero }
    checking.remove(export)
  }

  /// The objects whose entries have not been compared since an event.
  var unverifiedKeys: Set<UInt64> { Set(unverified.keys) }

  /// Returns an object's last event, unless its entries have been compared since then.
  func unverifiedEvent(of key: UInt64) -> Int? { unverified[key] }

  /// Records a comparison of an object's entries, unless a further event has arrived during it.
  mutating func recordComparison(of key: UInt64, after event: Int?) {
    if unverified[key] == event { unverified[key] = nil }
  }

  func isBuilding(_ key: UInt64) -> Bool { builds[key] != nil }

  // MARK: Sweeps

  /// Makes objects due in the next sweep.
  mutating func suspect(_ keys: [UInt64]) {
    for key in keys where distributed[key] != nil || builds[key] != nil { due[key] = .zero }
  }

  /// Returns the objects that are due by export, and schedules their next checks.
  /// - Parameter busy: the exports to skip.
  mutating func takeDue(except busy: Set<UInt32>, sweep: Duration, now: Instant)
    -> [UInt32: [(DistributedDirectory, isSuspect: Bool)]]
  {
    var exports: [UInt32: [(DistributedDirectory, isSuspect: Bool)]] = [:]
    for (key, time) in due.filter({ $1 <= now }) where builds[key] == nil {
      guard let known = distributed[key], case let export = known.name.directory.exportID,
        !busy.contains(export)
      else { continue }
      exports[export, default: []].append((known, time == .zero))
      due[key] = now + known.interval(sweep: sweep)
    }
    return exports
  }

  /// Adds the packs of invalidated objects, and returns the earlier ones whose check is due.
  mutating func takeDuePacks(adding packs: [UInt64], now: Instant) -> [UInt64] {
    if !packs.isEmpty { outdatedPacks.append((packs, now + Self.packCheckDelay)) }
    defer { outdatedPacks.removeAll { $0.due <= now } }
    return outdatedPacks.filter { $0.due <= now }.flatMap(\.ids)
  }
}
