import Synchronization

/// Finds the back end of an object, a file or an export. Never blocks.
///
/// It is a class, because every request uses it and one reference is cheaper to count than several.
/// Requests take no lock: a back end that is added later is in a successor of the table.
final class BackendTable: Sendable {
  let catalog: ExportCatalog
  let pseudo: PseudoBackend
  private let own: [any StorageBackend]
  private let ownMounts: (any MountTracking)?
  private let ownCaches: [any RemoteCaching]
  private let ownLocal: [any LocalStorage]
  /// The back ends by the raw value of their kind.
  private let byKind: [(any Backend)?]
  private let storageByKind: [(any StorageBackend)?]
  /// A table with these back ends and one more.
  private let successor = AtomicLazyReference<BackendTable>()

  init(_ catalog: ExportCatalog, _ all: [any StorageBackend]) {
    let pseudo = PseudoBackend(catalog)
    self.catalog = catalog
    self.pseudo = pseudo
    storageByKind = StorageKind.allCases.map { kind in all.first { $0.storage == kind } }
    byKind = zip(StorageKind.allCases, storageByKind).map { kind, storage -> (any Backend)? in
      kind == .pseudo ? pseudo : storage
    }
    own = storageByKind.compactMap { $0 }
    ownMounts = own.compactMap { $0.sharing as? any MountTracking }.first
    ownCaches = own.compactMap { $0 as? any RemoteCaching }
    ownLocal = own.compactMap { $0 as? any LocalStorage }
  }

  /// All back ends but the pseudo file system, in the order of their kinds.
  var all: [any StorageBackend] { successor.load()?.all ?? own }
  var lifecycles: ExportCatalog.Backends { all.map { $0.lifecycle } }
  var mounts: (any MountTracking)? { ownMounts ?? successor.load()?.mounts }
  var caches: [any RemoteCaching] { successor.load()?.caches ?? ownCaches }
  var local: [any LocalStorage] { successor.load()?.local ?? ownLocal }

  /// Adds a back end, unless the table has one of its kind.
  func add(_ backend: any StorageBackend) {
    guard self[backend.storage] == nil else { return }
    // If there is a successor already, the back end goes into a successor of that.
    successor.storeIfNil(BackendTable(catalog, own + [backend])).add(backend)
  }

  /// Returns nil for the pseudo file system, and for a back end that the tree lacks.
  subscript(kind: StorageKind) -> (any StorageBackend)? {
    storageByKind[kind.rawValue] ?? successor.load()?[kind]
  }

  func backend(of object: ExportedObject) -> any Backend {
    byKind[object.storage.rawValue] ?? successor.load()?.backend(of: object) ?? pseudo
  }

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
