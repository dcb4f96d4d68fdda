import NFSv4
import Support
import Testing

@testable import Coherence
@testable import PeerDirectories

/// Nodes that keep reading one environment, while each writes in a directory of its own.
@Suite struct RegionScalingTests {
  private struct Node {
    var follower = DirectoryFollower()
    var cache = DirectoryCache(entryLimit: 1)
  }

  /// Returns the callbacks and PROXY_SYNC requests that the changes cause, per change.
  private func messagesPerChange(nodeCount: Int, hasRegions: Bool) -> Double {
    var log = DirectoryLog(epoch: 1, leaseSeconds: 90)
    var nodes = [Node](repeating: Node(), count: nodeCount)
    var now = Instant.seconds(1)
    var versions = [UInt64: UInt64]()
    var (messageCount, changeCount) = (0, 0)
    func sync(_ index: Int) -> Int {
      let (epoch, position) = nodes[index].follower.acknowledged
      var reply = log.sync(
        PROXY_SYNC4args(epoch: epoch, position: position, state: .serving), from: Clientid4(index),
        as: DirectoryLog.Peer(owner: Array("\(index)".utf8), address: [10, 0, 0, 1]),
        granting: nodes[index].follower.wanted.map { .init($0, seconds: 5) }, now: now)
      for entry in exchange(&reply.entries, with: []) { versions[entry.key] = entry.number }
      reply.exports = [1]
      var node = nodes[index]
      let hasNews = node.follower.apply(reply, sentAt: now, to: &node.cache)
      nodes[index] = node
      return hasNews ? 1 + sync(index) : 1
    }
    // The directory 1 is the environment, and the directory 2 contains those of the nodes.
    func use(_ directory: UInt64, by index: Int) {
      let isHot = directory > 1 && [directory, 2].contains { log.isHot($0, now: now) }
      var region = PROXY_SYNC.Region(export: 1, hash: 4 * (isHot ? directory : 1), isHot: isHot)
      if !hasRegions { region = region.covering }
      let version = versions[directory] ?? 0
      if !log.isBusy(directory, now: now),
        log.beginBuild(of: directory, head: directory, epoch: 1, version: version, now: now)
      {
        _ = log.endBuild(of: directory, in: region, directory: directory, describing: [directory])
      }
      if nodes[index].follower.use(region, now: now) { _ = sync(index) }
    }
    _ = log.beginChange(of: [2], now: now)
    log.endChange(of: [2])
    // Each node writes every 20 seconds, so its directory is distributed again in between.
    for second in 0..<22 {
      now += .seconds(1)
      for index in nodes.indices {
        for directory in [1, UInt64(3 + index)] { use(directory, by: index) }
      }
      for index in nodes.indices where second > 1 && index % 20 == second % 20 {
        while log.beginChange(of: [UInt64(3 + index)], now: now) != nil {
          for clientid in log.takeLagging() { messageCount += 1 + sync(Int(clientid)) }
        }
        log.endChange(of: [UInt64(3 + index)])
        changeCount += 1
      }
    }
    return Double(messageCount) / Double(changeCount)
  }

  @Test("a change costs the same three messages among 1,000 nodes as among 10")
  func scaling() {
    #expect([10, 1000].map { messagesPerChange(nodeCount: $0, hasRegions: true) } == [3, 3])
    #expect(messagesPerChange(nodeCount: 10, hasRegions: false) > 20)
  }
}
