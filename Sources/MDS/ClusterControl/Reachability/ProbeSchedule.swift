import DequeModule
import Support

/// Decides which advertised address is probed next, with a bound on concurrent probes.
///
///     waiting ── due ──▶ queued ── a slot is free ──▶ running ── finished ──▶ waiting
///
/// An entry exists from the registration of its data server until `retain` no longer names it.
struct ProbeSchedule: Sendable {
  /// The interval between probes. A longer interval costs less, but the MDS then keeps sending
  /// clients to a blocked port for longer.
  static let interval = Duration.seconds(5)
  /// The interval between probes of a data server to which no clients are being sent. Most such
  /// probes only open a TCP connection, because thousands of handshakes would keep the MDS busy.
  static let idleInterval = Duration.seconds(7)
  /// How long after its registration, last fault or last new layout a data server becomes idle.
  static let idleAfter = Duration.seconds(15)

  /// The number of addresses up to which every probe of a busy data server has a handshake.
  private static let handshakesPerRound = 16
  /// Every address gets a handshake at least once in this many idle intervals. More would leave it
  /// unnoticed for longer that another program accepts the connections there.
  private static let handshakeRounds = 8

  /// One advertised address.
  struct Target: Hashable, Sendable {
    let server: UInt64
    let addressIndex: Int
  }

  private enum Phase: Equatable {
    case waiting(until: Instant)
    case queued
    case running
  }

  private let concurrency: Int
  private var phases: [Target: Phase] = [:]
  private var queue = Deque<Target>()
  private var runningCount = 0

  /// - Parameter concurrency: the maximum number of probes at one time. Each holds a descriptor,
  ///   and one to a blocked port holds it until the timeout.
  init(concurrency: Int = 256) { self.concurrency = concurrency }

  /// The number of addresses that are being watched.
  var count: Int { phases.count }

  /// Adds the addresses of a data server, unless they are known. They go to the front of the queue,
  /// so that unresponsive peers do not delay the probes of a new peer.
  mutating func add(server: UInt64, addressCount: Int) {
    for index in (0..<addressCount).reversed() {
      let target = Target(server: server, addressIndex: index)
      guard phases[target] == nil else { continue }
      phases[target] = .queued
      queue.prepend(target)
    }
  }

  /// Forgets the data servers that are not in `servers`, and queues the addresses whose next probe
  /// is due.
  /// - Parameter idle: the data servers to probe only every `idleInterval`.
  mutating func retain(servers: Set<UInt64>, idle: Set<UInt64> = [], now: Instant) {
    phases = phases.filter { servers.contains($0.key.server) }
    queue.removeAll { !servers.contains($0.server) }
    for (target, phase) in phases {
      guard case .waiting(let until) = phase, until <= now else { continue }
      if idle.contains(target.server), now < until - Self.interval + Self.idleInterval { continue }
      phases[target] = .queued
      queue.append(target)
    }
  }

  /// Returns whether the probe of a verified address checks who listens there, instead of only
  /// opening a TCP connection. That costs the MDS 5 KB and a TLS handshake, and in a storm all data
  /// servers are busy, so those of a large cluster take turns.
  func needsHandshake(server: UInt64, isIdle: Bool, now: Instant) -> Bool {
    let rounds = min(
      Self.handshakeRounds, isIdle ? .max : 1 + (count - 1) / Self.handshakesPerRound)
    return (UInt64(now.sinceOrigin / Self.idleInterval) &+ server).isMultiple(of: UInt64(rounds))
  }

  /// Takes the probes that may start now. Each must be ended with `finished`.
  mutating func start() -> [Target] {
    var started: [Target] = []
    while runningCount < concurrency, let target = queue.popFirst() {
      phases[target] = .running
      runningCount += 1
      started.append(target)
    }
    return started
  }

  /// Ends a probe.
  /// - Parameter isSettled: false if the address should be probed again without a pause.
  mutating func finished(_ target: Target, isSettled: Bool, now: Instant) {
    runningCount -= 1
    guard phases[target] == .running else { return }
    phases[target] = .waiting(until: isSettled ? now + Self.interval : now)
  }
}
