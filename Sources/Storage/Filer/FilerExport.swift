import Accounts
import Crypto
import Dispatch
import Exports
import FilerClients
import Linux
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import Telemetry
import VFS

/// An exported directory of a filer, with its connection and its caches. Its rules may change while
/// it is being served.
///
/// Each call carries the caller's credential after squashing, and the filer decides.
package final class FilerExport: Sendable {
  package let id: UInt32
  package let traffic: FilerTraffic
  package let accessTimes = AccessTimes()
  let client: any FilerClient
  let hmac: HMAC<SHA256>
  let objects: ObjectTable
  let entries = EntryCache()
  let accessReplies = AccessReplies()
  let readers: BackgroundCallers
  let versions: FilerVersions
  let lockedNames: LockedNames
  /// The number of files that clients have open.
  let openCount = Atomic(0)
  /// Keeps the readers' opens at the filer for 30 seconds, so that the next node needs none.
  let recentOpens = Mutex(BoundedCache<NfsFh4, any FilerOpen>(capacity: 4096))
  private let leftovers: LeftoverNames
  private let options: FilerOptions
  private let context: FilerContext
  private let reloadCount = Atomic(0)
  private let rules: Mutex<ExportDefinition>
  private let rootFSID: Fsid4
  /// It is kept, so that an outage does not block clients that list the exports.
  private let rootObject = Mutex<FilerObject?>(nil)
  /// The limits of the filer's file systems, by their fsids.
  private let fileSystems = Mutex(BoundedCache<Fsid4, FileAttributes>(capacity: 1024))
  private let isWithdrawnFlag = Atomic(false)
  private let mayReclaim = Atomic(true)
  private let isWatcherDue = Atomic(false)
  private let isSweepQueued = Atomic(false)
  private let isProbing = Atomic(false)
  private let queue = DispatchQueue(label: "p2pnfs.FilerExport")

  package var definition: ExportDefinition { rules.withLock { $0 } }
  package var isWithdrawn: Bool { isWithdrawnFlag.load(ordering: .acquiring) }
  /// Whether the filer has answered its last calls in time.
  package var isResponsive: Bool { meter.stalledAt == nil }
  var meter: FilerMeter { traffic.meter }
  var address: FilerAddress { options.address }
  /// Changes with the export's rules.
  var rulesNumber: Int { reloadCount.load(ordering: .acquiring) }
  /// The name of the filer at the start, by which exports tell that they share its files.
  let host: String

  package var names: FilerNames { FilerNames(export: self) }
  package var mutator: FilerMutator { FilerMutator(export: self) }
  package var attributes: FilerAttributes { FilerAttributes(export: self) }
  package var contents: FilerContents { FilerContents(export: self) }
  package var locker: FilerLocker { FilerLocker(export: self) }
  package var visibility: FilerVisibility { FilerVisibility(export: self, since: recently) }
  var commonRights: CommonRights { CommonRights(export: self) }

  /// Whether clients may still reclaim state of the previous run.
  var isInGrace: Bool { mayReclaim.load(ordering: .acquiring) }
  var inodes: InodeTable { context.inodes }
  var accounts: NameService { context.accounts }
  var problems: ProblemTracker { context.problems }
  var observer: (any TreeObserver)? { context.observer() }

  /// Connects to the filer.
  /// - Throws: why it cannot be served, with the remedy.
  init(_ definition: ExportDefinition, at address: FilerAddress, in context: FilerContext)
    throws(StorageError)
  {
    let suffix = String(definition.exportID, radix: 16)
    let (store, problems) = (context.store, context.problems)
    var options = FilerOptions(
      address: address, clientName: "p2pnfs \(context.serverName) \(suffix)", store: store,
      documentSuffix: suffix, group: context.group, problems: problems)
    options.environment = context.environment
    options.fence = context.fence
    let lockedNames = LockedNames(LockJournal("filer-locked-names-\(suffix)", in: store))
    options.describe = { lockedNames[$0] }
    let rule = definition.clients.first ?? ClientOptions()
    readers = BackgroundCallers(
      anonymous: AuthsysParms(uid: rule.anonymousUID, gid: rule.anonymousGID))
    let client = try options.connect()
    var watcher: (any FilerClient)?
    do throws(StorageError) {
      let (root, limits) = try Self.describeRoot(of: client, as: readers)
      if definition.filerMayDelegate { watcher = options.delegatingClient(beside: client) }
      objects = ObjectTable(
        exportID: definition.exportID, key: context.key,
        generation: Self.generation(of: root, at: address, client),
        longHandles: try LongHandles(
          store: store, document: "filer-handles-\(suffix)", problems: problems))
      versions = try FilerVersions(
        watcher: watcher, store: store, document: "filer-versions-\(suffix)", problems: problems)
      leftovers = try LeftoverNames(store: store, document: "filer-hidden-\(suffix)")
      rootFSID = root.fsid
      fileSystems.withLock { $0[root.fsid] = limits }
    } catch {
      client.shutDown(keepsLocks: true)
      watcher?.shutDown(keepsLocks: true)
      throw error
    }
    id = definition.exportID
    rules = Mutex(definition)
    hmac = HMAC(key: context.key)
    traffic = FilerTraffic(source: "\(address)", meter: options.meter)
    host = address.host
    self.options = options
    self.lockedNames = lockedNames
    self.client = client
    self.context = context
    let root = try? root()
    rootObject.withLock { $0 = root }
    adopt(definition)
  }

  /// Identifies the exported directory. The host's name and address may change, and the handles
  /// then remain.
  private static func generation(
    of root: FilerStatus, at address: FilerAddress, _ client: any FilerClient
  ) -> UInt32 {
    let directory = Array(client.facts.root.bytes.readableBytesView) + address.path.utf8
    return UInt32(truncatingIfNeeded: stableHash(directory + "\(root.fileid)".utf8))
  }

  private static func describeRoot(of client: any FilerClient, as readers: BackgroundCallers)
    throws(StorageError) -> (FilerStatus, limits: FileAttributes)
  {
    do throws(Nfsstat4) {
      let root = client.facts.root
      return try readers.attempt(on: nil) { user throws(Nfsstat4) in
        guard let status = FilerStatus(try client.attributes(of: [root], as: user)[0].get()),
          status.type == .NF4DIR
        else { throw .NFS4ERR_NOTDIR }
        return (status, (try? client.fileSystem(of: root, as: user)) ?? FileAttributes())
      }
    } catch {
      throw StorageError(
        "the filer does not show the directory (\(error)); "
          + (error == .NFS4ERR_ACCESS
            ? FilerOptions.attributesAdvice : "check its path and its export there"),
        error == .NFS4ERR_DELAY ? .outage : .other)
    }
  }

  // MARK: Objects

  /// - Throws: NFS4ERR_STALE if the directory no longer exists, or an I/O error.
  package func root() throws(Nfsstat4) -> FilerObject {
    if let known = rootObject.withLock({ $0 }) { return known }
    return try objects.object(remote: client.facts.root, in: self)
  }

  /// - Throws: the errors of `NamespaceReading.objectUnchecked`.
  package func object(_ handle: NfsFh4) throws(Nfsstat4) -> FilerObject {
    let object = try objects.object(handle, in: self)
    // The handle may be from a time when `crossmnt` was on.
    guard object.inode.key.fsid == rootFSID || definition.crossesMounts else {
      throw .NFS4ERR_STALE
    }
    return object
  }

  /// Returns the fsid that clients see for one of the filer's file systems.
  func fsid(_ remote: Fsid4) -> Fsid4 {
    let minor = remote == rootFSID ? 0 : max(1, stableHash("\(remote.major) \(remote.minor)"))
    return Fsid4(major: UInt64(id) << 32, minor: minor)
  }

  /// Returns the attributes of an object's file system.
  /// - Parameter isCurrent: whether the free space is needed, which is never cached.
  func fileSystem(of object: FilerObject, isCurrent: Bool) throws(Nfsstat4) -> FileAttributes {
    let fsid = object.inode.key.fsid
    if !isCurrent, let known = fileSystems.withLock({ $0.use(fsid) }) { return known }
    let found = try readers.attempt(on: object) { user throws(Nfsstat4) in
      try client.fileSystem(of: object.remote, as: user)
    }
    fileSystems.withLock { $0[fsid] = found }
    return found
  }

  func ignoresCase(in directory: FilerObject) -> Bool {
    fileSystems.withLock { $0[directory.inode.key.fsid] }.map { $0.caseInsensitive == true } ?? true
  }

  /// Reports that the filer refers to another server, and returns the client's error.
  func refuseReferral(in directory: FilerObject) -> Nfsstat4 {
    let path = String(decoding: visibility.lastPath(of: directory) ?? [], as: UTF8.self)
    problems.report(Problem(.filerReferral, subject: definition.pseudo, detail: "in /\(path)"))
    return .NFS4ERR_ACCESS
  }

  // MARK: Callers

  /// - Throws: NFS4ERR_STALE if the export was withdrawn, and the errors of `Admission.check`.
  package func admit(_ caller: Caller) throws(Nfsstat4) {
    guard !isWithdrawn else { throw .NFS4ERR_STALE }
    try Admission(problems: problems).check(caller, by: definition)
  }

  package func isWritable(for caller: Caller) -> Bool {
    definition.rule(for: caller)?.access == .readWrite
  }

  /// Returns the credential with which a caller's requests go to the filer.
  func user(_ caller: Caller) throws(Nfsstat4) -> AuthsysParms {
    try admit(caller)
    let definition = definition
    guard let rule = definition.rule(for: caller) else { throw .NFS4ERR_ACCESS }
    Admission(problems: problems).reportLimit(of: caller, in: definition)
    let principal =
      rule.squash == .all
      ? .none : try accounts.user(caller, managesGroups: definition.managesGroups)
    let user = CallerIdentity(principal, rule)
    // AUTH_SYS has room for 16 groups. A direct mount sends the lowest.
    let groups = user.groups.sorted().prefix(AuthsysParms.gidsLimit)
    return AuthsysParms(uid: user.uid, gid: user.gid, gids: Array(groups))
  }

  /// The same for a change.
  /// - Throws: also NFS4ERR_ROFS, and the error of `requireReach`.
  func writer(_ caller: Caller) throws(Nfsstat4) -> AuthsysParms {
    let user = try user(caller)
    guard isWritable(for: caller) else { throw .NFS4ERR_ROFS }
    try requireReach()
    return user
  }

  // MARK: Maintenance

  /// Applies new rules, and ends all that the filer has decided under the old ones. Opens and locks
  /// remain. It may block.
  func adopt(_ definition: ExportDefinition) {
    let old = rules.withLock { exchange(&$0, with: definition) }
    reloadCount.add(1, ordering: .releasing)
    // With a shorter time, all state is too old before an outage is noticed.
    meter.servesOutages.store(acceptsLateChanges, ordering: .relaxed)
    invalidateRights()
    if old.crossesMounts != definition.crossesMounts { entries.removeAll() }
    guard old.filerMayDelegate != definition.filerMayDelegate || old.filer != definition.filer
    else { return }
    replaceWatcher()
  }

  /// Connects the client that takes read delegations, as soon as the filer replies.
  private func replaceWatcher() {
    let isWanted = definition.filerMayDelegate
    guard isResponsive || !isWanted else { return isWatcherDue.store(true, ordering: .relaxed) }
    let watcher = isWanted ? options.delegatingClient(beside: client) : nil
    guard watcher !== versions.delegations.watcher, watcher != nil || !isWanted else { return }
    let former = versions.watch(with: watcher)
    if former !== client { former?.shutDown(keepsLocks: false) }
  }

  /// Follows the exported directory to new settings for the connection. It may block.
  /// - Returns: false if they lead to another directory, or to other filehandles.
  /// - Throws: why the filer cannot be reached with them. The present ones then remain.
  func follow(_ new: FilerAddress) throws(StorageError) -> Bool {
    guard new != address else { return true }
    let isVersion3 = client.facts.version == .v3
    guard new.path == address.path, new.version.map({ $0 == .v3 }) ?? isVersion3 == isVersion3
    else { return false }
    var settings = new
    settings.version = client.facts.version
    var trial = FilerOptions(
      address: settings, clientName: options.clientName + " trial", group: context.group,
      problems: problems)
    trial.environment = context.environment
    let other = try trial.connect()
    defer { other.shutDown(keepsLocks: false) }
    let root = try Self.describeRoot(of: other, as: readers).0
    guard Self.generation(of: root, at: new, other) == objects.generation else { return false }
    options.route.adopt(new)
    client.reconnect()
    return true
  }

  /// Asks the filer again for each user's rights.
  package func invalidateRights() { accessReplies.removeAll() }

  /// Makes the export's objects stale, and stops it.
  func withdraw(keepsLocks: Bool) {
    for object in objects.all where !keepsLocks && object.state.withLock({ !$0.holders.isEmpty }) {
      locker.reportLoss(on: object, because: "a reload has removed or replaced its export")
    }
    isWithdrawnFlag.store(true, ordering: .releasing)
    stop(keepsLocks: keepsLocks)
  }

  /// Ends all calls with NFS4ERR_DELAY.
  /// - Parameter keepsLocks: whether the next run of the MDS may resume the opens and locks.
  func stop(keepsLocks: Bool) {
    let keepsState = keepsLocks && (isInGrace || openCount.load(ordering: .relaxed) > 0)
    client.shutDown(keepsLocks: keepsState)
    if !keepsState { options.route.forget() }
    if let watcher = versions.delegations.watcher, watcher !== client {
      watcher.shutDown(keepsLocks: false)
    }
    queue.sync { accessTimes.removeAll() }
    withExtendedLifetime(rootObject.withLock { $0.take() }) {}
    entries.removeAll()
    recentOpens.withLock { $0.removeAll() }
    objects.removeAll()
  }

  /// A file may have outgrown what `serve` allows. It is checked in the background, because the
  /// caller may hold locks.
  func recordWritten(_ object: FilerObject) {
    if definition.hasServeRules { queue.async { self.observer?.written(ExportedObject(object)) } }
  }

  /// Releases what only the previous run needed. Call it when the grace period has ended.
  /// - Parameter hasMissedLocks: false if all clients have reclaimed, so that the remaining
  ///   locks are those that their holders have released during the restart.
  func endGrace(hasMissedLocks: Bool = false) {
    guard mayReclaim.exchange(false, ordering: .acquiringAndReleasing) else { return }
    queue.async { [self] in
      let files = Set(client.releaseInheritedLocks())
      locker.releaseUnclaimedRanges()
      for file in files where hasMissedLocks {
        options.reportLostLock(on: file, because: "no client has reclaimed it after a restart")
      }
    }
  }

  /// Starts the work that needs the filer, unless it is queued already.
  private func sweepSoon() {
    guard !isSweepQueued.exchange(true, ordering: .acquiringAndReleasing) else { return }
    queue.async { [self] in
      isSweepQueued.store(false, ordering: .releasing)
      guard !isWithdrawn else { return }
      FilerMeter.$isPrefetching.withValue(true) {
        leftovers.sweep(in: self)
        guard isResponsive else { return }
        if isWatcherDue.exchange(false, ordering: .relaxed) { replaceWatcher() }
        versions.delegations.probe(every: definition.revalidateTime)
        versions.save()
        accessTimes.flush()
      }
    }
  }

  /// Finds out when a silent filer is back, because cached state may keep all calls away from it.
  private func probe() {
    guard !isProbing.exchange(true, ordering: .acquiringAndReleasing) else { return }
    DispatchQueue(label: "p2pnfs.filer.probe").async { [self] in
      FilerMeter.$isPrefetching.withValue(true) {
        _ = client.attributes(of: [client.facts.root], as: readers.likeliest(for: nil))
      }
      isProbing.store(false, ordering: .releasing)
    }
  }

  /// Releases what is unused. Call it about once a second. Never blocks.
  func expire(now: Instant) {
    if isOutOfReach { probe() }
    entries.expire(now: now)
    recentOpens.withLock { $0.expire(now: now) }
    accessReplies.expire(keptFor: retentionTime, now: now)
    readers.known.expire(keptFor: retentionTime, now: now)
    versions.expire(now: now)
    sweepSoon()
  }

  var tableSizes: [TableSize] {
    versions.tableSizes + [
      TableSize("filer_objects", objects.count), TableSize("filer_names", entries.count),
      TableSize("filer_long_handles", objects.longHandleCount),
      TableSize("filer_verdicts", accessReplies.count), readers.known.tableSize,
      TableSize("filer_hidden_files", leftovers.count),
      TableSize("filer_locked_names", lockedNames.count),
      TableSize("filer_used_files", accessTimes.count),
      TableSize("filer_recent_opens", recentOpens.withLock { $0.count }),
    ]
  }
}

extension Problem.Kind {
  static let filerReferral = Problem.Kind(
    "filer_referral", summary: "a filer refers to another server, which the MDS does not follow",
    remedy: "add an export with that server as its 'filer', or set 'filer_version: 3'")
}
