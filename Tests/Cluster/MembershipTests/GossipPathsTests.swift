import Support
import Testing

@testable import GossipCipher
@testable import Membership

/// A member's paths on a network where each transport works or does not.
private struct PathBench {
  var paths = GossipPaths(settings: .lan)
  var now = Instant.zero
  var udpWorks = true
  var tcpWorks = true
  var echoCount = 0
  var retryCount = 0
  private var sequence: UInt32 = 0

  private func payload(_ head: SwimHead, from sender: MemberID) -> [UInt8] {
    var writer = ByteWriter(capacity: 64)
    head.encode(sender: sender, bootTag: 1, incarnation: 1, into: &writer)
    return writer.bytes
  }

  /// Pings a member and lets a second pass.
  /// - Returns: the transport of the first attempt.
  @discardableResult
  mutating func probe(_ index: Int) -> GossipPaths.Transport {
    sequence += 1
    let target = endpoint(index)
    let id = record(index).id
    let transport = paths.transport(to: target, targetPrefersTCP: false, now: now)
    let ping = payload(.ping(sequence: sequence, target: id, MemberLoad()), from: MemberID(1))
    paths.sent(ping, to: target, by: transport, now: now)
    perform()
    if transport != .tcp && udpWorks || transport != .udp && tcpWorks {
      let ack = payload(.ack(sequence: sequence, subject: id, MemberLoad()), from: id)
      paths.received(ack, from: target)
    }
    wait(seconds: 1)
    return transport
  }

  mutating func wait(seconds: Int) {
    for _ in 0..<seconds * 4 {
      now += .milliseconds(250)
      paths.tick(now: now) { _ in true }
      perform()
    }
  }

  private mutating func perform() {
    for action in paths.takeActions() {
      switch action {
      case .retry(_, let target):
        retryCount += 1
        paths.tcpFinished(target, succeeded: tcpWorks)
      case .checkTCP(let target): paths.tcpFinished(target, succeeded: tcpWorks)
      case .echo(let target):
        echoCount += 1
        if udpWorks { paths.echoReturned(from: target, now: now) }
      }
    }
  }
}

@Suite struct GossipPathsTests {
  @Test("while UDP works there is no state, no echo and no TCP")
  func healthy() {
    var bench = PathBench()
    let transports = (1...100).map { bench.probe($0) }
    #expect(Set(transports) == [.udp])
    #expect((bench.paths.count, bench.echoCount, bench.retryCount) == (0, 0, 0))
    #expect(bench.paths.nextDeadline == nil)
  }

  @Test("a path is blocked while only TCP replies, and returns to UDP when an echo does")
  func blockedAndRestored() {
    var bench = PathBench()
    bench.udpWorks = false
    let early = [bench.probe(1), bench.probe(1)]
    #expect(early == [.udp, .udpAndTCP])
    #expect(bench.retryCount == 1)
    bench.wait(seconds: 60)
    #expect(bench.paths.blocked == [endpoint(1)])
    let blocked = bench.probe(1)
    bench.udpWorks = true
    bench.wait(seconds: 2)
    let restored = bench.probe(1)
    #expect([blocked, restored] == [.tcp, .udp])
    bench.wait(seconds: 31)
    #expect(bench.paths.count == 0)
  }

  @Test("a dead member is never mistaken for blocked UDP")
  func dead() {
    var bench = PathBench()
    bench.udpWorks = false
    bench.tcpWorks = false
    for _ in 0..<30 {
      bench.probe(1)
      #expect(bench.paths.blocked.isEmpty && !bench.paths.prefersTCP)
    }
    #expect(bench.paths.count == 0)
  }

  @Test("if UDP to 1,000 members fails, TCP is preferred after 15 probes and echoes are limited")
  func large() {
    var bench = PathBench()
    bench.udpWorks = false
    for index in 1...15 { bench.probe(index) }
    #expect(bench.paths.prefersTCP)
    for index in 16...1000 { bench.probe(index) }
    #expect(bench.echoCount <= 1000 * (2 * GossipPaths.checkLimit + 1))
    bench.udpWorks = true
    for index in 1...80 { bench.probe(index) }
    #expect(!bench.paths.prefersTCP && bench.paths.blocked.isEmpty)
  }

  @Test("a member that prefers TCP sends rumors only to recently probed members")
  func newsTargets() {
    var random = SplitMix64(seed: 1)
    var local = record(0)
    local.flags.insert(.prefersTCP)
    var swim = Swim(record: local, settings: .lan, now: .zero, random: &random)
    for index in 1...1000 {
      _ = swim.context.table.insert(record(index), incarnation: 1, random: &random)
    }
    for index in 1...16 { swim.context.disseminator.recordProbe(of: record(index).id) }
    var targets: Set<GossipEndpoint> = []
    for _ in 0..<100 {
      _ = swim.broadcast([1], now: .zero, random: &random)
      swim.context.disseminator.gossipAt = .zero
      swim.context.gossip(random: &random)
      for case .send(_, let target) in swim.context.directives { targets.insert(target) }
    }
    #expect(targets == Set((1...16).map { endpoint($0) }))
  }
}
