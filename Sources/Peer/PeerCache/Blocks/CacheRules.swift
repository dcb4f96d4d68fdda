import ClusterWire
import Logging
import NIOCore
import NIOPosix
import Support
import Synchronization
import XDR

/// Evicts files that the MDS's export rules no longer allow peers to cache, and files that were
/// deleted or made private.
///
/// The peer learns the version of the rules from the replies to its reports, and polls the MDS if
/// there is none for a few seconds. At startup and whenever the version changes, it asks the MDS
/// about every cached file. It repeats the scan a minute later, because a block may meanwhile have
/// arrived from a peer that still had the old rules. A file that may be private is also checked
/// after each such block, however late it comes. Between versions the peer follows the MDS's log of
/// withdrawn files, which it also reads twice.
package struct CacheRules: Sendable {
  /// Holds the rules in the latest reply to a report until they are applied.
  package final class Inbox: Sendable {
    private let latest = Mutex<(rules: KEEP1res?, isTaken: Bool)>((nil, true))

    package init() {}

    var isEmpty: Bool { latest.withLock { $0.isTaken } }

    /// Returns whether the rules differ from the previous ones.
    package func post(_ rules: KEEP1res) -> Bool {
      latest.withLock { Swift.exchange(&$0, with: (rules, false)).rules != rules }
    }

    func take() -> KEEP1res? {
      latest.withLock { Swift.exchange(&$0.isTaken, with: true) ? nil : $0.rules }
    }
  }

  /// The poll interval while the MDS does not reply.
  private static let retryInterval = Duration.milliseconds(200)
  /// How often the inbox is checked in one poll interval.
  private static let stepsPerPoll = 5
  /// The number of poll intervals between the first scan of the cache and the second.
  private static let rescanDelayPolls = 12

  let exchange: BlockExchange
  let threads: NIOThreadPool
  let logger: Logger
  /// The poll interval.
  let interval: Duration
  let inbox: Inbox
  /// Called for each reply from the MDS, with whether none, some or all exports are `secure`.
  let onSecureExports: @Sendable (SecureExports1) -> Void

  package init(
    exchange: BlockExchange, threads: NIOThreadPool, logger: Logger,
    interval: Duration = .seconds(5), inbox: Inbox = Inbox(),
    onSecureExports: @escaping @Sendable (SecureExports1) -> Void = { _ in }
  ) {
    self.exchange = exchange
    self.threads = threads
    self.logger = logger
    self.interval = interval
    self.inbox = inbox
    self.onSecureExports = onSecureExports
  }

  /// Polls the MDS until the task is cancelled.
  package func run() async throws {
    var applied: UInt64 = 0
    var rescanAt: Instant?
    var knownReopenCount = 0
    var knownExports: Set<UInt32>?
    var withdrawals: UInt64?
    var rereads: [(at: Instant, since: UInt64)] = []
    var unchecked: Set<FileID> = []
    while true {
      let now = MonotonicClock.now()
      let later = now + interval * Self.rescanDelayPolls
      var current = inbox.take()
      if current == nil {
        current = await ask(applied)
        if let current { exchange.gate.update(current) }
      }
      if let current {
        onSecureExports(current.secure)
        let exports = Set(current.exports)
        let isNews = Swift.exchange(&knownExports, with: exports) != exports
        // A reopened cache directory may hold blocks that the current export rules forbid.
        let reopenCount = exchange.store.reopenCount.load(ordering: .acquiring)
        let isReopened = reopenCount != knownReopenCount
        if isReopened {
          knownReopenCount = reopenCount
          applied = 0
        }
        if isNews || isReopened { await remove { !exports.contains($0.export) } }
      }
      if let current, current.rules != 0 {
        if current.rules != applied {
          if await apply(current.rules) {
            applied = current.rules
            rescanAt = later
          }
        } else if let due = rescanAt, now > due, await apply(applied) {
          rescanAt = nil
        }
        if unchecked.isEmpty {
          if let files = exchange.gate.takeUnchecked() { unchecked = files } else { applied = 0 }
        }
        if await check(unchecked, under: current.rules) { unchecked = [] }
      }
      if let current {
        let known = withdrawals ?? current.withdrawals
        withdrawals = known
        let due = rereads.filter { $0.at < now }
        if known != current.withdrawals || !due.isEmpty,
          await applyWithdrawals(since: due.first?.since ?? known, rules: current.rules)
        {
          rereads.removeFirst(due.count)
          if known != current.withdrawals { rereads.append((later, known)) }
          withdrawals = current.withdrawals
        }
      }
      guard current != nil else {
        try await Task.sleep(for: Self.retryInterval)
        continue
      }
      try await exchange.control.tick(every: interval / Self.stepsPerPoll) {
        !inbox.isEmpty || MonotonicClock.now() - now >= interval
      }
    }
  }

  /// Checks the cached files that the MDS has withdrawn after a position in its log.
  /// - Returns: whether that succeeded.
  private func applyWithdrawals(since: UInt64, rules: UInt64) async -> Bool {
    guard let body = await call(.WITHDRAWN, WITHDRAWN1args(since: since)),
      let reply = try? WITHDRAWN1res(xdr: body)
    else { return false }
    exchange.gate.forgetClasses(of: reply.files)
    return await apply(rules, among: reply.files.map { Set($0) })
  }

  /// Checks every cached file with the MDS and evicts the forbidden ones.
  /// - Parameter ids: the upper halves of the only IDs to check; nil for all.
  /// - Returns: whether all files were checked against this version of the rules.
  private func apply(_ rules: UInt64, among ids: Set<UInt64>? = nil) async -> Bool {
    guard let held = try? await threads.runIfActive({ self.heldFiles(among: ids) }) else {
      return false
    }
    return await check(held, under: rules)
  }

  /// Like `apply`, for the given files.
  private func check(_ held: Set<FileID>, under rules: UInt64) async -> Bool {
    var forbidden: Set<UInt64> = []
    for (export, ids) in Dictionary(grouping: held, by: \.export) {
      let files = ids.map(\.high)
      for start in stride(from: 0, to: files.count, by: KEEP1args.fileLimit) {
        let some = Array(files[start..<min(files.count, start + KEEP1args.fileLimit)])
        guard let reply = await ask(rules, some, of: export), reply.rules == rules else {
          return false
        }
        forbidden.formUnion(reply.exports.contains(export) ? reply.forbidden : some)
      }
    }
    let gone = forbidden
    if !gone.isEmpty { await remove(including: held) { gone.contains($0.high) } }
    return true
  }

  private func remove(
    including known: Set<FileID> = [], _ isForbidden: @escaping @Sendable (FileID) -> Bool
  ) async {
    let count = try? await threads.runIfActive {
      self.exchange.held.forget(including: known, isForbidden)
    }
    guard let count, count > 0 else { return }
    logger.notice(
      "evicted deleted files, unused directory listings, or files that may no longer be cached",
      metadata: ["files": "\(count)"])
  }

  /// Returns the files that have blocks in memory, on disk or queued for writing.
  private func heldFiles(among ids: Set<UInt64>?) -> Set<FileID> {
    let arrived = exchange.state.withLock { $0.holdings.versions }.map(\.file)
    // Listing the disk's blocks is slow, and the holdings include them once they are loaded.
    let isKnown = ids != nil && exchange.held.hasLoaded.load(ordering: .acquiring)
    let stored: [FileID] = isKnown ? [] : exchange.store.heldKeys().map(\.version.file)
    let files = Set(stored).union(arrived).union(exchange.memory.files)
    return files.filter { ids?.contains($0.high) != false }
  }

  private func ask(
    _ rules: UInt64, _ files: [UInt64] = [], of export: UInt32 = 0
  ) async -> KEEP1res? {
    let body = await call(.KEEP, KEEP1args(rules: rules, export: export, files: files))
    return body.flatMap { try? KEEP1res(xdr: $0) }
  }

  private func call(
    _ procedure: BlockProtocol.Procedure, _ arguments: some XDRCodable & Sendable
  ) async -> ByteBuffer? {
    await withCheckedContinuation { (continuation: CheckedContinuation<ByteBuffer?, Never>) in
      exchange.links.call(BlockExchange.originLink, procedure, arguments, timeout: .seconds(5)) {
        continuation.resume(returning: try? $0.get())
      }
    }
  }
}
