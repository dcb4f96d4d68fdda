import Exports
import Logging
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let namesUnchecked = Self(
    "names_unchecked",
    summary: "the MDS cannot check all names against 'serve', so peers get no hard-linked files",
    remedy: "let the MDS read every directory of the export, up to 500 levels deep, and reload it")
}

/// Finds the files that the `serve` rules exclude, and withdraws them from the `DistributedFiles`,
/// so that peers evict the blocks that they fetched under earlier rules or names.
///
/// It walks every export that has such rules: at startup, when the rules change, and hourly,
/// because files are renamed and grow. Only a walk finds all names of a hard-linked file.
package final class RuleScanner: Sendable {
  /// The maximum number of excluded files that a walk records, at eight bytes each. Further ones
  /// stay on the peers' disks, although the MDS no longer serves them.
  private static let limit = 16 << 20
  static let interval = Duration.seconds(3600)

  private struct State {
    var version: UInt64 = 0
    var isWalking = false
    /// Whether the rules changed during the current walk.
    var isOutdated = false
    var walkedAt: Instant?
  }

  private let state = Mutex(State())
  private let now: @Sendable () -> Instant
  private let logger: Logger

  init(now: @escaping @Sendable () -> Instant, logger: Logger) {
    self.now = now
    self.logger = logger
  }

  /// The version of the rules that peers are told, or 0 until a walk has applied them. When it
  /// changes, peers recheck everything that they hold and forget the replies to PERMIT.
  var version: UInt64 { state.withLock { $0.version } }

  /// Whether no walk is running and the last one ended at least `interval` ago.
  package func isDue(after interval: Duration = RuleScanner.interval) -> Bool {
    let now = now()
    return state.withLock { state in
      !state.isWalking && (state.walkedAt.map { now - $0 >= interval } ?? true)
    }
  }

  /// Records that the rules have changed.
  package func rulesChanged() {
    state.withLock { state in
      state.version = 0
      state.isOutdated = state.isWalking
    }
  }

  /// Withdraws the files that were found to be excluded outside a walk, for example because a
  /// client renamed them.
  package func withdrawNewlyExcluded(_ serveRules: ServeRules) {
    let files = serveRules.excludedNames.withLock { $0.takeNew() }
    if serveRules.distributed.withdraw(files) > 0 { renewVersion() }
  }

  /// Walks the exports again. Blocks on the file system, possibly for minutes.
  package func walk(_ serveRules: ServeRules) {
    let mayBegin = state.withLock { state in
      if state.isWalking {
        state.isOutdated = true
        return false
      }
      state.isWalking = true
      state.isOutdated = false
      return true
    }
    guard mayBegin else { return }
    while !walkOnce(serveRules) {}
  }

  /// - Returns: false if the rules changed during the walk.
  private func walkOnce(_ serveRules: ServeRules) -> Bool {
    let names = serveRules.excludedNames.withLock { $0 }
    let exports = serveRules.tree.exports.filter(\.definition.hasServeRules)
    let problems = serveRules.tree.problems
    var files: [UInt64] = []
    var complete: Set<UInt32> = []
    for export in exports {
      let isComplete = serveRules.tree.shared.forEachExcludedFile(inExport: export.id) {
        if files.count < Self.limit { files.append($0.high) }
      }
      if isComplete {
        complete.insert(export.id)
        problems.resolve(.namesUnchecked, subject: export.definition.path)
      } else if !export.definition.mayServe(nil, 0) {
        problems.report(
          Problem(.namesUnchecked, subject: export.definition.path), for: Self.interval * 2)
      }
    }
    files.sort()
    if !state.withLock({ $0.isOutdated }) {
      // Record the names first, so that no peer can fetch a withdrawn file by another name.
      let known: Set<UInt32> = files.count < Self.limit ? complete : []
      serveRules.excludedNames.withLock { [files] in $0.found(files, in: known, since: names) }
      withdraw(files, serveRules)
    }
    let now = now()
    return state.withLock { state in
      if state.isOutdated {
        state.isOutdated = false
        return false
      }
      state.isWalking = false
      state.walkedAt = now
      if state.version == 0 { state.version = .random(in: 1...(.max)) }
      return true
    }
  }

  private func withdraw(_ files: [UInt64], _ serveRules: ServeRules) {
    let count = serveRules.distributed.withdraw(revealing: files)
    guard count > 0 else { return }
    renewVersion()
    logger.notice(
      "telling peers to purge files that the 'serve' rules exclude",
      metadata: ["files": "\(count)"])
  }

  private func renewVersion() {
    state.withLock { if $0.version != 0 { $0.version = .random(in: 1...(.max)) } }
  }
}
