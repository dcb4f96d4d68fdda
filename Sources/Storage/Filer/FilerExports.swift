import Accounts
import Crypto
import Exports
import FilerClients
import NFSv4
import NIOCore
import NIOPosix
import Support
import Synchronization
import Telemetry

/// What the exports of all filers share.
struct FilerContext: Sendable {
  /// The secret from which filehandles and permission classes are derived.
  let key: SymmetricKey
  let store: any StateStore
  let accounts: NameService
  let problems: ProblemTracker
  let environment: NFSv3Environment
  let observer: @Sendable () -> (any TreeObserver)?
  /// Nil without failover.
  let fence: NFSv4Fence?
  let inodes = InodeTable()
  var group: any EventLoopGroup { MultiThreadedEventLoopGroup.singleton }

  /// Names the MDS to filers. It is the same for all servers of a failover cluster.
  var serverName: String {
    let derived = HKDF<SHA256>.deriveKey(
      inputKeyMaterial: key, info: Array("p2pnfs client name, 1".utf8), outputByteCount: 8)
    return String(derived.withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) }, radix: 16)
  }
}

/// Connects and disconnects the exports of filers for `ExportCatalog`.
package final class FilerExports: ExportLifecycle {
  /// What `dataLossCount` adds up.
  private struct Losses {
    var exports: [FilerExport] = []
    /// The counts of the exports that have stopped, so that the sum never repeats a value.
    var earlier: UInt32 = 0
  }

  let catalog: ExportCatalog
  private let context: FilerContext
  private let losses = Mutex(Losses())

  init(_ catalog: ExportCatalog, accounts: NameService, environment: NFSv3Environment) {
    self.catalog = catalog
    // The catalog holds the exports, and they hold the context.
    context = FilerContext(
      key: catalog.key.secret, store: catalog.store, accounts: accounts, problems: catalog.problems,
      environment: environment, observer: { [weak catalog] in catalog?.observer },
      fence: catalog.store.isShared
        ? NFSv4Fence(store: catalog.store, problems: catalog.problems) : nil)
    publish(catalog.table.definitions)
  }

  package var storage: StorageKind { .filer }

  /// The exports in service.
  var served: [FilerExport] { catalog.table.exports.compactMap { $0.filer } }

  /// Returns the export with an ID, if it is of a filer and in service. Never blocks.
  func export(id: UInt32) -> FilerExport? { catalog.table.export(id: id)?.filer }

  /// Only the filer can tell whether it is the same directory, so `update` decides.
  package func mayKeep(_ export: any BackendExport, for definition: ExportDefinition) -> Bool {
    true
  }

  package func open(_ definition: ExportDefinition) -> (any BackendExport)? { nil }

  package func willReload(from previous: ExportTable, to next: ExportTable) {
    catalog.observer?.exportsWillChange()
  }

  package func didReload(from previous: ExportTable, to next: ExportTable) {
    catalog.observer?.permissionsChanged(of: nil, at: nil)
    publish(next.definitions)
  }

  /// An export of the same directory keeps its opens, locks and caches, whatever its settings.
  package func update(_ export: any BackendExport, to definition: ExportDefinition) -> Bool {
    guard let export = export.filer, let address = definition.filer else { return false }
    do {
      let isSame = try export.follow(address)
      context.problems.resolve(.filerSettingsUnused, subject: definition.pseudo)
      guard isSame else { return false }
    } catch {
      context.problems.report(
        Problem(.filerSettingsUnused, subject: definition.pseudo, detail: "\(error)"))
    }
    export.adopt(definition)
    return true
  }

  package func start(_ definition: ExportDefinition) throws(StorageError) -> any BackendExport {
    let prefix = definition.pseudo == "/" ? "/" : definition.pseudo + "/"
    if let inner = catalog.table.definitions.first(where: {
      $0.pseudo != definition.pseudo && $0.pseudo.hasPrefix(prefix)
    }) {
      throw StorageError(
        "the export \(inner.pseudo) lies within this export of a filer; change either 'pseudo'")
    }
    guard let address = definition.filer else { preconditionFailure("not an export of a filer") }
    return try FilerExport(definition, at: address, in: context)
  }

  package func willServe(_ export: any BackendExport) {
    guard let export = export.filer else { return }
    losses.withLock { $0.exports.append(export) }
  }

  package func didServe(_ export: any BackendExport) {
    guard let export = export.filer else { return }
    let facts = export.client.facts
    context.problems.logger.notice(
      "connected to a filer",
      metadata: [
        "filer": "\(export.address)", "version": "\(facts.version.rawValue)",
        "acls": "\(facts.hasACLs)",
      ])
  }

  package func stop(_ export: any BackendExport, because reason: StopReason) {
    guard let export = export.filer else { return }
    losses.withLock { losses in
      guard let index = losses.exports.firstIndex(where: { $0 === export }) else { return }
      losses.exports.remove(at: index)
      losses.earlier &+= export.client.dataLossCount &+ 1
    }
    switch reason {
    case .withdrawn: export.withdraw(keepsLocks: false)
    case .unused: export.withdraw(keepsLocks: true)
    case .shutdown:
      // NLM ties a lock to its host, so the next leader could neither resume nor release it.
      export.stop(keepsLocks: !context.store.isShared || export.client.facts.version != .v3)
    }
  }

  /// See `FileWriting.dataLossCount`.
  var dataLossCount: UInt32 {
    losses.withLock { losses in
      losses.exports.reduce(losses.earlier) { $0 &+ $1.client.dataLossCount }
    }
  }

  var tableSizes: [TableSize] {
    // The gauges exist even while no filer is served.
    let names = [
      "filer_delegations", "filer_hidden_files", "filer_long_handles", "filer_names",
      "filer_objects", "filer_recent_opens", "filer_verdicts", "filer_locked_names",
      "filer_used_files",
    ]
    return names.map { TableSize($0, 0) } + served.flatMap(\.tableSizes)
      + [TableSize("filer_inodes", context.inodes.count)]
      + [TableSize("filer_sessions", context.fence?.count ?? 0)]
  }
}

