import Coherence
import NFSClient
import NFSv4
import NIOCore
import PeerDirectories
import Support

/// Tells the MDS of the OPENs, CLOSEs and READs that the peer has answered, with PROXY_REOPEN.
///
/// Each export has at most one request under way. That keeps the calls on a file in order, and a
/// stalled export takes only one slot of the peer's session.
final class Reopener: Sendable {
  /// A call that needs a statement which the MDS makes after the call has arrived.
  struct Waiter: Sendable {
    let key: MountOpen.Key
    let resume: @Sendable (_ hasClientEnded: Bool) -> Void
  }

  /// The session slot of a waiting call. A retry replaces the call in its slot, so no more
  /// calls can wait than there are slots.
  struct Slot: Hashable, Sendable {
    let session: Sessionid4
    let number: UInt32
  }

  private struct State: Sendable {
    var waiters: [Slot: Waiter] = [:]
    var busyExports: Set<UInt32> = []
    var isScheduled = false
    /// The files whose access times the MDS has yet to update, by export.
    var reads: [UInt32: Set<NfsFh4>] = [:]
    /// The versions that have recently been added to `reads`.
    var reported = BoundedCache<FileID, Changeid4>(capacity: 65_536)
    /// When reads were last reported, and the pause that follows.
    var report = (at: Instant.zero, pause: Duration.zero)

    /// Whether to report reads now. The pauses double while a job keeps reading, so that a long one
    /// costs the MDS few requests.
    mutating func beginReport(now: Instant) -> Bool {
      let count = reads.values.map(\.count).max() ?? 0
      let age = now - report.at
      guard count >= PROXY_REOPEN.entryLimit || count > 0 && age >= report.pause else {
        return false
      }
      let limit = Reopener.longestPause
      report = (now, age > limit * 2 ? .milliseconds(500) : min(report.pause * 2, limit))
      return true
    }
  }

  /// How often the unsettled calls are checked while there are any.
  private static let interval = TimeAmount.milliseconds(250)
  /// A request also takes the calls that are due within this time, which saves further requests.
  private static let lookAhead = Duration.milliseconds(750)
  /// How long a request may take before the connection is replaced. It is long because that
  /// would interrupt all exports. Lease renewals detect a dead connection.
  private static let timeout = TimeAmount.hours(1)
  /// The bytes of a request that its entries may use, and the size of one without its names.
  private static let requestBytes = 60 << 10
  private static let entryBytes = 148
  /// The maximum number of unreported reads in an export.
  private static let readLimit = 4096
  /// How long further reads of a file are not reported. A longer time saves the MDS work, and lets
  /// an access time fall further behind.
  private static let readMemory = Duration.seconds(3600)

  private static let longestPause = Duration.seconds(16)

  private let store: MountStore
  private let session: ClientSession
  private let loop: any EventLoop
  private let beforeReply: @Sendable () -> Void
  private let onReply: @Sendable () -> Void
  private let state = TableLock(State())

  /// - Parameters:
  ///   - beforeReply: called before a reply is applied to the table.
  ///   - onReply: called when a reply has settled some calls.
  init(
    store: MountStore, session: ClientSession, loop: any EventLoop,
    beforeReply: @escaping @Sendable () -> Void, onReply: @escaping @Sendable () -> Void
  ) {
    self.store = store
    self.session = session
    self.loop = loop
    self.beforeReply = beforeReply
    self.onReply = onReply
  }

  /// Asks the MDS about an open now. Like a relayed call, it waits while the MDS is away.
  func ask(_ waiter: Waiter, in slot: Slot) {
    state.withLock { $0.waiters[slot] = waiter }
    send()
  }

  /// Records a read, so that the MDS updates the file's access time.
  /// - Returns: false if too many reads are unreported. The MDS must then be asked for this one.
  func recordRead(of file: ListedFile) -> Bool {
    defer { schedule() }
    return state.withLock { state in
      guard state.reported[file.id] != file.change else { return true }
      guard state.reads[file.handle.exportID]?.count ?? 0 < Self.readLimit else { return false }
      state.reads[file.handle.exportID, default: []].insert(file.handle)
      state.reported[file.id] = file.change
      return true
    }
  }

  var readCount: Int { state.withLock { $0.reported.count } }

  /// Call it about once a second.
  func expire(now: Instant) {
    let hasReads = state.withLock { state in
      state.reported.expire(unusedFor: Self.readMemory, now: now)
      return !state.reads.isEmpty
    }
    if hasReads { schedule() }
  }

  /// Makes sure that the table's unsettled calls are sent when they are due.
  func schedule() {
    guard !state.withLock({ exchange(&$0.isScheduled, with: true) }) else { return }
    loop.scheduleTask(in: Self.interval) { [weak self] in
      self?.state.withLock { $0.isScheduled = false }
      if self?.state.withLock({ $0.beginReport(now: MonotonicClock.now()) }) == true {
        self?.sendReads()
      }
      self?.send()
    }
  }

  /// Sends all unsettled calls without waiting until they are due.
  func flush() {
    _ = store.withTable { $0.withhold { _ in false } }
    send()
  }

