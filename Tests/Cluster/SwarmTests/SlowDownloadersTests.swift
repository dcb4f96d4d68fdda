import Placement
import Support
import Testing

@testable import Swarm

@Suite struct SlowDownloadersTests {
  /// Members 1 to 4 in one rack, and 5 to 8 in another.
  private static func twoRacks() -> Neighborhood {
    let members = (UInt64(1)...8).map {
      Neighbor(id: member($0), locality: Locality(rack: $0 <= 4 ? "a" : "b"))
    }
    var view = Neighborhood(local: members[0])
    for one in members { view.insert(one) }
    view.setOrigin(mds, locality: Locality())
    return view
  }

  /// Returns the state after 300 ms in which a member has received `count` blocks.
  /// - Parameter incoming: the number of blocks that the uploader has just received at once.
  private func observe(
    count: Int = 0, incoming: Int = 20, among: Int = 1, slack: Duration = .zero,
    to one: UInt64 = 2
  ) -> DownloaderSpeeds {
    var speeds = DownloaderSpeeds()
    speeds.check(among: among, now: .zero)
    for _ in 0..<incoming { speeds.incoming.count(blockBytes, now: .zero) }
    for _ in 0...count { speeds.began(blockBytes, to: member(one), isFar: one > 4, now: .zero) }
    for _ in 0..<count { speeds.ended(blockBytes, to: member(one)) }
    speeds.check(among: among, slack: slack, now: .milliseconds(300))
    return speeds
  }

  @Test("a downloader is reported if it gets far less than its share of a measured link")
  func slow() {
    #expect(observe().slowest == member(2))
    #expect(observe(count: 2).slowest == member(2))
    #expect(observe(count: 15).slowest == nil)
    #expect(observe(count: 2, among: 4).slowest == nil)
    #expect(observe(incoming: 2).slowest == nil, "socket buffers measure nothing")
  }

  @Test("slow periods are handed over once, with the rate that they were compared with")
  func slowUploads() {
    var (slow, fast): (DownloaderSpeeds, DownloaderSpeeds) = (observe(count: 2), observe(count: 15))
    let upload: SlowUpload = SlowUpload(
      to: member(2), bytes: 2 * blockBytes, seconds: Duration.milliseconds(300).inSeconds,
      usualBytesPerSecond: slow.bytesPerSecond)
    let taken: [[SlowUpload]] = [
      slow.takeSlowUploads(), slow.takeSlowUploads(), fast.takeSlowUploads(),
    ]
    #expect(taken == [[upload], [], []])
  }

  @Test("a busy uploader reports only what its waits for a processor cannot explain")
  func busy() {
    #expect(observe(slack: .seconds(10)).slowest == member(2))
    #expect(observe(count: 2, slack: .seconds(10)).slowest == nil)
  }

  @Test("an uploader that has not run blames no downloader for that time")
  func paused() {
    var speeds = observe(count: 15)
    speeds.check(among: 1, now: .seconds(2))
    #expect(speeds.slowest == nil)
  }

  @Test("a report ends after a period at normal speed, or soon if the downloader stays")
  func forgotten() {
    var (idle, fast) = (observe(), observe())
    idle.expire(now: .seconds(3))
    #expect(idle.slowest == member(2))
    idle.expire(now: .milliseconds(3300))
    fast.began(blockBytes, to: member(2), now: .milliseconds(300))
    fast.ended(20 * blockBytes, to: member(2))
    fast.check(among: 1, now: .milliseconds(600))
    #expect(idle.slowest == nil && fast.slowest == nil)
  }

  @Test("an uploader is slow for a while if its downloader is fast elsewhere", arguments: [2, 5])
  func slowUploader(downloader: UInt64) {
    var (speeds, view) = (observe(to: downloader), Self.twoRacks())
    #expect(speeds.slowUplink == nil)
    speeds.left(member(downloader))
    #expect(speeds.slowUplink?.rounded() == 873_813, "one block in 300 ms")
    view.setLoad(member(downloader), capacity: 0, received: 8e6, queueSeconds: 0)
    speeds.resolve(in: view)
    speeds.expire(now: .seconds(10))
    #expect(speeds.slowUplink != nil && speeds.slowest == nil)
    speeds.expire(now: .seconds(11))
    #expect(speeds.slowUplink == nil)

    for now in [Instant.seconds(20), .milliseconds(20_300)] { speeds.check(among: 1, now: now) }
    speeds.left(member(downloader))
    speeds.resolve(in: view)
    speeds.expire(now: .seconds(80))
    #expect(speeds.slowUplink != nil, "the second time lasts a minute")
  }

