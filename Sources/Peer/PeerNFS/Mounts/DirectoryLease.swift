import ClusterWire
import Coherence
import NFSClient
import NFSv4
import NIOCore
import PeerDirectories
import Support
import Synchronization
import VFS

/// Follows the MDS's directory log with PROXY_SYNC, which also renews the peer's leases.
///
///     reply ─▶ outdated objects are dropped ─▶ their opens go to the MDS ─▶ acknowledgement
///
/// The MDS lets a change proceed when every lease holder has acknowledged it. The acknowledgement
/// does not wait for running calls: they overlap the change, so they may show the state before it.
package final class DirectoryLease: Sendable {
  /// How much longer a lease must last for a call to be answered under it.
  static let margin = Duration.milliseconds(100)
  /// How long calls are relayed instead of waiting for a lease, after the MDS has granted none.
  private static let refusalMemory = Duration.seconds(1)

  private struct Waiter: Sendable {
    let resume: @Sendable () -> Void
  }

  private struct State: Sendable {
    var view = DirectoryView()
    /// The calls that wait for the next request to end.
    var waiters: [Waiter] = []
    /// The replies that wait for the rest of the log.
    var logWaiters: [Waiter] = []
    var isDraining = false
    var mode = PROXY_SYNC4args.State.serving
    /// See `PROXY_SYNC4args.host`.
    var host: [UInt8] = []
    /// What was sent in the last PROXY_SYNC that completed or failed.
    var sent: (mode: PROXY_SYNC4args.State, host: [UInt8])?
    var mountAddress = HostAddress.unknown
    var leaseSeconds: UInt32 = 0
    var lastSent: Instant?
    /// When the last request whose reply was applied was sent.
    var currentAt: Instant?
    /// Whether the last request has left some entries unacknowledged.
    var isWithholding = false

    /// Tells the table of leases that have ended. It must be called before they are renewed, and
    /// before the MDS's statement on an open is applied.
    func reportEndedLeases(to store: MountStore) {
      let now = MonotonicClock.now()
      store.withTable { table in
        table.outdateUnconfirmedPins(now: now) { source, region in
          let end = view.follower.leaseEnd(on: region)
          return view.cache.isCurrent(source) || end <= now ? end : nil
        }
      }
    }
  }

  let store = MountStore()
  let reopener: Reopener
  /// Yields after each request has ended and its reply has been applied. It has one consumer.
  let exchanges: AsyncStream<Void>
  private let exchanged: AsyncStream<Void>.Continuation
  private let state = TableLock(State())
  private let grants: GrantStore
  private let wakeUps: AsyncStream<Void>
  private let wakeUp: AsyncStream<Void>.Continuation

  init(grants: GrantStore, session: ClientSession, loop: any EventLoop) {
    self.grants = grants
    (wakeUps, wakeUp) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    (exchanges, exchanged) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    reopener = Reopener(store: store, session: session, loop: loop) { [state, store] in
      state.withLock { $0.reportEndedLeases(to: store) }
    } onReply: { [state, wakeUp] in
      if state.withLock({ $0.isWithholding }) { wakeUp.yield() }
    }
  }

  /// Calls `body` with the directory objects, and requests or renews the leases that they need. No
  /// log entry is applied while it runs.
  /// - Throws: what the call must do instead, if the objects may not be used for it now.
  @inline(__always) func withObjects<Value>(
    of export: UInt32, for sender: Sender,
    _ body: (inout DirectoryView) throws(Detour) -> Value
  ) throws(Detour) -> Value {
    var isDue = false
    defer { if isDue { requestSync() } }
    return try state.withLock { state throws(Detour) in
      guard !state.isDraining else { throw .relay(.draining) }
      guard state.view.cache.exports?.contains(export) == true else { throw .relay(.noDirectory) }
      guard state.view.cache.isAdmitted(sender.caller, to: export) else { throw .relay(.firstUse) }
      defer { isDue = exchange(&state.view.isSyncDue, with: false) }
      return try body(&state.view)
    }
  }

  /// Calls `body` with the view locked, for anything but answering a call.
  func withView<Value>(_ body: (inout DirectoryView) -> Value) -> Value {
    state.withLock { body(&$0.view) }
  }

  /// Calls `body` with the cache locked, whether or not there is a lease.
  func withCache<Value>(_ body: (inout DirectoryCache) -> Value) -> Value {
    state.withLock { body(&$0.view.cache) }
  }

  /// Records attributes that the MDS is about to report to a client.
  func record(_ files: some Collection<ShownFile>, for clientid: Clientid4, sentAt: Instant) {
    let now = MonotonicClock.now()
    withCache { cache in
      for file in files {
        if let change = file.change {
          cache.seen.record(
            change, of: FileID(hashing: file.handle.bytes), sentAt: sentAt, now: now)
        }
        guard let size = file.directorySize else { continue }
        cache.recordDirectory(file.handle, now: now)
        cache.demand.recordSize(size, of: file.handle)
      }
    }
    store.withTable { table in
      for file in files where file.change != nil {
        table.show(file.change, of: file.handle, to: clientid)
      }
    }
  }

  /// Keeps calls from seeing anything that is older than a lock which the MDS has granted.
  /// - Parameters:
  ///   - point: nil if the MDS has not stated it.
  ///   - export: the only one that is concerned, because the lock is a new name there.
  func reach(_ point: RelayStatement1.LockPoint?, in export: UInt32? = nil) {
    let now = MonotonicClock.now()
    recordConsistencyPoint(in: export)
    state.withLock { $0.view.follower.require(point.map { ($0.epoch, $0.position) }, now: now) }
  }

  /// Stops trusting the earlier checks of remote directories.
  package func recordConsistencyPoint(in export: UInt32? = nil) {
    state.withLock { $0.view.points.record(in: export, now: MonotonicClock.now()) }
  }

  /// Records the result of loading a directory object; nil if it was not available.
  func insert(_ directory: Directory?, named name: ObjectName) {
    withCache { $0.insert(directory, named: name, now: MonotonicClock.now()) }
    // Without a lease on its region, the peer is not told that the object has a successor.
    if directory == nil { requestSync() }
  }

  /// The exports whose metadata the peer serves; nil before the MDS's first reply.
  package var exports: [UInt32]? { withCache { $0.exports } }

  /// Whether the peer has a lease on any directory.
  var hasLeases: Bool {
    let now = MonotonicClock.now()
    return state.withLock { state in
      state.view.cache.exports?.contains { state.view.follower.hasLease(in: $0, at: now) } == true
    }
  }

  /// The MDS's lease time, or the shortest one if the MDS has not stated it.
  var leaseTime: Duration {
    .seconds(Int64(max(PROXY_SYNC.shortLeaseSeconds, state.withLock { $0.leaseSeconds })))
  }

  /// Sets whether all calls that need directory objects are relayed.
  func setDraining(_ isDraining: Bool) { state.withLock { $0.isDraining = isDraining } }

  /// Calls `resume`, on any thread, when a further request has ended.
  func afterNextSync(_ resume: @escaping @Sendable () -> Void) {
    state.withLock { $0.waiters.append(Waiter(resume: resume)) }
    requestSync()
  }

  /// Calls `resume`, on any thread, when the peer has read what the log has now, or has failed to.
  /// Unlike `afterNextSync`, it does not wait for a log that keeps growing.
  func afterReadingLog(_ resume: @escaping @Sendable () -> Void) {
    state.withLock { $0.logWaiters.append(Waiter(resume: resume)) }
    requestSync()
  }

  /// The cluster's mount address; `.unknown` before the MDS's first reply.
  var mountAddress: HostAddress { state.withLock { $0.mountAddress } }

  /// Sets whether the MDS may refer clients to this peer's registered addresses, and the name of
  /// the host whose clients it may refer to the mount address.
  func setAccepting(_ isAccepting: Bool, host: [UInt8]) {
    let mode: PROXY_SYNC4args.State = isAccepting ? .accepting : .serving
    let isNew = state.withLock { state in
      guard (state.mode, state.host) != (mode, host), state.mode != .released else { return false }
      state.mode = mode
      state.host = host
      return true
    }
    if isNew { requestSync() }
  }

  /// Whether a PROXY_SYNC with the latest `setAccepting` value has completed or failed.
  var hasSentMode: Bool { state.withLock { $0.sent?.mode == $0.mode && $0.sent?.host == $0.host } }

  /// Reads the log now, because the MDS has announced a new entry.
  func requestSync() { wakeUp.yield() }

  /// Waits for up to a second until the copy of the log is at most a second old. Without a lease,
  /// the peer is not told of new entries.
  func catchUp() async {
    let limit = MonotonicClock.now() - .seconds(1)
    for attempt in 0..<100 {
      guard let time = state.withLock({ $0.currentAt }), time < limit else { return }
      if attempt == 0 { requestSync() }
      try? await Task.sleep(for: .milliseconds(10))
    }
    // Do not wait for an unreachable MDS again.
    state.withLock { $0.currentAt = nil }
  }

  /// Reads the log if the last request is older than `interval`.
  /// - Returns: whether a request will be sent, which renews the session's lease too.
  func syncIfOlder(than interval: Duration, now: Instant) -> Bool {
    let (isDue, isIdle) = state.withLock { state in
      let age = state.lastSent.map { now - $0 } ?? interval
      return (age >= interval, age < interval * 2)
    }
    if isDue { requestSync() }
    return isDue && isIdle
  }

  /// Ends the leases, because the session that they belong to has ended.
  func end() {
    state.withLock { state in
      state.lastSent = nil
      state.view.follower.end(&state.view.cache)
    }
  }

  /// Gives the leases back before the peer exits, so that changes need not wait for them to expire.
  func release(in session: ClientSession) async {
    setDraining(true)
    var isSettled: Bool { store.withTable { $0.unsettled.isEmpty } }
    for _ in 0..<100 where !isSettled && session.connection != nil {
      reopener.flush()
      try? await Task.sleep(for: .milliseconds(10))
    }
    store.withTable { $0.savePins(openedBefore: MonotonicClock.now()) }
    state.withLock { $0.mode = .released }
    end()
    guard isSettled, exports?.isEmpty == false, session.connection != nil else { return }
    let arguments = PROXY_SYNC4args(epoch: 0, position: 0, state: .released)
    _ = try? await session.call(PROXY_SYNC.self, arguments, timeout: .seconds(1))
  }

  // MARK: Following the log

  /// Sends PROXY_SYNC requests until the task is cancelled.
  package func run(in session: ClientSession) async {
    for await _ in wakeUps {
      let (waiters, wanted) = state.withLock {
        (exchange(&$0.waiters, with: []), $0.view.follower.wanted)
      }
      var logWaiters = state.withLock { exchange(&$0.logWaiters, with: []) }
      defer {
        let now = MonotonicClock.now()
        state.withLock { state in
          let isGranted = wanted.allSatisfy {
            state.view.follower.hasLease(on: $0, at: now + Self.margin)
          }
          if !waiters.isEmpty, !isGranted { state.view.nextWait = now + Self.refusalMemory }
        }
        for waiter in waiters + logWaiters { waiter.resume() }
      }
      while session.connection != nil {
        let sent = state.withLock { ($0.mode, $0.host) }
        logWaiters += state.withLock { exchange(&$0.logWaiters, with: []) }
        let (continues, isComplete) = await sync(in: session)
        if isComplete { for waiter in exchange(&logWaiters, with: []) { waiter.resume() } }
        if !continues { state.withLock { $0.sent = sent } }
        exchanged.yield()
        if !continues { break }
      }
    }
  }

  /// Sends one request and applies its reply.
  /// - Returns: whether another request must follow immediately, and whether the reply had the end
  ///   of the log.
  private func sync(in session: ClientSession) async -> (continues: Bool, isComplete: Bool) {
    guard let (reply, sentAt, resets) = await send(in: session) else { return (false, false) }
    let hasNews = state.withLock { state -> Bool in
      guard state.view.follower.resets == resets else { return false }
      state.reportEndedLeases(to: store)
      state.currentAt = sentAt
      state.mountAddress = reply.mountAddress
      if reply.leaseSeconds > 0 {
        state.leaseSeconds = reply.leaseSeconds
        grants.lease.setLease(seconds: reply.leaseSeconds)
      }
      return state.view.follower.apply(reply, sentAt: sentAt, to: &state.view.cache)
    }
    return (hasNews, reply.leaseSeconds > 0)
  }

  private func send(
    in session: ClientSession
  ) async -> (reply: PROXY_SYNC4resok, sentAt: Instant, resets: Int)? {
    let now = MonotonicClock.now()
    let prepared = state.withLock { state -> (PROXY_SYNC4args, Int)? in
      guard state.mode != .released else { return nil }
      let (epoch, position) = state.view.follower.acknowledged
      var request = PROXY_SYNC4args(
        epoch: epoch, position: position, state: state.mode,
        leases: Array(state.view.follower.wanted.prefix(PROXY_SYNC.exportLimit)))
      request.host = state.host
      request.used = state.view.cache.takeUsed(now: now)
      request.withheld = store.withTable { $0.withhold(unless: state.view.cache.isCurrent) }
      state.isWithholding = !request.withheld.isEmpty
      state.lastSent = now
      return (request, state.view.follower.resets)
    }
    guard let (request, resets) = prepared else { return nil }
    // This also resumes the reopens after an outage.
    reopener.send()
    return (try? await session.call(PROXY_SYNC.self, request)).map { ($0, now, resets) }
  }
}
