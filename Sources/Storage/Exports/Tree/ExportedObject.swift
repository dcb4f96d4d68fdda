import NFSv4
import Support
import VFS

/// An object of any export, or a directory of the pseudo file system.
public struct ExportedObject: FileObject {
  /// The back end's own object.
  package let base: any BackendObject

  package init(_ base: any BackendObject) { self.base = base }

  package var storage: StorageKind { base.storage }

  public var handle: NfsFh4 { base.handle }

  public var type: NfsFtype4 { base.type }

  public var exportID: UInt32 { base.exportID }

  /// The current rules of its export; nil for a directory of the pseudo file system.
  public var definition: ExportDefinition? { base.definition }

  /// Its number in its file system; nil for a directory of the pseudo file system.
  package var inode: UInt64? { base.inodeNumber }

  /// Whether it can change without this host's knowledge.
  package var isRemote: Bool { base.isRemote }

  /// Whether a nested export decides on its file system, at least for some clients.
  package var belongsToNestedExport: Bool { base.belongsToNestedExport }

  /// The traffic of its export, if that is of a filer.
  public var filerTraffic: FilerTraffic? { base.filerTraffic }

  /// Whether it is in an export with `serve.metadata`.
  public var isMetadataServedByPeers: Bool { definition?.servesMetadata == true }

  /// Whether it is in an export with `serve.private`.
  public var servesPrivateFiles: Bool { definition?.servesPrivateFiles == true }

  /// See `ExportDefinition.requiresKerberos`.
  public var requiresKerberos: Bool { definition?.requiresKerberos == true }

  /// See `ExportDefinition.options(at:)`.
  public func clientOptions(at address: HostAddress) -> [ClientOptions] {
    definition?.options(at: address) ?? []
  }

  /// Whether it is in an export that the client at this address may use.
  public func isExported(to address: HostAddress) -> Bool { !clientOptions(at: address).isEmpty }

  /// Whether it is a file that a program on its filer may still be changing through a mapping.
  package var isYoung: Bool { base.isYoung }
}

/// An open regular file of any export.
public struct ExportedFile: Sendable {
  /// The back end's own file.
  package let base: any BackendFile

  package init(_ base: any BackendFile) { self.base = base }

  package var storage: StorageKind { base.storage }

  /// Whether it is of a filer, and a client that has been silent for this long must lose its locks.
  package func hasOverdueLocks(after silence: Duration) -> Bool {
    base.hasOverdueLocks(after: silence)
  }

  /// Reports that a client has lost its locks on a file of a filer.
  /// - Returns: false for a file on a disk, which it does not report.
  package func reportLostLock(because detail: String) -> Bool {
    base.reportLostLock(because: detail)
  }
}

extension CreateResult where Object: BackendObject, OpenFile: BackendFile {
  /// The same result with the types of the tree.
  var exported: CreateResult<ExportedObject, ExportedFile> {
    CreateResult<ExportedObject, ExportedFile>(
      object: ExportedObject(object), file: file.map { ExportedFile($0) },
      attributesSet: attributesSet, directoryChange: directoryChange)
  }
}
