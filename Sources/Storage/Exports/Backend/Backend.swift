import NFSv4
import NIOCore
import Support
import VFS

/// One kind of storage behind exports. It supplies lookups, attributes, rights, versions, changes
/// and I/O.
///
/// `ExportTree` passes each call to the back end that owns its object or file. If a call names a
/// second one, that may belong to another back end. Methods may block, unless they say otherwise.
package protocol Backend: AnyObject, AttributeReading, FileReading, LocalWriterDetection,
  DescriptorManagement, SpaceManagement, ServerSideCopy, NamespaceMutation,
  ExtendedAttributeWriting, ByteRangeLocking
where Object == ExportedObject, OpenFile == ExportedFile {
  /// Whether this back end has made an object. Never blocks.
  func owns(_ object: ExportedObject) -> Bool
  /// Whether this back end has opened a file. Never blocks.
  func owns(_ file: ExportedFile) -> Bool

  // MARK: Exports and maintenance, as `ExportTree` describes them

  func export(id: UInt32) -> ExportTree.Served?
  func serves(_ definitions: [ExportDefinition]) -> Bool
  func startWaitingExports(
    among definitions: [ExportDefinition], onStart: @escaping @Sendable () -> Void)
  func maintain(mayReclaim: Bool, hasMissedLocks: () -> Bool, isInGrace: (_ export: UInt32) -> Bool)
  func invalidateRights()
  var tableSizes: [TableSize] { get }

  // MARK: Names and rules, as `NamespaceReading` and `ExportPolicy` describe them

  func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ExportedObject
  func objectUnchecked(_ handle: NfsFh4) throws(Nfsstat4) -> ExportedObject
  func exportID(of handle: NfsFh4) -> UInt32
  func lookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject
  func cachedLookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject?
  func parent(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4) -> ExportedObject
  func otherHandles(of object: ExportedObject) -> [NfsFh4]
  func readLink(_ object: ExportedObject, for caller: Caller) throws(Nfsstat4) -> [UInt8]
  func readDirectory(
    _ directory: ExportedObject, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool
  func listingVersion(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4) -> Int64?
  func isWorldReadable(_ object: ExportedObject, change: UInt64) -> Bool
  func clientOptions(of object: ExportedObject, for caller: Caller) -> ClientOptions?

  // MARK: Lookups with the server's own permissions

  /// Returns an entry of a directory.
  /// - Throws: the errors of LOOKUP.
  func child(_ name: [UInt8], of directory: ExportedObject) throws(Nfsstat4) -> ExportedObject
  /// Returns the names in a directory, in any order.
  /// - Throws: I/O errors.
  func childNames(of directory: ExportedObject) throws(Nfsstat4) -> [[UInt8]]
  /// Returns the text of a symbolic link.
  /// - Throws: I/O errors.
  func text(of link: ExportedObject) throws(Nfsstat4) -> [UInt8]
  /// Returns an object's path below its export; nil if it is not known. Never blocks.
  func relativePath(of object: ExportedObject) -> [UInt8]?
  /// Begins to describe a directory to peers.
  /// - Throws: the errors of `DirectoryInspector.init`.
  func inspector(of directory: ExportedObject) throws(Nfsstat4) -> any BackendInspector

  // MARK: Files for peers, as `SharedFiles` describes them

  func versionLifetime(of object: ExportedObject) -> Duration?
  func status(of object: ExportedObject) throws(Nfsstat4) -> ObjectStatus
  func isRemoved(_ object: ExportedObject) -> Bool
  func publicPath(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4) -> [UInt8]?
  func names(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4) -> [ClassifiedPath]
  func guards(above path: [UInt8], of object: ExportedObject) throws(Nfsstat4) -> [UInt64]?
  func rights(
    to object: ExportedObject, with pack: [NfsFh4], in directory: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> (class: PermissionClass, access: Access4, isReadable: Bool)
  func definition(ofExport id: UInt32) throws(Nfsstat4) -> ExportDefinition
  func read(_ parts: [SharedFiles.Part], isPublic: Bool, buffer: (Int) -> ByteBuffer) -> (
    contents: [ByteBuffer], failure: Nfsstat4?
  )
  func obstacle(toReading object: ExportedObject) -> Nfsstat4?
  func endVersion(of object: ExportedObject) throws(Nfsstat4) -> Bool
  /// Returns nil if the export is not in service here.
  func forEachExcludedFile(inExport id: UInt32, _ body: (FileID) -> Void) -> Bool?
}
