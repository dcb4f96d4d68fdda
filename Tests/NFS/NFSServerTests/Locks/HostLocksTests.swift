import NFSv4
import TestSupport
import Testing
import VFS

@testable import NFSServer
@testable import NFSState

@Suite struct HostLocksTests {
  private typealias Span = FileLocks.Span

  /// A file with NFS lock owners and local processes, which is locked as LOCK and LOCKU would.
  private struct World {
    let tree = MemoryTree()
    let object: MemoryTree.Object
    let file: MemoryTree.OpenFile
    var table = FileLocks()
    var host = HostLocks(rangeLimit: 8)

    init() {
      object = tree.add("file")
      file = MemoryTree.OpenFile(id: object.id, access: [.read, .write])
      host.addState()
    }

    mutating func lock(
      _ first: UInt64, _ count: UInt64, isExclusive: Bool, owner: UInt64
    ) throws -> Bool {
      let owner = StateidOther(high: owner, low: 0)
      let request = try LockRequest(
        type: isExclusive ? .WRITE_LT : .READ_LT, offset: first, length: count)
      guard table.conflict(request.span, isExclusive: isExclusive, owner: owner) == nil,
        try host.lock(request, through: file, of: tree, held: { table.runs }) == nil
      else { return false }
      table.lock(request.span, isExclusive: isExclusive, owner: owner)
      host.shorten(table.heldCount) { table.runs }
      return true
    }

    mutating func unlock(_ first: UInt64, _ count: UInt64, owner: UInt64) throws {
      let owner = StateidOther(high: owner, low: 0)
      let span = try Span(offset: first, length: count)
      let held = table.extents(of: owner, in: span)
      table.unlock(span, owner: owner)
      host.unlockVacant((held + host.pendingUnlocks).flatMap(table.vacancies))
      host.shorten(table.heldCount) { table.runs }
    }

    /// Returns whether NFS clients' locks prevent a local process from locking one byte.
    func refuses(_ byte: UInt64, isExclusive: Bool) throws -> Bool {
      let range = LockRange(offset: byte, count: 1)
      let found = try tree.conflict(with: range, isExclusive: isExclusive, on: file)
      return found.map { $0.processID == nil } ?? false
    }

    /// The number of ranges that the file system holds for NFS clients, after merging adjacent
    /// ranges of the same type.
    var kept: Int {
      let locks = tree.nodes.withLock { $0.all[object.id]?.locks ?? [] }
        .filter { $0.owner != MemoryTree.processOwner }
        .sorted { $0.range.offset < $1.range.offset }
      let joined = zip(locks, locks.dropFirst()).count { one, next in
        one.isExclusive == next.isExclusive && one.range.last + 1 == next.range.offset
      }
      return locks.count - joined
    }
  }

  @Test("local processes see clients' locks, which are widened only if there are many")
  func model() throws {
    var numbers = Numbers()
    for isBusy in [false, true] {
      var world = World()
      // A local lock on the last byte prevents the whole file from being locked.
      if isBusy {
        world.tree.lockLocally(world.object, LockRange(offset: 99, count: 1))
      }
      var exactRounds = 0
      for round in 0..<600 {
        let isGrowing = round % 100 < 60
        let first = numbers.next(below: 100)
        let count = 1 + numbers.next(below: 4)
        let owner = numbers.next(below: 5)
        if numbers.next(below: 10) < (isGrowing ? 9 : 2) {
          let isExclusive = round % 200 < 100 && numbers.next(below: 2) == 0
          _ = try world.lock(first, count, isExclusive: isExclusive, owner: owner)
        } else {
          try world.unlock(isGrowing ? first : 0, isGrowing ? count : 100, owner: owner)
        }
        var isExact = true
        var isSafe = true
        for byte in 0..<99 as Range<UInt64> {
          let span = Span(first: byte)
          let isHeld = world.table.conflict(span, isExclusive: true, owner: nil) != nil
          let isWritten = world.table.conflict(span, isExclusive: false, owner: nil) != nil
          let refusesWriter = try world.refuses(byte, isExclusive: true)
          let refusesReader = try world.refuses(byte, isExclusive: false)
          isSafe = isSafe && (refusesWriter || !isHeld) && (refusesReader || !isWritten)
          isExact = isExact && refusesWriter == isHeld && refusesReader == isWritten
        }
        #expect(isSafe, "\(round)")
        if isExact { exactRounds += 1 }
        #expect(isExact || world.table.heldCount >= 2, "\(round)")
      }
      #expect(isBusy ? exactRounds == 600 : (50..<550).contains(exactRounds), "\(exactRounds)")
    }
  }

  @Test("many ranges are merged into one local lock until most are released")
  func whole() throws {
    var world = World()
    for number in 0..<100 as Range<UInt64> {
      #expect(try world.lock(10 * number, 1, isExclusive: false, owner: number % 3))
    }
    #expect(try world.refuses(5, isExclusive: true) && !world.refuses(5, isExclusive: false))
    #expect(world.kept < 20)
    for number in 0..<100 as Range<UInt64> {
      #expect(try world.lock(10 * number + 1, 1, isExclusive: true, owner: 7))
    }
    #expect(try world.refuses(5, isExclusive: false))
    #expect(world.kept < 250)
    try world.unlock(1, .max, owner: 7)
    for owner in 0..<3 as Range<UInt64> { try world.unlock(1, .max, owner: owner) }
    #expect(try !world.refuses(5, isExclusive: true) && world.refuses(0, isExclusive: true))
    #expect(try !world.refuses(0, isExclusive: false))
    #expect(world.kept == 1)
  }

  @Test("a failed unlock is retried with the next range")
  func owed() throws {
    var world = World()
    #expect(try world.lock(0, 1, isExclusive: true, owner: 1))
    #expect(try world.lock(10, 1, isExclusive: true, owner: 1))
    world.tree.lockFailure.withLock { $0 = .NFS4ERR_DELAY }
    try world.unlock(0, 1, owner: 1)
    #expect(try world.refuses(0, isExclusive: true))
    #expect(world.host.pendingUnlocks == [Span(first: 0)])
    try world.unlock(10, 1, owner: 1)
    #expect(world.kept == 0 && world.host.pendingUnlocks.isEmpty)
  }

  @Test("removing the last lock state releases all local locks")
  func lastState() throws {
    var world = World()
    #expect(try world.lock(0, 1, isExclusive: true, owner: 1))
    world.host.removeStates(1)
    #expect(world.kept == 0 && world.host.locks == nil)
  }
}
