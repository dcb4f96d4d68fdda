import Glibc
import Lab
import Testing

@Suite("The checker of failover histories")
struct FailoverHistoryTests {
  private func history(_ operations: FailoverHistory.Operation...) -> FailoverHistory {
    var history = FailoverHistory()
    for operation in operations.sorted(by: { $0.end < $1.end }) { history.add(operation) }
    return history
  }

  private func kinds(_ violations: [String]) -> [String] {
    violations.map { String($0.prefix { $0 != ":" }) }
  }

  @Test("an old version is stale only if the read began after the write was acknowledged")
  func staleRead() {
    func check(readFrom start: Double, version: Int) -> [String] {
      kinds(
        history(
          .init("a", .write, "f", from: 1, to: 3, value: 2),
          .init("b", .read, "f", from: start, to: 5, value: version)
        ).violations())
    }
    #expect(check(readFrom: 2, version: 1).isEmpty)
    #expect(check(readFrom: 4, version: 2).isEmpty)
    #expect(check(readFrom: 4, version: 1) == ["stale read"])
    #expect(check(readFrom: 2, version: 0) == ["stale read"])
    #expect(check(readFrom: 4, version: 9) == ["read of a version that was never written"])
  }

  @Test("a lock is held twice if it is granted before its holder begins to unlock it")
  func doubleLock() {
    func check(_ first: FailoverHistory.Kind, secondAt end: Double, granted: Int) -> [String] {
      kinds(
        history(
          .init("a", first, "f", from: 0, to: 1, value: 1),
          .init("a", .unlock, "f", from: 4, to: 6, value: 1),
          .init("b", .lock, "f", from: 2, to: end, value: granted)
        ).violations())
    }
    #expect(check(.lock, secondAt: 5, granted: 1).isEmpty)
    #expect(check(.lock, secondAt: 3, granted: 0).isEmpty)
    #expect(check(.lock, secondAt: 3, granted: 1) == ["lock held twice"])
    #expect(check(.hold, secondAt: 3, granted: 1) == ["lock held twice"])
  }

  @Test("a hole, a short file and an old page are lost writes")
  func lostWrite() {
    let written = history(
      .init("a", .append, "log", from: 0, to: 1, value: 1),
      .init("a", .append, "log", from: 2, to: 3, value: 2),
      .init("a", .write, "f", from: 4, to: 5, value: 2))
    #expect(written.lostWrites(in: ["log": [1, 2], "f": [2, 2]]).isEmpty)
    #expect(written.lostWrites(in: ["log": [0, 2], "f": [2, 2]]).count == 1)
    #expect(written.lostWrites(in: ["log": [1], "f": [2, 2]]).count == 1)
    #expect(written.lostWrites(in: ["log": [1, 2], "f": [2, 1]]).count == 1)
  }

  @Test("a failed system call is reported")
  func applicationError() {
    let failed = history(.init("a", .open, "f", from: 0, to: 1, error: ESTALE))
    #expect(kinds(failed.violations()) == ["application error"])
  }

  @Test("a process that leads after its successor is reported")
  func twoLeaders() {
    var seen = history(.init("a", .lead, "", from: 0, to: 1), .init("b", .lead, "", from: 2, to: 3))
    #expect(seen.violations().isEmpty)
    seen.add(.init("a", .lead, "", from: 4, to: 5))
    #expect(kinds(seen.violations()) == ["two leaders"])
  }

  @Test("an operation that spans a fault counts as a wait, but not as progress")
  func progress() {
    let seen = history(
      .init("idle", .hold, "f", from: 0, to: 1, value: 1),
      .init("a", .open, "f", from: 0, to: 8), .init("a", .open, "f", from: 9, to: 14),
      .init("b", .open, "f", from: 11, to: 12))
    #expect(seen.stalled(since: 10) == ["a open"])
    #expect(seen.longest(.open, since: 10) == 5)
  }
}
