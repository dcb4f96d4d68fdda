import Support
import Testing

@testable import Membership

/// Builds a datagram from a real or invented node.
private func datagram(
  _ head: SwimHead = .gossip, of index: Int, incarnation: UInt64 = 1, _ rumors: [UInt8]...
) -> [UInt8] {
  var writer = ByteWriter()
  head.encode(
    sender: record(index).id, bootTag: UInt32(truncatingIfNeeded: record(index).boot),
    incarnation: incarnation, into: &writer)
  return writer.bytes + rumors.flatMap { $0 }
}

@Suite struct HostileTests {
  /// Returns a cluster and a sample of the datagrams that its members exchanged.
  private func recorded(_ count: Int, seed: UInt64) -> (VirtualCluster, [[UInt8]]) {
    var settings = SwimSettings.lan
    settings.memberLimit = 32
    let cluster = VirtualCluster(count, seed: seed, settings: settings)
    var datagrams: [[UInt8]] = []
    cluster.onSend = { datagrams.append($2) }
    #expect(cluster.joinAll())
    cluster.call(1) { $0.broadcast([1, 2, 3], now: cluster.now, random: &$1) }
    cluster.call(2) {
      $0.update(load: MemberLoad(egressBytesPerSecond: 77), now: cluster.now, random: &$1)
    }
    cluster.nodes[count - 1].isUp = false
    cluster.run(for: .seconds(12))
    cluster.onSend = { _, _, _ in }
    // One datagram of each kind and size is enough.
    var kinds: Set<[Int]> = []
    return (cluster, datagrams.filter { kinds.insert([Int($0[1]), $0.count]).inserted })
  }

  @Test("every truncation and single-byte change of real datagrams is harmless")
  func mutations() {
    let (cluster, datagrams) = recorded(5, seed: 1)
    var random = SplitMix64(seed: 1)
    var swim = cluster.nodes[0].swim
    var replies = 0
    for datagram in datagrams {
      for index in datagram.indices {
        var changed = datagram
        changed[index] ^= UInt8.random(in: 1...255, using: &random)
        for bytes in [changed, Array(datagram[..<index])] {
          for directive in swim.receive(bytes, from: endpoint(9), now: cluster.now, random: &random)
          {
            if case .send(let bytes, _) = directive {
              replies += 1
              #expect(bytes.count <= swim.settings.datagramBytes)
            }
          }
        }
      }
    }
    #expect(swim.statistics.malformed > 1000)
    // The per-source rate limit bounds the replies.
    #expect(replies < 8 * swim.settings.workPerSecond, "\(replies) answers")
    #expect(swim.memberCount <= 32)
  }

  @Test("10,000 random datagrams are counted and have no effect")
  func noise() {
    let cluster = VirtualCluster.joined(3, seed: 2)
    cluster.run(for: .seconds(3))
    var random = SplitMix64(seed: 2)
    var swim = cluster.nodes[0].swim
    let before = swim.members
    for round in 0..<10_000 {
      let count = Int.random(in: 0..<64, using: &random)
      var bytes = (0..<count).map { _ in UInt8.random(in: 0...255, using: &random) }
      // Half of them start with a valid format byte.
      if round.isMultiple(of: 2) {
        bytes = [SwimDatagram.format, UInt8.random(in: 0...12, using: &random)] + bytes
      }
      _ = swim.receive(bytes, from: endpoint(9), now: cluster.now, random: &random)
    }
    #expect(swim.statistics.malformed + swim.statistics.otherFormat > 9000)
    #expect(swim.members == before)
  }

  @Test("false claims of death or suspicion are refuted, and no member is declared dead")
  func liar() {
    let cluster = VirtualCluster.joined(6, seed: 3)
    cluster.run(for: .seconds(3))
    for round: UInt64 in 1...20 {
      for index in 0..<5 {
        let victim = cluster.id(Int(round) % 5)
        cluster.inject(
          datagram(
            of: 5, EncodedRumor.suspect(victim, incarnation: round, from: cluster.id(5))),
          into: index, from: 5)
      }
      cluster.run(for: .milliseconds(500))
    }
    cluster.run(for: .seconds(10))
    #expect(cluster.isComplete)
    #expect(cluster.count(isFailed) == 0)
    #expect(cluster.nodes[..<5].allSatisfy { $0.swim.statistics.refutations > 0 })
  }

  @Test("a death claim without prior suspicion only starts a suspicion, even if repeated")
  func calledDead() {
    let cluster = VirtualCluster.joined(6, seed: 4)
    cluster.run(for: .seconds(3))
    let suspect = EncodedRumor.suspect(cluster.id(2), incarnation: 1, from: cluster.id(5))
    let dead = EncodedRumor.dead(cluster.id(2), incarnation: 1, from: cluster.id(5))
    for index in cluster.nodes.indices {
      for rumor in [suspect, dead, dead] {
        cluster.inject(datagram(of: 5, rumor), into: index, from: 5)
      }
    }
    cluster.run(for: .seconds(30))
    #expect(cluster.isComplete && cluster.count(isFailed) == 0)
    #expect(cluster.nodes[2].swim.statistics.refutations > 0)
  }

