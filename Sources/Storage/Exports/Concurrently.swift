import Dispatch
import Support
import Synchronization

/// The threads that `concurrently` has started and that are still running, in all exports. Dispatch
/// has 255 for the whole process, and connecting to a filer needs one of them.
private let threadCount = Atomic(0)

/// Runs jobs that block on a filer side by side, so that they share their round trips, and waits
/// for all of them. The calling thread takes part, so they also end if no further thread is
/// available.
package func concurrently(_ jobs: [@Sendable () -> Void]) {
  let (limitPerCall, limit) = (48, 128)
  final class Cursor: Sendable { let next = Atomic(0) }
  let cursor = Cursor()
  let work: @Sendable () -> Void = {
    while case let index = cursor.next.add(1, ordering: .relaxed).oldValue, index < jobs.count {
      jobs[index]()
    }
  }
  let (isPrefetching, freshness) = (FilerMeter.isPrefetching, Freshness.current)
  let group = DispatchGroup()
  for _ in jobs.prefix(limitPerCall).dropFirst() {
    guard threadCount.add(1, ordering: .relaxed).newValue <= limit else {
      threadCount.subtract(1, ordering: .relaxed)
      break
    }
    DispatchQueue(label: "p2pnfs.filer.calls").async(group: group) {
      FilerMeter.$isPrefetching.withValue(isPrefetching) {
        Freshness.$current.withValue(freshness, operation: work)
      }
      threadCount.subtract(1, ordering: .relaxed)
    }
  }
  work()
  group.wait()
}

/// The same for a job whose result is needed, and for others beside it.
package func concurrently<Value: Sendable>(
  beside others: [@Sendable () -> Void], _ job: @escaping @Sendable () -> Value
) -> Value {
  let result = TableLock<Value?>(nil)
  let first: @Sendable () -> Void = {
    let value = job()
    result.withLock { $0 = value }
  }
  concurrently([first] + others)
  guard let value = result.withLock({ $0 }) else { preconditionFailure("every job runs") }
  return value
}
