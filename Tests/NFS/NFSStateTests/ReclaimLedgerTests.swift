import NFSv4
import TestSessions
import Testing

@testable import NFSSessions
@testable import NFSState

@Suite struct ReclaimLedgerTests {
  private let one = ReclaimKey(ownerid: [1], uid: 0)
  private let two = ReclaimKey(ownerid: [2], uid: nil)

  private func ledger(
    _ records: [ReclaimRecord] = [], previous: UInt32? = nil, lease: UInt32 = 90
  ) -> ReclaimLedger {
    ReclaimLedger(
      history: ReclaimHistory(records: records, leaseSeconds: previous), leaseSeconds: lease,
      now: .zero)
  }

  @Test("if the clock went backwards, no file is assumed to be unchanged")
  func clockBack() {
    let history = ReclaimHistory(leaseSeconds: 90, seenChanges: 1000)
    for (clock, seen) in [(999, 0), (1000, 1000), (5000, 1000)] as [(Changeid4, Changeid4)] {
      let ledger = ReclaimLedger(history: history, leaseSeconds: 90, now: .zero, clock: clock)
      #expect(ledger.seenChanges == seen)
    }
  }

  /// Persists the queued changes and returns them.
  private func store(_ ledger: inout ReclaimLedger) -> Set<ReclaimChange> {
    let (changes, last) = ledger.takeQueued()
    ledger.stored(upTo: last)
    return Set(changes)
  }

  @Test("only a client's first grant of each kind waits for its record to be persisted")
  func first() {
    var ledger = ledger()
    let change = ledger.hold(one, excludes: .nothing)
    #expect(!ledger.isStored(change))
    #expect(store(&ledger) == [.put(ReclaimRecord(key: one))])
    #expect(ledger.isStored(change))
    #expect(ledger.isStored(ledger.hold(one, excludes: .nothing)))
    let second = ledger.hold(one, excludes: .opens)
    #expect(!ledger.isStored(second))
    #expect(store(&ledger) == [.put(ReclaimRecord(key: one, excludes: .opens))])
    #expect(ledger.isStored(ledger.hold(one, excludes: .nothing)))
  }

  @Test("a grant waits until the release of other clients' state is persisted")
  func order() {
    var ledger = ledger()
    _ = ledger.hold(one, excludes: .opens)
    _ = ledger.hold(two, excludes: .nothing)
    _ = store(&ledger)
    ledger.gone(one)
    #expect(!ledger.isStored(ledger.hold(two, excludes: .nothing)))
    #expect(!ledger.isStored(ledger.barrier))
    #expect(store(&ledger) == [.remove(one)])
    #expect(ledger.isStored(ledger.hold(two, excludes: .nothing)))
  }

  @Test("a new client's unpersisted record does not delay other clients")
  func newcomer() {
    var ledger = ledger()
    _ = ledger.hold(one, excludes: .opens)
    _ = store(&ledger)
    #expect(!ledger.isStored(ledger.hold(two, excludes: .nothing)))
    #expect(ledger.isStored(ledger.hold(one, excludes: .opens)))
    #expect(ledger.isStored(ledger.barrier))
    #expect(!ledger.isStored(ledger.lastChange))
  }

  @Test("until a reader's removal is persisted, other clients may read but not write")
  func readerLost() {
    var ledger = ledger()
    _ = ledger.hold(one, excludes: .nothing)
    _ = ledger.hold(two, excludes: .opens)
    _ = store(&ledger)
    ledger.gone(one)
    #expect(ledger.isStored(ledger.hold(two, excludes: .nothing)))
    #expect(!ledger.isStored(ledger.hold(two, excludes: .opens)))
    #expect(!ledger.isStored(ledger.barrier))
  }

  @Test("the loss of the records is persisted, so that the next restart also waits")
  func lost() throws {
    var ledger = ReclaimLedger(
      history: ReclaimHistory(isLost: true), leaseSeconds: 90, now: .zero)
    #expect(!ledger.isStored(ledger.barrier))
    let changes = store(&ledger)
    let records = changes.compactMap { change -> ReclaimRecord? in
      if case .put(let record) = change { record } else { nil }
    }
    let next = self.ledger(records)
    #expect(status { try next.grace.admit(.exclude, by: two) } == .NFS4ERR_GRACE)
    ledger.advance(now: .seconds(90))
    #expect(store(&ledger) == Set(records.map { .remove($0.key) }))
  }

  @Test("a failed write is retried later with the current state")
  func failure() {
    var ledger = ledger()
    let change = ledger.hold(one, excludes: .nothing)
    _ = ledger.hold(two, excludes: .nothing)
    let (changes, _) = ledger.takeQueued()
    ledger.gone(two)
    ledger.requeue(changes)
    #expect(!ledger.isStored(change))
    #expect(store(&ledger) == [.put(ReclaimRecord(key: one)), .remove(two)])
    #expect(ledger.isStored(change))
  }

  @Test("a completed write does not cover changes that were made during it")
  func overtaken() {
    var ledger = ledger()
    _ = ledger.hold(one, excludes: .nothing)
    let (_, last) = ledger.takeQueued()
    let later = ledger.hold(two, excludes: .nothing)
    ledger.stored(upTo: last)
    #expect(!ledger.isStored(later))
  }

