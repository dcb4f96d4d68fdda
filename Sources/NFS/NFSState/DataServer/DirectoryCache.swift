import ClusterWire
import NFSv4
import Support
import VFS

/// A verified directory object, indexed for lookups.
package final class Directory: Sendable {
  package let name: ObjectName
  package var handle: NfsFh4 { name.directory }
  /// The number of the directory's latest log entry when this object was built, or 0.
  package var version: UInt64 { name.low }
  package let object: DirectoryObject
  /// The directory's own attributes.
  package let attributes: FileAttributes
  package let byName: [[UInt8]: Int]
  package let byHandle: [NfsFh4: Int]
  /// Whether the attributes of all entries may be used.
  package let isStable: Bool
  /// The object's size in the cache, in entries. The directory's own attributes count as four.
  package let weight: Int

  /// - Returns: nil if the attributes cannot be decoded.
  package init?(_ object: DirectoryObject, named name: ObjectName) {
    guard let attributes = try? FileAttributes(decoding: object.attributes) else { return nil }
    (self.name, self.object, self.attributes) = (name, object, attributes)
    let entries = object.entries.enumerated()
    byName = Dictionary(entries.map { ($1.name, $0) }) { first, _ in first }
    byHandle = Dictionary(entries.map { ($1.handle, $0) }) { first, _ in first }
    isStable = object.entries.allSatisfy { $0.flags.contains(.stable) }
    weight = object.entries.reduce(4) { $0 + 1 + $1.target.count / 512 }
  }

  /// Returns an entry's own attributes together with those of its file system.
  package func attributes(of entry: DirectoryObject.Entry) -> FileAttributes? {
    guard entry.flags.contains(.stable),
      let stored = try? FileAttributes(decoding: entry.attributes)
    else { return nil }
    var all = attributes
    (all.type, all.change, all.size, all.fsid) = (
      stored.type, stored.change, stored.size, stored.fsid
    )
    (all.fileid, all.mountedOnFileid) = (stored.fileid, stored.mountedOnFileid)
    (all.mode, all.owner, all.ownerGroup) = (stored.mode, stored.owner, stored.ownerGroup)
    (all.numlinks, all.rawdev, all.spaceUsed) = (stored.numlinks, stored.rawdev, stored.spaceUsed)
    (all.timeAccess, all.timeCreate) = (stored.timeAccess, stored.timeCreate)
    (all.timeMetadata, all.timeModify) = (stored.timeMetadata, stored.timeModify)
    all.filehandle = entry.handle
    return all
  }
}

/// The peer's copy of the MDS's directory log, and the directory objects that are current according
/// to it. An object may be used only under a lease on its export.
package struct DirectoryCache: Sendable {
  /// What the cache knows about a directory.
  package enum Lookup: Sendable {
    case found(Directory)
    /// The object with this name is current, but has not been loaded.
    case missing(ObjectName)
    /// The directory has no object at the moment, so calls on it are forwarded.
    case unavailable
  }

  /// A client address, port type and transport that the MDS has allowed to use an export.
  private struct Admission: Hashable {
    let address: HostAddress
    let isPrivileged: Bool
    let transport: TransportSecurity?
    let export: UInt32

    init(_ caller: Caller, _ handle: NfsFh4) {
      (address, isPrivileged, export) = (caller.address, caller.isPrivileged, handle.exportID)
      transport = caller.transport
    }
  }

  /// How long the peer forwards calls on a directory before it asks for its object again.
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
    admissions.removeAll()
  }

  /// Whether the peer may serve this caller in the filehandle's export without asking the MDS.
  package func isServed(_ handle: NfsFh4, to caller: Caller) -> Bool {
    exports?.contains(handle.exportID) == true && admissions[Admission(caller, handle)] != nil
  }

  /// Records that the MDS accepted a forwarded call that was sent in `epoch`.
  package mutating func admit(_ caller: Caller, to handle: NfsFh4, epoch: UInt64) {
    if epoch == self.epoch, epoch != 0 { admissions[Admission(caller, handle)] = true }
  }

  package mutating func directory(_ handle: NfsFh4, now: Instant) -> Lookup {
    let version = versions[PROXY_SYNC.key(of: handle)] ?? 0
    if let known = directories.use(handle), known.version == version { return .found(known) }
    guard epoch != 0 else { return .unavailable }
    let name = ObjectName(.directory, directory: handle.detached(), high: epoch, low: version)
    return retries[name].map { now < $0 } == true ? .unavailable : .missing(name)
  }

  /// Records the result of loading an object.
  /// - Parameter directory: nil if it could not be loaded.
  package mutating func insert(_ directory: Directory?, named name: ObjectName, now: Instant) {
    guard name.high == epoch else { return }
    guard let directory else { return retries[name] = now + Self.retryInterval }
    guard directory.version == versions[PROXY_SYNC.key(of: name.directory)] ?? 0 else { return }
    if let old = directories.removeValue(forKey: name.directory) { entryCount -= old.weight }
    while entryCount + directory.weight > entryLimit, let oldest = directories.removeOldest() {
      entryCount -= oldest.value.weight
      // Delay reloading the evicted object, so that a large working set does not thrash the cache.
      retries[oldest.value.name] = now + Self.retryInterval
    }
    directories[name.directory] = directory
    entryCount += directory.weight
    for entry in directory.object.entries { setParent(of: entry.handle, to: name.directory) }
  }

  /// Returns the directory whose object probably contains the attributes of `handle`. If `handle`
  /// is a directory, the result may be `handle` itself.
  package mutating func parent(of handle: NfsFh4) -> NfsFh4? {
    parents.use(FileID(hashing: handle.bytes))
  }

  package mutating func setParent(of handle: NfsFh4, to directory: NfsFh4?) {
    parents[FileID(hashing: handle.bytes)] = directory
  }

  /// Records a change attribute that the MDS has just reported.
  package mutating func record(_ change: Changeid4?, of handle: NfsFh4, now: Instant) {
    let id = FileID(hashing: handle.bytes)
    guard let change, changes.use(id)?.change != change,
      let evicted = changes.insert((change, now), forKey: id)
    else { return }
    forgottenUntil = max(forgottenUntil, evicted.value.since + Self.changeHorizon)
  }

  /// Whether the peer may serve a change attribute from a directory object. It may if clients last
  /// saw the same value, or have seen none. Otherwise the peer must ask the MDS.
  ///
  /// A change on the server reaches the log late, so a client can learn of it first from a
  /// forwarded call or another object. If it then got the previous contents, it would cache them
  /// under the new change attribute and keep them indefinitely.
  package mutating func accepts(_ change: Changeid4?, of handle: NfsFh4, now: Instant) -> Bool {
    guard let change else { return false }
    if let latest = changes.use(FileID(hashing: handle.bytes)) { return latest.change == change }
    guard now >= forgottenUntil else { return false }
    record(change, of: handle, now: now)
    return true
  }

  package var tableSizes: [TableSize] {
    [
      TableSize("directory_log", versions.count), TableSize("directory_entries", entryCount),
      TableSize("directory_parents", parents.count), TableSize("directory_retries", retries.count),
      TableSize("mount_admissions", admissions.count), TableSize("mount_changes", changes.count),
    ]
  }
}

extension NfsFh4 {
  /// The export that a filehandle of the MDS belongs to; 0 for the pseudo file system.
  package var exportID: UInt32 { bytes.getInteger(at: bytes.readerIndex + 2) ?? 0 }
}
