import Dispatch
import Etcd
import Glibc
import Logging
import Support
import Telemetry

/// Runs an `Election` against etcd. It blocks a thread of its own, so that a busy server does not
/// delay the renewal of its lease.
package struct Elector: Sendable {
  /// The time between renewals, and between a standby's reads. It adds to each takeover.
  private static let interval = Duration.milliseconds(250)
  /// The time between a standby's reads while the leader is about to change.
  private static let shortInterval = Duration.milliseconds(50)
  /// The timeout of one request. The client tries the other members within it.
  private static let requestLimit = Duration.seconds(2)
  /// How long before its deadline a leader exits, so that it can still log the reason.
  private static let exitTime = Duration.milliseconds(200)

  private let node: FailoverNode
  private let timer: KillTimer
  private let onElected: @Sendable (_ epoch: UInt64, _ revision: Int64) -> Void
  private var election: Election
  private var isHandoverDue = false

  /// - Parameter onElected: called at most once, with the create revision of the leader key.
  package init(
    node: FailoverNode, onElected: @escaping @Sendable (_ epoch: UInt64, _ revision: Int64) -> Void
  ) throws {
    self.node = node
    self.onElected = onElected
    timer = try KillTimer()
    election = Election(server: node.server)
  }

  /// Takes part in the election until the process ends.
  /// - Parameter onBeat: called about once a second, also while etcd is unreachable.
  package func start(onBeat: @escaping @Sendable () -> Void) {
    DispatchQueue(label: "p2pnfs.Election").async {
      var elector = self
      elector.run(onBeat: onBeat)
    }
  }

  private mutating func run(onBeat: () -> Void) {
    var nextBeat = Instant.zero
    while true {
      if KillTimer.now >= nextBeat {
        nextBeat = KillTimer.now + .seconds(1)
        onBeat()
        node.reportProblems()
      }
      var pause = Self.interval
      do {
        pause = try round()
        node.state.withLock { $0.contact = (KillTimer.now, nil) }
      } catch {
        let text = "\(error)"
        node.state.withLock { $0.contact.error = text }
      }
      usleep(UInt32(timeLeft(atMost: pause) / .microseconds(1)))
    }
  }

  /// Limits a wait to the time that a leader has left, and ends the process if it has none.
  private func timeLeft(atMost limit: Duration) -> Duration {
    guard election.isLeading else { return limit }
    let left = election.deadline - Self.exitTime - KillTimer.now
    guard left > .zero else {
      let error = node.state.withLock { $0.contact.error } ?? "no reply in time"
      node.abort("cannot renew the lease; check that etcd is reachable and has a quorum (\(error))")
    }
    return min(left, limit)
  }

  @discardableResult
  private func call<Reply: Sendable>(_ request: EtcdCall<Reply>) throws -> Reply {
    try node.client.wait(for: request, timeout: timeLeft(atMost: Self.requestLimit))
  }

  /// Renews the lease, reads the keys and acts on them.
  /// - Returns: the time until the next round.
  private mutating func round() throws -> Duration {
    let sent = KillTimer.now
    let seconds = node.settings.leaseSeconds
    guard let lease = election.lease(now: sent) else {
      // etcd may grant a longer lease than requested, but never a shorter one.
      let granted: EtcdLease = try call(.grantLease(seconds: seconds))
      election.granted(granted.id, seconds: seconds, sent: sent)
      return .zero
    }
    let renewedSeconds: Int = try call(.keepAlive(lease))
    let snapshot = try node.keys.snapshot(call(node.keys.list))
    let localKey = node.keys.standby(node.server)
    var view = Election.View(term: snapshot.term, leaderLease: snapshot.leader?.lease)
    view.hasOtherStandby = snapshot.standbys.contains { $0.key != localKey }
    if let other = view.leaderLease, other != lease, !election.isLeading {
      view.secondsLeft = try call(.timeToLive(other))
    }
    node.observed(snapshot)
    let wasLeading = election.isLeading
    let isEligible = node.state.withLock { KillTimer.now < $0.eligibleUntil }
    let directive = election.observed(
      view, renewed: renewedSeconds > 0 ? sent : nil, now: KillTimer.now,
      unixSeconds: UInt64(clamping: time(nil)))
    switch directive {
    case .stop:
      node.abort("the leader key in etcd was deleted, or its lease was revoked")
    case .lead(let deadline):
      timer.set(to: deadline)
      if !wasLeading, let term = snapshot.term, let key = snapshot.leader {
        node.elected(epoch: term.epoch)
        onElected(term.epoch, key.createRevision)
      }
      node.abortIfHung()
      if snapshot.isHandoverRequested {
        // Waiting one short round lets this process reply if it received the request itself.
        if isHandoverDue { node.handOver("an operator requested a handover") }
        isHandoverDue = true
        return Self.shortInterval * 2
      }
      if !snapshot.isServing, node.serving != nil, let key = snapshot.leader {
        try call(node.keys.mark(node.keys.serving, for: key))
      }
      return Self.interval
    case .endTerm:
      try call(node.keys.endTerm(of: snapshot))
      return .zero
    case .campaign(let epoch) where isEligible:
      let term = Election.Term(
        epoch: epoch, name: node.name, server: node.server, leaseSeconds: seconds)
      // The next read shows who won, even if this reply is lost.
      try call(node.keys.campaign(term, lease: lease, after: snapshot))
      return .zero
    case .campaign, .wait:
      let isListed = snapshot.standbys.contains { $0.lease == lease }
      if isListed != isEligible, election.lease(now: KillTimer.now) != nil {
        let change: EtcdOperation =
          isEligible ? .put(localKey, Array(node.name.utf8), lease: lease) : .delete(localKey)
        try call(EtcdCall<EtcdOutcome>.transaction(then: [change]))
      }
      let isChanging = view.secondsLeft < 1 || snapshot.isHandoverRequested
      return isChanging ? Self.shortInterval : Self.interval
    }
  }
}
