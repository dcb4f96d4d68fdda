import AdminAPI
import Support
import Testing

@testable import ClusterControl

@Suite struct CulpritFinderTests {
  /// Members 1 to 9 are in one rack, and the higher ones in another. Links carry 10 MB/s.
  private struct Cluster {
    var finder = CulpritFinder()
    var second = 10
    var parts: [CulpritFinder.Part] { finder.findings.map(\.part) }

    /// Lets seconds pass in which the given members upload, besides a few healthy ones.
    mutating func run(_ count: Int = 1, _ uploads: (MemberID, UploadSample)...) {
      for _ in 0..<count {
        second += 1
        for (member, sample) in uploads + [send(6, 7), send(7, 8), send(8, 9), send(9, 6)] {
          finder.timeline.add([sample], by: member, now: .seconds(second)) { $0 < 10 ? "a" : "b" }
        }
        finder.judge(until: .seconds(second))
      }
    }
  }

  /// Returns a second in which data for the receivers was waiting for the part `busy` of the time.
  private static func send(
    _ from: MemberID, _ to: MemberID..., megabytes: Double = 10, busy: Double = 1,
    queued: UInt32 = 50, diskMs: UInt32 = 0,
    change: (inout UploadSample.Transfer) -> Void = { _ in }
  ) -> (MemberID, UploadSample) {
    let transfers = to.map { member in
      var transfer = UploadSample.Transfer(to: member)
      transfer.bytes = UInt64(megabytes * 1e6)
      transfer.busyMs = UInt32(busy * 1000)
      transfer.backlogBytes = transfer.bytes
      transfer.backlogMs = transfer.busyMs
      change(&transfer)
      return transfer
    }
    var sample = UploadSample(lengthMs: 1000, transfers: transfers)
    sample.threads = .init(runningMs: 50, queuedMs: queued, busiestMs: 50 + queued)
    sample.diskMs = diskMs
    return (from, sample)
  }

  private var cluster = Cluster()

  @Test("a slow uplink is named, and not the parents that wait for it")
  mutating func uplink() throws {
    cluster.run(4, Self.send(1, 2, megabytes: 1), Self.send(2, 3, megabytes: 1, busy: 0.1))
    #expect(cluster.parts.isEmpty)
    cluster.run(1, Self.send(4, 2))
    #expect(cluster.parts == [.uplink(1)])
    let finding = try #require(cluster.finder.findings.first)
    #expect(abs(finding.bytesPerSecond - 1e6) < 1 && abs(finding.usualBytesPerSecond - 1e7) < 1)
    #expect(abs(finding.delaySeconds - 3.6) < 0.01 && finding.delayedNodes == 2)
  }

  @Test("what several slow transfers have in common is named")
  mutating func common() {
    cluster.run(
      4, Self.send(1, 3, megabytes: 0.5), Self.send(2, 3, megabytes: 0.5),
      Self.send(4, 11, megabytes: 0.5), Self.send(5, 12, megabytes: 0.5))
    #expect(Set(cluster.parts) == [.downlink(3), .intoRack("b")])
  }

  @Test("transfers that share a link are not slow")
  mutating func sharing() {
    cluster.run(10, Self.send(1, 2, 3, 4, 5, 11, megabytes: 2))
    cluster.run(10, Self.send(1, 11, megabytes: 9.5), Self.send(2, 12, megabytes: 2))
    #expect(cluster.parts.isEmpty && cluster.finder.suspects.isEmpty)
  }

  @Test("a second of delay is named only if a test confirms it", arguments: [1.0, 10])
  mutating func brief(megabytes: Double) {
    cluster.run(1, Self.send(1, 2, megabytes: 1))
    #expect(cluster.parts.isEmpty)
    #expect(cluster.finder.takeTests(now: .seconds(11)) == [.uplink(1), .downlink(2)])
    #expect(cluster.finder.takeTests(now: .seconds(12)).isEmpty)
    cluster.run(1, Self.send(1, 3, megabytes: megabytes) { $0.isTest = true })
    #expect(cluster.parts == (megabytes == 1 ? [.uplink(1)] : []))
    #expect(cluster.finder.findings.allSatisfy { $0.delaySeconds < 1 })
  }

  @Test("a test is not slow for the time that its round trips take", arguments: [0, 30_000])
  mutating func roundTrips(microseconds: Int) {
    cluster.run(4, Self.send(1, 2, 3, megabytes: 0.5))
    let test = Self.send(1, 4, megabytes: 2.1, busy: 0.6) {
      $0.isTest = true
      $0.roundTripMicroseconds = UInt32(microseconds)
    }
    cluster.run(1, test)
    #expect(cluster.parts == (microseconds == 0 ? [.uplink(1)] : []))
  }

