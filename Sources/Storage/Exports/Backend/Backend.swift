import NFSv4
import Support
import VFS

/// Names the back end of an export, an object or a file.
package enum StorageKind: Int, CaseIterable, Sendable {
  case pseudo, disk, filer

  /// Whether another server has the storage. Such an export starts in the background, has no
  /// exports within it, and keeps its place in the pseudo file system whatever its state.
  package var isExternal: Bool { self == .filer }
}

extension ExportDefinition {
  package var storage: StorageKind { filer == nil ? .disk : .filer }
}

/// What a name leads to.
package enum LookupResult {
  case object(ExportedObject)
  /// The root of an export, which may belong to another back end.
  case root(of: any BackendExport)
  /// An export of external storage that has not started. Its name exists, but cannot be entered.
  case waiting(WaitingExport)
}

/// One part of the namespace: the pseudo file system, or a `StorageBackend`. It supplies names and
/// attributes.
///
/// `ExportTree` passes each call to the back end of its object. The methods of `VFS` take that back
/// end's own types. Methods may block, unless they say otherwise.
package protocol Backend: AnyObject, AttributeReading where Object: BackendObject {
  var storage: StorageKind { get }

  /// Returns the pseudo directory that an object is, or whose place it has as an export's root or
  /// on the way to a nested export. Never blocks.
  func node(of object: ExportedObject) -> PseudoNode?
  /// Returns the pseudo directories and exports that a caller finds in a directory instead of its
  /// entries of those names; nil if the directory has no place in the pseudo file system.
  func nodes(in directory: ExportedObject, for caller: Caller) -> [PseudoNode]?
  /// Returns an object's cached attributes, however old they are.
  /// - Throws: I/O errors, if it has to fetch them.
  func lastKnownAttributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  /// See `ExportPolicy.flavors`.
  func flavors(of object: ExportedObject, entry: [UInt8]?, for caller: Caller) -> [SecurityFlavor]

  /// Looks up a name with a caller's permissions.
  /// - Throws: the errors of LOOKUP.
  func find(_ name: [UInt8], in directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> LookupResult
  /// Looks up a name with the server's own permissions.
  /// - Throws: the errors of LOOKUP.
  func child(_ name: [UInt8], of directory: ExportedObject) throws(Nfsstat4) -> LookupResult
  /// Returns the names in a directory, in any order, with the server's own permissions.
  /// - Throws: I/O errors.
  func childNames(of directory: ExportedObject) throws(Nfsstat4) -> [[UInt8]]
  /// Makes the checks with which every change of a directory's entry begins.
  /// - Parameter isNew: whether the change creates the entry.
  /// - Throws: for an invalid name, or if the export does not let the caller change the directory.
  func checkChange(of name: [UInt8], in directory: ExportedObject, isNew: Bool, for caller: Caller)
    throws(Nfsstat4)
}

extension Backend {
  /// Unwraps an object whose `storage` is this back end's. Only a debug build checks that, because
  /// a cast in generic code would add to the cost of every call.
  package func own(_ object: ExportedObject) -> Object {
    unsafeDowncast(object.base, to: Object.self)
  }
}
