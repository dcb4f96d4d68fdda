import Exports
import NFSv4
import NIOCore
import Support
import VFS

/// Reads a filer's directory in order to describe it to peers. See `DirectoryInspector`.
///
/// All that it returns is at most a second older than itself, however long the reading takes. One
/// listing therefore answers for all entries.
package struct FilerInspector {
  package let directory: FilerObject
  package let path: [UInt8]
  package private(set) var classes: [EntryClass] = []
  private let since: Instant
  private let guards: (own: [UInt64], entries: [UInt64])
  private var indices: [UInt64: Int] = [:]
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
    listed.withLock { $0 = objects }
  }

  /// - Throws: NFS4ERR_NOENT; I/O errors.
  package func object(named name: [UInt8]) throws(Nfsstat4) -> FilerObject {
    name.isEmpty ? directory : try export.names.find(name, in: directory, since: since)
  }

  /// - Throws: NFS4ERR_NOENT; I/O errors.
  package func observe(_ object: FilerObject) throws(Nfsstat4) -> EntryObservation {
    let seen: FilerObject.Snapshot
    do throws(Nfsstat4) {
      seen = try object.snapshot(since: since)
    } catch {
      throw error == .NFS4ERR_STALE && object !== directory ? .NFS4ERR_NOENT : error
    }
    let isHere = seen.status.fsid == directory.inode.key.fsid
    return EntryObservation(
      fileid: object.fileid, identity: xxh3Hash64(object.remote.bytes, seed: 0) & ~1,
      version: isHere ? xxh3Hash64(object.remote.bytes, seed: object.change(seen)) | 1 : nil,
      isSettled: isHere && seen.isSettled)
  }

  /// - Throws: I/O errors.
  package func attributes(of object: FilerObject, mask: Bitmap4) throws(Nfsstat4) -> FileAttributes
  {
    try export.attributes.attributes(of: object, mask: mask, since: since)
  }

  /// - Throws: I/O errors.
  package mutating func details(of object: FilerObject) throws(Nfsstat4) -> EntryDetails {
    let entries = listed.withLock { exchange(&$0, with: []) }
    if !entries.isEmpty {
      let links = export.meter.isFar ? entries.filter { $0.type == .NF4LNK } : []
      let reads = links.map { [since] link -> @Sendable () -> Void in
        { _ = try? link.export.names.readLink(link, since: since) }
      }
      concurrently([{ FilerObject.fetchACLs(of: entries) }] + reads)
    }
    let value = try FilerVisibility(export: export, since: since).classify(
      object, object.snapshot(since: since),
      below: object === directory ? guards.own : guards.entries)
    var index = object === directory ? nil : indices[value.id]
    if index == nil {
      index = classes.count
      let mask = Bitmap4(attributes: [FATTR4.ACL])
      // The filer would be asked in every directory, whereas a peer asks once for the class.
      classes.append(
        EntryClass(
          value: value, commonAccess: 0,
          acl: Fattr4(try attributes(of: object, mask: mask), mask: mask)))
      if object !== directory { indices[value.id] = index }
    }
    return EntryDetails(
      classIndex: index ?? 0,
      target: object.type == .NF4LNK ? try export.names.readLink(object, since: since) : [],
      hasNoExtendedAttributes: false, age: .zero)
  }
}