  @Test("a slow link between racks is named, but is no problem")
  mutating func rack() {
    cluster.run(4, Self.send(4, 11, megabytes: 0.5), Self.send(5, 12, megabytes: 0.5))
    var table = PeerReportTable(address: "mds:2049", now: .zero)
    table.list(cluster.finder.findings, now: .seconds(20))
    #expect(table.listedCulprits(now: .seconds(20)).map(\.limit) == ["rack_link"])
    #expect(table.problems(now: .seconds(20)).isEmpty)
  }

  @Test("both ends are named if tests do not tell them apart")
  mutating func ambiguous() {
    for _ in 0..<12 {
      cluster.run(1, Self.send(1, 2, megabytes: 1))
      _ = cluster.finder.takeTests(now: .seconds(cluster.second))
    }
    #expect(cluster.finder.findings.map(\.alternative) == [.downlink(2)])
  }

  @Test("a culprit that recovers is cleared, and its victims are not blamed instead")
  mutating func recovery() {
    cluster.run(20, Self.send(1, 2, 3, megabytes: 0.5))
    #expect(cluster.parts == [.uplink(1)])
    cluster.run(1, Self.send(1, 4))
    #expect(cluster.parts.isEmpty && cluster.finder.suspects.isEmpty)
  }

  @Test("a culprit stays for ten minutes, and then all state is released")
  mutating func memory() {
    cluster.run(4, Self.send(1, 2, 3, megabytes: 0.5))
    for second in [20, 600] { cluster.finder.judge(until: .seconds(second)) }
    #expect(cluster.parts == [.uplink(1)])
    cluster.finder.judge(until: .seconds(700))
    #expect(cluster.parts.isEmpty && cluster.finder.tableSizes.allSatisfy { $0.entries == 0 })
  }

  @Test("retransmissions count as packet loss only without a queue", arguments: [false, true])
  mutating func loss(isQueued: Bool) {
    let lossy = Self.send(1, 2, 3, megabytes: 0.5) {
      $0.retransmittedBytes = $0.bytes / 10
      $0.unqueuedMs = isQueued ? 0 : 1000
    }
    cluster.run(4, lossy)
    #expect(cluster.finder.findings.map { $0.loss == nil } == [isQueued])
  }

  @Test("an uploader that waits for its disk or for a processor is named until it recovers")
  mutating func hosts() {
    cluster.run(
      3, Self.send(1, 2, megabytes: 1, busy: 0.1, diskMs: 1000),
      Self.send(3, 4, megabytes: 1, busy: 0.1, queued: 900))
    #expect(Set(cluster.parts) == [.disk(1), .cpu(3)])
    cluster.run(100, Self.send(1, 2, diskMs: 1), Self.send(3, 4))
    #expect(cluster.parts.count == 2)
    cluster.run(30, Self.send(1, 2, diskMs: 1), Self.send(3, 4))
    #expect(cluster.parts.isEmpty)
  }

  @Test("no node is named if all are equally short of CPU time")
  func busy() {
    var finder = CulpritFinder()
    for second in 10...20 {
      for id in UInt64(1)...8 {
        let (member, sample) = Self.send(
          MemberID(id), MemberID(id + 1), megabytes: 1, busy: 0.1, queued: 900, diskMs: 900)
        finder.timeline.add([sample], by: member, now: .seconds(second)) { _ in "a" }
      }
      finder.judge(until: .seconds(second))
    }
    #expect(finder.findings.isEmpty)
  }

  @Test("one report of many fast transfers does not make the others slow")
  mutating func boastful() {
    var (member, sample) = Self.send(1, 2, megabytes: 400)
    sample.transfers = (UInt64(20)..<120).flatMap {
      Self.send(1, MemberID($0), megabytes: 400).1.transfers
    }
    member = 10
    cluster.run(6, (member, sample))
    #expect(cluster.parts.isEmpty && cluster.finder.suspects.isEmpty)
  }

  @Test("seconds whose samples did not all fit are not judged")
  func overflow() {
    var timeline = UploadTimeline()
    let empty = Array(repeating: UploadSample(lengthMs: 1000, transfers: []), count: 128)
    for _ in 0...1024 { timeline.add(empty, by: 1, now: .seconds(10)) { _ in "a" } }
    let taken = timeline.take(until: .seconds(12))
    #expect(taken.isEmpty && timeline.count == 0 && timeline.droppedAt != nil)
  }

  @Test("extreme values in a report give finite results")
  mutating func hostile() {
    for bytes in [UInt64.max, 0] {
      var (member, sample) = Self.send(1, 2, 3, queued: .max - 50, diskMs: .max) {
        ($0.bytes, $0.backlogBytes, $0.retransmittedBytes) = (bytes, 0, .max)
        ($0.busyMs, $0.backlogMs) = (0, .max)
      }
      cluster.run(4, (member, sample))
      (member, sample.ageMs, sample.lengthMs) = (2, .max, .max)
      cluster.run(4, (member, sample))
      for finding in cluster.finder.findings {
        #expect(finding.bytesPerSecond < 1e12 && finding.delaySeconds < 1e12)
      }
    }
  }
}