  @Test("a revocation removes the right to reclaim until the client acknowledges it")
  func revocation() {
    var ledger = ledger()
    _ = ledger.hold(one, excludes: .nothing)
    ledger.revoked(one)
    ledger.revoked(two)
    #expect(store(&ledger) == [.put(ReclaimRecord(key: one, isRevoked: true))])
    _ = ledger.hold(one, excludes: .nothing)
    #expect(ledger.record(of: one)?.isRevoked == true)
    ledger.acknowledged(one)
    #expect(store(&ledger) == [.put(ReclaimRecord(key: one))])
  }

  @Test("after a restart, a client with revoked state starts afresh")
  func revokedBefore() {
    var ledger = ledger([ReclaimRecord(key: one, excludes: .opens, isRevoked: true)])
    #expect(status { try ledger.grace.admit(.reclaim, by: one) } == .NFS4ERR_NO_GRACE)
    #expect(store(&ledger).isEmpty)
    ledger.complete(one)
    #expect(store(&ledger) == [.put(ReclaimRecord(key: one, excludes: .opens))])
  }

  @Test("cutting off a client that has not finished reclaiming does not end the grace period")
  func cutOffInGrace() {
    var ledger = ledger([ReclaimRecord(key: one)])
    ledger.gone(one, knows: .seconds(95))
    #expect(!ledger.grace.isOver)
    ledger.advance(now: .seconds(90))
    #expect(ledger.grace.isOver)
  }

  @Test("a fenced client ends the grace period, unless the previous run has cut another one off")
  func fencedInGrace() {
    for inherited in [[], [ReclaimRecord(key: .cutOff, isRevoked: true)]] {
      var ledger = ledger([ReclaimRecord(key: one)] + inherited)
      let client = Predecessor(clientid: 1, key: one, address: [10, 0, 0, 1])
      ledger.gone(one, knows: .seconds(95), as: client)
      #expect(!ledger.grace.isOver)
      ledger.fenced([client])
      #expect(ledger.grace.isOver == inherited.isEmpty && ledger.count == inherited.count)
    }
  }

  @Test("a client that was cut off stays on record until its lease ends, across a restart")
  func cutOff() throws {
    var ledger = ledger()
    _ = ledger.hold(one, excludes: .nothing)
    ledger.gone(one, knows: .seconds(70))
    ledger.gone(two, knows: .seconds(50))
    let records = store(&ledger).compactMap { change -> ReclaimRecord? in
      if case .put(let record) = change { record } else { nil }
    }
    let record = try #require(records.first)
    let next = self.ledger(records)
    #expect(status { try next.grace.admit(.exclude, by: two) } == .NFS4ERR_GRACE)
    #expect(status { try next.grace.admit(.share, by: two) } == .NFS4_OK)
    ledger.advance(now: .seconds(69))
    #expect(store(&ledger).isEmpty)
    ledger.advance(now: .seconds(70))
    #expect(store(&ledger) == [.remove(record.key)])
  }

  @Test("a client that missed the grace period is removed before others change anything")
  func unfinished() {
    var ledger = ledger([ReclaimRecord(key: one), ReclaimRecord(key: two)])
    ledger.complete(two)
    ledger.advance(now: .seconds(90))
    #expect(!ledger.isStored(ledger.barrier))
    #expect(store(&ledger) == [.remove(one)])
    #expect(ledger.record(of: two) != nil)
  }

  @Test("the grace period is the longer of the old and the new lease")
  func lease() {
    let records = [ReclaimRecord(key: one)]
    #expect(ledger(records, previous: 300).grace.end == .seconds(300))
    #expect(ledger(records, previous: 10).grace.end == .seconds(90))
  }

  @Test("an idle client without state is removed from the record without delaying others")
  func idle() {
    var ledger = ledger()
    for key in [one, two] { _ = ledger.hold(key, excludes: .opens) }
    _ = store(&ledger)
    #expect(ledger.takeQuiet().isEmpty)
    #expect(Set(ledger.takeQuiet()) == [one, two])
    // One of the clients is granted state in the meantime.
    #expect(ledger.isStored(ledger.hold(two, excludes: .nothing)))
    ledger.holdNothing([one, two])
    #expect(ledger.isStored(ledger.barrier))
    #expect(store(&ledger) == [.remove(one)])
    #expect(!ledger.isStored(ledger.hold(one, excludes: .nothing)))
    #expect(store(&ledger) == [.put(ReclaimRecord(key: one))])
  }

  @Test("an idle client stays on record if it may still reclaim or has revoked state")
  func awaited() {
    var ledger = ledger([ReclaimRecord(key: one), ReclaimRecord(key: two)], previous: 90)
    _ = ledger.takeQuiet()
    #expect(ledger.takeQuiet().isEmpty)
    _ = ledger.hold(one, excludes: .nothing)
    ledger.complete(one)
    ledger.complete(two)
    ledger.revoked(two)
    _ = ledger.takeQuiet()
    #expect(ledger.takeQuiet() == [one])
  }
}
