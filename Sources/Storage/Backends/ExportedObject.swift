import Exports
import Filer
import LocalDisk
import NFSv4
import Support
import VFS

/// An object of any export, or a directory of the pseudo file system.
public struct ExportedObject: FileObject {
  enum Kind: Sendable {
    case disk(PosixObject)
    case filer(FilerObject)
  }

  let kind: Kind

  init(_ object: PosixObject) { kind = .disk(object) }

  init(_ object: FilerObject) { kind = .filer(object) }

  /// Wraps an object that a back end has passed to its `TreeObserver`.
  package init?(_ object: any FileObject) {
    switch object {
    case let object as PosixObject: self.init(object)
    case let object as FilerObject: self.init(object)
    default: return nil
    }
  }

  public var handle: NfsFh4 {
    switch kind {
    case .disk(let object): object.handle
    case .filer(let object): object.handle
    }
  }

  public var type: NfsFtype4 {
    switch kind {
    case .disk(let object): object.type
    case .filer(let object): object.type
    }
  }

  public var exportID: UInt32 {
    switch kind {
    case .disk(let object): object.exportID
    case .filer(let object): object.exportID
    }
  }

  /// The current rules of its export; nil for a directory of the pseudo file system.
  public var definition: ExportDefinition? {
    switch kind {
    case .disk(let object): object.definition
    case .filer(let object): object.export.definition
    }
  }

  /// Its number in its file system; nil for a directory of the pseudo file system.
  package var inode: UInt64? {
    switch kind {
    case .disk(let object): object.fileKey?.inode
    case .filer(let object): object.fileid
    }
  }

  /// Whether it can change without this host's knowledge.
  package var isRemote: Bool { disk?.isRemote ?? true }

  /// Whether a nested export decides on its file system, at least for some clients.
  package var belongsToNestedExport: Bool { disk?.belongsToNestedExport ?? false }

  /// The traffic of its export, if that is of a filer.
  public var filerTraffic: FilerTraffic? {
    if case .filer(let object) = kind { object.export.traffic } else { nil }
  }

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

  var disk: PosixObject? { if case .disk(let object) = kind { object } else { nil } }
  /// Whether it is a file that a program on its filer may still be changing through a mapping.
  package var isYoung: Bool { filer?.writeBackTime != nil }

  var filer: FilerObject? { if case .filer(let object) = kind { object } else { nil } }
}

/// An open regular file of any export.
public struct ExportedFile: Sendable {
  enum Kind: Sendable {
    case disk(PosixFile)
    case filer(FilerFile)
  }

  let kind: Kind

  init(_ file: PosixFile) { kind = .disk(file) }

  init(_ file: FilerFile) { kind = .filer(file) }

  var disk: PosixFile? { if case .disk(let file) = kind { file } else { nil } }
  var filer: FilerFile? { if case .filer(let file) = kind { file } else { nil } }
}
