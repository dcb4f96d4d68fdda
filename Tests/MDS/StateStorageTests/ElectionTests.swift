import Support
import Testing

@testable import MetadataServer
@testable import StateStorage

/// Three servers and a model of etcd. Each request and each reply is a separate step, and a server
/// can stall between any two.
private struct ElectionModel {
  enum Step {
    case start
    case renew(Int64, sent: Instant)
    case read(Int64, renewed: Instant?)
    case reply(Int64, renewed: Instant?, Election.View, revision: Int)
  }

  struct Server {
    var election: Election
    var step = Step.start
    var wakes = Instant.zero
    /// When the kernel kills it; nil unless it leads.
    var timer: Instant?
  }

  /// A transaction on its way to etcd. Without a lease, it ends the term.
  struct Write {
    var arrives: Instant
    var revision: Int
    var term: Election.Term
    var lease: Int64?
  }

  var random: SplitMix64
  /// Whether standbys wrongly treat a missing leader key as the end of the term.
  var trustsMissingKey = false
  var hasFaults = true
  var now = Instant.seconds(1)
  var servers: [Server] = ["a", "b", "c"].map { Server(election: Election(server: $0)) }
  var leases: [Int64: Instant] = [:]
  var leader: Int64?
  var term: Election.Term?
  var revision = 0
  var writes: [Write] = []
  var epochs: [UInt64] = []
  var mostLeaders = 0

  var leaderCount: Int { servers.filter { $0.timer != nil }.count }

  mutating func run(seconds: Int) {
    for _ in 0..<seconds * 20 {
      now += .milliseconds(50)
      advanceEtcd()
      for index in servers.indices {
        if let timer = servers[index].timer, timer <= now { restart(index) }
        if fault(oneIn: 2000) { restart(index) }
        if servers[index].wakes <= now { step(index) }
      }
      mostLeaders = max(mostLeaders, leaderCount)
    }
  }

  mutating func fault(oneIn count: UInt64) -> Bool { random.next() % count == 0 && hasFaults }

  mutating func delay(oneIn count: UInt64) -> Duration {
    fault(oneIn: count) ? .milliseconds(random.next() % 8000) : .zero
  }

  mutating func restart(_ index: Int) {
    servers[index] = Server(election: Election(server: servers[index].election.server))
  }

  mutating func advanceEtcd() {
    let now = self.now
    if fault(oneIn: 600) { leader = nil }
    if fault(oneIn: 600), let leader { leases[leader] = nil }
    // A new etcd leader extends every lease.
    if fault(oneIn: 600) { leases = leases.mapValues { _ in now + .seconds(6) } }
    leases = leases.filter { $0.value > now }
    if let lease = leader, leases[lease] == nil { leader = nil }
    for write in writes where write.arrives <= now && write.revision == revision {
      if let lease = write.lease, leader != nil || leases[lease] == nil { continue }
      leader = write.lease
      term = write.term
      revision += 1
    }
    writes.removeAll { $0.arrives <= now }
  }

  mutating func step(_ index: Int) {
    let stall = delay(oneIn: 100)
    servers[index].wakes = now + stall
    switch servers[index].step {
    case .start:
      if let lease = servers[index].election.lease(now: now) {
        servers[index].step = .renew(lease, sent: now)
      } else {
        let lease = Int64(random.next() >> 1)
        leases[lease] = now + .seconds(5)
        servers[index].election.granted(lease, seconds: 5, sent: now)
      }
    case .renew(let lease, let sent):
      let exists = leases[lease] != nil
      if exists { leases[lease] = now + .seconds(5) }
      servers[index].step = .read(lease, renewed: exists ? sent : nil)
    case .read(let lease, let renewed):
      var view = Election.View(term: term, leaderLease: leader, hasOtherStandby: true)
      if let leader, let end = leases[leader] {
        view.secondsLeft = Int((end - now).components.seconds)
      }
      if trustsMissingKey, leader == nil { view.term?.hasEnded = true }
      servers[index].step = .reply(lease, renewed: renewed, view, revision: revision)
    case .reply(let lease, let renewed, let view, let seen):
      servers[index].step = .start
      let latency = delay(oneIn: 5)
      let name = servers[index].election.server
      switch servers[index].election.observed(view, renewed: renewed, now: now, unixSeconds: 0) {
      case .wait: break
      case .stop: restart(index)
      case .lead(let deadline):
        if servers[index].timer == nil { epochs.append(view.term?.epoch ?? 0) }
        servers[index].timer = deadline
      case .campaign(let epoch):
        let next = Election.Term(epoch: epoch, name: name, server: name, leaseSeconds: 5)
        writes.append(Write(arrives: now + latency, revision: seen, term: next, lease: lease))
      case .endTerm:
        guard var ended = view.term else { break }
        ended.hasEnded = true
        writes.append(Write(arrives: now + latency, revision: seen, term: ended, lease: nil))
      }
    }
  }
}

