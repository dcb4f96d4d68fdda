import NFSv4
import VFS

/// Receives the changes to a tree that affect who may read a file, or under which names. Each
/// method is called on the thread that made the change, before the client gets its reply.
package protocol TreeObserver: AnyObject, Sendable {
  /// The exports have new definitions, which are about to be served.
  func exportsWillChange()

  /// A client has moved an object or changed its permissions. Nil stands for all objects, after the
  /// exports have changed.
  /// - Parameter path: the path that the object had below its export.
  func permissionsChanged(of status: ObjectStatus?, at path: @autoclosure () -> [UInt8]?)

  /// A client has removed a name of an object.
  func unlinked(_ status: ObjectStatus)

  /// A client has given an object a new name.
  /// - Parameter paths: its known paths below the export; nil for one that cannot be determined.
  func named(
    _ handle: NfsFh4, _ status: ObjectStatus, at paths: @autoclosure () -> [[UInt8]?],
    in export: ExportDefinition)

  /// A file that was open for writing has been closed.
  func written(_ object: ExportedObject)
}
