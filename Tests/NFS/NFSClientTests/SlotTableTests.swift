import NFSv4
import NIOCore
import Testing

@testable import NFSClient

@Suite struct SlotTableTests {
  @Test("a slot's sequence ID grows by one with every request the server has seen")
  func sequence() throws {
    var slots = SlotTable(count: 2)
    let taken = slots.take()
    let first = try #require(taken)
    #expect(first == .init(slotid: 0, sequenceid: 1))
    slots.release(first, wasUsed: true)
    let second = slots.take()
    #expect(second == .init(slotid: 0, sequenceid: 2))
  }

  @Test("a sequence ID that the server has not seen is used again")
  func unused() throws {
    var slots = SlotTable(count: 1)
    let taken = slots.take()
    let first = try #require(taken)
    slots.release(first, wasUsed: false)
    let second = slots.take()
    #expect(second == first)
  }

  @Test("a busy slot is not allocated again")
  func busy() {
    var slots = SlotTable(count: 2)
    _ = slots.take()
    let second = slots.take()
    #expect(second?.slotid == 1)
    #expect(slots.highestInUse == 1)
    let third = slots.take()
    #expect(third == nil)
  }

  @Test("a slot in doubt is not allocated until it has been probed with its sequence ID")
  func doubt() throws {
    var slots = SlotTable(count: 1)
    let taken = slots.take()
    let use = try #require(taken)
    slots.doubt(use)
    let none = slots.take()
    #expect(none == nil)
    let inDoubt = slots.takeInDoubt()
    #expect(inDoubt == [use])
    let again = slots.takeInDoubt()
    #expect(again.isEmpty)
    slots.release(use, wasUsed: true)
    let next = slots.take()
    #expect(next == .init(slotid: 0, sequenceid: 2))
  }

  @Test("slots are allocated lowest first until none is free")
  func take() {
    var table = SlotTable(count: 2)
    let uses = [table.take(), table.take(), table.take()]
    #expect(
      uses == [
        SlotTable.Use(slotid: 0, sequenceid: 1), SlotTable.Use(slotid: 1, sequenceid: 1), nil,
      ])
    #expect(table.highestInUse == 1)
  }

  @Test("a sequence ID is consumed once the server has seen it")
  func release() throws {
    var table = SlotTable(count: 1)
    let taken = table.take()
    let first = try #require(taken)
    table.release(first, wasUsed: false)
    let takenAgain = table.take()
    let second = try #require(takenAgain)
    #expect(second.sequenceid == 1)
    table.release(second, wasUsed: true)
    let third = table.take()
    #expect(third?.sequenceid == 2)
  }

  @Test("releasing a slot twice has no further effect")
  func twice() throws {
    var table = SlotTable(count: 1)
    let taken = table.take()
    let use = try #require(taken)
    table.release(use, wasUsed: true)
    table.release(use, wasUsed: true)
    table.release(SlotTable.Use(slotid: 7, sequenceid: 1), wasUsed: true)
    let uses = [table.take(), table.take()]
    #expect(uses.compactMap { $0 }.count == 1)
  }
}

@Suite struct BackSlotTableTests {
  @Test("a retry of a completed callback gets the same reply")
  func replay() throws {
    var slots = BackSlotTable()
    guard case .run = try slots.begin(slotid: 3, sequenceid: 1) else {
      Issue.record("expected a new callback to run")
      return
    }
    slots.complete(slotid: 3, sequenceid: 1, reply: ByteBuffer(string: "answer"))
    guard case .replay(let answer) = try slots.begin(slotid: 3, sequenceid: 1) else {
      Issue.record("expected a retry to be replayed")
      return
    }
    #expect(answer == ByteBuffer(string: "answer"))
  }

  @Test("a retry of a running callback gets NFS4ERR_DELAY")
  func running() throws {
    var slots = BackSlotTable()
    _ = try slots.begin(slotid: 0, sequenceid: 1)
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try slots.begin(slotid: 0, sequenceid: 1) }
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try slots.begin(slotid: 0, sequenceid: 2) }
  }

  @Test("slots that were not offered and sequence IDs out of order are refused")
  func refused() {
    var slots = BackSlotTable()
    #expect(throws: Nfsstat4.NFS4ERR_BADSLOT) { try slots.begin(slotid: 16, sequenceid: 1) }
    #expect(throws: Nfsstat4.NFS4ERR_SEQ_MISORDERED) { try slots.begin(slotid: 0, sequenceid: 2) }
    #expect(throws: Nfsstat4.NFS4ERR_SEQ_MISORDERED) { try slots.begin(slotid: 0, sequenceid: 0) }
  }

  private func begin(
    _ table: inout BackSlotTable, _ sequenceid: UInt32
  ) -> Result<BackSlotTable.CallbackAction, Nfsstat4> {
    Result { () throws(Nfsstat4) in try table.begin(slotid: 3, sequenceid: sequenceid) }
  }

  @Test("a retry gets NFS4ERR_DELAY while the callback runs, and the cached reply afterwards")
  func runningThenReplayed() {
    var table = BackSlotTable()
    let first = begin(&table, 1)
    let second = begin(&table, 1)
    #expect(first == .success(.run))
    #expect(second == .failure(.NFS4ERR_DELAY))
    let answer = ByteBuffer(string: "done")
    table.complete(slotid: 3, sequenceid: 1, reply: answer)
    let third = begin(&table, 1)
    let fourth = begin(&table, 2)
    #expect(third == .success(.replay(answer)))
    #expect(fourth == .success(.run))
  }
}
