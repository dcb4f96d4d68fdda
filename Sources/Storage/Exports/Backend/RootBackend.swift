import Crypto
import NFSv4
import Support
import Telemetry
import VFS

/// The back end that also has the pseudo file system and the list of all configured exports.
///
/// Its own exports may be nested. The export of a `MountedBackend` is a mount point in it.
package protocol RootBackend: Backend {
  // MARK: What all exports share, as `ExportTree` describes it

  var key: SymmetricKey { get }
  var store: any StateStore { get }
  var problems: ProblemTracker { get }
  var observer: (any TreeObserver)? { get set }
  var definitions: [ExportDefinition] { get }
  func reload(_ definitions: [ExportDefinition]) throws(StorageError) -> (
    added: Int, withdrawn: Int
  )
  func exports(for address: HostAddress) -> [ExportDefinition]
  func exportIDs(forPeerAt address: HostAddress) -> [UInt32]
  func exportIDs(keptByPeerAt address: HostAddress) -> [UInt32]
  func takeExportsWithChangedMounts() -> Set<UInt32>

  // MARK: Mount points

  /// Returns the export whose mount point an object of any back end is. Never blocks.
  func mountedExport(at object: ExportedObject) -> ExportDefinition?
  /// Returns the mount points in a directory of any back end by their names. Never blocks.
  func mountPoints(in directory: ExportedObject) -> [[UInt8]: ExportedObject]
  /// Returns an export's directory in the pseudo file system. Never blocks.
  /// - Throws: NFS4ERR_STALE if the export is not configured.
  func mountPoint(ofExport id: UInt32) throws(Nfsstat4) -> ExportedObject

  // MARK: The namespace, as `NamespaceReading` and `ExportPolicy` describe it

  func root() throws(Nfsstat4) -> ExportedObject
  func cachedObject(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> ExportedObject?
  func wasChanged(anyOf fileids: [UInt64]) -> Bool
  func flavors(of object: ExportedObject, entry: [UInt8]?, for caller: Caller) -> [SecurityFlavor]
  func isLookingUp(_ address: HostAddress) -> Bool
  func hasExports(for address: HostAddress) -> Bool
  func metadataExports(forPeerAt address: HostAddress) -> [UInt32]
  func keepsRights(of client: HostAddress, through peer: HostAddress, in export: UInt32) -> Bool
  func hasWriters(_ export: UInt32) -> Bool
  func referralPaths(
    of object: ExportedObject, foundIn directory: ExportedObject, for caller: Caller
  ) -> ReferralPaths?

  // MARK: Nested exports and mounts, as `SharedFiles` describes them

  func containsExports(_ directory: ExportedObject) -> Bool
  func belongsToNestedExport(_ handle: NfsFh4, at path: [UInt8], inExport id: UInt32) -> Bool
  func inspect(_ path: [UInt8], inExport id: UInt32, inode: UInt64, changed: Int64) throws(Nfsstat4)
    -> (isPublic: Bool, guards: [UInt64]?)?
  func isMounted(_ handle: NfsFh4, inExport id: UInt32) -> Bool
}
