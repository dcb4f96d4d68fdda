import NFSClient
import NFSState
import NFSv4
import Support
import Synchronization
import VFS

/// Follows the MDS's directory log with PROXY_SYNC, which also renews the peer's leases.
///
///     reply ─▶ outdated objects are dropped ─▶ the next request names open files and acknowledges
///
/// The MDS lets a change proceed when every lease holder has acknowledged it. The acknowledgement
/// does not wait for running calls: they overlap the change, so they may show the state before it.
final class DirectoryLease: Sendable {
  /// The longest time between requests while the MDS has not been told of an open file.
  private static let announcementInterval = Duration.seconds(1)

  private struct State: Sendable {
    var follower = DirectoryFollower()
    var mode = PROXY_SYNC4args.State.serving
    /// The mode that was sent in the last PROXY_SYNC that completed or failed.
    var sentMode: PROXY_SYNC4args.State?
    var leaseSeconds: UInt32 = 0
    var lastSent: Instant?
    /// When the last request whose reply was applied was sent.
    var currentAt: Instant?
    var isAwaitingReply = false
  }

  let cache = TableLock(DirectoryCache())
  let openFiles = OpenFiles()
  /// Yields after each request has ended and its reply has been applied. It has one consumer.
  let exchanges: AsyncStream<Void>
  private let exchanged: AsyncStream<Void>.Continuation
  private let state = TableLock(State())
  private let grants: GrantStore
  private let wakeUps: AsyncStream<Void>
  private let wakeUp: AsyncStream<Void>.Continuation

  init(grants: GrantStore) {
    self.grants = grants
    (wakeUps, wakeUp) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    (exchanges, exchanged) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  }

  /// Looks up a directory's object for a call, and requests or renews the lease that it needs.
  /// - Parameter margin: how much of the lease must be left.
  func directory(
    _ handle: NfsFh4, for caller: Caller, margin: Duration = .zero
  ) -> DirectoryCache.Lookup {
    let (found, isDue) = state.withLock { state in
      cache.withLock { cache -> (DirectoryCache.Lookup, Bool) in
        guard cache.exports?.contains(handle.exportID) == true else { return (.unavailable, false) }
        let now = MonotonicClock.now()
        let isDue = state.follower.use(handle.exportID, now: now)
        guard state.follower.hasLease(on: handle.exportID, at: now + margin),
          cache.isServed(handle, to: caller)
        else { return (.unavailable, isDue) }
        return (cache.directory(handle, now: now), isDue)
      }
    }
    if isDue { requestSync() }
    return found
  }

  /// Whether the MDS will learn of a file in `openFiles` before a client can remove it. That holds
  /// if the object that describes the file is current and its lease outlasts the next request.
  func protectsOpen(of node: ReplicaNode) -> Bool {
    guard case .directory(let source, _) = node.origin,
      case .found(let current) = directory(
        source.directory, for: node.caller, margin: Self.announcementInterval * 2)
    else { return false }
    return current.name == source
  }

  /// The exports whose metadata the peer serves; nil before the MDS's first reply.
  var exports: [UInt32]? { cache.withLock { $0.exports } }

  /// Whether a PROXY_SYNC has had no reply for two seconds. No calls are forwarded meanwhile.
  var isStalled: Bool {
    let now = MonotonicClock.now()
    return state.withLock { $0.isAwaitingReply && now - ($0.lastSent ?? now) > .seconds(2) }
  }

  /// Sets whether the MDS may refer clients to this peer.
  func setAccepting(_ isAccepting: Bool) {
    let mode: PROXY_SYNC4args.State = isAccepting ? .accepting : .serving
    let isNew = state.withLock { state in
      guard state.mode != mode, state.mode != .released else { return false }
      state.mode = mode
      return true
    }
    if isNew { requestSync() }
  }

