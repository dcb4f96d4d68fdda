import Placement
import Testing

@testable import Swarm

@Suite struct SlowDownloadersTests {
  /// Returns the state after 300 ms in which members have each received `count` blocks.
  /// - Parameter incoming: the number of blocks that the uploader has just received at once.
  private func observe(_ members: [UInt64], count: Int = 0, incoming: Int = 20, among: Int = 1)
    -> DownloaderSpeeds
  {
    var speeds = DownloaderSpeeds()
    for _ in 0..<incoming { speeds.incoming.count(blockBytes, now: .zero) }
    for one in members {
      for _ in 0...count { speeds.began(blockBytes, to: member(one), now: .zero) }
      for _ in 0..<count { speeds.ended(blockBytes, to: member(one)) }
    }
    speeds.check(among: among, now: .milliseconds(300))
    return speeds
  }

  @Test("a downloader is slow if it gets far less than its share of a measured link")
  func slow() {
    #expect(observe([7]).slowest == member(7))
    #expect(observe([7], count: 2).slowest == member(7))
    #expect(observe([7], count: 15).slowest == nil)
    #expect(observe([7], count: 2, among: 4).slowest == nil)
    #expect(observe([7], incoming: 2).slowest == nil, "socket buffers measure nothing")
  }

  @Test("if several downloaders seem slow, the incoming rate is not taken for the capacity")
  func asymmetric() {
    #expect(observe([7]).bytesPerSecond > 0)
    #expect(observe([7, 8]).bytesPerSecond == 0)
  }

  @Test("slowness expires after a minute, or after a period at normal speed")
  func forgotten() {
    var (idle, fast) = (observe([7]), observe([7]))
    idle.expire(now: .seconds(60))
    #expect(idle.slowest == member(7))
    idle.expire(now: .milliseconds(60_300))
    fast.began(blockBytes, to: member(7), now: .milliseconds(300))
    fast.ended(20 * blockBytes, to: member(7))
    fast.check(among: 1, now: .milliseconds(600))
    #expect(idle.slowest == nil && fast.slowest == nil)
  }

  @Test("a report by an unknown member is not kept")
  func stranger() {
    var view = Neighborhood(local: 1, of: [neighbor(2)])
    view.setLoad(member(77), capacity: 0, queueSeconds: 0, slowDownloader: member(2))
    view.recordLocalSlowness(of: member(78))
    view.insert(neighbor(78))
    #expect(!view.isSlow(member(2)) && !view.isSlow(member(78)))
  }

  @Test("a reported downloader counts as slow until no member reports it")
  func reports() {
    var downloaders = SlowDownloaders()
    let first = downloaders.set(member(7), saidBy: member(1))
    let again = downloaders.set(member(7), saidBy: member(1))
    let second = downloaders.set(member(7), saidBy: member(2))
    #expect(first && !again && !second && downloaders.slow == [member(7)])
    let one = downloaders.set(nil, saidBy: member(1))
    #expect(!one && downloaders.slow == [member(7)])
    let ended = downloaders.set(nil, saidBy: member(2))
    #expect(ended && downloaders.slow.isEmpty)
  }

  @Test("a member with a normal download rate is not slow, whatever others report")
  func received() {
    var view = Neighborhood(local: 1, of: (1...8).map { neighbor($0) })
    view.setSlowDownloaders([member(7)])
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
    for one: UInt64 in 1...8 { view.setLoad(member(one), capacity: 1e7, queueSeconds: 0) }
    let trackerID = { (view: inout Neighborhood) in
      (0..<200).count { number in
        view.trackers(of: chunk(1, UInt32(number)), avoiding: []).contains {
          $0.trackerID == member(7)
        }
      }
    }
    #expect(trackerID(&view) > 10)
    view.setSlowDownloaders([member(7)])
    #expect(trackerID(&view) < 5 && view.isSlow(member(7)) && !view.isSlow(member(6)))
    view.setSlowDownloaders([])
    #expect(trackerID(&view) > 10)
  }
}
