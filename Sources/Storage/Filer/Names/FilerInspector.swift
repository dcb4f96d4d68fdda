import Exports
import NFSv4
import NIOCore
import Support
import VFS

/// Reads a filer's directory in order to describe it to peers. See `DirectoryInspector`.
///
/// All that it returns is at most a second older than itself, however long the reading takes. One
/// listing therefore answers for all entries.
package struct FilerInspector: BackendInspector {
  package let directory: FilerObject
  package let path: [UInt8]
  package private(set) var classes: [EntryClass] = []
  private let since: Instant
  private let guards: (own: [UInt64], entries: [UInt64])
  private let listed = TableLock<[FilerObject]>([])
  private var export: FilerExport { directory.export }

  /// - Throws: NFS4ERR_NOTDIR; NFS4ERR_ACCESS if the directory's path is not known; NFS4ERR_DELAY
  ///   at once during an outage, because the peers that wait for one inspection each hold a thread;
  ///   I/O errors.
  package init(_ directory: FilerObject) throws(Nfsstat4) {
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    try directory.export.requireReach()
    self.directory = directory
    since = directory.export.checkTime
    let found = try FilerVisibility(export: directory.export, since: since).guards(of: directory)
    path = found.path
    guards = (found.own, found.entries)
  }

  package var fileid: UInt64 { directory.fileid }

  package var recordsAccessTimes: Bool { true }

  package var parentFileid: UInt64? {
    directory.state.withLock { $0.locations.first }
      .flatMap { export.objects.cached(remote: $0.directory)?.fileid }
  }

  /// - Throws: I/O errors.
  package func list(after cookie: UInt64, _ body: ([UInt8], UInt64) -> Bool) throws(Nfsstat4) {
    var objects: [FilerObject] = []
    try export.names.list(directory, after: cookie, since: since) { entry in
      if let object = entry.object, objects.count < 1024 { objects.append(object) }
      return body(entry.name, entry.cookie)
    }
    // Finding the exceptions one by one would end the directory's object each time.
    if directory.state.withLock({ $0.hasExceptions }) { try? confirmPublic(objects) }
    listed.withLock { $0 = objects }
  }

  /// - Throws: NFS4ERR_NOENT; I/O errors.
  package func object(named name: [UInt8]) throws(Nfsstat4) -> FilerObject {
    name.isEmpty ? directory : try export.names.find(name, in: directory, since: since)
  }

  /// - Throws: NFS4ERR_NOENT; I/O errors.
  package func observe(_ name: [UInt8]) throws(Nfsstat4) -> EntryObservation {
    try observe(object(named: name))
  }

  /// - Throws: NFS4ERR_NOENT; I/O errors.
  package func observe(_ object: FilerObject) throws(Nfsstat4) -> EntryObservation {
    let seen: FilerObject.Snapshot
    do throws(Nfsstat4) {
      seen = try object.snapshot(since: since)
    } catch {
      throw error == .NFS4ERR_STALE && object !== directory ? .NFS4ERR_NOENT : error
    }
    // Peers follow links without telling the MDS.
    if object.type == .NF4LNK { export.accessTimes.recordUse(of: object) }
    // Peers rely on this version for a further `revalidate_seconds`.
    export.versions.delegations.endIfMapped(object, readBefore: since)
    let isHere = seen.status.fsid == directory.inode.key.fsid
    // What the MDS learns about a file's rights later changes its class or its pack.
    let traits =
      UInt64(export.commonRights.presumed(object, seen).rawValue)
      + (object.state.withLock { $0.isDistinct } ? 8 : 0)
    let state = object.change(seen) ^ traits << 60
    return EntryObservation(
      fileid: object.fileid, key: object.remote.bytes, state: isHere ? state : nil,
      isSettled: isHere && seen.isSettled && !object.isVolatile)
  }

  /// - Throws: I/O errors.
  package func listedAttributes(of object: FilerObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes?
  {
    object.isExportRoot ? nil : try attributes(of: object, mask: mask)
  }

  private func attributes(of object: FilerObject, mask: Bitmap4) throws(Nfsstat4) -> FileAttributes
  {
    try export.attributes.attributes(of: object, mask: mask, since: since)
  }

  package func advanceChange() { _ = try? export.attributes.endVersion(of: directory) }

  /// Asks the filer whether entries that look public are.
  /// - Throws: I/O errors.
  package func confirmPublic(_ objects: [FilerObject]) throws(Nfsstat4) {
    guard guards.entries.isEmpty else { return }
    export.commonRights.prepare(objects)
    for object in objects { _ = try export.commonRights.confirm(object, object.lastSeen) }
  }

  /// - Throws: I/O errors.
  package mutating func details(of object: FilerObject) throws(Nfsstat4) -> EntryDetails? {
    let entries = listed.withLock { exchange(&$0, with: []) }
    if !entries.isEmpty {
      let links = export.meter.isFar ? entries.filter { $0.type == .NF4LNK } : []
      let reads = links.map { [since] link -> @Sendable () -> Void in
        { _ = try? link.export.names.readLink(link, since: since) }
      }
      concurrently(reads)
    }
    let seen = try object.snapshot(since: since)
    let visibility = FilerVisibility(export: export, since: since)
    let value = visibility.classify(
      object, seen, below: object === directory ? guards.own : guards.entries)
    // An NFSv3 filer needs a call for each ACL, so peers leave those of files to the MDS. A pack
    // must not depend on which of them happen to be cached.
    let acl = object.cachedACL(seen) ?? nil
    let mask = Bitmap4(attributes: [FATTR4.ACL])
    let distinction = object.state.withLock { $0.isDistinct } ? object.fileid : 0
    let isShown = acl != nil && (object.type != .NF4REG || export.client.facts.version != .v3)
    classes.append(
      EntryClass(
        value: value, commonAccess: 0,
        acl: isShown ? Fattr4(try attributes(of: object, mask: mask), mask: mask) : Fattr4(),
        likeness: visibility.digest(
          [value.isPublic ? 1 : 0, distinction], seen.status, acl: isShown ? acl : nil)))
    return EntryDetails(
      classIndex: classes.count - 1,
      target: object.type == .NF4LNK ? try export.names.readLink(object, since: since) : [],
      hasNoExtendedAttributes: false, age: .zero)
  }
}
