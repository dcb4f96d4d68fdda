import Linux
import NFSv4
import VFS

/// What a back end keeps behind an `ExportedObject`, which describes most of these properties. It
/// is a class, so that wrapping it needs no allocation. No property blocks.
package protocol BackendObject: AnyObject, FileObject {
  var definition: ExportDefinition? { get }
  var inodeNumber: UInt64? { get }
  var isRemote: Bool { get }
  var belongsToNestedExport: Bool { get }
  var filerTraffic: FilerTraffic? { get }
  var isYoung: Bool { get }
  /// Whether it is the root of an export of a `MountedBackend`.
  var isMountedRoot: Bool { get }
  /// A descriptor through which inotify reports its changes; nil if there is none.
  var watchableDescriptor: Descriptor? { get }
}

/// What a back end keeps behind an `ExportedFile`, which describes these methods.
package protocol BackendFile: AnyObject, Sendable {
  func hasOverdueLocks(after silence: Duration) -> Bool
  func reportLostLock(because detail: String) -> Bool
}

/// What a back end keeps behind a `DirectoryInspector`, which describes most of these members.
package protocol BackendInspector {
  var path: [UInt8] { get }
  var classes: [EntryClass] { get }
  var fileid: UInt64 { get }
  var parentFileid: UInt64? { get }
  /// Whether the directory's file system keeps access times.
  var recordsAccessTimes: Bool { get }

  func list(after cookie: UInt64, _ body: ([UInt8], UInt64) -> Bool) throws(Nfsstat4)
  func entry(named name: [UInt8]) throws(Nfsstat4) -> ExportedObject
  func observe(_ name: [UInt8]) throws(Nfsstat4) -> EntryObservation
  func observe(entry: ExportedObject) throws(Nfsstat4) -> EntryObservation
  /// Returns an entry's attributes from the listing; nil if they must be read as for a client.
  /// - Throws: I/O errors.
  func listedAttributes(of entry: ExportedObject, mask: Bitmap4) throws(Nfsstat4) -> FileAttributes?
  mutating func details(ofEntry entry: ExportedObject) throws(Nfsstat4) -> EntryDetails?
  func confirmPublic(entries: [ExportedObject]) throws(Nfsstat4)
  func advanceChange()
}
