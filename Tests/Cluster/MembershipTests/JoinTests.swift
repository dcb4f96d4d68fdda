import Membership
import Testing

@Suite struct JoinTests {
  @Test("an unresponsive seed is retried with exponential backoff")
  func nobody() {
    let cluster = VirtualCluster(2, seed: 1)
    cluster.nodes[0].isUp = false
    cluster.join(1, 0)
    cluster.run(for: .seconds(100))
    let few = cluster.nodes[1].sentDatagrams
    #expect(few > 5 && few < 20)
    cluster.restart(0, boot: 5)
    #expect(cluster.run(atMost: .seconds(60)) { $0.isComplete })
  }

  @Test("any member can serve as a seed")
  func anySeed() {
    let cluster = VirtualCluster(6, seed: 2)
    for index in 1..<6 { cluster.join(index, index - 1) }
    #expect(cluster.run(atMost: .seconds(10)) { $0.isComplete })
    for index in 0..<6 {
      let known = cluster.nodes[index].swim.members.map(\.record)
      #expect(Set(known) == Set((0..<6).filter { $0 != index }.map { record($0) }))
    }
  }

  @Test("members that start together converge within four seconds", arguments: [16, 64])
  func everybody(count: Int) {
    let cluster = VirtualCluster(count, seed: 3)
    #expect(cluster.joinAll(within: .seconds(4)))
    #expect(cluster.count(isFailed) == 0)
  }

  @Test("300 members converge without overloading their seed")
  func many() {
    var settings = SwimSettings.lan
    settings.retransmitMultiplier = 1
    let count = 300
    let cluster = VirtualCluster(count, seed: 4, settings: settings)
    #expect(cluster.joinAll(within: .seconds(10)))
    let mean = cluster.nodes.map(\.sentBytes).reduce(0, +) / count
    #expect(cluster.nodes[0].sentBytes < 8 * mean)
  }

  @Test("the member lists converge despite 20% packet loss")
  func loss() {
    let cluster = VirtualCluster(16, seed: 5)
    cluster.loss = 0.2
    #expect(cluster.joinAll(within: .seconds(60)))
  }

  @Test("two clusters that were started apart find each other through a seed")
  func apart() {
    let cluster = VirtualCluster(6, seed: 6)
    cluster.isCut = { ($0 < 3) != ($1 < 3) }
    for index in 1..<6 { cluster.join(index, 0, 3) }
    cluster.run(for: .seconds(30))
    #expect(cluster.nodes[0].swim.memberCount == 2)
    #expect(cluster.nodes[5].swim.memberCount == 2)
    cluster.isCut = { _, _ in false }
    #expect(cluster.run(atMost: .seconds(120)) { $0.isComplete })
  }

  @Test("a member that leaves is removed promptly and not reported as failed")
  func leave() {
    let cluster = VirtualCluster(12, seed: 7)
    #expect(cluster.joinAll())
    cluster.run(for: .seconds(2))
    cluster.call(5) { $0.leave(now: cluster.now, random: &$1) }
    #expect(cluster.run(atMost: .seconds(1)) { $0.nodes[5].swim.hasLeft })
    cluster.nodes[5].isUp = false
    #expect(cluster.run(atMost: .seconds(1)) { $0.isComplete })
    cluster.run(for: .seconds(20))
    #expect(cluster.count { $0 == .left(cluster.id(5), boot: record(5).boot) } == 11)
    #expect(cluster.count(isFailed) == 0)
    #expect(cluster.count { if case .suspected = $0 { true } else { false } } == 0)
    #expect(cluster.isComplete)
  }

  @Test("a lone member finishes leaving immediately")
  func leaveAlone() {
    let cluster = VirtualCluster(1, seed: 8)
    cluster.call(0) { $0.leave(now: cluster.now, random: &$1) }
    #expect(cluster.nodes[0].swim.hasLeft)
  }

  @Test("a member that left can rejoin")
  func comeBack() {
    let cluster = VirtualCluster(5, seed: 9)
    #expect(cluster.joinAll())
    cluster.call(4) { $0.leave(now: cluster.now, random: &$1) }
    cluster.run(for: .seconds(3))
    cluster.restart(4, boot: 77)
    cluster.join(4, 0)
    #expect(cluster.run(atMost: .seconds(5)) { $0.isComplete })
    #expect(cluster.nodes[1].swim.member(cluster.id(4))?.record.boot == 77)
  }

  @Test("a member without a common protocol version is refused and counted on both sides")
  func versions() {
    let cluster = VirtualCluster(2, seed: 10)
    var strange = record(2)
    strange.versions = VersionRange(minimum: 3, maximum: 4)
    cluster.add(strange)
    cluster.join(1, 0)
    cluster.join(2, 0)
    cluster.run(for: .seconds(20))
    #expect(cluster.nodes.map(\.swim.memberCount) == [1, 1, 0])
    #expect(cluster.nodes[0].swim.statistics.versionsRefused > 0)
    #expect(cluster.nodes[2].swim.statistics.versionsRefused > 0)
    #expect(cluster.nodes[0].sentDatagrams < 200)
  }

  @Test("members beyond the limit are refused and counted until dead ones free space")
  func limit() {
    var settings = SwimSettings.lan
    settings.memberLimit = 4
    let cluster = VirtualCluster(8, seed: 11, settings: settings)
    for index in 1..<8 { cluster.join(index, 0) }
    cluster.run(for: .seconds(30))
    #expect(cluster.nodes[0].swim.memberCount == 4)
    #expect(cluster.nodes[0].swim.statistics.tableFull > 0)
    let known = Set(cluster.nodes[0].swim.members.map(\.record.id))
    let victim = (1..<8).first { known.contains(cluster.id($0)) } ?? 1
    cluster.nodes[victim].isUp = false
    cluster.run(for: .seconds(60))
    let later = cluster.nodes[0].swim.members.map(\.record.id)
    #expect(later.count == 4 && !later.contains(cluster.id(victim)))
  }
}