  @Test("an uploader is not slow if its downloader is no faster elsewhere")
  func futile() {
    var speeds = observe()
    speeds.left(member(2))
    speeds.expire(now: .seconds(4))
    #expect(speeds.slowUplink == nil)
  }

  @Test("an uploader is not slow if the next one reports its downloader too")
  func slowDownloader() {
    var (speeds, view) = (observe(), Self.twoRacks())
    speeds.left(member(2))
    view.report(2, by: 3)
    speeds.resolve(in: view)
    #expect(speeds.slowUplink == nil && speeds.slowest == member(2))
  }

  @Test("a report by an unknown member is not kept")
  func stranger() {
    var view = Neighborhood(local: 1, of: [neighbor(2)])
    view.report(2, by: 77)
    view.recordLocalSlowness(of: member(78))
    view.insert(neighbor(78))
    #expect(!view.isSlowPath(from: member(77), to: member(2)) && !view.isSlow(member(78)))
  }

  @Test("a downloader counts as slow while two peers or the MDS report it")
  func reports() {
    var view = Self.twoRacks()
    view.report(4, by: 2)
    #expect(!view.isSlow(member(4)) && view.isSlowPath(from: member(2), to: member(4)))
    view.report(4, by: 3)
    #expect(view.isSlow(member(4)) && !view.isSlowPath(from: member(2), to: member(4)))
    view.report(nil, by: 2)
    view.report(nil, by: 3)
    #expect(!view.isSlow(member(4)))
    view.report(4, by: mds.rawValue)
    #expect(view.isSlow(member(4)))
  }

  @Test("a downloader that does not try another parent counts as slow", arguments: [false, true])
  func inactive(hasLeft: Bool) {
    var view = Self.twoRacks()
    view.setLoad(
      member(2), capacity: hasLeft ? 1e6 : 0, received: 1e7, queueSeconds: 0,
      slowDownloader: member(4))
    for now in [Instant.zero, .seconds(1)] { view.ageReports(slack: .zero, now: now) }
    #expect(view.isSlow(member(4)) == !hasLeft)
  }

  @Test("once two members of a rack are slow from outside, only the rack's link is blamed")
  func slowRack() {
    var view = Self.twoRacks()
    for witness: UInt64 in [2, 3] { view.report(5, by: witness) }
    #expect(view.isSlow(member(5)))
    view.report(6, by: 2)
    view.report(6, by: 3)
    #expect(!view.isSlow(member(5)) && !view.isSlow(member(6)))
    view.report(nil, by: 3)
    #expect(!view.isSlowPath(from: member(2), to: member(6)))
    view.report(nil, by: 2)
    view.report(6, by: 2)
    #expect(view.isSlowPath(from: member(2), to: member(6)))
  }

  @Test("a member with a normal download rate is not slow, whatever others report")
  func received() {
    var view = Self.twoRacks()
    view.report(7, by: mds.rawValue)
    let receives = { (view: inout Neighborhood, one: UInt64, rate: Double) in
      view.setLoad(member(one), capacity: 0, received: rate, queueSeconds: 0)
    }
    for one: UInt64 in 1...6 { receives(&view, one, 8e6) }
    #expect(view.isSlow(member(7)), "nothing is known of it")
    receives(&view, 7, 1e6)
    #expect(view.isSlow(member(7)))
    receives(&view, 7, 4e6)
    #expect(!view.isSlow(member(7)))
    receives(&view, 7, 3.9e6)
    #expect(view.isSlow(member(7)))
  }

  @Test("a slow downloader is neither tracker nor parent, whatever capacity it reports")
  func placement() {
    var view = Neighborhood(local: 1, of: (1...8).map { neighbor($0) })
    view.setOrigin(mds, locality: Locality())
    for one: UInt64 in 1...8 { view.setLoad(member(one), capacity: 1e7, queueSeconds: 0) }
    let trackerID = { (view: inout Neighborhood) in
      (0..<200).count { number in
        view.trackers(of: chunk(1, UInt32(number)), avoiding: []).contains {
          $0.trackerID == member(7)
        }
      }
    }
    #expect(trackerID(&view) > 10)
    view.report(7, by: mds.rawValue)
    #expect(trackerID(&view) == 0 && view.isSlow(member(7)) && !view.isSlow(member(6)))
    view.report(nil, by: mds.rawValue)
    #expect(trackerID(&view) > 10)
  }
}

extension Neighborhood {
  fileprivate mutating func report(_ downloader: UInt64?, by uploader: UInt64) {
    setLoad(member(uploader), capacity: 0, queueSeconds: 0, slowDownloader: downloader.map(member))
  }
}