  /// Sends a request for each export in which something is due.
  /// - Parameter isEarly: whether it is enough that something is due soon.
  /// - Returns: whether a request was sent.
  @discardableResult
  func send(isEarly: Bool = false) -> Bool {
    let now = MonotonicClock.now()
    let deadline = isEarly ? now + Self.lookAhead : now
    let pending =
      state.withLock { $0.waiters.values.map { (key: $0.key, dueAt: Instant.zero) } }
      + store.withTable { $0.unsettled.map { (key: $0, dueAt: $1.dueAt) } }
    guard !pending.isEmpty, session.connection != nil else { return false }
    schedule()
    var hasSent = false
    for (export, calls) in Dictionary(grouping: pending, by: \.key.handle.exportID)
    where calls.contains(where: { $0.dueAt <= deadline })
      && state.withLock({ $0.busyExports.insert(export).inserted })
    {
      var keys: Set<MountOpen.Key> = []
      var byteCount = 0
      for (key, dueAt) in calls.sorted(by: { $0.dueAt < $1.dueAt }).prefix(PROXY_REOPEN.entryLimit)
      {
        byteCount += Self.entryBytes + key.owner.count + key.handle.bytes.readableBytes
        if dueAt <= now + Self.lookAhead, byteCount <= Self.requestBytes { keys.insert(key) }
      }
      send(keys, in: export)
      hasSent = true
    }
    return hasSent
  }

  private func send(_ keys: Set<MountOpen.Key>, in export: UInt32) {
    let waiters = state.withLock { state in
      defer { state.waiters = state.waiters.filter { !keys.contains($1.key) } }
      return state.waiters.filter { keys.contains($1.key) }
    }
    let batch = store.withTable { table in keys.compactMap { table.send($0) } }
    guard !batch.isEmpty else { return finish([], [], in: export, waiters) }
    let entries = batch.map { sent in
      // A pin has only the time of its first OPEN.
      let now = MonotonicClock.now()
      let age: Duration = sent.open?.localCount == 1 ? now - (sent.pin?.since ?? now) : .zero
      let milliseconds = UInt32(clamping: Int(age / .milliseconds(1)))
      let version = sent.pin.map {
        PROXY_REOPEN4args.Version(
          change: $0.file.change, size: UInt32($0.byteCount),
          digest: xxh3Hash64($0.data, seed: 0), ageMilliseconds: milliseconds)
      }
      return PROXY_REOPEN4args.Entry(
        sent.key, opener: sent.open?.opener.caller.credential, pinned: version)
    }
    let request = ClientSession.Request(isRepeatable: true, timeout: Self.timeout) {
      $0.append(PROXY_REOPEN.self, PROXY_REOPEN4args(entries: entries))
    } completion: { [self] reply in
      let decoded = reply.decode { all throws(CompoundError) in try all.next(PROXY_REOPEN.self) }
      var results = (try? decoded.get().results) ?? []
      if results.count != batch.count { results = batch.map { _ in .init(.undecided) } }
      finish(batch, results, in: export, waiters)
    }
    session.submit(request)
  }

  /// Reports the reads of each export that has no request under way.
  private func sendReads() {
    guard session.connection != nil else { return }
    for (export, files) in state.withLock({ $0.reads })
    where state.withLock({ $0.busyExports.insert(export).inserted }) {
      let reads = Array(files.prefix(PROXY_REOPEN.entryLimit))
      let request = ClientSession.Request(isRepeatable: true, timeout: Self.timeout) {
        $0.append(PROXY_REOPEN.self, PROXY_REOPEN4args(entries: [], reads: reads))
      } completion: { [self] reply in
        let decoded = reply.decode { all throws(CompoundError) in try all.next(PROXY_REOPEN.self) }
        let isDone = (try? decoded.get()) != nil
        state.withLock { state in
          state.busyExports.remove(export)
          if isDone { state.reads[export]?.subtract(reads) }
          if state.reads[export]?.isEmpty == true { state.reads[export] = nil }
        }
        send()
        if isDone, files.count > reads.count { sendReads() }
      }
      session.submit(request)
    }
  }

  private func finish(
    _ batch: [MountTable.Sent], _ results: [PROXY_REOPEN4resok.Result], in export: UInt32,
    _ waiters: [Slot: Waiter]
  ) {
    beforeReply()
    let now = MonotonicClock.now()
    let repeated = store.withTable { table in
      Set(zip(batch, results).filter { !table.settle($0, by: $1, now: now) }.map(\.0.key))
    }
    state.withLock { state in
      assert(state.busyExports.contains(export))
      state.busyExports.remove(export)
      state.waiters.merge(waiters.filter { repeated.contains($1.key) }) { newer, _ in newer }
    }
    let ended = zip(batch, results).filter { $1.verdict == .clientEnded }.map(\.0.key.clientid)
    for waiter in waiters.values where !repeated.contains(waiter.key) {
      waiter.resume(ended.contains(waiter.key.clientid))
    }
    if repeated.count < batch.count { onReply() }
    if results.contains(where: { $0.verdict == .undecided }) { schedule() } else { send() }
  }
}
