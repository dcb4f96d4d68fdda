import Crypto
import NFSv4
import Support
import Telemetry
import VFS

/// All exports as one file system. It passes each call to the `Backend` of the object's export.
///
/// `ExportCatalog` has the exports, `BackendTable` finds their back ends, `Namespace` crosses from
/// one to the next, and `ChangeRouter` passes changes on.
public final class ExportTree: VirtualFileSystem, Sendable {
  public typealias Object = ExportedObject
  public typealias OpenFile = ExportedFile

  /// An export in service.
  public struct Served: Sendable {
    public let id: UInt32
    public let definition: ExportDefinition
    /// Whether its file system or its filer has responded to the last check.
    public let isResponsive: Bool
    /// Nil unless it is of a filer.
    public let filerTraffic: FilerTraffic?
  }

  let backends: BackendTable
  let owners: any OwnerNaming
  private let tableNames: [String]
  var namespace: Namespace { Namespace(backends: backends) }
  var table: ExportTable { backends.catalog.table }

  /// Starts the catalog's exports of external storage. It waits for up to three seconds, and leaves
  /// the rest to `startWaitingExports`.
  /// - Parameter tableNames: the tables of back ends that may be added later. They count as empty.
  package init(
    _ catalog: ExportCatalog, backends: [any StorageBackend], owners: any OwnerNaming,
    tableNames: [String] = []
  ) {
    self.backends = BackendTable(catalog, backends)
    self.owners = owners
    self.tableNames = tableNames
    catalog.connect(self.backends.lifecycles)
  }

  deinit { disconnect() }

  package func backend(_ kind: StorageKind) -> (any StorageBackend)? { backends[kind] }

  /// Adds a back end of a new kind, before the reload that brings its first export. It stays when
  /// its last export is removed, because clients may still hold its objects and files.
  package func add(_ backend: any StorageBackend) { backends.add(backend) }

  /// The back ends whose file systems are mounted on this host.
  package var localStorage: [any LocalStorage] { backends.local }

  /// The secret in the state store. The server derives its other persistent keys from it.
  public var key: SymmetricKey { backends.catalog.key.secret }

  /// Holds the documents that outlive the process.
  package var store: any StateStore { backends.catalog.store }

  /// Where the back ends report problems.
  package var problems: ProblemTracker { backends.catalog.problems }

  /// The receiver of changes that affect who may read a file. It is not retained.
  package var observer: (any TreeObserver)? {
    get { backends.catalog.observer }
    set { backends.catalog.observer = newValue }
  }

  public var capabilities: FileSystemCapabilities<ExportedObject, ExportedFile> {
    let changes = ChangeRouter(backends: backends)
    return FileSystemCapabilities(
      writing: changes, namespace: changes, space: changes, copying: changes, xattrs: changes,
      locking: changes)
  }

  /// Finds files by path, for the admin API.
  public var paths: PathResolver { PathResolver(tree: self) }

  // MARK: Exports

  /// The configured exports, including those that wait.
  public var definitions: [ExportDefinition] { table.definitions }

  /// The exports in service, in the order of the configuration.
  public var exports: [Served] { definitions.compactMap { export(id: $0.exportID) } }

  /// Returns the export with this ID, if it is in service.
  public func export(id: UInt32) -> Served? {
    table.export(id: id).map {
      Served(
        id: id, definition: $0.definition, isResponsive: $0.isResponsive,
        filerTraffic: $0.filerTraffic)
    }
  }

  /// Returns the exports that admit an address, except those that an enclosing one hides from it.
  public func exports(for address: HostAddress) -> [ExportDefinition] {
    let table = table
    let admitting = table.definitions.filter { $0.isClientAllowed(address) }
    let paths = Set(admitting.map { $0.pseudo.split(separator: "/")[...] })
    return admitting.filter { export in
      let names = export.pseudo.split(separator: "/")
      return export.nesting != .outerFirst || table.entry(id: export.exportID)?.isMountPoint == true
        || !names.indices.contains { paths.contains(names[..<$0]) }
    }
  }

  /// Returns the exports whose files the peer at an address may cache.
  public func exportIDs(forPeerAt address: HostAddress) -> [UInt32] {
    table.ids { $0.isPeerAllowed?(address) != false }
  }

