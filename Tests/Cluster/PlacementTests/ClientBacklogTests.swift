import Placement
import Testing

@Suite struct ClientBacklogTests {
  private func seconds(of backlogBytes: Int, answeredPerSecond: Int) -> Double {
    var backlog = ClientBacklog()
    return (0...10).map { step in
      backlog.seconds(
        of: backlogBytes, repliedBytes: answeredPerSecond * step / 5, linkBytesPerSecond: 1e7,
        now: .milliseconds(200 * step))
    }.last ?? .nan
  }

  @Test("the delay is the backlog divided by the recent reply rate")
  func busy() { #expect(seconds(of: 200_000_000, answeredPerSecond: 100_000_000) == 2) }

  @Test("a stalled client does not make a data server look busy")
  func stalled() { #expect(seconds(of: 4_000_000, answeredPerSecond: 0) == 0.4) }
}
