import ClusterWire
import Coherence
import NFSv4
import Support
import VFS
import XDR

/// The peer's copy of the MDS's directory log, and the directory objects that are current according
/// to it. An object may be used only under a lease on its region.
package struct DirectoryCache: Sendable {
  /// What the cache knows about a directory.
  package enum Lookup: Sendable {
    case found(Directory)
    /// The object with this name is current, but has not been loaded.
    indirect case missing(ObjectName)
    /// The directory has no object at the moment, so calls on it are relayed.
    case unavailable
  }

  /// The key of an object in the log.
  private typealias Key = FastKey<UInt64>

  /// A client address, port type and transport that the MDS has allowed to use an export.
  private struct Admission: Hashable {
    let address: HostAddress
    let isPrivileged: Bool
    let transport: TransportSecurity?
    let export: UInt32

    init(_ caller: Caller, _ export: UInt32) {
      address = caller.address
      isPrivileged = caller.isPrivileged
      self.export = export
      transport = caller.transport
    }
  }

  private struct Question: Hashable {
    let caller: Caller
    let permissionClass: UInt64
  }

  /// Why an object is not requested yet.
  private struct Retry {
    /// The end and the length of the wait after the last failure.
    var at = Instant.zero
    var wait = Duration.zero
    /// See `postpone` and `recordRelayedOpen`.
    var postponedUntil = Instant.zero
    var openCount = 0

    func isWaiting(at now: Instant) -> Bool {
      now < at || now < postponedUntil && openCount < DirectoryCache.opensPerObject
    }
  }

  /// The number of relayed opens that cost the MDS about as much as a directory object.
  private static let opensPerObject = 8
  /// How long the peer relays calls on a directory before it asks for its object again. The time
  /// doubles with each failure, up to eight times as long.
  package static let retryInterval = Duration.seconds(2)

  /// The epoch of the log; 0 if the peer has no copy.
  package private(set) var epoch: UInt64 = 0
  /// The exports whose metadata the peer may serve; nil before the MDS's first reply.
  package private(set) var exports: [UInt32]?
  private var versions: [Key: UInt64] = [:]
  /// The objects by their keys in the log.
  private var directories: BoundedCache<Key, Directory>
  /// The checks of the remote ones among them.
  private var revalidations: [Key: Revalidation] = [:]
  private var longestRevalidateSeconds: UInt32 = 0
  private var entryCount = 0
  private let entryLimit: Int
  /// These are only hints, so `reset` keeps them.
  private var parents: ParentHints
  private var classes = BoundedCache<FileID, (id: UInt64, isPublic: Bool)>(capacity: 65_536)
  package var seen: SeenVersions
  package var demand = ListingDemand()
  /// When objects that were not available may be requested again.
  private var retries = BoundedCache<ObjectName, Retry>(capacity: 4096)
  private var verdicts: BoundedCache<Question, (ADMIT1res, until: Instant)>
  /// The keys of the objects whose use is to be reported, and of all that have been used since a
  /// time. The log's size bounds both.
  private var unreported: Set<UInt64> = []
  private var used = (keys: Set<Key>(), since: Instant.zero)
  private var admissions = BoundedCache<Admission, Bool>(capacity: 4096)

  /// - Parameter entryLimit: the maximum number of entries in all cached directories. Each takes
  ///   about 600 bytes, and 400 more once its file has been read.
  package init(entryLimit: Int = 131_072) {
    self.entryLimit = entryLimit
    directories = BoundedCache(capacity: entryLimit)
    verdicts = BoundedCache(capacity: entryLimit / 8)
    seen = SeenVersions(capacity: entryLimit)
    parents = ParentHints(capacity: 96 * entryLimit)
  }

  /// Applies a reply to PROXY_SYNC.
  /// - Returns: false if the log exceeds its limit. The copy has then been discarded.
  package mutating func apply(_ reply: PROXY_SYNC4resok) -> Bool {
    if reply.epoch != epoch { reset() }
    epoch = reply.epoch
    exports = reply.exports
    seen.horizon = .seconds(Int64(reply.horizonSeconds) + Int64(longestRevalidateSeconds))
    for entry in reply.entries {
      versions[Key(entry.key)] = max(entry.number, versions[Key(entry.key)] ?? 0)
    }
    guard versions.count > 2 * PROXY_SYNC.logLimit else { return true }
    reset()
    return false
  }

  /// Discards the log and everything that depends on it.
  package mutating func reset() {
    epoch = 0
    versions = [:]
    entryCount = 0
    directories.removeAll()
    revalidations = [:]
    longestRevalidateSeconds = 0
    retries.removeAll()
    verdicts.removeAll()
    admissions.removeAll()
  }

  /// Whether the MDS has admitted this caller to an export, in the current epoch.
  package func isAdmitted(_ caller: Caller, to export: UInt32) -> Bool {
    admissions[Admission(caller, export)] != nil
  }

  /// Records an admission that the MDS has stated for a call that was sent in `epoch`.
  package mutating func admit(_ caller: Caller, to export: UInt32, epoch: UInt64) {
    if epoch == self.epoch, epoch != 0 { admissions[Admission(caller, export)] = true }
  }

  // MARK: Permissions

  /// Returns the MDS's latest reply about a caller's rights to a permission class, if it is recent.
  package mutating func verdict(on id: UInt64, for caller: Caller, now: Instant) -> ADMIT1res? {
    verdicts.use(Question(caller: caller, permissionClass: id)).flatMap { now < $1 ? $0 : nil }
  }

  /// Records the reply to an ADMIT that was sent in `epoch`.
  package mutating func record(
    _ verdict: ADMIT1res, to question: ADMIT1args, for caller: Caller, epoch: UInt64,
    sentAt: Instant, now: Instant
  ) {
    guard epoch == self.epoch else { return }
    let id = verdict.permissionClass
    let expected = question.permissionClass
    // Leave the calls to the MDS until the peer has an object with the new class.
    if id != expected, expected != 0 {
      verdicts[Question(caller: caller, permissionClass: expected)] =
        (ADMIT1res(.undecided), now + Self.retryInterval)
    }
    guard id != 0 else {
      guard expected == 0 else { return }
      let head = name(of: question.directory, part: 0)
      return retries[head, default: Retry()].at = now + Self.retryInterval
    }
    verdicts[Question(caller: caller, permissionClass: id)] =
      (verdict, sentAt + ADMIT1args.lifetime)
    if id != expected, question.object == question.directory {
      classes[FileID(hashing: question.object.bytes)] = (id, false)
    }
  }

  /// Returns the last known permission class of a directory.
  package mutating func permissionClass(of directory: NfsFh4) -> (id: UInt64, isPublic: Bool)? {
    classes.use(FileID(hashing: directory.bytes))
  }

  // MARK: Objects

  private func version(of key: UInt64, part: UInt32) -> UInt64 {
    max(versions[Key(key)] ?? 0, part == 0 ? 0 : versions[Key(key &- UInt64(part))] ?? 0)
  }

  private func name(of directory: NfsFh4, part: UInt32) -> ObjectName {
    var name = ObjectName(
      .directory, directory: directory.detached(), part: part, high: epoch, low: 0)
    name.low = version(of: name.key, part: part)
    return name
  }

  /// Returns what the cache knows about a part of a directory, or about its head if both are
  /// missing.
  ///
  /// A directory can change after the caller has read its head. The MDS refuses a page until the
  /// new head is built, and a refused page would stay unavailable for `retryInterval`.
  /// - Parameter head: the directory's `PROXY_SYNC.key`, if the caller has it.
  package mutating func directory(
    _ handle: NfsFh4, key head: UInt64? = nil, part: UInt32 = 0, now: Instant
  ) -> Lookup {
    let key = (head ?? PROXY_SYNC.key(of: handle)) &+ UInt64(part)
    if let known = directories.use(Key(key)), known.version == version(of: key, part: part),
      known.handle == handle
    {
      if !used.keys.contains(Key(key)) {
        used.keys.insert(Key(key))
        unreported.insert(key)
      }
      return .found(known)
    }
    guard epoch != 0, handle.bytes.readableBytes <= ObjectName.directoryLimitBytes else {
      return .unavailable
    }
    if part != 0 {
      let head = directory(handle, now: now)
      guard case .found = head else { return head }
    }
    let name = name(of: handle, part: part)
    return retries[name]?.isWaiting(at: now) == true ? .unavailable : .missing(name)
  }

  /// Whether it pays to have a cached object checked. Its first check belongs to its load.
  package func paysToCheck(_ name: ObjectName) -> Bool {
    self[revalidationOf: name]?.currentAt == nil
      || demand.pays(for: name.directory, entryCount: directories[Key(name.key)]?.entries.count)
  }

  /// Records that the MDS has confirmed a cached object.
  /// - Parameter age: how long before the request its check began.
  package mutating func recordCheck(of name: ObjectName, sentAt: Instant, age: Duration) {
    // An earlier check was made for another peer, or for the load.
    if age == .zero, self[revalidationOf: name]?.currentAt != nil {
      demand.charge(part: directories[Key(name.key)]?.entries.count ?? 0, to: name.directory)
    }
    self[revalidationOf: name]?.recordCheck(at: sentAt - age)
  }

  /// The checks of a cached object; nil unless its directory is remote.
  package subscript(revalidationOf name: ObjectName) -> Revalidation? {
    get {
      revalidations.isEmpty || directories[Key(name.key)]?.name != name
        ? nil : revalidations[Key(name.key)]
    }
    set { if let newValue { revalidations[Key(name.key)] = newValue } }
  }

  /// Returns the value for `PROXY_SYNC4args.used`.
  package mutating func takeUsed(now: Instant) -> [UInt64] {
    if now - used.since >= PROXY_SYNC.useInterval { used = ([], now) }
    let keys = Array(unreported.prefix(PROXY_SYNC.keyLimit))
    unreported.subtract(keys)
    return keys
  }

  /// Records the result of loading an object.
  /// - Parameter directory: nil if it could not be loaded.
  package mutating func insert(_ directory: Directory?, named name: ObjectName, now: Instant) {
    guard name.high == epoch else { return }
    guard let directory else {
      let doubled = (retries[name]?.wait ?? .zero) * 2
      let wait = min(max(doubled, Self.retryInterval), Self.retryInterval * 8)
      retries[name] = Retry(at: now + wait, wait: wait)
      return classes[FileID(hashing: name.directory.bytes)] = nil
    }
    guard isCurrent(name) else { return }
    if let old = directories.removeValue(forKey: Key(name.key)) { entryCount -= old.weight }
    while entryCount + directory.weight > entryLimit, let oldest = directories.removeOldest() {
      entryCount -= oldest.value.weight
      revalidations[oldest.key] = nil
    }
    directories[Key(name.key)] = directory
    revalidations[Key(name.key)] = directory.revalidateSeconds.map(Revalidation.init)
    longestRevalidateSeconds = max(longestRevalidateSeconds, directory.revalidateSeconds ?? 0)
    entryCount += directory.weight
    recordClass(of: directory.file)
    // A client may know these files from before a restart of the peer.
    if parents.count < entryLimit { for entry in directory.entries { setParent(of: entry) } }
  }

  /// Relays the calls on a directory for a while, because it has just been changed.
  /// - Parameter onlyFurther: whether to do nothing unless its calls are relayed already.
  package mutating func postpone(_ directory: NfsFh4, onlyFurther: Bool = false, now: Instant) {
    let name = name(of: directory, part: 0)
    guard !onlyFurther || retries[name]?.isWaiting(at: now) == true else { return }
    retries[name, default: Retry()].postponedUntil = now + Self.retryInterval
  }

  /// Records that the MDS has opened a file for reading. A few such opens override `postpone`, or a
  /// job that keeps writing results beside its input would never get the directory's object.
  package mutating func recordRelayedOpen(of file: NfsFh4) {
    guard let directory = parent(of: file)?.directory else { return }
    retries[name(of: directory, part: 0)]?.openCount += 1
  }

  /// Whether an entry is not being changed, and clients have not seen another version of it.
  package mutating func mayShow(_ file: ListedFile, now: Instant) -> Bool {
    let currentAt = revalidations.isEmpty ? nil : self[revalidationOf: file.source]?.currentAt
    guard file.flags.contains(.stable),
      seen.accepts(
        file.change, of: file.id, remembers: file.flags.contains(.relisted), currentAt: currentAt,
        now: now)
    else {
      self[revalidationOf: file.source]?.isSuspect = true
      return false
    }
    return true
  }

  /// Whether an object is still the current one of its directory.
  package func isCurrent(_ name: ObjectName) -> Bool {
    name.high == epoch && name.low == version(of: name.key, part: name.part)
  }

  // MARK: Hints

  /// Returns the directory whose objects probably contain the attributes of `handle`, and the
  /// fingerprint of its name there. If `handle` is a directory, that may be itself.
  package mutating func parent(of handle: NfsFh4) -> ParentHint? {
    parent(of: FileID(hashing: handle.bytes))
  }

  package mutating func parent(of file: FileID) -> ParentHint? { parents.parent(of: file) }

  /// Records where the MDS has found a file for a client.
  package mutating func setParent(of handle: NfsFh4, to directory: NfsFh4, name: [UInt8]) {
    guard handle.exportID == directory.exportID else { return }
    let hint = ParentHint(directory, fingerprint: DirectoryObject.fingerprint(of: name))
    parents.set(hint, of: FileID(hashing: handle.bytes))
  }

  package mutating func forgetParent(of handle: NfsFh4) {
    parents.set(nil, of: FileID(hashing: handle.bytes))
  }

  /// Records where a client has found a file.
  package mutating func setParent(of file: ListedFile) {
    let head = file.sourceKey &- UInt64(file.source.part)
    parents.set(
      ParentHint(file.source.directory, key: head, fingerprint: file.fingerprint), of: file.id)
    recordClass(of: file)
  }

  /// Records that the MDS has reported the attributes of a directory. If no cached object is sure
  /// to list it, as for an export's root, the directory's own object provides them from now on.
  package mutating func recordDirectory(_ handle: NfsFh4, now: Instant) {
    if let parent = parent(of: handle)?.directory,
      case .found(let head) = directory(parent, now: now),
      head.isComplete || head.byHandle[handle] != nil
    {
      return
    }
    parents.set(ParentHint(handle, fingerprint: 0), of: FileID(hashing: handle.bytes))
  }

  private mutating func recordClass(of file: ListedFile) {
    guard file.type == .NF4DIR else { return }
    demand.recordSize(file.size, of: file.handle)
    guard file.flags.contains(.stable) else { return }
    classes[file.id] = (file.permissions.value.id, file.permissions.value.isPublic)
  }

  package var tableSizes: [TableSize] {
    [
      TableSize("directory_log", versions.count), TableSize("directory_entries", entryCount),
      TableSize("directory_parents", parents.count + classes.count),
      TableSize("directory_retries", retries.count), TableSize("directory_demand", demand.count),
      TableSize("mount_admissions", admissions.count + verdicts.count),
      TableSize("mount_changes", seen.count),
    ]
  }
}

extension NfsFh4 {
  /// Whether a filehandle of the MDS contains that of a filer, or its digest.
  package var isOfFiler: Bool {
    let bodyBytes = bytes.readableBytes - 30
    let kind: UInt8? = bytes.integer(at: 1)
    return kind == 3 && bodyBytes > 0 || kind == 2 && bodyBytes == 16
  }
}
