import Glibc
import NFSv4
import Telemetry
import TestSupport
import Testing
import VFS

@testable import Exports
@testable import LocalDisk
@testable import TestTree

@Suite struct RangeLockTests {
  private let whole = LockRange(offset: 0, count: .max)
  private let fixture: TreeFixture

  init() throws { fixture = try TreeFixture() }

  private func range(_ offset: UInt64, _ count: UInt64) -> LockRange {
    LockRange(offset: offset, count: count)
  }

  /// Takes a lock as a local process would.
  /// - Returns: whether the lock was granted.
  private func lockHere(
    _ descriptor: Int32, _ type: Int32, _ offset: off_t, _ count: off_t
  ) -> Bool {
    var lock = flock()
    lock.l_type = Int16(type)
    lock.l_whence = Int16(SEEK_SET)
    lock.l_start = offset
    lock.l_len = count
    return fcntl(descriptor, F_SETLK, &lock) == 0
  }

  @Test("locks conflict between owners but not within one owner", arguments: Mode.allCases)
  func owners(mode: Mode) throws {
    let tree = try fixture.writable(mode)
    let file = try #require(try tree.make("f").file)
    let first = try tree.locker.makeLockHolder(on: file)
    let second = try tree.locker.makeLockHolder(on: file)
    #expect(try first.lock(range(10, 10), isExclusive: true) == nil)
    let conflict = RangeConflict(range: range(10, 10), isExclusive: true, processID: nil)
    for isExclusive in [false, true] {
      #expect(try second.lock(range(15, 1), isExclusive: isExclusive) == conflict)
      #expect(try second.conflict(with: whole, isExclusive: isExclusive) == conflict)
      #expect(try first.conflict(with: whole, isExclusive: isExclusive) == nil)
    }
    #expect(try second.lock(range(0, 10), isExclusive: true) == nil)
    #expect(try second.lock(range(20, .max), isExclusive: true) == nil)
    #expect(
      try first.conflict(with: range(100, 1), isExclusive: false)
        == RangeConflict(range: range(20, .max), isExclusive: true, processID: nil))
  }

  @Test("shared locks coexist, and upgrades and downgrades are atomic", arguments: Mode.allCases)
  func upgrades(mode: Mode) throws {
    let tree = try fixture.writable(mode)
    let file = try #require(try tree.make("f").file)
    let first = try tree.locker.makeLockHolder(on: file)
    let second = try tree.locker.makeLockHolder(on: file)
    #expect(try first.lock(range(0, 100), isExclusive: false) == nil)
    #expect(try second.lock(range(0, 100), isExclusive: false) == nil)
    #expect(try first.lock(range(0, 100), isExclusive: true)?.isExclusive == false)
    try second.unlock(range(0, 50))
    #expect(try first.lock(range(0, 50), isExclusive: true) == nil)
    #expect(try second.conflict(with: range(0, 1), isExclusive: false)?.isExclusive == true)
    #expect(try first.lock(range(0, 50), isExclusive: false) == nil)
    #expect(try second.lock(range(0, 50), isExclusive: false) == nil)
  }

  @Test("unlocking the middle leaves both ends", arguments: Mode.allCases)
  func splitting(mode: Mode) throws {
    let tree = try fixture.writable(mode)
    let file = try #require(try tree.make("f").file)
    let first = try tree.locker.makeLockHolder(on: file)
    let second = try tree.locker.makeLockHolder(on: file)
    #expect(try first.lock(range(0, 30), isExclusive: true) == nil)
    try first.unlock(range(10, 10))
    try first.unlock(range(12, 3))
    #expect(try second.lock(range(10, 10), isExclusive: true) == nil)
    #expect(
      try second.conflict(with: range(0, 30), isExclusive: true)?.range == range(0, 10))
    #expect(
      try second.conflict(with: range(20, 30), isExclusive: true)?.range == range(20, 10))
  }

  @Test(
    "locks of local processes and of NFS clients conflict with each other",
    arguments: Mode.allCases)
  func localProcesses(mode: Mode) throws {
    let tree = try fixture.writable(mode)
    let file = try #require(try tree.make("f").file)
    let locks = try tree.locker.makeLockHolder(on: file)
    let here = Glibc.open(fixture.path("export/f"), O_RDWR)
    defer { close(here) }
    #expect(lockHere(here, F_WRLCK, 0, 10))
    #expect(
      try locks.lock(range(5, 1), isExclusive: false)
        == RangeConflict(range: range(0, 10), isExclusive: true, processID: getpid()))
    #expect(try locks.lock(range(10, 10), isExclusive: true) == nil)
    #expect(!lockHere(here, F_RDLCK, 15, 1))
    try locks.unlock(range(15, 1))
    #expect(lockHere(here, F_RDLCK, 15, 1))
  }

  @Test("releasing an owner releases all of its locks", arguments: Mode.allCases)
  func released(mode: Mode) throws {
    let tree = try fixture.writable(mode)
    let file = try #require(try tree.make("f").file)
    let second = try tree.locker.makeLockHolder(on: file)
    do {
      let first = try tree.locker.makeLockHolder(on: file)
      #expect(try first.lock(whole, isExclusive: true) == nil)
      #expect(try second.lock(range(0, 1), isExclusive: true) != nil)
      withExtendedLifetime(first) {}
    }
    #expect(try second.lock(whole, isExclusive: true) == nil)
  }

  @Test("a read lock does not make a file count as being written")
  func notWriting() throws {
    try fixture.file("export/f", "content")
    let tree = try fixture.writable()
    let reading = try tree.open(try tree.walk("f"), for: rootCaller)
    let locks = try tree.locker.makeLockHolder(on: reading)
    #expect(try locks.lock(range(0, 1), isExclusive: false) == nil)
    withExtendedLifetime(locks) { #expect(!tree.isBeingWritten(reading)) }
  }

  @Test("a read-only export allows only shared locks")
  func readOnly() throws {
    try fixture.file("export/f", "content")
    let tree = try fixture.tree()
    let locks = try tree.locker.makeLockHolder(
      on: try tree.open(try tree.walk("f"), for: rootCaller))
    #expect(try locks.lock(whole, isExclusive: false) == nil)
    #expect(
      tree.status { () throws(Nfsstat4) in
        try locks.lock(whole, isExclusive: true)
      } == .NFS4ERR_OPENMODE)
  }

  @Test("invalid ranges are rejected")
  func ranges() throws {
    let tree = try fixture.writable()
    let file = try #require(try tree.make("f").file)
    let locks = try tree.locker.makeLockHolder(on: file)
    let last = UInt64(Int64.max)
    let all: [(UInt64, UInt64, Nfsstat4)] = [
      (0, 0, .NFS4ERR_INVAL), (2, .max - 1, .NFS4ERR_INVAL), (1, .max - 1, .NFS4ERR_BAD_RANGE),
      (last + 1, 1, .NFS4ERR_BAD_RANGE), (last + 1, .max, .NFS4ERR_BAD_RANGE),
      (0, last + 1, .NFS4ERR_BAD_RANGE), (last, 1, .NFS4ERR_BAD_RANGE), (last, .max, .NFS4_OK),
      (0, last, .NFS4_OK), (last - 1, 1, .NFS4_OK), (0, .max, .NFS4_OK),
    ]
    for (offset, count, status) in all {
      let wanted = range(offset, count)
      #expect(
        tree.status { () throws(Nfsstat4) in
          try locks.lock(wanted, isExclusive: true)
        } == status)
      #expect(
        tree.status { () throws(Nfsstat4) in
          try locks.conflict(with: wanted, isExclusive: true)
        } == status)
      #expect(
        tree.status { () throws(Nfsstat4) in try locks.unlock(wanted) } == status)
    }
  }

  @Test("a removed file that is open keeps its locks")
  func removed() throws {
    let tree = try fixture.writable()
    let new = try tree.make("f")
    let file = try #require(new.file)
    let first = try tree.locker.makeLockHolder(on: file)
    #expect(try first.lock(whole, isExclusive: true) == nil)
    _ = try tree.mutator.remove(
      bytes("f"), in: try tree.root(), expecting: .anything, for: rootCaller)
    let second = try tree.locker.makeLockHolder(on: file)
    #expect(try second.lock(range(0, 1), isExclusive: true) != nil)
    #expect(try first.lock(range(0, 1), isExclusive: true) == nil)
  }

  @Test(
    "after a restart, an unchanged remote file stays locked, and its I/O fails if it is empty",
    arguments: ["", "data"])
  func remoteReclaim(content: String) throws {
    let tree = try fixture.writable()
    let file = try #require(try tree.make("f", content).file)
    try fixture.directory("locks")
    let store = DirectoryStateStore(directory: fixture.path("locks"))
    let problems = ProblemTracker(logger: quiet)
    let before = try RemoteLocks(store: store, problems: problems)
    before.add(file)
    before.stop(mayReclaim: false)

    let after = try RemoteLocks(store: store, problems: problems)
    try #require(after.awaitsReclaims(file.object.handle))
    after.add(file)
    #expect(after.confirmReclaim(on: file, isLocked: true))
    let isLost = after.areLocksLost(on: file.object.handle)
    #expect(isLost == content.isEmpty)
  }
}
