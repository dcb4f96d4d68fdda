import ClusterWire
import NFSv4
import Support
import VFS

/// The peer's copy of the MDS's directory log, and the directory objects that are current according
/// to it. An object may be used only under a lease on its export.
package struct DirectoryCache: Sendable {
  /// What the cache knows about a directory.
  package enum Lookup: Sendable {
    case found(Directory)
    /// The object with this name is current, but has not been loaded.
    case missing(ObjectName)
    /// The directory has no object at the moment, so calls on it are relayed.
    case unavailable
  }

  /// A client address, port type and transport that the MDS has allowed to use an export.
  private struct Admission: Hashable {
    let address: HostAddress
    let isPrivileged: Bool
    let transport: TransportSecurity?
    let export: UInt32

    init(_ caller: Caller, _ export: UInt32) {
      (address, isPrivileged, self.export) = (caller.address, caller.isPrivileged, export)
      transport = caller.transport
    }
  }

  /// How long the peer relays calls on a directory before it asks for its object again.
  package static let retryInterval = Duration.seconds(2)
  /// How long an object may still be in use after a change on the server. It covers the MDS's
  /// periodic check and the default lease.
  package static let changeHorizon = Duration.seconds(120)

  /// The epoch of the log; 0 if the peer has no copy.
  package private(set) var epoch: UInt64 = 0
  /// The exports whose metadata the peer may serve; nil before the MDS's first reply.
  package private(set) var exports: [UInt32]?
  private var versions: [UInt64: UInt64] = [:]
  private var directories: BoundedCache<NfsFh4, Directory>
  private var entryCount = 0
  private let entryLimit: Int
  /// The last known parent directory of each file. It is only a hint, so `reset` keeps it.
  private var parents: BoundedCache<FileID, NfsFh4>
  /// The latest change attribute of each file that a client may have seen, and when it was
  /// recorded.
  private var changes: BoundedCache<FileID, (change: Changeid4, since: Instant)>
  /// Until this time, the MDS must be asked about files that are not in `changes`, because an
  /// evicted entry may have been newer than the cached directory object.
  private var forgottenUntil = Instant.zero
  /// When directories that had no object, or were evicted, may be requested again.
  private var retries = BoundedCache<ObjectName, Instant>(capacity: 4096)
  /// The directories that some user may not read or search, and that therefore have no object.
  private var closed = BoundedCache<FileID, Bool>(capacity: 16_384)
  private var admissions = BoundedCache<Admission, Bool>(capacity: 4096)

  /// - Parameter entryLimit: the maximum number of entries in all cached directories. Each takes
  ///   about 600 bytes.
  package init(entryLimit: Int = 131_072) {
    self.entryLimit = entryLimit
    directories = BoundedCache(capacity: entryLimit)
    changes = BoundedCache(capacity: entryLimit)
    parents = BoundedCache(capacity: 2 * entryLimit)
  }

  /// Applies a reply to PROXY_SYNC.
  /// - Returns: false if the log exceeds its limit. The copy has then been discarded.
  package mutating func apply(_ reply: PROXY_SYNC4resok) -> Bool {
    if reply.epoch != epoch { reset() }
    (epoch, exports) = (reply.epoch, reply.exports)
    for entry in reply.entries {
      versions[entry.key] = max(entry.number, versions[entry.key] ?? 0)
    }
    guard versions.count > 2 * PROXY_SYNC.logLimit else { return true }
    reset()
    return false
  }

  /// Discards the log and everything that depends on it.
  package mutating func reset() {
    (epoch, versions, entryCount) = (0, [:], 0)
    directories.removeAll()
    retries.removeAll()
    closed.removeAll()
    admissions.removeAll()
  }

  /// Whether the MDS has accepted a call of this caller in an export, in the current epoch.
  package func isAdmitted(_ caller: Caller, to export: UInt32) -> Bool {
    admissions[Admission(caller, export)] != nil
  }

  /// Records that the MDS accepted a relayed call that was sent in `epoch`.
  package mutating func admit(_ caller: Caller, to handle: NfsFh4, epoch: UInt64) {
    if epoch == self.epoch, epoch != 0 { admissions[Admission(caller, handle.exportID)] = true }
  }

  package mutating func directory(_ handle: NfsFh4, now: Instant) -> Lookup {
    let version = versions[PROXY_SYNC.key(of: handle)] ?? 0
    if let known = directories.use(handle), known.version == version { return .found(known) }
    guard epoch != 0, mayHaveObject(handle) else { return .unavailable }
    let name = ObjectName(.directory, directory: handle.detached(), high: epoch, low: version)
    return retries[name].map { now < $0 } == true ? .unavailable : .missing(name)
  }

  /// Records the result of loading an object.
  /// - Parameter directory: nil if it could not be loaded.
  package mutating func insert(_ directory: Directory?, named name: ObjectName, now: Instant) {
    guard name.high == epoch else { return }
    guard let directory else { return retries[name] = now + Self.retryInterval }
    guard isCurrent(name) else { return }
    if let old = directories.removeValue(forKey: name.directory) { entryCount -= old.weight }
    while entryCount + directory.weight > entryLimit, let oldest = directories.removeOldest() {
      entryCount -= oldest.value.weight
      // Delay reloading the evicted object, so that a large working set does not thrash the cache.
      retries[oldest.value.name] = now + Self.retryInterval
    }
    directories[name.directory] = directory
    entryCount += directory.weight
    for entry in directory.entries {
      setParent(of: entry)
      if entry.type == .NF4DIR, entry.flags.contains(.stable) {
        closed[entry.id] = entry.flags.contains(.worldReadable) ? nil : true
      }
    }
  }

  /// Whether an object is still the current one of its directory.
  package func isCurrent(_ name: ObjectName) -> Bool {
    name.high == epoch && name.low == versions[PROXY_SYNC.key(of: name.directory)] ?? 0
  }

  /// Whether a directory is not known to lack an object for good.
  package func mayHaveObject(_ handle: NfsFh4) -> Bool {
    closed[FileID(hashing: handle.bytes)] == nil
  }

  /// Records the mode that the MDS has just reported for a directory.
  package mutating func record(mode: UInt32, ofDirectory handle: NfsFh4) {
    let (id, isOpen) = (FileID(hashing: handle.bytes), mode & 0o555 == 0o555)
    closed[id] = isOpen ? nil : true
    // No parent is known for an export's root, or for a directory that a client looked up before
    // this process started. Use the directory's own object for its attributes.
    if isOpen, parents[id] == nil { parents[id] = handle.detached() }
  }

  /// Returns the directory whose object probably contains the attributes of `handle`. If `handle`
  /// is a directory, the result may be `handle` itself.
  package mutating func parent(of handle: NfsFh4) -> NfsFh4? {
    parents.use(FileID(hashing: handle.bytes))
  }

  package mutating func setParent(of handle: NfsFh4, to directory: NfsFh4?) {
    parents[FileID(hashing: handle.bytes)] = directory
  }

  package mutating func setParent(of file: ListedFile) { parents[file.id] = file.source.directory }

  /// Records a change attribute that the MDS has just reported.
  /// - Parameter sentAt: when the request was sent. Replies to overlapping requests can arrive in
  ///   any order, so the higher value counts among those.
  package mutating func record(
    _ change: Changeid4?, of handle: NfsFh4, sentAt: Instant? = nil, now: Instant
  ) {
    guard let change else { return }
    let id = FileID(hashing: handle.bytes)
    if let known = changes.use(id) {
      guard known.change != change, known.change < change || known.since <= sentAt ?? now else {
        return
      }
    }
    store(change, of: id, now: now)
  }

  private mutating func store(_ change: Changeid4, of id: FileID, now: Instant) {
    guard let evicted = changes.insert((change, now), forKey: id) else { return }
    forgottenUntil = max(forgottenUntil, evicted.value.since + Self.changeHorizon)
  }

  /// Whether the peer may serve a change attribute from a directory object. It may if clients last
  /// saw the same value, or have seen none. Otherwise the peer must ask the MDS.
  ///
  /// A change on the server reaches the log late, so a client can learn of it first from a
  /// relayed call or another object. If it then got the previous contents, it would cache them
  /// under the new change attribute and keep them indefinitely.
  package mutating func accepts(_ change: Changeid4?, of handle: NfsFh4, now: Instant) -> Bool {
    change.map { accepts($0, of: FileID(hashing: handle.bytes), now: now) } ?? false
  }

  package mutating func accepts(_ change: Changeid4, of id: FileID, now: Instant) -> Bool {
    if let latest = changes.use(id) { return latest.change == change }
    guard now >= forgottenUntil else { return false }
    store(change, of: id, now: now)
    return true
  }

  package var tableSizes: [TableSize] {
    [
      TableSize("directory_log", versions.count), TableSize("directory_entries", entryCount),
      TableSize("directory_parents", parents.count),
      TableSize("directory_retries", retries.count + closed.count),
      TableSize("mount_admissions", admissions.count), TableSize("mount_changes", changes.count),
    ]
  }
}

extension NfsFh4 {
  /// The export that a filehandle of the MDS belongs to; 0 for the pseudo file system.
  package var exportID: UInt32 { bytes.getInteger(at: bytes.readerIndex + 2) ?? 0 }
}