  /// Also returns the exports in which the peer's entry is unknown. It gets no new blocks of those,
  /// but an outage of the name service must not empty its cache.
  public func exportIDs(keptByPeerAt address: HostAddress) -> [UInt32] {
    table.ids { export in
      export.match.map { $0(address).value == nil } == true
        || export.isPeerAllowed?(address) != false
    }
  }

  /// Returns the exports with `serve.metadata` below which a file system may have been mounted or
  /// unmounted since the last call.
  public func takeExportsWithChangedMounts() -> Set<UInt32> {
    backends.mounts?.takeExportsWithChangedMounts() ?? []
  }

  /// The exports that have not started, or that do not respond.
  public var unavailable: [ExportDefinition] {
    definitions.filter { export(id: $0.exportID)?.isResponsive != true }
  }

  /// The IDs of the exports in service that do not respond.
  public var unresponsiveIDs: Set<UInt32> { Set(exports.filter { !$0.isResponsive }.map(\.id)) }

  /// Returns the path under which clients see an export, or nil if it does not admit the caller.
  public func pseudoPath(ofExport id: UInt32, admitting caller: Caller) -> String? {
    guard let definition = export(id: id)?.definition, definition.admits(caller) else { return nil }
    return definition.pseudo
  }

  /// Whether the directories in service are still the ones that these definitions name. A path
  /// may have been mounted over.
  public func serves(_ definitions: [ExportDefinition]) -> Bool {
    let table = table
    return definitions.allSatisfy { table.export(id: $0.exportID)?.serves($0) == true }
  }

  /// Switches to a new set of exports. An export of the same directory keeps its filehandles.
  /// - Returns: the numbers of exports added and removed.
  /// - Throws: if a pseudo path is invalid or etcd fails. The exports are then unchanged.
  @discardableResult
  public func reload(_ definitions: [ExportDefinition]) throws(StorageError) -> (
    added: Int, withdrawn: Int
  ) {
    let counts = try backends.catalog.reload(definitions, in: backends.lifecycles)
    // Exports of external storage get their new rules after the table has changed.
    if definitions.contains(where: \.storage.isExternal) {
      observer?.exportsWillChange()
      observer?.permissionsChanged(of: nil, at: nil)
    }
    return counts
  }

  /// Reports the exports that cannot be served yet, and tries to start them in the background. Call
  /// it about once a second.
  /// - Parameter onStart: called when one has started, on a thread that may block.
  public func startWaitingExports(onStart: @escaping @Sendable () -> Void) {
    backends.catalog.startWaitingExports(in: backends.lifecycles, onStart: onStart)
  }

  // MARK: Maintenance

  /// Releases what is unused, and stores what the next run needs, in the background. Call it about
  /// once a second.
  /// - Parameters:
  ///   - mayReclaim: whether a client may still reclaim locks of the previous run.
  ///   - hasMissedLocks: whether a client has failed to reclaim a lock, or may have.
  ///   - isInGrace: whether an export's opens may be reclaimed although its locks may not.
  public func maintain(
    mayReclaim: Bool, hasMissedLocks: () -> Bool = { false },
    isInGrace: (_ export: UInt32) -> Bool = { _ in false }
  ) {
    for backend in backends.all {
      backend.maintain(mayReclaim: mayReclaim, hasMissedLocks: hasMissedLocks, isInGrace: isInGrace)
    }
  }

  /// Forgets what the name service and the filers have said about users.
  public func invalidateRights() {
    owners.invalidate()
    for backend in backends.all { backend.invalidateRights() }
  }

  /// Ends the calls that wait for filers, and leaves the locks there for the next run.
  public func disconnect() {
    backends.catalog.disconnect(backends.lifecycles)
  }

  /// The number of entries in each long-lived table. docs/internals/code.md describes them.
  public var tableSizes: [TableSize] {
    let tables: [TableSize] =
      backends.all.flatMap { $0.tableSizes } + owners.tableSizes
      + tableNames.map { TableSize($0, 0) }
    let sizes = tables.map { ($0.name, $0.entries) }
    return Dictionary(sizes, uniquingKeysWith: +).sorted { $0.key < $1.key }.map(TableSize.init)
  }
}
