import NFSv4
import Support

/// The files whose READs the MDS wants to serve itself, and how many of those may be relayed.
///
/// The MDS sends a lone reader back to its peer when it is slow or no longer alone, but it can say
/// so only in a reply. Whatever has been relayed by then leaves the MDS twice, and a client can
/// queue 64 MiB at once. The window therefore starts small, and grows with each confirmation.
struct DirectWindows: Sendable {
  /// What to do with a READ.
  enum Route { case cache, relay, wait }

  /// A READ that asks for its route again when it is resumed.
  struct Waiter: Sendable {
    let resume: @Sendable () -> Void
  }

  private struct Window: Sendable {
    /// The number of further READs that may be relayed. A sequential reader has two in flight.
    var credit = 2.0
    var waiters: [Waiter] = []
  }

  /// The growth of a window with each reply. It is also the share by which the direct reads can
  /// exceed those that the MDS has confirmed.
  private static let growth = 0.125
  /// The maximum number of waiters for one file. Further READs use the cache.
  private static let waiterLimit = 256

  private var windows = BoundedCache<NfsFh4, Window>(capacity: 256)

  var count: Int { windows.count }

  /// Forgets unused files. Their waiters have timed out by then.
  mutating func expire(now: Instant) { windows.expire(now: now) }

  mutating func route(_ handle: NfsFh4) -> Route {
    guard let window = windows[handle] else { return .cache }
    guard window.credit >= 1 else {
      return window.waiters.count < Self.waiterLimit ? .wait : .cache
    }
    windows.update(handle) { $0.credit -= 1 }
    return .relay
  }

  /// Queues a READ whose route was `wait`, and returns the waiters to resume.
  mutating func add(_ waiter: Waiter, for handle: NfsFh4) -> [Waiter] {
    guard windows[handle]?.credit ?? 1 < 1 else { return [waiter] }
    windows.update(handle) { $0.waiters.append(waiter) }
    return []
  }

  /// Records the MDS's statement on an OPEN or a READ, and returns the waiters to resume.
  mutating func record(isDirect: Bool, isRead: Bool, for handle: NfsFh4) -> [Waiter] {
    guard isDirect else { return windows.removeValue(forKey: handle)?.waiters ?? [] }
    var window = windows.removeValue(forKey: handle) ?? Window()
    if isRead { window.credit += 1 + Self.growth }
    let resumed = Array(window.waiters.prefix(Int(window.credit)))
    window.waiters.removeFirst(resumed.count)
    return resumed + (windows.insert(window, forKey: handle.detached())?.value.waiters ?? [])
  }
}