  @Test(
    "an implausibly high incarnation is rejected, so every claim can be refuted",
    arguments: [false, true])
  func incarnations(isKnown: Bool) {
    let cluster = VirtualCluster.joined(4, seed: 5)
    cluster.run(for: .seconds(3))
    // Test both with and without an earlier refutation.
    if isKnown {
      let first = EncodedRumor.suspect(cluster.id(1), incarnation: 1, from: cluster.id(3))
      cluster.inject(datagram(of: 3, first), into: 1, from: 3)
      cluster.run(for: .seconds(2))
    }
    for claim in [Rumor.incarnationLimit, Rumor.incarnationLimit - 1, 1 << 30] {
      let rumors = [
        EncodedRumor.dead(cluster.id(1), incarnation: claim, from: cluster.id(3)),
        EncodedRumor.suspect(cluster.id(1), incarnation: claim, from: cluster.id(3)),
        EncodedRumor.left(cluster.id(1), incarnation: claim),
        EncodedRumor.alive(record(1), incarnation: claim),
      ]
      for index in cluster.nodes.indices {
        for rumor in rumors { cluster.inject(datagram(of: 3, rumor), into: index, from: 3) }
      }
    }
    cluster.run(for: .seconds(10))
    #expect(cluster.nodes[..<3].allSatisfy { $0.swim.statistics.implausible > 0 })
    #expect(cluster.isComplete)
    #expect(cluster.count(isFailed) == 0)
  }

  @Test("invented members are bounded in number and removed when they do not reply")
  func phantoms() {
    var settings = SwimSettings.lan
    settings.memberLimit = 20
    let cluster = VirtualCluster.joined(3, seed: 6, settings: settings)
    for index in 100..<400 {
      let rumor = EncodedRumor.alive(record(index), incarnation: 1)
      cluster.inject(datagram(of: 2, rumor), into: 0, from: 2)
    }
    cluster.run(for: .milliseconds(10))
    #expect(cluster.nodes[0].swim.memberCount == 20)
    #expect(cluster.nodes[0].swim.statistics.tableFull == 282)
    #expect(
      cluster.run(atMost: .seconds(200)) { cluster in
        cluster.nodes.allSatisfy { $0.swim.memberCount == 2 }
      })
  }

  @Test("replies to a flooding source are rate-limited")
  func flood() {
    let cluster = VirtualCluster.joined(3, seed: 7)
    cluster.run(for: .seconds(3))
    let heads: [SwimHead] = [
      .ping(sequence: 1, target: cluster.id(0), MemberLoad()), .join, .syncOffer(root: 1),
      .syncEntries(first: 0, last: .max), .pingRequest(sequence: 2, target: cluster.id(1)),
      .syncBuckets(bits: 0, [5]),
    ]
    let before = cluster.nodes[0].sentDatagrams
    for round in 0..<3000 {
      cluster.inject(datagram(heads[round % heads.count], of: 2), into: 0, from: 2)
    }
    cluster.run(for: .seconds(1))
    let sent = cluster.nodes[0].sentDatagrams - before
    #expect(sent < 3 * cluster.settings.workPerSecond, "\(sent) datagrams")
    #expect(cluster.nodes[0].swim.statistics.workRefused > 1000)
    cluster.run(for: .seconds(20))
    #expect(cluster.isComplete)
    #expect(cluster.count(isFailed) == 0)
  }

  @Test("unsolicited acks and nacks have no effect")
  func unasked() {
    let cluster = VirtualCluster.joined(4, seed: 8)
    cluster.run(for: .seconds(3))
    cluster.nodes[1].isUp = false
    for sequence: UInt32 in 0..<500 {
      let ack = SwimHead.ack(sequence: sequence, subject: cluster.id(1), MemberLoad())
      cluster.inject(datagram(ack, of: 2), into: 0, from: 2)
      cluster.inject(datagram(.nack(sequence: sequence), of: 2), into: 0, from: 2)
    }
    #expect(cluster.run(atMost: .seconds(30)) { $0.isComplete })
  }

  @Test("broadcasts from unknown members or previous boots are not delivered")
  func strangers() {
    let cluster = VirtualCluster.joined(3, seed: 9)
    cluster.run(for: .seconds(2))
    let stranger = EncodedRumor.payload(
      origin: MemberID(99), bootTag: 1, sequence: 1, [1])
    let previous = EncodedRumor.payload(
      origin: cluster.id(1), bootTag: 9, sequence: 100, [1])
    let load = EncodedRumor.load(
      cluster.id(1), bootTag: 9, MemberLoad(egressBytesPerSecond: 1))
    cluster.inject(datagram(of: 2, stranger, previous, load), into: 0, from: 2)
    cluster.run(for: .seconds(1))
    #expect(cluster.nodes[0].swim.statistics.broadcastsFromUnknownMembers == 2)
    #expect(cluster.nodes[0].swim.statistics.delivered == 0)
    #expect(cluster.nodes[0].swim.member(cluster.id(1))?.load.egressBytesPerSecond == 0)
  }

  @Test("a member replies to whois with its record and ignores pings for other members")
  func whois() {
    let cluster = VirtualCluster(2, seed: 10)
    var replies: [SwimHead] = []
    var introduced = 0
    cluster.onSend = { source, _, bytes in
      guard source == 0, let datagram = try? SwimDatagram(decoding: bytes) else { return }
      replies.append(datagram.head)
      for case .alive(_, let encoded) in datagram.rumors where encoded.id == record(0).id {
        introduced += 1
      }
    }
    let ping = SwimHead.ping(sequence: 4, target: record(5).id, MemberLoad())
    cluster.inject(datagram(ping, of: 1), into: 0, from: 1)
    cluster.run(for: .milliseconds(100))
    #expect(replies.first == .gossip)
    #expect(
      !replies.contains {
        if case .ack(4, _, _) = $0 { true } else { false }
      })
    cluster.inject(datagram(of: 1, EncodedRumor.whois(record(0).id)), into: 0, from: 1)
    cluster.run(for: .milliseconds(100))
    #expect(introduced > 0)
  }
}
