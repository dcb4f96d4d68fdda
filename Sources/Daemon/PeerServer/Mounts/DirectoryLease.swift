import NFSClient
import NFSState
import NFSv4
import Support
import Synchronization

/// Follows the MDS's directory log with PROXY_SYNC, which also renews the peer's leases.
///
///     reply ─▶ outdated objects are dropped ─▶ calls that began earlier end and their replies
///              are delivered ─▶ open files are announced ─▶ the next request acknowledges
///
/// The MDS lets a change proceed when every peer has acknowledged it or lost its lease.
final class DirectoryLease: Sendable {
  /// The tag that tracks the delivery of replies to clients. See `RPCConnection.repliesArrived`.
  static let fenceTag = UInt64.max

  private struct State: Sendable {
    var follower: DirectoryFollower
    var mode = PROXY_SYNC4args.State.serving
    /// The mode that was sent in the last PROXY_SYNC that completed or failed.
    var sentMode: PROXY_SYNC4args.State?
    var leaseSeconds: UInt32 = 0
    var lastSent: Instant?
    var isAwaitingReply = false
  }

  let cache = TableLock(DirectoryCache())
  let openFiles = OpenFiles()
  /// Yields after each request has ended and its reply has been applied. It has one consumer.
  let exchanges: AsyncStream<Void>
  private let exchanged: AsyncStream<Void>.Continuation
  private let clock: LeaseClock
  private let state: TableLock<State>
  private let grants: GrantStore
  private let wakeUps: AsyncStream<Void>
  private let wakeUp: AsyncStream<Void>.Continuation

  init(grants: GrantStore) {
    self.grants = grants
    let clock = LeaseClock()
    self.clock = clock
    state = TableLock(State(follower: DirectoryFollower(clock: clock)))
    (wakeUps, wakeUp) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    (exchanges, exchanged) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  }

  /// Whether the peer may reply from directory objects.
  var isValid: Bool { clock.isValid(now: MonotonicClock.now()) }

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

  /// Ends the lease, because the session that it belongs to has ended.
  func end() {
    state.withLock { state in
      state.lastSent = nil
      cache.withLock { state.follower.end(&$0) }
    }
    openFiles.forgetAnnouncements()
  }

  /// Gives the lease back before the peer exits, so that changes need not wait for it to expire.
  func release(in session: ClientSession) async {
    state.withLock { $0.mode = .released }
    end()
    guard exports?.isEmpty == false, session.connection != nil else { return }
    await repliesDelivered()
    let arguments = PROXY_SYNC4args(epoch: 0, position: 0, state: .released)
    _ = try? await session.call(PROXY_SYNC.self, arguments, timeout: .seconds(1))
  }

  /// Returns a PROXY_SYNC request that reports open files without advancing the log position.
  func announcement(of files: [NfsFh4]) -> PROXY_SYNC4args {
    state.withLock { state in
      let (epoch, position) = state.follower.acknowledged
      return PROXY_SYNC4args(epoch: epoch, position: position, state: state.mode, open: files)
    }
  }

  /// Reports to the MDS the open files that have not yet been reported in this session.
  func announceOpenFiles(in session: ClientSession) async {
    for _ in stride(from: 0, to: openFiles.unannouncedCount, by: PROXY_SYNC.openLimit) {
      let (files, now) = (dueFiles(), MonotonicClock.now())
      guard (try? await session.call(PROXY_SYNC.self, announcement(of: files))) != nil else {
        return
      }
      openFiles.markAnnounced(files, at: now)
    }
  }

  // MARK: NFS calls from clients that mount this peer

  /// See `DirectoryFollower.beginCall`.
  func beginCall() -> DirectoryFollower.Call {
    state.withLock { $0.follower.beginCall(now: MonotonicClock.now()) }
  }

  /// See `DirectoryFollower.mayReply`.
  func mayReply(to call: DirectoryFollower.Call) -> Bool {
    state.withLock { $0.follower.mayReply(to: call, now: MonotonicClock.now()) }
  }

  /// See `DirectoryFollower.endCall`.
  func endCall(_ call: DirectoryFollower.Call) { state.withLock { $0.follower.endCall(call) } }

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
      if reply.leaseSeconds > 0 {
        state.leaseSeconds = reply.leaseSeconds
        grants.lease.setLease(seconds: reply.leaseSeconds)
      }
      return cache.withLock {
        state.follower.apply(reply, sentAt: sentAt, now: MonotonicClock.now(), to: &$0)
      }
    }
    guard hasNews else { return dueFiles().count == PROXY_SYNC.openLimit }
    await earlierCallsEnded()
    await repliesDelivered()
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
    let files = dueFiles()
    guard let reply = try? await session.call(PROXY_SYNC.self, announcement(of: files)) else {
      return nil
    }
    openFiles.markAnnounced(files, at: now)
    return (reply, now, resets)
  }

  private func dueFiles() -> [NfsFh4] {
    let lease = Duration.seconds(Int64(max(5, state.withLock { $0.leaseSeconds })))
    return openFiles.due(announcedBefore: MonotonicClock.now() - lease / 2)
  }

  /// Waits for the calls that began before the log last changed. Each has a timeout.
  private func earlierCallsEnded() async {
    while state.withLock({ $0.follower.hasEarlierCalls }) {
      guard (try? await Task.sleep(for: .milliseconds(1))) != nil else { return }
    }
  }

  private func repliesDelivered() async {
    await withCheckedContinuation { continuation in
      grants.afterReplies(on: [Self.fenceTag]) { continuation.resume() }
    }
  }
}
