import NFSv4
import Support
import VFS

/// One kind of storage behind exports. It adds files, changes and I/O to `Backend`.
package protocol StorageBackend: Backend, FileReading, LocalWriterDetection, DescriptorManagement
where OpenFile: BackendFile {
  var capabilities: FileSystemCapabilities<Object, OpenFile> { get }
  var lifecycle: any ExportLifecycle { get }
  var sharing: any FileSharing { get }
  /// See `FileWriting.dataLossCount`.
  var dataLossCount: UInt32 { get }

  // MARK: Maintenance, as `ExportTree` describes it

  func maintain(mayReclaim: Bool, hasMissedLocks: () -> Bool, isInGrace: (_ export: UInt32) -> Bool)
  func invalidateRights()
  var tableSizes: [TableSize] { get }

  // MARK: Names

  /// Returns the root of one of its exports.
  /// - Throws: the errors of LOOKUP.
  func root(of export: any BackendExport) throws(Nfsstat4) -> ExportedObject
  /// Resolves a filehandle that claims to be of an export.
  /// - Parameter caller: nil skips the export's access check.
  /// - Throws: the errors of `NamespaceReading.object`.
  func resolve(_ handle: NfsFh4, in entry: ExportTable.Entry, for caller: Caller?) throws(Nfsstat4)
    -> ExportedObject
  /// See `NamespaceReading.cachedObject`. The handle may be of any back end.
  /// - Throws: the errors of `resolve`.
  func resolveCached(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ExportedObject?
  /// See `NamespaceReading.cachedLookup`.
  /// - Throws: the errors of `find`.
  func findCached(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject?
  /// Returns the parent of a directory below an export's root.
  /// - Throws: the errors of LOOKUPP.
  func findParent(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject
  /// Like `NamespaceReading.readDirectory`, without the entries that `nodes` has returned.
  /// - Throws: the errors of READDIR.
  func readEntries(
    of directory: ExportedObject, except hidden: [[UInt8]], after cookie: UInt64, mask: Bitmap4,
    for caller: Caller, _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool
  /// Returns the text of a symbolic link, with the server's own permissions.
  /// - Throws: I/O errors.
  func text(of link: ExportedObject) throws(Nfsstat4) -> [UInt8]
  /// Returns an object's path below its export; nil if it is not known. Never blocks.
  func relativePath(of object: ExportedObject) -> [UInt8]?

  // MARK: Names and rules, as `NamespaceReading` and `ExportPolicy` describe them

  func defersReclaims(in entry: ExportTable.Entry, for caller: Caller) -> Bool
  func otherHandles(of object: ExportedObject) -> [NfsFh4]
  func readLink(_ object: ExportedObject, for caller: Caller) throws(Nfsstat4) -> [UInt8]
  func listingVersion(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4) -> Int64?
  func wasChanged(anyOf fileids: [UInt64]) -> Bool
  func isWorldReadable(_ object: ExportedObject, change: UInt64) -> Bool
  func clientOptions(of object: ExportedObject, for caller: Caller) -> ClientOptions?
  func hasWriters(_ export: UInt32) -> Bool
}

extension StorageBackend {
  /// Unwraps a file whose `storage` is this back end's, as for an object.
  package func own(_ file: ExportedFile) -> OpenFile {
    unsafeDowncast(file.base, to: OpenFile.self)
  }
}

/// The names of users and groups, which are the same in all back ends. `AttributeReading` describes
/// the methods.
package protocol OwnerNaming: Sendable {
  func nameOwners(in attributes: inout FileAttributes) throws(Nfsstat4)
  func resolveOwners(in attributes: inout FileAttributes, for caller: Caller) throws(Nfsstat4)
  /// Forgets what the name service has said.
  func invalidate()
  var tableSizes: [TableSize] { get }
}
