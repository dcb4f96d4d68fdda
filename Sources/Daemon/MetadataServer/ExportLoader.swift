import Backends
import Exports
import LocalDisk
import Settings
import Synchronization

/// Turns the configured exports into those that are served, at the start and after each change.
final class ExportLoader: Sendable {
  private struct State {
    var configured: [ExportSettings]
    /// In a trial, the contents of /var/lib/nfs/etab when it was last read.
    var table: [UInt8]?
    var lastFlush: String?
    var applied: [ExportSettings] = []

    var current: [ExportSettings] {
      table.map { KernelExports(table: $0).applied(to: configured) } ?? configured
    }
  }

  /// A copy of the table, because a trial can start before the kernel's server does.
  private static let document = "etab"

  private let state: Mutex<State>
  private let store: any StateStore
  private let named: NamedClients

  /// Reads from the disk, so do not call it on an event loop.
  init(_ settings: MetadataServerSettings, store: any StateStore, named: NamedClients) {
    var state = State(configured: settings.exports)
    if settings.isTrial { state.table = KernelServer()?.table ?? (try? store.read(Self.document)) }
    state.applied = state.current
    self.state = Mutex(state)
    self.store = store
    self.named = named
  }

  /// The exports with which the server starts.
  var initial: [ExportDefinition] {
    state.withLock { $0.applied }.map { ExportDefinition($0, named: named) }
  }

  /// Applies a configuration, and the current answers of the name service. It blocks.
  func reload(_ exports: [ExportSettings], in service: MetadataService) throws(StorageError) {
    try state.withLock { state throws(StorageError) in
      state.configured = exports
      try apply(&state, in: service)
    }
  }

  /// Applies a change of the kernel server's exports to a trial. It blocks.
  func follow(_ kernel: KernelServer, in service: MetadataService) throws(StorageError) {
    guard let table = kernel.table else { return }
    try state.withLock { state throws(StorageError) in
      // exportfs also makes the kernel's server forget the members of netgroups.
      guard table != state.table || kernel.lastFlush ?? "" != state.lastFlush else { return }
      if (try? store.read(Self.document)) != table {
        try? store.replace(Self.document, with: table)
      }
      var next = state
      next.table = table
      next.lastFlush = kernel.lastFlush ?? ""
      try apply(&next, in: service)
      state = next
    }
  }

  private func apply(_ state: inout State, in service: MetadataService) throws(StorageError) {
    let tree = service.operations.fileSystem
    tree.invalidateRights()
    named.names.invalidate()
    tree.disk.monitor.retireReplacedMounts()
    let current = state.current
    let exports = current.map { ExportDefinition($0, named: named) }
    // The new definitions do not know which hosts the names have matched so far.
    let changed = zip(current, exports).filter { [applied = state.applied] in
      !applied.contains($0.0) || ClientList($0.0.clients).hasNames
    }
    guard current != state.applied || !changed.isEmpty || !tree.serves(exports) else {
      return
    }
    try service.maintenance.reload(exports, changed: Set(changed.map(\.1.exportID)))
    state.applied = current
  }
}
