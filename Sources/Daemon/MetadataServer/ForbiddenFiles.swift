import PosixVFS
import ClusterWire
import Logging
import NIOCore
import Support
import Synchronization

/// The files that the current `serve` rules forbid peers to cache. Peers use this to purge blocks
/// that they fetched under earlier rules.
///
/// The files are found by walking every export that has such rules: at startup, when the rules
/// change, and hourly, because files are renamed and grow. A cached file that a complete walk did
/// not find has been deleted and is purged too, because the path that the rules apply to is no
/// longer known. Each file takes eight bytes.
///
/// A walk does not find directory objects or bundles, so peers also purge the ones that the MDS
/// served before the walk.
final class ForbiddenFiles: Sendable {
  /// The maximum number of files remembered. Beyond it, deleted files and the omitted forbidden
  /// ones stay on the peers' disks, although they are not served.
  static let limit = 16 << 20
  /// The maximum number of new files tracked between two walks. Further ones may be treated as
  /// deleted and fetched again.
  private static let newLimit = 1 << 20
  static let interval = Duration.seconds(3600)

  /// The files that a walk found.
  private struct Files: Sendable {
    /// The upper halves of the file IDs, sorted by `finish`.
    var forbidden: [UInt64] = []
    var allowed: [UInt64] = []
    /// The exports whose files are all listed in `forbidden` or `allowed`.
    var whole: Set<UInt32> = []
    private var areTooMany = false
    /// Whether even the list of forbidden files was truncated.
    private(set) var isTruncated = false

    mutating func add(_ file: FileID, isAllowed: Bool) {
      if allowed.count + forbidden.count >= ForbiddenFiles.limit {
        (allowed, areTooMany) = ([], true)
      }
      if !isAllowed {
        isTruncated = forbidden.count >= ForbiddenFiles.limit
        if !isTruncated { forbidden.append(file.high) }
      } else if !areTooMany {
        allowed.append(file.high)
      }
    }

    mutating func finish() {
      forbidden.sort()
      allowed.sort()
      if areTooMany { whole = [] }
    }
  }

  private struct State {
    /// The version of the result. It changes when a walk finds something new, and is 0 before the
    /// first walk.
    var number: UInt64 = 0
    var files = Files()
    /// The exports whose deleted files have been reported to peers under the current `number`.
    var reportedExports: Set<UInt32> = []
    /// The exports that have rules and are therefore walked.
    var ruled: Set<UInt32> = []
    /// New files: those that were served to peers but that no walk has found yet.
    var given: Set<UInt64> = []
    /// Files that peers may have cached and that clients' changes have made forbidden since the
    /// walk.
    var late: Set<UInt64> = []
    var isWalking = false
    /// Whether the rules changed during the current walk.
    var isOutdated = false
    var walkedAt: Duration?
  }

  private let state = Mutex(State())
  private let now: @Sendable () -> Duration
  private let logger: Logger

  init(now: @escaping @Sendable () -> Duration, logger: Logger) {
    self.now = now
    self.logger = logger
  }

  /// Whether a walk is due.
  var isDue: Bool { isDue(after: Self.interval) }

  /// Whether no scan of the exports is running and the last one ended at least `interval` ago.
  func isDue(after interval: Duration) -> Bool {
    let now = now()
    return state.withLock { state in
      !state.isWalking && (state.walkedAt.map { now - $0 >= interval } ?? true)
    }
  }

  /// Records that the rules have changed. Peers get no result until the next walk is done, and then
  /// recheck everything that they hold.
  func rulesChanged() {
    state.withLock { state in
      state.number = 0
      state.isOutdated = state.isWalking
    }
  }

  /// Records that a block of a file was served to a peer.
  func noteServed(_ file: FileID) {
    state.withLock { state in
      guard state.ruled.contains(file.export), state.given.count < Self.newLimit,
        !state.files.allowed.hasSorted(file.high)
      else { return }
      state.given.insert(file.high)
    }
  }

