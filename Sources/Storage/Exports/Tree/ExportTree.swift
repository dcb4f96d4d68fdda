import Crypto
import NFSv4
import Support
import Telemetry
import VFS

/// All exports as one file system. It passes each call to the `Backend` of the object's export.
///
/// `BackendTable` finds that back end, `Namespace` crosses the mount points between back ends, and
/// `ChangeRouter` passes changes on.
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

    package init(
      id: UInt32, definition: ExportDefinition, isResponsive: Bool, filerTraffic: FilerTraffic?
    ) {
      self.id = id
      self.definition = definition
      self.isResponsive = isResponsive
      self.filerTraffic = filerTraffic
    }
  }

  let backends: BackendTable
  var namespace: Namespace { Namespace(backends: backends) }

  /// Starts the exports of the mounted back ends among the root's definitions. It waits for up to
  /// three seconds for each back end, and leaves the rest to `startWaitingExports`.
  package init(root: any RootBackend, mounted: [any MountedBackend]) {
    backends = BackendTable(root: root, mounted: mounted)
    for backend in mounted { _ = backend.reload(root.definitions) }
  }

  deinit { disconnect() }

  /// The back end with the pseudo file system.
  package var rootBackend: any RootBackend { backends.root }

  /// The secret in the state store. The server derives its other persistent keys from it.
  public var key: SymmetricKey { backends.root.key }

  /// Holds the documents that outlive the process.
  package var store: any StateStore { backends.root.store }

  /// Where the back ends report problems.
  package var problems: ProblemTracker { backends.root.problems }

  /// The receiver of changes that affect who may read a file. It is not retained.
  package var observer: (any TreeObserver)? {
    get { backends.root.observer }
    set { backends.root.observer = newValue }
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
  public var definitions: [ExportDefinition] { backends.root.definitions }

  /// The exports in service, in the order of the configuration.
  public var exports: [Served] { definitions.compactMap { export(id: $0.exportID) } }

  /// Returns the export with this ID, if it is in service.
  public func export(id: UInt32) -> Served? {
    backends.root.export(id: id) ?? backends.mounted(ofExport: id)?.export(id: id)
  }

  /// Returns the exports that admit an address, except those that an enclosing one hides from it.
  public func exports(for address: HostAddress) -> [ExportDefinition] {
    backends.root.exports(for: address)
  }

  /// Returns the exports whose files the peer at an address may cache.
  public func exportIDs(forPeerAt address: HostAddress) -> [UInt32] {
    backends.root.exportIDs(forPeerAt: address)
  }

  /// Also returns the exports in which the peer's entry is unknown, whose files it may keep.
  public func exportIDs(keptByPeerAt address: HostAddress) -> [UInt32] {
    backends.root.exportIDs(keptByPeerAt: address)
  }

  /// Returns the exports with `serve.metadata` below which a file system may have been mounted or
  /// unmounted since the last call.
  public func takeExportsWithChangedMounts() -> Set<UInt32> {
    backends.root.takeExportsWithChangedMounts()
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

  /// Whether the directories in service are still the ones that these definitions name.
  public func serves(_ definitions: [ExportDefinition]) -> Bool {
    backends.all.allSatisfy { $0.serves(definitions) }
  }

  /// Switches to a new set of exports. An export of the same directory keeps its filehandles.
  /// - Returns: the numbers of exports added and removed.
  /// - Throws: if a pseudo path is invalid or etcd fails. The exports are then unchanged.
  @discardableResult
  public func reload(_ definitions: [ExportDefinition]) throws(StorageError) -> (
    added: Int, withdrawn: Int
  ) {
    let own = try backends.root.reload(definitions)
    let counts = backends.mounted.map { $0.reload(definitions) }
    if definitions.contains(where: { $0.filer != nil }) {
      observer?.exportsWillChange()
      observer?.permissionsChanged(of: nil, at: nil)
    }
    return counts.reduce(own) { ($0.added + $1.added, $0.withdrawn + $1.withdrawn) }
  }

  /// Reports the exports that cannot be served yet, and tries to start them in the background. Call
  /// it about once a second.
  /// - Parameter onStart: called when one has started, on a thread that may block.
  public func startWaitingExports(onStart: @escaping @Sendable () -> Void) {
    for backend in backends.all {
      backend.startWaitingExports(among: definitions, onStart: onStart)
    }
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
    for backend in backends.all { backend.invalidateRights() }
  }

  /// Ends the calls that wait for filers, and leaves the locks there for the next run.
  public func disconnect() {
    for backend in backends.mounted { backend.disconnect() }
  }

  /// The number of entries in each long-lived table. docs/design/state.md describes them.
  public var tableSizes: [TableSize] {
    let sizes = backends.all.flatMap { $0.tableSizes }.map { ($0.name, $0.entries) }
    return Dictionary(sizes, uniquingKeysWith: +).sorted { $0.key < $1.key }.map(TableSize.init)
  }
}
