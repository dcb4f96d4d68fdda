import NFSv4
import Testing

@testable import NFSState

@Suite struct FileLocksTests {
  private let one = StateidOther(high: 1, low: 0)
  private let two = StateidOther(high: 2, low: 0)

  private func span(_ first: UInt64, _ last: UInt64) -> FileLocks.Span {
    FileLocks.Span(first: first, last: last)
  }

  /// Returns an owner's locks in order, formatted like "0-4w".
  private func text(_ locks: FileLocks, _ owner: StateidOther) -> [String] {
    locks.held(by: owner).map {
      "\($0.span.first)-\($0.span.last)\($0.isExclusive ? "w" : "r")"
    }
  }

  @Test("empty and overflowing ranges are invalid, and a range may extend to end of file")
  func spans() throws {
    #expect(throws: Nfsstat4.NFS4ERR_INVAL) { try FileLocks.Span(offset: 0, length: 0) }
    #expect(throws: Nfsstat4.NFS4ERR_INVAL) { try FileLocks.Span(offset: 2, length: .max - 1) }
    #expect(try FileLocks.Span(offset: 1, length: .max - 1) == span(1, .max - 1))
    #expect(try FileLocks.Span(offset: 2, length: .max - 2) == span(2, .max - 1))
    #expect(try FileLocks.Span(offset: 5, length: .max) == span(5, .max))
    #expect(span(5, .max).length == .max && span(5, 5).length == 1)
  }

  @Test("a lock replaces the lock-owner's overlapping locks and splits them if necessary")
  func splitting() {
    var locks = FileLocks()
    locks.lock(span(0, 99), isExclusive: true, owner: one)
    locks.lock(span(40, 59), isExclusive: false, owner: one)
    #expect(text(locks, one) == ["0-39w", "40-59r", "60-99w"])
    locks.unlock(span(50, 69), owner: one)
    #expect(text(locks, one) == ["0-39w", "40-49r", "70-99w"])
    locks.lock(span(0, .max), isExclusive: true, owner: one)
    #expect(text(locks, one) == ["0-\(UInt64.max)w"])
    locks.unlock(span(0, 0), owner: one)
    #expect(text(locks, one) == ["1-\(UInt64.max)w"])
    locks.unlock(span(0, .max), owner: one)
    #expect(locks.isEmpty)
  }

  @Test("adjacent locks of the same type and owner are merged")
  func merging() {
    var locks = FileLocks()
    locks.lock(span(0, 9), isExclusive: true, owner: one)
    locks.lock(span(20, 29), isExclusive: true, owner: one)
    locks.lock(span(30, 39), isExclusive: false, owner: one)
    locks.lock(span(10, 19), isExclusive: true, owner: two)
    #expect(text(locks, one) == ["0-9w", "20-29w", "30-39r"])
    locks.lock(span(10, 19), isExclusive: true, owner: one)
    #expect(text(locks, one) == ["0-29w", "30-39r"])
    #expect(text(locks, two) == ["10-19w"])
    locks.lock(span(.max, .max), isExclusive: true, owner: one)
    locks.lock(span(.max - 1, .max - 1), isExclusive: true, owner: one)
    #expect(text(locks, one).last == "\(UInt64.max - 1)-\(UInt64.max)w")
  }

  @Test("read locks are shared, write locks exclusive, and an owner's own never conflict")
  func conflicts() {
    var locks = FileLocks()
    locks.lock(span(10, 19), isExclusive: false, owner: one)
    #expect(locks.conflict(span(0, .max), isExclusive: false, owner: two) == nil)
    #expect(locks.conflict(span(19, 30), isExclusive: true, owner: two)?.owner == one)
    #expect(locks.conflict(span(20, 30), isExclusive: true, owner: two) == nil)
    #expect(locks.conflict(span(0, 9), isExclusive: true, owner: two) == nil)
    #expect(locks.conflict(span(0, .max), isExclusive: true, owner: one) == nil)
    locks.lock(span(10, 10), isExclusive: true, owner: one)
    #expect(locks.conflict(span(10, 10), isExclusive: false, owner: nil)?.isExclusive == true)
  }