@Suite struct ElectionTests {
  private let term = Election.Term(epoch: 500, name: "a", server: "a", leaseSeconds: 5)

  /// Shows a standby one view every 250 ms, and returns its first action and the milliseconds until
  /// then.
  private func firstAction(
    of server: String = "b", _ view: (_ milliseconds: Int) -> Election.View
  ) -> (directive: Election.Directive, milliseconds: Int) {
    var election = Election(server: server)
    election.granted(2, seconds: 5, sent: .zero)
    for time in stride(from: 0, to: 30_000, by: 250) {
      let now = Instant.milliseconds(time)
      let directive = election.observed(view(time), renewed: now, now: now, unixSeconds: 100)
      if directive != .wait { return (directive, time) }
    }
    return (.wait, 30_000)
  }

  @Test("two leaders never overlap, and one leads once the faults end", arguments: 1...4)
  func safety(seed: Int) {
    var model = ElectionModel(random: SplitMix64(seed: UInt64(seed)))
    model.run(seconds: 1500)
    model.hasFaults = false
    model.run(seconds: 30)
    let most = model.mostLeaders
    let last = model.leaderCount
    let epochs = model.epochs
    #expect(most == 1)
    #expect(last == 1)
    #expect(epochs.count > 50)
    #expect(epochs == Set(epochs).sorted())
  }

  @Test("the model finds two leaders if a missing key is taken as the end of a term")
  func oracle() {
    var model = ElectionModel(random: SplitMix64(seed: 1), trustsMissingKey: true)
    model.run(seconds: 1500)
    let most = model.mostLeaders
    #expect(most > 1)
  }

  @Test("a standby takes over when the lease ends, without waiting for etcd to delete the key")
  func expiry() {
    let action = firstAction { time in
      Election.View(term: term, leaderLease: 1, secondsLeft: max(0, 5000 - time) / 1000)
    }
    #expect(action.directive == .endTerm)
    #expect(action.milliseconds == 5000)
  }

  @Test("an etcd member that briefly reports an expired lease causes no takeover")
  func staleMember() {
    let action = firstAction { time in
      Election.View(term: term, leaderLease: 1, secondsLeft: time % 10_000 < 2000 ? 0 : 4)
    }
    #expect(action.directive == .wait)
  }

  @Test("if all keys are lost, a standby waits a whole lease and still raises the epoch")
  func lostKeys() {
    let action = firstAction { time in
      time < 1000 ? Election.View(term: term, leaderLease: 1, secondsLeft: 4) : Election.View()
    }
    #expect(action.directive == .campaign(epoch: 501))
    #expect(action.milliseconds == 6000)
  }

  @Test("only the previous leader lets another standby go first")
  func yielding() {
    var view = Election.View(term: term, hasOtherStandby: true)
    view.term?.hasEnded = true
    let other = firstAction(of: "b") { _ in view }
    let previous = firstAction(of: "a") { _ in view }
    view.hasOtherStandby = false
    let alone = firstAction(of: "a") { _ in view }
    let times: [Int] = [other.milliseconds, previous.milliseconds, alone.milliseconds]
    #expect(times == [0, 5000, 0])
  }

  @Test("a leader is isolated by unresponsive hosts, but not by hosts that have left")
  func isolation() {
    var isolation = Isolation(lease: .seconds(20))
    let steps: [(Isolation.Contact, Int, Bool)] = [
      (.responsive, 0, false), (.noConnections, 9, false), (.unresponsive, 10, false),
      (.responsive, 11, false), (.unresponsive, 12, false), (.noConnections, 14, true),
      (.noConnections, 40, false),
    ]
    for (contact, second, expected) in steps {
      let isIsolated = isolation.update(contact, now: .seconds(second))
      #expect(isIsolated == expected, "at \(second) s")
    }
  }
}
