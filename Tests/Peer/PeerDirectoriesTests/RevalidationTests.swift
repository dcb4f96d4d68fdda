import Support
import Testing

@testable import PeerDirectories

@Suite struct RevalidationTests {
  /// Returns the verdict on an object that was checked at second 10.
  private func verdict(
    _ use: Revalidation.Use = .metadata, seconds: UInt32 = 3, at arrival: Double,
    waited: Double = 0, lock: Double? = nil, isSuspect: Bool = false
  ) -> Revalidation.NextStep {
    var revalidation = Revalidation(seconds: seconds)
    revalidation.recordCheck(at: .seconds(10))
    revalidation.isSuspect = isSuspect
    return revalidation.verdict(
      for: use, arrival: .seconds(arrival), after: lock.map { .seconds($0) },
      now: .seconds(arrival + waited))
  }

  @Test("a check covers the calls that arrive in time, however long they then wait")
  func time() {
    #expect(verdict(at: 13, waited: 5) == .answer)
    #expect(verdict(at: 14) == .ask(since: .seconds(11)))
  }

  @Test("after a lock, only a check that cannot have used older attributes counts")
  func lock() {
    #expect(verdict(at: 10.25, lock: 9.5) == .relay)
    #expect(verdict(at: 11, lock: 9.5) == .ask(since: .seconds(10.5)))
    #expect(verdict(at: 11, lock: 9) == .answer)
  }

  @Test("with 0 seconds, the peer serves only data")
  func zero() {
    #expect(verdict(seconds: 0, at: 10) == .relay)
    #expect(verdict(.data, seconds: 0, at: 12) == .answer)
    #expect(verdict(.data, seconds: 0, at: 14) == .ask(since: .seconds(11)))
  }

  @Test("an outdated entry ends a long time early")
  func suspect() {
    #expect(verdict(seconds: 600, at: 20) == .answer)
    #expect(verdict(seconds: 600, at: 20, isSuspect: true) == .ask(since: .seconds(17)))
  }
}