  /// Whether a PROXY_SYNC with the latest `setAccepting` value has completed or failed.
  var hasSentMode: Bool { state.withLock { $0.sentMode == $0.mode } }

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
    let limit = openFiles.unannouncedCount > 0 ? min(interval, Self.announcementInterval) : interval
    let (isDue, isIdle) = state.withLock { state in
      let age = state.lastSent.map { now - $0 } ?? interval
      return (age >= limit, age < interval * 2)
    }
    if isDue { requestSync() }
    return isDue && isIdle
  }

  /// Ends the leases, because the session that they belong to has ended.
  func end() {
    state.withLock { state in
      state.lastSent = nil
      cache.withLock { state.follower.end(&$0) }
    }
    openFiles.forgetAnnouncements()
  }

  /// Gives the leases back before the peer exits, so that changes need not wait for them to expire.
  func release(in session: ClientSession) async {
    state.withLock { $0.mode = .released }
    end()
    guard exports?.isEmpty == false, session.connection != nil else { return }
    let arguments = PROXY_SYNC4args(epoch: 0, position: 0, state: .released)
    _ = try? await session.call(PROXY_SYNC.self, arguments, timeout: .seconds(1))
  }

  /// Returns a PROXY_SYNC request that reports `files` and the other open files that are due, and
  /// asks for no lease.
  func announcement(of files: [NfsFh4] = []) -> PROXY_SYNC4args {
    // Read the position first, so that the request has every file that was opened before it.
    let (log, mode) = state.withLock { ($0.follower.acknowledged, $0.mode) }
    let open = (files + dueFiles().filter { !files.contains($0) }).prefix(PROXY_SYNC.openLimit)
    return PROXY_SYNC4args(epoch: log.epoch, position: log.position, state: mode, open: Array(open))
  }

  /// Reports to the MDS the open files that have not yet been reported in this session.
  func announceOpenFiles(in session: ClientSession) async {
    for _ in stride(from: 0, to: openFiles.unannouncedCount, by: PROXY_SYNC.openLimit) {
      let (request, now) = (announcement(), MonotonicClock.now())
      guard (try? await session.call(PROXY_SYNC.self, request)) != nil else { return }
      openFiles.markAnnounced(request.open, at: now)
    }
  }

  // MARK: Following the log

  /// Sends PROXY_SYNC requests until the task is cancelled.
  func run(in session: ClientSession) async {
    for await _ in wakeUps {
      while session.connection != nil {
        let mode = state.withLock { $0.mode }
        let continues = await sync(in: session)
        if !continues { state.withLock { $0.sentMode = mode } }
        exchanged.yield()
        if !continues { break }
      }
    }
  }

  /// Sends one request and applies its reply.
  /// - Returns: whether another request must follow immediately.
  private func sync(in session: ClientSession) async -> Bool {
    guard let (reply, sentAt, resets) = await send(in: session) else { return false }
    let hasNews = state.withLock { state -> Bool in
      guard state.follower.resets == resets else { return false }
      state.currentAt = sentAt
      if reply.leaseSeconds > 0 {
        state.leaseSeconds = reply.leaseSeconds
        grants.lease.setLease(seconds: reply.leaseSeconds)
      }
      return cache.withLock { state.follower.apply(reply, sentAt: sentAt, to: &$0) }
    }
    guard hasNews else { return dueFiles().count == PROXY_SYNC.openLimit }
    // The acknowledgement lets the MDS remove files, so first report the open files that would not
    // fit into the same request.
    while openFiles.unannouncedCount > PROXY_SYNC.openLimit {
      guard await send(in: session) != nil else { return false }
    }
    state.withLock { if $0.follower.resets == resets { $0.follower.acknowledge(reply) } }
    return true
  }

  private func send(
    in session: ClientSession
  ) async -> (reply: PROXY_SYNC4resok, sentAt: Instant, resets: Int)? {
    let now = MonotonicClock.now()
    let resets = state.withLock { state -> Int? in
      guard state.mode != .released else { return nil }
      (state.lastSent, state.isAwaitingReply) = (now, true)
      return state.follower.resets
    }
    guard let resets else { return nil }
    defer { state.withLock { $0.isAwaitingReply = false } }
    var request = announcement()
    request.leases = state.withLock { $0.follower.wanted }
    guard let reply = try? await session.call(PROXY_SYNC.self, request) else { return nil }
    openFiles.markAnnounced(request.open, at: now)
    return (reply, now, resets)
  }

  private func dueFiles() -> [NfsFh4] {
    let lease = Duration.seconds(Int64(max(5, state.withLock { $0.leaseSeconds })))
    return openFiles.due(announcedBefore: MonotonicClock.now() - lease / 2)
  }
}
