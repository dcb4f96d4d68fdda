import Linux
import NFSv4
import VFS

/// What a back end keeps behind an `ExportedObject`, which describes most of these properties. It
/// is a class, so that wrapping it needs no allocation. No property blocks.
package protocol BackendObject: AnyObject, FileObject {
  var storage: StorageKind { get }
  var definition: ExportDefinition? { get }
  var inodeNumber: UInt64? { get }
  var isRemote: Bool { get }
  var belongsToNestedExport: Bool { get }
  var filerTraffic: FilerTraffic? { get }
  var isYoung: Bool { get }
  var isExportRoot: Bool { get }
  /// A descriptor through which inotify reports its changes; nil if there is none.
  var watchableDescriptor: Descriptor? { get }
}

/// What a back end keeps behind an `ExportedFile`, which describes these methods.
package protocol BackendFile: AnyObject, Sendable {
  var storage: StorageKind { get }
  func hasOverdueLocks(after silence: Duration) -> Bool
  func reportLostLock(because detail: String) -> Bool
}
