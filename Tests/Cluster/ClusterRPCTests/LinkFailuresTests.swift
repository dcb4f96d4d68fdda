import NIOCore
import Support
import Testing

@testable import ClusterRPC

@Suite struct LinkFailuresTests {
  private func time(_ seconds: Int64) -> NIODeadline { .uptimeNanoseconds(0) + .seconds(seconds) }

  @Test("failures count as lasting only if they go on without a success in between")
  func lasting() {
    var failures = LinkFailures()
    for second: Int64 in [1, 5] { _ = failures.failed(7, at: "a:1", .refused, now: time(second)) }
    #expect(failures.failing(for: .seconds(8), now: time(20)).isEmpty)
    _ = failures.failed(7, at: "a:1", .timedOut, now: time(21))
    #expect(failures.failing(for: .seconds(8), now: time(21)).map(\.key) == [7])
    failures.connected(7)
    _ = failures.failed(7, at: "a:1", .timedOut, now: time(22))
    #expect(failures.failing(for: .seconds(8), now: time(22)).isEmpty)
    #expect(failures.entries[7]?.count == 4)
  }

  @Test("the time for which a member was down does not count when it returns")
  func downtime() {
    var failures = LinkFailures()
    for second: Int64 in [1, 5, 11] {
      for member: MemberID in [7, 8] {
        _ = failures.failed(member, at: "a:1", .refused, now: time(second))
      }
    }
    failures.discountDowntime(of: [7])
    #expect(failures.failing(for: .seconds(6), now: time(30)).map(\.key) == [8])
    // Both are still retried.
    #expect(failures.failing(for: .zero, now: time(30)).count == 2)
  }

  @Test("entries and log lines are bounded however many members fail")
  func bounded() {
    var failures = LinkFailures()
    var logged = 0
    for number: UInt64 in 0..<5000
    where failures.failed(MemberID(number), at: "a:1", .refused, now: time(1)) {
      logged += 1
    }
    #expect(logged == LinkFailures.linesPerMinute)
    #expect(failures.entries.count == LinkFailures.memberLimit)
    #expect(failures.totals == [.refused: 5000])
  }
}
