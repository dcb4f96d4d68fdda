import Dispatch
import Glibc
import NFSv4
import NIOPosix
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let groupLookupFailed = Problem.Kind(
    "group_lookup_failed",
    summary: "cannot look up a user's groups for manage_gids, so only the primary group counts",
    remedy: "check the name service on the MDS host with 'id UID'")
}

/// The groups of users according to this host's name service, for exports with `manage_gids`.
///
/// A name service such as LDAP can be slow or hang, so lookups run on threads of their own. Event
/// loops never wait for one. Other threads wait briefly; after that the client is told to retry.
public final class GroupCache: Sendable {
  /// Returns a user's groups, none for an unknown user, or nil if the lookup failed. May block.
  typealias Lookup = @Sendable (_ uid: UInt32) -> [UInt32]?

  struct Limits: Sendable {
    /// The maximum number of cached users. The least recently used one is evicted.
    var users = 16_384
    /// The maximum number of lookups that are queued or running.
    var pending = 1024
    /// How long a result is used. A shorter time applies changes of membership sooner and puts more
    /// load on the name service. A result that is used in the second half is refreshed early.
    var lifetime = Duration.seconds(60)
    /// How long a failure is cached.
    var failureLifetime = Duration.seconds(5)
    /// How long after the start of a lookup a request may still block its thread.
    var wait = Duration.seconds(1)
    /// How long requests fail with NFS4ERR_DELAY. After that the lookup counts as failed.
    var timeout = Duration.seconds(10)
  }

  private struct Entry {
    var groups: [UInt32]
    var refresh: Instant
    var expiry: Instant
  }

  private struct Pending {
    let start: Instant
    let completion = DispatchGroup()
  }

  private struct State {
    var entries: BoundedCache<UInt32, Entry>
    var pending: [UInt32: Pending] = [:]
  }

  private let state: Mutex<State>
  private let queues = (0..<4).map { _ in DispatchQueue(label: "p2pnfs.GroupCache") }
  private let limits: Limits
  private let problems: ProblemTracker
  private let lookup: Lookup
  private let now: @Sendable () -> Instant

  init(
    limits: Limits = Limits(), problems: ProblemTracker, now: (@Sendable () -> Instant)? = nil,
    lookup: @escaping Lookup
  ) {
    let clock = MonotonicClock()
    state = Mutex(State(entries: BoundedCache(capacity: limits.users)))
    self.limits = limits
    self.problems = problems
    self.lookup = lookup
    self.now = now ?? { clock.now }
  }

  /// The number of cached users.
  var count: Int { state.withLock { $0.entries.count } }

  /// Discards all results, so that changes of membership apply to the next request.
  public func invalidate() { state.withLock { $0.entries.removeAll() } }

  /// The groups of a user; none if the user is unknown or the name service fails.
  /// - Throws: NFS4ERR_DELAY while the lookup is in progress.
  func groups(of uid: UInt32) throws(Nfsstat4) -> [UInt32] {
    let now = now()
    let (cached, pending) = state.withLock { state -> ([UInt32]?, Pending?) in
      let entry = state.entries.use(uid).flatMap { now < $0.expiry ? $0 : nil }
      if let entry, now < entry.refresh { return (entry.groups, nil) }
      return (entry?.groups, state.pending[uid] ?? startLookup(of: uid, at: now, &state))
    }
    if let cached { return cached }
    guard let pending, now - pending.start < limits.timeout else {
      report(uid, "the name service does not respond")
      return []
    }
    guard MultiThreadedEventLoopGroup.currentEventLoop == nil else { throw .NFS4ERR_DELAY }
    let wait = max(.zero, pending.start + limits.wait - now)
    guard pending.completion.wait(timeout: .now() + wait / .seconds(1)) == .success,
      let entry = state.withLock({ $0.entries[uid] })
    else { throw .NFS4ERR_DELAY }
    return entry.groups
  }

  /// - Returns: nil if too many lookups are pending.
  private func startLookup(of uid: UInt32, at start: Instant, _ state: inout State) -> Pending? {
    guard state.pending.count < limits.pending else { return nil }
    let pending = Pending(start: start)
    state.pending[uid] = pending
    queues[Int(uid) % queues.count].async(group: pending.completion) {
      self.finishLookup(of: uid, self.lookup(uid))
    }
    return pending
  }

  private func finishLookup(of uid: UInt32, _ groups: [UInt32]?) {
    let now = now()
    if groups == nil {
      report(uid, "the name service returned an error")
    } else {
      problems.resolve(.groupLookupFailed, subject: "uid \(uid)")
    }
    state.withLock { state in
      state.pending[uid] = nil
      let retry = now + limits.failureLifetime
      if let groups {
        state.entries[uid] = Entry(
          groups: groups, refresh: now + limits.lifetime / 2, expiry: now + limits.lifetime)
      } else if let previous = state.entries[uid], now < previous.expiry {
        state.entries[uid]?.refresh = retry
      } else {
        state.entries[uid] = Entry(groups: [], refresh: retry, expiry: retry)
      }
    }
  }

  private func report(_ uid: UInt32, _ detail: String) {
    problems.report(Problem(.groupLookupFailed, subject: "uid \(uid)", detail: detail))
  }

  /// Looks up a user's groups through the name service switch, as id(1) does. See `Lookup`.
  static func systemGroups(of uid: UInt32) -> [UInt32]? {
    var strings = [CChar](repeating: 0, count: 65_536)
    return strings.withUnsafeMutableBufferPointer { strings -> [UInt32]? in
      var user = passwd()
      var found: UnsafeMutablePointer<passwd>?
      guard let start = strings.baseAddress else { return nil }
      let status = getpwuid_r(uid, &user, start, strings.count, &found)
      guard found != nil else { return status == 0 || status == ENOENT ? [] : nil }
      // NGROUPS_MAX: the kernel accepts no more.
      var count: Int32 = 65_536
      var groups = [gid_t](repeating: 0, count: Int(count))
      guard getgrouplist(user.pw_name, user.pw_gid, &groups, &count) >= 0 else { return nil }
      return Array(groups.prefix(Int(count)))
    }
  }
}

extension GroupCache {
  var tableSizes: [TableSize] {
    let (users, lookups) = state.withLock { ($0.entries.count, $0.pending.count) }
    return [TableSize("user_groups", users), TableSize("group_lookups", lookups)]
  }
}
