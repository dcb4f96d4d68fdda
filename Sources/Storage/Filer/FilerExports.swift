import Accounts
import Crypto
import Dispatch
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
  let inodes = InodeTable()
  var group: any EventLoopGroup { MultiThreadedEventLoopGroup.singleton }

  /// Names the MDS to filers. It is the same for all servers of a failover cluster.
  var serverName: String {
    let derived = HKDF<SHA256>.deriveKey(
      inputKeyMaterial: key, info: Array("p2pnfs client name, 1".utf8), outputByteCount: 8)
    return String(derived.withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) }, radix: 16)
  }
}

/// The exports of filers that are configured, whether or not they could be started.
package final class FilerExports: Sendable {
  private enum Entry: Sendable {
    case served(FilerExport)
    case waiting(WaitingExport)
  }

  /// The pause between attempts to start an export that a filer has refused.
  private static let retryInterval = Duration.seconds(5)

  private let context: FilerContext
  private let entries = Mutex<[UInt32: Entry]>([:])
  /// The `dataLossCount` of the withdrawn exports, so that the sum never repeats a value.
  private let earlierLosses = Atomic<UInt32>(0)
  private let nextAttempt = Mutex(Instant.zero)

  /// - Parameter observer: returns the receiver of changes that affect who may read a file.
  package init(
    key: SymmetricKey, store: any StateStore, accounts: NameService, problems: ProblemTracker,
    environment: NFSv3Environment = .standard,
    observer: @escaping @Sendable () -> (any TreeObserver)?
  ) {
    context = FilerContext(
      key: key, store: store, accounts: accounts, problems: problems, environment: environment,
      observer: observer)
  }

  /// The exports in service.
  package var served: [FilerExport] {
    entries.withLock { $0.values.compactMap { if case .served(let one) = $0 { one } else { nil } } }
  }

  /// The exports that have not started.
  package var waiting: [WaitingExport] {
    entries.withLock {
      $0.values.compactMap { if case .waiting(let one) = $0 { one } else { nil } }
    }
  }

  /// Whether an export is of a filer, even if it waits. Never blocks.
  func contains(id: UInt32) -> Bool { entries.withLock { $0[id] != nil } }

  /// Returns the export with an ID; nil if it is not of a filer. Never blocks.
  /// - Throws: NFS4ERR_DELAY if it waits; NFS4ERR_STALE if the filer lacks its directory.
  package func export(id: UInt32) throws(Nfsstat4) -> FilerExport? {
    switch entries.withLock({ $0[id] }) {
    case nil: return nil
    case .served(let export): return export
    case .waiting(let export): throw export.isMissing ? .NFS4ERR_STALE : .NFS4ERR_DELAY
    }
  }

  /// Switches to the exports of filers among new definitions. One of the same directory keeps its
  /// opens, locks and caches, whatever its settings. It waits for up to three seconds for new ones
  /// to start.
  /// - Returns: the numbers of exports added and removed.
  package func reload(_ definitions: [ExportDefinition]) -> (added: Int, withdrawn: Int) {
    let previous = served
    let problems = context.problems
    publish(definitions)
    var next: [UInt32: Entry] = [:]
    for definition in definitions where definition.filer != nil {
      if let same = previous.first(where: { $0.id == definition.exportID }),
        follows(same, to: definition)
      {
        same.adopt(definition)
        next[definition.exportID] = .served(same)
      } else {
        next[definition.exportID] = .waiting(
          WaitingExport(definition, reason: WaitingExport.noResponse))
      }
    }
    for former in waiting {
      problems.resolve(.exportWaiting, subject: former.definition.pseudo)
      problems.resolve(.exportUnavailable, subject: former.definition.pseudo)
    }
    let withdrawn = previous.filter { if case .served = next[$0.id] { false } else { true } }
    entries.withLock { [next] entries in
      entries = next
      for export in withdrawn {
        earlierLosses.wrappingAdd(export.client.dataLossCount &+ 1, ordering: .relaxed)
      }
    }
    for export in withdrawn { export.withdraw(keepsLocks: false) }
    let new = waiting
    let attempts = DispatchGroup()
    for export in new {
      attempts.enter()
      start(export, among: definitions) { _ in attempts.leave() }
    }
    _ = attempts.wait(timeout: .now() + .seconds(3))
    for export in waiting { problems.report(export.problem, for: Problem.recurrence) }
    return (new.count, withdrawn.count)
  }

  /// Whether a running export can serve a definition.
  private func follows(_ export: FilerExport, to definition: ExportDefinition) -> Bool {
    guard let address = definition.filer else { return false }
    do {
      let isSame = try export.follow(address)
      context.problems.resolve(.filerSettingsUnused, subject: definition.pseudo)
      return isSame
    } catch {
      context.problems.report(
        Problem(.filerSettingsUnused, subject: definition.pseudo, detail: "\(error)"))
      return true
    }
  }

  /// Reports the exports that cannot be served yet, and tries to start them in the background. Call
  /// it about once a second.
  /// - Parameter onStart: called when one has started, on a thread that may block.
  package func startWaiting(
    among definitions: [ExportDefinition], onStart: @escaping @Sendable () -> Void
  ) {
    let now = MonotonicClock.now()
    let isDue = nextAttempt.withLock { next in
      guard now >= next else { return false }
      next = now + Self.retryInterval
      return true
    }
    for export in waiting {
      context.problems.report(export.problem, for: Problem.recurrence)
      guard isDue || export.isOutage else { continue }
      start(export, among: definitions) { if $0 { onStart() } }
    }
  }

  private func start(
    _ waiting: WaitingExport, among definitions: [ExportDefinition],
    then done: @escaping @Sendable (_ isStarted: Bool) -> Void
  ) {
    let definition = waiting.definition
    waiting.attempt { [self] () throws(StorageError) in
      var isStarted = false
      defer { done(isStarted) }
      let prefix = definition.pseudo == "/" ? "/" : definition.pseudo + "/"
      if let inner = definitions.first(where: {
        $0.pseudo != definition.pseudo && $0.pseudo.hasPrefix(prefix)
      }) {
        throw StorageError(
          "the export \(inner.pseudo) lies within this export of a filer; change either 'pseudo'")
      }
      guard let address = definition.filer else { return }
      let export = try FilerExport(definition, at: address, in: context)
      isStarted = entries.withLock { entries in
        guard case .waiting(let current) = entries[export.id], current === waiting else {
          return false
        }
        entries[export.id] = .served(export)
        return true
      }
      guard isStarted else { return export.withdraw(keepsLocks: true) }
      context.problems.resolve(.exportWaiting, subject: definition.pseudo)
      context.problems.resolve(.exportUnavailable, subject: definition.pseudo)
      let facts = export.client.facts
      context.problems.logger.notice(
        "connected to a filer",
        metadata: [
          "filer": "\(address)", "version": "\(facts.version.rawValue)", "acls": "\(facts.hasACLs)",
        ])
    }
  }

  /// See `FileWriting.dataLossCount`.
  package var dataLossCount: UInt32 {
    entries.withLock { entries in
      entries.values.reduce(earlierLosses.load(ordering: .relaxed)) { sum, entry in
        guard case .served(let export) = entry else { return sum }
        return sum &+ export.client.dataLossCount
      }
    }
  }

  /// Releases what is unused. Call it about once a second. Never blocks.
  /// - Parameter mayReclaim: whether clients may still reclaim state of the previous run in an
  ///   export.
  package func expire(hasMissedLocks: () -> Bool, mayReclaim: (_ export: UInt32) -> Bool) {
    for export in served {
      if !mayReclaim(export.id) { export.endGrace(hasMissedLocks: hasMissedLocks()) }
      export.expire(now: MonotonicClock.now())
    }
  }

  /// Ends all calls, and leaves the locks at the filers for the next run.
  package func stop() {
    let all = served
    entries.withLock { entries in
      entries = entries.mapValues { entry in
        guard case .served(let export) = entry else { return entry }
        earlierLosses.wrappingAdd(export.client.dataLossCount &+ 1, ordering: .relaxed)
        return .waiting(WaitingExport(export.definition, reason: WaitingExport.noResponse))
      }
    }
    for export in all {
      // NLM ties a lock to its host, so the next leader could neither resume nor release it.
      export.stop(keepsLocks: !context.store.isShared || export.client.facts.version != .v3)
    }
  }

  package var tableSizes: [TableSize] {
    // The gauges exist even while no filer is served.
    let names = [
      "filer_delegations", "filer_hidden_files", "filer_long_handles", "filer_names",
      "filer_objects", "filer_recent_opens", "filer_verdicts", "filer_locked_names",
      "filer_used_files",
    ]
    return names.map { TableSize($0, 0) } + served.flatMap(\.tableSizes)
      + [TableSize("filer_inodes", context.inodes.count)]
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

extension FilerExport {
  /// Whether it is connected as a definition says.
  package func serves(_ other: ExportDefinition) -> Bool {
    other.exportID == id && other.filer == address
  }
}

extension Problem.Kind {
  static let filerSettingsUnused = Problem.Kind(
    "filer_settings_unused",
    summary: "a filer does not work with an export's new settings, so the previous ones remain",
    remedy: "correct the export's 'filer' keys, and reload")
}
