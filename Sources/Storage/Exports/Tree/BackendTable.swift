/// Finds the back end of an object, a file or an export. Never blocks.
///
/// It is a class, because every request uses it and one reference is cheaper to count than several.
final class BackendTable: Sendable {
  let catalog: ExportCatalog
  let pseudo: PseudoBackend
  /// All back ends but the pseudo file system.
  let all: [any StorageBackend]
  let lifecycles: ExportCatalog.Backends
  let mounts: (any MountTracking)?
  let caches: [any RemoteCaching]
  /// The back ends by the raw value of their kind.
  private let byKind: [any Backend]
  private let storageByKind: [(any StorageBackend)?]

  init(_ catalog: ExportCatalog, _ all: [any StorageBackend]) {
    let pseudo = PseudoBackend(catalog)
    self.catalog = catalog
    self.pseudo = pseudo
    self.all = all
    lifecycles = all.map { $0.lifecycle }
    mounts = all.compactMap { $0.sharing as? any MountTracking }.first
    caches = all.compactMap { $0 as? any RemoteCaching }
    storageByKind = StorageKind.allCases.map { kind in all.first { $0.storage == kind } }
    byKind = storageByKind.map { storage -> any Backend in storage ?? pseudo }
  }

  /// Returns nil for the pseudo file system, and for a back end that the tree lacks.
  subscript(kind: StorageKind) -> (any StorageBackend)? { storageByKind[kind.rawValue] }

  func backend(of object: ExportedObject) -> any Backend { byKind[object.storage.rawValue] }

  /// Returns nil for a directory of the pseudo file system.
  func storage(of object: ExportedObject) -> (any StorageBackend)? { self[object.storage] }

  func owner(of file: ExportedFile) -> any StorageBackend {
    guard let backend = self[file.storage] else { preconditionFailure("a file of another tree") }
    return backend
  }

  /// Returns nil for an export that is not configured.
  func storage(ofExport id: UInt32) -> (any StorageBackend)? {
    catalog.table.entry(id: id).flatMap { self[$0.storage] }
  }
}