  @Test("a waiter is reported once, when all conflicting locks are released")
  func waiting() {
    var locks = FileLocks()
    locks.lock(span(0, 9), isExclusive: true, owner: one)
    locks.lock(span(10, 19), isExclusive: true, owner: two)
    let waiter = FileLocks.Waiter(
      clientid: 7, owner: [1], span: span(5, 15), isExclusive: false, since: .zero)
    locks.wait(waiter)
    locks.wait(waiter)
    #expect(locks.waiters.count == 1 && locks.takeReady().isEmpty)
    locks.removeAll(of: one)
    #expect(locks.takeReady().isEmpty)
    locks.unlock(span(10, 14), owner: two)
    #expect(locks.takeReady().isEmpty)
    locks.unlock(span(15, 15), owner: two)
    #expect(locks.takeReady().map(\.clientid) == [7])
    #expect(locks.takeReady().isEmpty && locks.waiters.isEmpty)
  }

  @Test("an owner can wait for both a read lock and a write lock on the same range")
  func twoKinds() {
    var locks = FileLocks()
    locks.lock(span(0, 9), isExclusive: true, owner: one)
    for isExclusive in [false, true] {
      locks.wait(
        FileLocks.Waiter(
          clientid: 7, owner: [1], span: span(0, 9), isExclusive: isExclusive, since: .zero))
    }
    locks.lock(span(0, 9), isExclusive: false, owner: one)
    #expect(locks.takeReady().map(\.isExclusive) == [false])
    #expect(locks.waiters.map(\.isExclusive) == [true])
  }

  @Test("the oldest waiter is evicted at the limit, and all waiters eventually expire")
  func waiterLimit() {
    var locks = FileLocks()
    for number in 0...FileLocks.waiterLimit {
      locks.wait(
        FileLocks.Waiter(
          clientid: UInt64(number), owner: [], span: span(0, 0), isExclusive: true,
          since: .seconds(number)))
    }
    #expect(locks.waiters.count == FileLocks.waiterLimit && locks.waiters.first?.clientid == 1)
    locks.forgetWaiters(since: .seconds(1000))
    #expect(locks.waiters.first?.clientid == 1000)
    locks.forgetWaiters(of: 1001)
    #expect(!locks.waiters.contains { $0.clientid == 1001 })
  }
  @Test("unlocking many ranges keeps the adjacent ranges and other owners' locks")
  func manyAtOnce() {
    var locks = FileLocks()
    for number in 0..<2000 as Range<UInt64> {
      locks.lock(span(10 * number, 10 * number + 4), isExclusive: true, owner: one)
      locks.lock(span(10 * number + 5, 10 * number + 6), isExclusive: false, owner: two)
    }
    #expect(locks.heldCount == 4000)
    locks.unlock(span(12, 19_992), owner: one)
    #expect(text(locks, one) == ["0-4w", "10-11w", "19993-19994w"])
    #expect(locks.held(by: two).count == 2000 && locks.heldCount == 2003)
    #expect(locks.conflict(span(0, .max), isExclusive: false, owner: one) == nil)
    #expect(locks.conflict(span(0, .max), isExclusive: false, owner: two)?.owner == one)
    locks.removeAll(of: two)
    #expect(!locks.holds(two) && locks.heldCount == 3)
  }

  private func waiter(_ number: Int, _ span: FileLocks.Span) -> FileLocks.Waiter {
    FileLocks.Waiter(
      clientid: UInt64(number), owner: [], span: span, isExclusive: true, since: .zero)
  }

  @Test("an unlock checks only waiters near its range, and a bounded number of them")
  func scanned() {
    var locks = FileLocks()
    locks.lock(span(0, 9), isExclusive: true, owner: one)
    // No NFS lock conflicts with this waiter, so it is waiting for a local process.
    locks.wait(waiter(5000, span(20, 20)))
    locks.unlock(span(20, 20), owner: two)
    locks.unlock(span(5, 9), owner: one)
    #expect(locks.takeReady().isEmpty)
    for number in 0..<100 { locks.wait(waiter(number, span(0, 0))) }
    locks.unlock(span(0, 4), owner: one)
    #expect(locks.takeReady().map(\.clientid) == Array(0..<UInt64(FileLocks.scanLimit)))
    #expect(locks.takeReady().isEmpty)
    // The poll for local processes' locks finds the remaining waiters.
    #expect(locks.readyWaiters.count == 101 - FileLocks.scanLimit)
    #expect(locks.takeGone().count == FileLocks.scanLimit)
  }
}
