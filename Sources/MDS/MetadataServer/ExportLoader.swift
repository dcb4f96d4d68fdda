import Exports
import FilerClients
import NIOCore
import Settings
import Synchronization
import Telemetry

/// Turns the configured exports into those that are served, at the start and after each change.
final class ExportLoader: Sendable {
  private struct State {
    private(set) var configured: [ExportSettings] = []
    /// In a trial, the contents of /var/lib/nfs/etab when it was last read.
    var table: [UInt8]?
    var lastFlush: String?
    var isTrial = false
    var files = ClientFiles()
    /// The files as they were last read, which `files` follows once they stay the same.
    var latestFiles = ClientFiles()
    var storedLists = ClientFiles.Lists()
    var faults: [Problem] = []
    var applied: [ExportSettings] = []
    var offered = FollowedFilers.Offers()

    mutating func configure(_ exports: [ExportSettings]) {
      configured = exports
      files.read(for: exports)
    }

    mutating func evaluate() -> [ExportSettings] {
      let configured = FollowedFilers.expand(configured, with: offered)
      if let table { return KernelExports(table: table).applied(to: configured) }
      guard !isTrial else { return configured }
      let result = files.applied(to: configured, after: applied)
      faults = result.faults
      return result.exports
    }
  }

  /// A copy of the table, because a trial can start before the kernel's server does.
  private static let document = "etab"
  /// A copy of the filers' lists, or a restart would admit the removed hosts again.
  private static let listsDocument = "filer-clients"

  private let state: Mutex<State>
  private let store: any StateStore
  private let named: NamedClients
  private let grants: NodeGrants

  /// Reads from the disk, so do not call it on an event loop.
  init(
    _ settings: MetadataServerSettings, store: any StateStore, named: NamedClients,
    followed: FollowedFilers
  ) {
    var state = State()
    state.offered = followed.storedOffers
    grants = followed.grants
    state.isTrial = settings.isTrial
    state.configure(settings.exports)
    if settings.isTrial { state.table = KernelServer()?.table ?? (try? store.read(Self.document)) }
    let lists = try? store.readJSON(ClientFiles.Lists.self, from: Self.listsDocument)
    state.files.lists = lists ?? [:]
    state.storedLists = state.files.lists
    state.applied = state.evaluate()
    self.state = Mutex(state)
    self.store = store
    self.named = named
  }

  /// The exports with which the server starts.
  var initial: [ExportDefinition] {
    state.withLock { $0.applied }.map { ExportDefinition($0, named: named, grants: grants) }
  }

  /// The exports in service. It may block.
  var current: [ExportSettings] { state.withLock { $0.applied } }

  /// The entries that name a filer alone. It may block.
  var followed: [ExportSettings] {
    state.withLock { $0.configured }.filter { $0.filer?.isFollowed == true }
  }

  /// Applies a change of the exports of followed filers. It blocks.
  func offer(_ offers: FollowedFilers.Offers, in service: MetadataService) throws(StorageError) {
    try state.withLock { state throws(StorageError) in
      guard offers != state.offered else { return }
      var next = state
      next.offered = offers
      try apply(&next, in: service)
      state = next
    }
  }

  /// Applies a configuration, and the current answers of the name service. It blocks.
  func reload(_ exports: [ExportSettings], in service: MetadataService) throws(StorageError) {
    try state.withLock { state throws(StorageError) in
      state.configure(exports)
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

  /// Applies a change of the files in `clients_from` once two calls in a row have seen it, because
  /// a file may be half written. It blocks.
  /// - Returns: whether the exports have changed.
  func followFiles(in service: MetadataService, _ problems: ProblemTracker) -> Bool {
    state.withLock { state in
      guard !state.isTrial else { return false }
      let before = state.applied
      var files = state.files
      files.read(for: state.configured)
      if exchange(&state.latestFiles, with: files) == files { adopt(files, &state, in: service) }
      for fault in state.faults { problems.report(fault, for: .seconds(3)) }
      return state.applied != before
    }
  }

  /// Asks the filers of exports with `clients_from` for their clients. A list stays in force while
  /// its filer does not reply. It blocks.
  func followFilers(
    in service: MetadataService, group: any EventLoopGroup, _ problems: ProblemTracker
  ) {
    // With a configured port, rpcbind may describe another server on the same host.
    let filers = state.withLock { $0.configured }.filter { $0.clientsFile != nil }
      .compactMap(\.filer).filter { $0.port == nil }
    for host in Set(filers.map(\.host)) {
      let options = FilerOptions(
        address: FilerAddress(host: host, path: "/"), clientName: "", group: group,
        problems: problems)
      guard let list = options.listExports() else { continue }
      state.withLock { state in
        var files = state.files
        files.record(list, of: host, for: filers)
        adopt(files, &state, in: service)
        guard files.lists != state.storedLists,
          (try? store.writeJSON(files.lists, to: Self.listsDocument)) != nil
        else { return }
        state.storedLists = files.lists
      }
    }
  }

  private func adopt(_ files: ClientFiles, _ state: inout State, in service: MetadataService) {
    guard files != state.files else { return }
    var next = state
    next.files = files
    do {
      try apply(&next, in: service)
      state = next
    } catch {
      // The text that cannot be applied may have removed a client.
      next = state
      next.files.refuse(changesIn: files, because: "\(error)")
      if next.files != state.files, (try? apply(&next, in: service)) != nil { state = next }
      state.faults = [Problem(.clientsFileUnusable, subject: "clients_from", detail: "\(error)")]
    }
  }

  private func apply(_ state: inout State, in service: MetadataService) throws(StorageError) {
    let tree = service.operations.fileSystem
    tree.invalidateRights()
    named.names.invalidate()
    for local in tree.localStorage { local.retireReplacedMounts() }
    let current = state.evaluate()
    let exports = current.map { ExportDefinition($0, named: named, grants: grants) }
    // The new definitions do not know which hosts the names have matched so far.
    let changed = zip(current, exports).filter { [applied = state.applied] in
      !applied.contains($0.0) || ClientList($0.0.clients).hasNames || $0.0.listedHosts != nil
    }
    guard current != state.applied || !changed.isEmpty || !tree.serves(exports) else {
      return
    }
    try service.addBackends(for: exports)
    try service.maintenance.reload(exports, changed: Set(changed.map(\.1.exportID)))
    state.applied = current
  }
}
