import NFSv4
import VFS

/// What a back end keeps behind a `DirectoryInspector`, which describes most of these members.
package protocol BackendInspector {
  /// The back end's own type of object.
  associatedtype Entry: BackendObject

  var path: [UInt8] { get }
  var classes: [EntryClass] { get }
  var fileid: UInt64 { get }
  var parentFileid: UInt64? { get }
  /// Whether the directory's file system keeps access times.
  var recordsAccessTimes: Bool { get }

  func list(after cookie: UInt64, _ body: ([UInt8], UInt64) -> Bool) throws(Nfsstat4)
  func object(named name: [UInt8]) throws(Nfsstat4) -> Entry
  func observe(_ name: [UInt8]) throws(Nfsstat4) -> EntryObservation
  func observe(_ entry: Entry) throws(Nfsstat4) -> EntryObservation
  /// Returns an entry's attributes from the listing; nil if they must be read as for a client.
  /// - Throws: I/O errors.
  func listedAttributes(of entry: Entry, mask: Bitmap4) throws(Nfsstat4) -> FileAttributes?
  mutating func details(of entry: Entry) throws(Nfsstat4) -> EntryDetails?
  func confirmPublic(_ entries: [Entry]) throws(Nfsstat4)
  func advanceChange()
}

/// The same calls for an object that may belong to another back end.
extension BackendInspector {
  func observe(any object: ExportedObject) throws(Nfsstat4) -> EntryObservation {
    guard let entry = object.base as? Entry else { throw .NFS4ERR_ACCESS }
    return try observe(entry)
  }

  func listedAttributes(ofAny object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes?
  {
    guard let entry = object.base as? Entry else { return nil }
    return try listedAttributes(of: entry, mask: mask)
  }

  mutating func details(ofAny object: ExportedObject) throws(Nfsstat4) -> EntryDetails? {
    guard let entry = object.base as? Entry else { return nil }
    return try details(of: entry)
  }

  func confirmPublic(any objects: [ExportedObject]) throws(Nfsstat4) {
    try confirmPublic(objects.compactMap { $0.base as? Entry })
  }
}
