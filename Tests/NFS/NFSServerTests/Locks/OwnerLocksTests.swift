import NFSv4
import Testing
import VFS

@testable import NFSServer
@testable import NFSState

@Suite struct OwnerLocksTests {
  private let tree = MemoryTree()

  @Test("the file system has exactly the owners' locks, also if two share a description")
  func model() throws {
    let file = MemoryTree.OpenFile(id: tree.add("file").id, access: [.read, .write])
    let shared = try tree.makeLockHolder(on: file)
    var table = FileLocks()
    var locks = OwnerLocks()
    var seed: UInt64 = 1
    func next(below limit: UInt64) -> UInt64 {
      seed = seed &* 6_364_136_223_846_793_005 &+ 1
      return (seed >> 33) % limit
    }
    func held(_ owner: StateidOther) -> [FileLocks.Span] { table.held(by: owner).map(\.span) }
    for _ in 0..<2000 {
      let number = next(below: 4)
      let owner = StateidOther(high: number, low: 0)
      let request = try LockRequest(
        type: next(below: 2) == 0 ? .WRITE_LT : .READ_LT, offset: next(below: 8),
        length: 1 + next(below: 4))
      if next(below: 3) > 0 {
        table.unlock(request.span, owner: owner)
        locks.release(request.span, of: owner, held: held)
      } else if table.conflict(request.span, isExclusive: request.isExclusive, owner: owner) == nil
      {
        let conflict = try locks.lock(request, for: owner, held: held) { () throws(Nfsstat4) in
          number < 2 ? shared : try tree.makeLockHolder(on: file)
        }
        try #require(conflict == nil)
        table.lock(request.span, isExclusive: request.isExclusive, owner: owner)
      }
      let byte = FileLocks.Span(first: next(below: 11))
      for isExclusive in [false, true] {
        let isFree = try tree.conflict(with: byte.range, isExclusive: isExclusive, on: file) == nil
        let isFreeInTable = table.conflict(byte, isExclusive: isExclusive, owner: nil) == nil
        try #require(isFree == isFreeInTable)
      }
      let hasHolder = locks.holders[owner] != nil
      try #require(hasHolder == table.holds(owner))
    }
  }

  @Test("the lock of an owner that has just ended denies no other owner")
  func ended() throws {
    let file = MemoryTree.OpenFile(id: tree.add("file").id, access: [.read, .write])
    let request = try LockRequest(type: .WRITE_LT, offset: 0, length: 1)
    var locks = OwnerLocks()
    for number: UInt64 in [1, 2] {
      let conflict = try locks.lock(
        request, for: StateidOther(high: number, low: 0), held: { _ in [] },
        makeHolder: { () throws(Nfsstat4) in try tree.makeLockHolder(on: file) })
      #expect(conflict == nil)
    }
    #expect(locks.holders.count == 1)
  }
}
