import NFSSessions
import NFSState
import Support

/// Replaces the simulated MDS with a standby that has the same files and recovery records.
///
/// It assumes what the election guarantees: the old leader ends before the new one starts. Unlike
/// in a restart, no connection is reset. Peers and clients keep using their leases until they
/// notice, and the old leader's messages may reach them after the new one has started.
struct CoherenceFailover {
  let world: CoherenceWorld
  let disk: CoherenceDiskBox
  let host: CoherenceHost
  let sessions: [CoherenceSession]
  /// An injected bug: the new leader does not wait for the peers that held leases.
  let skipsLeaseHolders: Bool
  /// Returns the server that is running.
  let server: () -> CoherenceServer?
  let stop: () -> Void
  let start: () -> Void
  /// Called for each failover, with whether it interrupts a grace period.
  let count: (_ isInGrace: Bool) -> Void

  /// Makes the leader fail. It is fenced within a quarter of the NFS lease, as with the defaults.
  func begin() {
    guard host.isUp, !world.isCalm else { return }
    let delay = world.duration(0...1250)
    let incarnation = host.incarnation
    switch Int.random(in: 0..<3, using: &world.random) {
    case 0:
      world.note("the leader freezes")
      host.stoppedUntil = max(host.stoppedUntil, world.now + delay)
    case 1:
      world.note("the leader is cut off from etcd")
      disk.value.failsUntil = world.now + delay
    default:
      world.note("the leader's messages are delayed")
      for session in sessions { session.heldUntil = world.now + world.duration(0...4000) }
    }
    world.post(after: delay, on: nil, isFault: true) {
      if host.incarnation == incarnation { fence() }
    }
  }

  private func fence() {
    world.note("the leader is fenced")
    count((server()?.operations.recovery.standing.pending ?? 0) > 0)
    world.kill(host)
    stop()
    for session in sessions { session.route = .silent }
    world.post(after: world.duration(0...300), on: nil, isFault: true) { takeOver() }
  }

  private func takeOver() {
    disk.value.epoch += 1
    if skipsLeaseHolders {
      disk.value.records = disk.value.records.filter { !$0.key.ownerid.starts(with: "peer".utf8) }
    }
    start()
    for session in sessions {
      let isLate = !world.isCalm && world.chance(1, in: 4)
      world.post(after: world.duration(isLate ? 500...7000 : 0...500), on: session.host) {
        if case .silent = session.route { session.reconnect() }
      }
    }
    guard world.chance(1, in: 4) else { return }
    world.post(after: world.duration(0...2000), on: nil, isFault: true) { begin() }
  }
}
