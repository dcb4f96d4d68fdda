import NIOCore
import Support
import Synchronization

/// A memory budget in bytes, shared by many holders that each report their own usage.
///
/// A holder may not grow beyond a sixteenth of the free bytes. Large holders are therefore
/// throttled before small ones, many greedy holders still leave some for a newcomer, and a lone
/// holder gets enough. This is Choudhury and Hahne's dynamic threshold scheme for sharing switch
/// memory among ports. Thread-safe.
final class ByteBudget: Sendable {
  /// A holder that is waiting for bytes to be released.
  struct Waiter: Sendable {
    let loop: any EventLoop
    /// Called once, on `loop`.
    let resume: @Sendable () -> Void
  }

  let limitBytes: Int
  private let used = Atomic<Int>(0)
  private let waiterCount = Atomic<Int>(0)
  private let waiters = Mutex<[ConnectionID: Waiter]>([:])

  init(limitBytes: Int) { self.limitBytes = limitBytes }

  /// The number of bytes in use.
  var usedBytes: Int { used.load(ordering: .sequentiallyConsistent) }

  /// Whether the whole budget is in use.
  var isExhausted: Bool { usedBytes >= limitBytes }

  /// Whether more than half of the budget is in use.
  var isPressed: Bool { usedBytes > limitBytes / 2 }

  /// The size to which a holder may grow now.
  var shareBytes: Int { (limitBytes - usedBytes) / 16 }

  /// Whether a holder may take `more` bytes. One that holds nothing may do so if enough are free.
  func admits(holding held: Int, more: Int) -> Bool {
    more <= limitBytes - usedBytes && (held == 0 || held + more <= shareBytes)
  }

  /// Records a change in one holder's usage, without enforcing the limit.
  func change(from previous: Int, to held: Int) {
    guard previous != held else { return }
    let (before, after) = used.add(held - previous, ordering: .sequentiallyConsistent)
    // A waiter registers first and then reads the usage. The opposite order here prevents a lost
    // wakeup.
    guard held < previous, waiterCount.load(ordering: .sequentiallyConsistent) > 0 else { return }
    wake(before: before, after: after)
  }

  // MARK: Waiting

  /// Resumes `waiter` after bytes have been released. The caller must check the budget again after
  /// this call, because an earlier release does not wake it.
  func wait(_ id: ConnectionID, _ waiter: Waiter) {
    waiters.withLock { waiters in
      waiters[id] = waiter
      waiterCount.store(waiters.count, ordering: .sequentiallyConsistent)
    }
  }

  /// Removes a waiter. It may still be resumed if a wakeup is already in flight.
  func cancelWait(_ id: ConnectionID) {
    waiters.withLock { waiters in
      waiters[id] = nil
      waiterCount.store(waiters.count, ordering: .sequentiallyConsistent)
    }
  }

  /// Wakes one waiter per release while below the limit, and all waiters when usage falls an eighth
  /// below it. No waiter is left behind, and there is no thundering herd for a few bytes.
  private func wake(before: Int, after: Int) {
    let level = limitBytes - limitBytes / 8
    let all = before > level && after <= level
    guard all || after < limitBytes else { return }
    let woken = waiters.withLock { waiters -> [Waiter] in
      defer { waiterCount.store(waiters.count, ordering: .sequentiallyConsistent) }
      guard all else { return waiters.popFirst().map { [$0.value] } ?? [] }
      defer { waiters = [:] }
      return Array(waiters.values)
    }
    for waiter in woken { waiter.loop.execute(waiter.resume) }
  }
}