/// All servers of a failover cluster must export the same directories with the same version of NFS,
/// or a takeover would make all filehandles stale. Each may know a filer by another name.
extension FilerExports {
  private static let document = "filer-roots.json"

  /// Describes the exports of filers, by pseudo path.
  private static func roots(of definitions: [ExportDefinition]) -> [String: String] {
    definitions.reduce(into: [:]) { roots, definition in
      roots[definition.pseudo] = definition.filer.map {
        $0.path + ($0.version == .v3 ? " with NFSv3" : "")
      }
    }
  }

  private func publish(_ definitions: [ExportDefinition]) {
    guard context.store.isShared else { return }
    do {
      try context.store.writeJSON(Self.roots(of: definitions), to: Self.document)
    } catch {
      context.problems.report(
        Problem(.filerStateNotSaved, subject: Self.document, detail: "\(error)"))
    }
  }

  /// Compares a standby's exports with the leader's, unless the store cannot be read. It blocks on
  /// the store, and calls no filer.
  /// - Throws: an error that names the export that differs.
  package static func checkPortability(of definitions: [ExportDefinition], store: any StateStore)
    throws(StorageError)
  {
    let published = try? store.readJSON([String: String].self, from: document)
    for (pseudo, own) in roots(of: definitions) {
      guard let served = published?[pseudo], served != own else { continue }
      throw StorageError(
        "export \(pseudo): the filer's \(own) is not the directory that the leader served, "
          + "\(served); give every MDS the same 'filer' and 'filer_version'")
    }
  }
}

extension Problem.Kind {
  static let filerSettingsUnused = Problem.Kind(
    "filer_settings_unused",
    summary: "a filer does not work with an export's new settings, so the previous ones remain",
    remedy: "correct the export's 'filer' keys, and reload")
}