  /// Records files that clients' changes have made forbidden.
  func add(_ files: [UInt64]) {
    guard !files.isEmpty else { return }
    state.withLock { state in
      let known = state.files.allowed
      let late = files.filter { known.isEmpty || known.hasSorted($0) || state.given.contains($0) }
      guard !late.isEmpty, state.late.count < Self.newLimit else { return }
      state.late.formUnion(late)
      if state.number != 0 { state.number = .random(in: 1...(.max)) }
    }
  }

  /// Walks the exports again. Blocks on the file system, possibly for minutes.
  func walk(_ tree: PosixTree) {
    let mayBegin = state.withLock { state in
      if state.isWalking {
        state.isOutdated = true
        return false
      }
      (state.isWalking, state.isOutdated) = (true, false)
      return true
    }
    guard mayBegin else { return }
    while !finish(find(tree), tree) {}
  }

  /// The result of a walk, and the sets of new files as they were when it began.
  private struct Findings {
    let files: Files
    let exports: Set<UInt32>
    let given: Set<UInt64>
    let late: Set<UInt64>
    let names: ExcludedNames
  }

  private func find(_ tree: PosixTree) -> Findings {
    let names = tree.serveRules.excludedNames.withLock { $0 }
    let exports = tree.registry.exportsWithRules
    let ids = Set(exports.map(\.id))
    let (given, late) = state.withLock { state in
      state.ruled = ids
      return (state.given, state.late)
    }
    let moves = tree.serveRules.movedDirectories.load(ordering: .acquiring)
    var files = Files()
    for export in exports {
      let isWhole = tree.scanner.forEachFile(of: export) { files.add($0, isAllowed: $1) }
      if isWhole { files.whole.insert(export.id) }
    }
    // A directory was renamed, so the walk may have missed its files. Another walk follows soon.
    if tree.serveRules.movedDirectories.load(ordering: .acquiring) != moves { files.whole = [] }
    files.finish()
    return Findings(files: files, exports: ids, given: given, late: late, names: names)
  }

  /// - Returns: false if the rules changed during the walk.
  private func finish(_ found: Findings, _ tree: PosixTree) -> Bool {
    let now = now()
    // Only this function modifies `files`, so they can be compared outside the lock.
    let isSame = state.withLock { $0.files }.forbidden == found.files.forbidden
    let isDone = state.withLock { state in
      if state.isOutdated {
        state.isOutdated = false
        return false
      }
      (state.isWalking, state.walkedAt) = (false, now)
      state.files = found.files
      state.given.subtract(found.given)
      state.late.subtract(found.late)
      if state.number == 0 || !isSame || !found.files.whole.isSubset(of: state.reportedExports) {
        (state.number, state.reportedExports) = (.random(in: 1...(.max)), found.files.whole)
      }
      return true
    }
    guard isDone else { return false }
    tree.serveRules.excludedNames.withLock {
      $0.found(
        found.files.forbidden, in: found.files.isTruncated ? [] : found.exports, since: found.names)
    }
    if !isSame, !found.files.forbidden.isEmpty {
      logger.notice(
        "telling peers to purge files that the 'serve' rules exclude",
        metadata: ["files": "\(found.files.forbidden.count)"])
    }
    return true
  }

  /// Returns the reply to KEEP.
  /// - Parameter exports: the exports whose files the calling peer may cache at all.
  func reply(to arguments: KEEP1args, exports: [UInt32]) -> KEEP1res {
    let (number, files, given, late) = state.withLock { ($0.number, $0.files, $0.given, $0.late) }
    let isWhole = files.whole.contains(arguments.export)
    let forbidden = arguments.files.filter { file in
      files.forbidden.hasSorted(file) || late.contains(file)
        || isWhole && !files.allowed.hasSorted(file) && !given.contains(file)
    }
    return KEEP1res(rules: number, forbidden: forbidden, exports: exports)
  }
}

extension ForbiddenFiles {
  var tableSizes: [TableSize] {
    state.withLock { state -> [TableSize] in
      [
        TableSize("rule_files", state.files.allowed.count + state.files.forbidden.count),
        TableSize("rule_new_files", state.given.count + state.late.count),
      ]
    }
  }
}
