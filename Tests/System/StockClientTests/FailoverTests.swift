import Lab
import LabTraits
import TestHistory
import Testing

/// Three etcd members, two MDS hosts with keepalived, three peers and three stock clients.
/// `Tools/bench faults` repeats the same faults at random moments and measures the waits.
@Suite("MDS failover under load", .timeLimit(.minutes(15)), .needsGuests, .explainsFailures)
struct FailoverTests {
  @Test("no fault loses a write or a lock, serves stale data or fails an application")
  func everyFault() async throws {
    try await Network.temporary { network in
      let bed = try await FailoverTestBed(on: network)
      // `upgrade` restarts every peer too.
      for fault in FailoverFault.allCases where TestLength.isLong || fault != .peerUpgrade {
        // The variant lets the active clients reclaim before the second failure.
        let round = try await bed.inject(fault, variant: 0.3)
        let violations = bed.history.violations().prefix(10)
        try #require(violations.isEmpty, "\(round)")
      }
      let violations = try await bed.finish().prefix(10)
      #expect(violations.isEmpty)
    }
  }
}
