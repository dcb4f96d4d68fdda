import CLinux
import Glibc

/// A lock for a table that more threads than there are CPUs access many times per millisecond.
///
/// `Mutex` spins continuously for tens of microseconds before sleeping, which keeps a preempted
/// holder off the CPU, and it hands the lock over in the kernel to a thread that has yet to wake.
/// Sleeping immediately would cost both threads more than the few microseconds for which the table
/// is held. This lock retries with exponential backoff for about the cost of a sleep and wakeup,
/// and then sleeps.
///
/// The holder must not block or call out. The lock is what justifies `@unchecked Sendable`.
public final class TableLock<Value: Sendable>: @unchecked Sendable {
  private let mutex: UnsafeMutablePointer<pthread_mutex_t>
  private let value: UnsafeMutablePointer<Value>

  public init(_ value: Value) {
    mutex = .allocate(capacity: 1)
    mutex.initialize(to: pthread_mutex_t())
    pthread_mutex_init(mutex, nil)
    self.value = .allocate(capacity: 1)
    self.value.initialize(to: value)
  }

  deinit {
    pthread_mutex_destroy(mutex)
    mutex.deallocate()
    value.deinitialize(count: 1)
    value.deallocate()
  }

  /// Calls `body` with exclusive access to the table.
  /// - Throws: the errors of `body`.
  @inline(__always)
  public func withLock<Result, Failure>(_ body: (inout Value) throws(Failure) -> Result)
    throws(Failure) -> Result
  {
    if pthread_mutex_trylock(mutex) != 0 { wait() }
    defer { pthread_mutex_unlock(mutex) }
    return try body(&value.pointee)
  }

  /// Acquires the lock after a failed first attempt.
  private func wait() {
    var pauses = 4
    while pauses <= 256 {
      for _ in 0..<pauses { clinux_relax() }
      if pthread_mutex_trylock(mutex) == 0 { return }
      pauses *= 2
    }
    pthread_mutex_lock(mutex)
  }
}
