import Dispatch
import Glibc
import Linux
import Support
import Synchronization
import Telemetry

/// The configured exports of all back ends, whether they are in service or wait, and what those
/// back ends share.
///
/// The back ends refer to it, so its methods take them as an argument.
package final class ExportCatalog: Sendable {
  package typealias Backends = [any ExportLifecycle]
  /// The numbers of exports that a reload has added and removed.
  package typealias Counts = (added: Int, withdrawn: Int)

  private struct Reference {
    weak var observer: (any TreeObserver)?
  }

  /// The pause between attempts to start an export that external storage has refused.
  private static let retryInterval = Duration.seconds(5)

  package let key: FilehandleKey
  /// Holds the documents that outlive the process.
  package let store: any StateStore
  package let stateDirectory: String
  package let stateInode: InodeKey
  package let problems: ProblemTracker
  /// Held while the next table is built, which may block.
  private let replacing = Mutex(())
  /// Held while that table takes effect. An export of external storage starts under this lock
  /// alone, so that it does not wait for a disk.
  private let switching = Mutex(())
  private let current: Mutex<ExportTable>
  private let nextAttempt = Mutex(Instant.zero)
  private let reference = Mutex(Reference())

  /// Creates a catalog without exports.
  /// - Parameters:
  ///   - stateDirectory: created with mode 0700 if it is missing.
  ///   - store: holds the filehandle key and the other documents.
  /// - Throws: if the state directory or the key cannot be read.
  package init(
    stateDirectory: String, store: any StateStore, problems: ProblemTracker
  ) throws(StorageError) {
    if mkdir(stateDirectory, 0o700) != 0, errno != EEXIST {
      throw StorageError.stateDirectory(stateDirectory, Errno(errno))
    }
    do throws(Errno) {
      let opened = try Linux.open(path: stateDirectory, flags: O_RDONLY | O_DIRECTORY | O_CLOEXEC)
      stateInode = InodeKey(try Linux.status(of: opened))
    } catch {
      throw StorageError.stateDirectory(stateDirectory, error)
    }
    key = try FilehandleKey(store: store, stateDirectory: stateDirectory)
    let empty = ExportTable(try ExportTable.Layout([]), entries: [], after: nil)
    current = Mutex(empty)
    self.stateDirectory = stateDirectory
    self.store = store
    self.problems = problems
  }

  /// The current exports. An operation that needs them twice should read this once.
  package var table: ExportTable { current.withLock { $0 } }

  /// The receiver of changes that affect who may read a file. It is not retained.
  package var observer: (any TreeObserver)? {
    get { reference.withLock { $0.observer } }
    set { reference.withLock { $0.observer = newValue } }
  }

  /// Runs `body` while no reload and no start of a disk's export is under way.
  package func excludingReloads(_ body: () -> Void) { replacing.withLock { _ in body() } }

  // MARK: Reloading

  /// Sets the first definitions. The exports of external storage wait for `connect`.
  /// - Parameter obstacles: by export ID, why exports must not be opened now.
  /// - Throws: the errors of `reload`.
  package func load(
    _ definitions: [ExportDefinition], in backends: Backends, obstacles: [UInt32: StorageError]
  ) throws(StorageError) {
    _ = try replacing.withLock { _ throws(StorageError) in
      try replace(with: definitions, in: backends, isFirst: true) { _ in obstacles }
    }
  }

  /// Switches to a new set of exports. An export of the same directory keeps its filehandles, opens
  /// and caches, and only gets the new rules. Objects of removed exports fail with NFS4ERR_STALE.
  /// An export that cannot be opened is reported, and does not hold up the others.
  /// - Throws: if a pseudo path is invalid or etcd fails. The exports are then unchanged.
  package func reload(_ definitions: [ExportDefinition], in backends: Backends)
    throws(StorageError) -> Counts
  {
    let (added, withdrawn) = try replacing.withLock { _ throws(StorageError) in
      try replace(with: definitions, in: backends, isFirst: false, WaitingExport.obstacles)
    }
    // This is outside the lock, because it waits for the storage.
    let external = connect(backends, stopping: withdrawn.filter(\.storage.isExternal))
    return (added + external.added, withdrawn.count + external.withdrawn)
  }

  private func replace(
    with definitions: [ExportDefinition], in backends: Backends, isFirst: Bool,
    _ findObstacles: ([ExportDefinition]) -> [UInt32: StorageError]
  ) throws(StorageError) -> (added: Int, withdrawn: [any BackendExport]) {
    let layout = try ExportTable.Layout(definitions)
    let previous = table
    let kept: [(any BackendExport)?] = definitions.map { definition in
      guard let export = previous.export(id: definition.exportID),
        export.storage == definition.storage,
        backends[export.storage]?.mayKeep(export, for: definition) == true
      else { return nil }
      return export
    }
    let obstacles = findObstacles(zip(definitions, kept).filter { $1 == nil }.map(\.0))
    let entries: [ExportTable.Entry] = zip(definitions, kept).map { definition, same in
      if let same { return .served(same) }
      do throws(StorageError) {
        if let obstacle = obstacles[definition.exportID] { throw obstacle }
        guard let export = try backends[definition.storage]?.open(definition) else {
          throw WaitingExport.noResponse
        }
        return .served(export)
      } catch {
        return .waiting(WaitingExport(definition, reason: error))
      }
    }
    var next = ExportTable(
      layout, entries: entries, after: isFirst ? nil : (previous, HostClock.change()))
    for backend in backends { try backend.willReload(from: previous, to: next) }
    var started: [any BackendExport] = []
    switching.withLock { _ in
      started = table.exports.filter { previous.node(of: $0) == nil }
      for export in started where next.entry(id: export.id)?.storage == export.storage {
        next = next.replacing(id: export.id, with: .served(export))
      }
      current.withLock { [next] in $0 = next }
    }
    let withdrawn = (previous.exports + started).filter { next.node(of: $0) == nil }
    for export in withdrawn where !export.storage.isExternal {
      backends[export.storage]?.stop(export, because: .withdrawn)
    }
    // An export of external storage has no problem before its first attempt.
    let reported = report(next.waiting.filter { !$0.definition.storage.isExternal }, in: next)
    for former in previous.definitions where !reported.contains(former.pseudo) {
      problems.resolve(.exportWaiting, subject: former.pseudo)
      problems.resolve(.exportUnavailable, subject: former.pseudo)
    }
    for backend in backends { backend.didReload(from: previous, to: next) }
    return (
      next.exports.count { !$0.storage.isExternal && previous.node(of: $0) == nil }, withdrawn
    )
  }

  /// Applies the definitions to the exports of external storage. It waits for up to three seconds
  /// for new ones to start, and leaves the rest to `startWaitingExports`.
  /// - Parameter removed: exports that have left the table. Stopping one can take seconds, so the
  ///   others get their new rules first.
  @discardableResult
  func connect(_ backends: Backends, stopping removed: [any BackendExport] = []) -> Counts {
    let external = backends.filter { $0.storage.isExternal }
    var replaced: [any BackendExport] = []
    for definition in table.definitions {
      guard let backend = external[definition.storage],
        let export = table.export(id: definition.exportID), !backend.update(export, to: definition),
        suspend(export, as: definition)
      else { continue }
      replaced.append(export)
    }
    for export in removed + replaced { external[export.storage]?.stop(export, because: .withdrawn) }
    let new = waiting(in: external)
    let attempts = DispatchGroup()
    for (export, backend) in new {
      attempts.enter()
      attempt(export, in: backend) { _ in attempts.leave() }
    }
    _ = attempts.wait(timeout: .now() + .seconds(3))
    for (export, _) in waiting(in: external) {
      problems.report(export.problem, for: Problem.recurrence)
    }
    return (new.count, replaced.count)
  }

  /// Ends the calls that wait for external storage, and leaves the locks there for the next run.
  func disconnect(_ backends: Backends) {
    for export in table.exports where export.storage.isExternal {
      guard let backend = backends[export.storage], suspend(export, as: export.definition) else {
        continue
      }
      backend.stop(export, because: .shutdown)
    }
  }

  /// Lets a definition wait in the place of an export. It does not wait for a reload.
  /// - Returns: false if the export is no longer in the table.
  private func suspend(_ export: any BackendExport, as definition: ExportDefinition) -> Bool {
    let entry = ExportTable.Entry.waiting(
      WaitingExport(definition, reason: WaitingExport.noResponse))
    let id = export.id
    return current.withLock { table in
      guard table.export(id: id) === export else { return false }
      table = table.replacing(id: id, with: entry)
      return true
    }
  }

  // MARK: Waiting exports

  private func waiting(in backends: Backends) -> [(WaitingExport, any ExportLifecycle)] {
    table.waiting.compactMap { export in backends[export.definition.storage].map { (export, $0) } }
  }

  /// Reports waiting exports, and the suspended ones of a table. Returns their pseudo paths.
  @discardableResult
  private func report(_ waiting: [WaitingExport], in table: ExportTable) -> Set<String> {
    let detail = "its clients wait, because the configuration has no valid entry for it"
    let suspended: [Problem] = table.definitions.filter(\.isSuspended).map {
      Problem(.exportUnavailable, subject: $0.pseudo, detail: detail)
    }
    let all: [Problem] = waiting.map(\.problem) + suspended
    for problem in all { problems.report(problem, for: Problem.recurrence) }
    return Set(all.map(\.subject))
  }

  /// See `ExportTree.startWaitingExports`.
  func startWaitingExports(in backends: Backends, onStart: @escaping @Sendable () -> Void) {
    let now = MonotonicClock.now()
    let isDue = nextAttempt.withLock { next in
      guard now >= next else { return false }
      next = now + Self.retryInterval
      return true
    }
    let all = waiting(in: backends)
    report(all.map(\.0), in: table)
    for (export, backend) in all where isDue || export.isOutage || !backend.storage.isExternal {
      attempt(export, in: backend) { if $0 { onStart() } }
    }
  }

  private func attempt(
    _ waiting: WaitingExport, in backend: any ExportLifecycle,
    then done: @escaping @Sendable (_ isStarted: Bool) -> Void
  ) {
    waiting.attempt { [self] () throws(StorageError) in
      var isStarted = false
      defer { done(isStarted) }
      isStarted = try start(waiting, in: backend)
    }
  }

  /// - Returns: false if a reload has replaced the entry meanwhile.
  private func start(_ waiting: WaitingExport, in backend: any ExportLifecycle)
    throws(StorageError) -> Bool
  {
    let definition = waiting.definition
    let id = definition.exportID
    guard table.entry(id: id)?.waiting === waiting else { return false }
    // This call is outside the lock, because the storage may stall again.
    let export = try backend.start(definition)
    func serve() throws(StorageError) -> Bool {
      guard table.entry(id: id)?.waiting === waiting else { return false }
      try backend.willServe(export)
      current.withLock { $0 = $0.replacing(id: id, with: .served(export)) }
      problems.resolve(.exportWaiting, subject: definition.pseudo)
      if !definition.isSuspended {
        problems.resolve(.exportUnavailable, subject: definition.pseudo)
      }
      return true
    }
    let isStarted: Bool =
      backend.storage.isExternal
      ? try switching.withLock { _ throws(StorageError) in try serve() }
      : try replacing.withLock { _ throws(StorageError) in try serve() }
    if isStarted { backend.didServe(export) } else { backend.stop(export, because: .unused) }
    return isStarted
  }
}

extension [any ExportLifecycle] {
  fileprivate subscript(storage: StorageKind) -> Element? { first { $0.storage == storage } }
}

extension StorageError {
  /// Returns an error that explains why the state directory is unusable and how to fix it.
  fileprivate static func stateDirectory(_ path: String, _ error: Errno) -> StorageError {
    let advice =
      switch error.code {
      case ENOENT: "create the directory above it, or set state_dir to another directory"
      case EACCES, EPERM:
        "give it to the daemon's user (uid \(geteuid())), mode 0700, or set state_dir to another"
          + " directory"
      case EROFS:
        "mount the file system writable (a systemd unit needs ReadWritePaths= with the path), or"
          + " set state_dir to another directory"
      default: "set state_dir to a directory that only the server uses"
      }
    return StorageError("state_dir \(path): \(error.text): \(advice)")
  }
}
