import AdminAPI
import Support
import Testing

@testable import PeerCache
@testable import PeerServer

@Suite struct BottleneckTests {
  private static let bytes = 100 << 20
  private static let slowLink = ReadSample(readBytes: bytes, networkWait: 0.9)

  /// Returns 64 threads for clients, of which `count` have work.
  private static func loops(_ count: Int, running: Double, queued: Double = 0) -> [ReadSample
    .Thread]
  {
    Array(repeating: .init(servesClients: true, running: running, queued: queued), count: count)
      + Array(repeating: .init(servesClients: true), count: 64 - count)
  }

  private static let limited: [(ReadLimit, ReadSample)] = [
    (.link, slowLink),
    (.link, .init(networkWait: 1, threads: loops(16, running: 0.01, queued: 0.05))),
    (.link, .init(networkWait: 0.9, diskReadWait: 0.2, isDiskBlocking: true)),
    (.link, .init(readBytes: bytes, remoteBacklogBytes: 1 << 20)),
    (.cacheDisk, .init(diskReadWait: 0.8, isDiskBlocking: true)),
    (.cacheDisk, .init(networkWait: 1, diskWriteWait: 0.8)),
    (.cpu, .init(networkWait: 1, threads: loops(1, running: 0.1, queued: 0.8))),
    (.cpu, .init(readBytes: bytes, threads: loops(8, running: 0.02, queued: 0.1))),
    (.cpu, .init(readBytes: bytes, threads: loops(64, running: 0.9))),
    (.cpu, .init(networkWait: 1, threads: [.init(running: 0.95)])),
    (.link, .init(peerBytes: bytes, networkWait: 1)),
    (.connection, .init(networkWait: 0.7, threads: loops(1, running: 0.9, queued: 0.05))),
    (.connection, .init(readBytes: bytes, localBacklogBytes: 2 << 20)),
  ]

  private static let unlimited: [ReadSample] = [
    .init(threads: loops(64, running: 0.1, queued: 0.9)),
    .init(readBytes: bytes, networkWait: 0.3, threads: loops(64, running: 0.3, queued: 0.02)),
    .init(readBytes: bytes, diskReadWait: 0.8, isDiskBlocking: false),
    .init(readBytes: bytes, uploadedBytes: 20 * bytes, threads: loops(1, running: 1)),
    .init(readBytes: bytes, threads: [.init(running: 1)]),
  ]

  @Test("a sample names what held up its reads", arguments: limited)
  func verdict(limit: ReadLimit, sample: ReadSample) { #expect(sample.verdict?.limit == limit) }

  @Test("load that holds up no reader is not a limit", arguments: unlimited)
  func noVerdict(sample: ReadSample) { #expect(sample.verdict == nil) }

  @Test("occasional slow seconds are not reported")
  func bursts() {
    var history = BottleneckHistory()
    for second in 0..<100 {
      history.add(
        second % 7 < 2 ? Self.slowLink : .init(readBytes: Self.bytes), now: .seconds(second))
    }
    #expect(history.bottleneck(now: .seconds(100)) == nil)
  }

  @Test("the latest lasting limit stays for ten minutes")
  func memory() {
    var history = BottleneckHistory()
    for second in 1...90 { history.add(.init(diskWriteWait: 1), now: .seconds(second)) }
    for second in 91...100 { history.add(Self.slowLink, now: .seconds(second)) }
    for second in 101...200 { history.add(.init(readBytes: 2 << 20), now: .seconds(second)) }
    let found = history.bottleneck(now: .seconds(699))
    #expect(found?.limit == "link" && found?.bytesPerSecond == Self.bytes)
    #expect(history.bottleneck(now: .seconds(700)) == nil)
  }

  @Test("waits that overlap count once")
  func overlap() {
    var span = ReadWaits.Span()
    for (start, end) in [(1, 3), (2, 4), (3, 4), (8, 9)] {
      span.add(from: .seconds(start), to: .seconds(end))
    }
    #expect(span.total == .seconds(4))
  }

  @Test("the kernel's accounts include the calling thread")
  func threads() throws {
    let id = try #require(ThreadTimes.currentID)
    #expect(ThreadTimes.all()[id] != nil)
  }
}
