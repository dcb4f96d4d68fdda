import AdminAPI
import Placement
import Reports
import Testing

@Suite struct AdviceTests {
  /// Returns the advice after the MDS has sent 80 MiB.
  private func advice(
    _ reason: String, directMiB: Int, largestClientMiB: Int, _ change: (inout Policy) -> Void
  ) -> Advice? {
    var after = counts(at: 10, egress: 80 << 20, read: [0])
    var policy = Policy()
    change(&policy)
    after.mds.policy = policy
    after.mds.readBytes = directMiB << 20
    var export = SharingDocument(id: 1, path: "/a")
    export.readBytes = 80 << 20
    export.reasons = [.init(name: reason, calls: 0, bytes: 0.5, advice: "see the guide")]
    return Advice.unshared(
      from: counts(at: 0, read: [0]), to: after, largestClientBytes: largestClientMiB << 20,
      sharing: [export], leastGain: 1.25)
  }

  @Test("the setting that keeps clients at the MDS is returned to its default")
  func settings() {
    let small = advice("small_file", directMiB: 80, largestClientMiB: 10) { $0.minFileBytes = 99 }
    #expect(small?.settings == ["placement.min_file_bytes": "0"] && small?.gain == 8)
    let first = advice("fallback", directMiB: 40, largestClientMiB: 40) {
      $0.firstReadBytes = 1 << 30
    }
    #expect(first?.settings == ["placement.first_read_bytes": "16KiB"] && first?.gain == 2)
  }

  @Test("private reads get advice only if there are many, and the interval selects the reason")
  func interval() {
    var earlier = SharingDocument(id: 1, path: "/a")
    earlier.readBytes = 920 << 20
    earlier.reasons = [.init(name: "no_peer", calls: 0, bytes: 1, advice: "")]
    var export = earlier
    export.readBytes = 1000 << 20
    export.reasons[0].bytes = 0.92
    export.reasons.append(.init(name: "private", calls: 0, bytes: 0.08, advice: ""))
    for mebibytes in [4, 80] {
      var after = counts(at: 10, egress: mebibytes << 20, read: [0])
      after.mds.readBytes = mebibytes << 20
      let found = Advice.unshared(
        from: counts(at: 0, read: [0]), to: after, largestClientBytes: 2 << 20, sharing: [export],
        earlier: [earlier], leastGain: 1.25)
      #expect(found?.limit == (mebibytes == 4 ? nil : "private"))
    }
  }

  @Test("reads at the MDS get no advice if one client made them, or no setting caused them")
  func none() {
    #expect(advice("private", directMiB: 80, largestClientMiB: 80) { _ in } == nil)
    #expect(advice("fallback", directMiB: 80, largestClientMiB: 10) { _ in } == nil)
    #expect(advice("changed", directMiB: 80, largestClientMiB: 10) { _ in } == nil)
  }
}
