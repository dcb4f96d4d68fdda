import Simulation
import Support

/// A simulated host whose process can be paused, killed or partitioned.
final class CoherenceHost {
  let name: String
  /// Incremented when the process is killed, so that events for an earlier process are dropped.
  fileprivate(set) var incarnation = 0
  fileprivate(set) var isUp = true
  /// The time until which the process is paused (SIGSTOP). Events wait until then.
  var stoppedUntil = Instant.zero
  /// The earliest time at which this host's messages reach the MDS.
  var sendingCutUntil = Instant.zero
  /// The earliest time at which the MDS's messages reach this host.
  var receivingCutUntil = Instant.zero

  init(_ name: String) { self.name = name }
}

/// The clock and event queue of one simulated history. Events that are due run one at a time in
/// random order, and the clock advances when none is left.
///
/// As a result, messages are delayed, reordered and retransmitted without any scripting.
///
/// It is confined to the thread that runs the history. It is `Sendable` only because the state
/// tables take `@Sendable` closures, which are never called from another thread.
final class CoherenceWorld: @unchecked Sendable {
  private struct Event {
    var due: Instant
    let host: CoherenceHost?
    let incarnation: Int
    let isFault: Bool
    let body: () -> Void
  }

  var random: SeededGenerator
  private(set) var now = Instant.seconds(1000)
  /// The offset of the hosts' wall clocks from `now`.
  var wallClockOffset = Duration.seconds(1_000_000_000)
  /// A logical clock that increases with every event, so that events are totally ordered.
  private(set) var moment: UInt64 = 0
  private var events: [Event] = []
  /// Scratch space for the indices of the events that are due.
  private var ready: [Int] = []
  private var depth = 0
  private var nextConnection: UInt64 = 1
  /// Whether occasional long message delays are disabled.
  private(set) var isCalm = false
  private let log: ((String) -> Void)?

  init(seed: UInt64, log: ((String) -> Void)?) {
    random = SeededGenerator(seed: seed)
    self.log = log
  }

  /// Writes a line to the event log, if there is one.
  func note(_ text: @autoclosure () -> String) {
    if let log { log("\(now.sinceOrigin.inSeconds - 1000) \(text())") }
  }

  func tick() -> UInt64 {
    moment += 1
    return moment
  }

  func newConnection() -> ConnectionID {
    defer { nextConnection += 1 }
    return ConnectionID(nextConnection)
  }

  // MARK: Random choices

  func chance(_ one: Int, in many: Int) -> Bool { Int.random(in: 0..<many, using: &random) < one }

  func pick<Element>(_ elements: [Element]) -> Element? { elements.randomElement(using: &random) }

  func duration(_ range: ClosedRange<Int>) -> Duration {
    .milliseconds(Int.random(in: range, using: &random))
  }

  /// A random message latency.
  var latency: Duration {
    guard !isCalm else { return duration(0...2) }
    switch Int.random(in: 0..<20, using: &random) {
    case 0: return duration(100...1500)
    case 1...4: return duration(5...100)
    default: return duration(0...2)
    }
  }

  // MARK: Events

  /// Schedules an event on a host. It is dropped if the host's process is killed first.
  /// - Parameter host: nil for an event that belongs to no host.
  func post(
    after delay: Duration, on host: CoherenceHost?, isFault: Bool = false,
    _ body: @escaping () -> Void
  ) {
    events.append(
      Event(
        due: now + delay, host: host, incarnation: host?.incarnation ?? 0, isFault: isFault,
        body: body))
  }

  /// Runs the next event.
  /// - Returns: false if no event is due by `end`.
  func step(until end: Instant) -> Bool {
    while true {
      if let event = takeReady(withFaults: true) {
        moment += 1
        event.body()
        return true
      }
      guard let next = events.map(\.due).min(), next <= end else {
        now = max(now, end)
        return false
      }
      now = max(now, next)
    }
  }

  /// Occasionally runs another event in the middle of a server operation, at a point where another
  /// thread could interleave.
  func interleave() {
    guard depth < 2, chance(1, in: 8), let event = takeReady(withFaults: false) else { return }
    depth += 1
    moment += 1
    event.body()
    moment += 1
    depth -= 1
  }

  private func takeReady(withFaults: Bool) -> Event? {
    while true {
      ready.removeAll(keepingCapacity: true)
      for (index, event) in events.enumerated()
      where event.due <= now && (withFaults || !event.isFault) {
        ready.append(index)
      }
      guard let index = ready.randomElement(using: &random) else { return nil }
      let event = events[index]
      events.swapAt(index, events.count - 1)
      events.removeLast()
      guard let host = event.host else { return event }
      guard host.isUp, host.incarnation == event.incarnation else { continue }
      guard host.stoppedUntil > now else { return event }
      var held = event
      held.due = host.stoppedUntil
      events.append(held)
    }
  }

  // MARK: Faults

  func kill(_ host: CoherenceHost) {
    host.isUp = false
    host.incarnation += 1
    host.stoppedUntil = .zero
  }

  /// Kills a host's process, and calls `body` when it starts again.
  func restart(_ host: CoherenceHost, _ body: @escaping () -> Void) {
    note("\(host.name) is killed")
    kill(host)
    post(after: duration(10...3000), on: nil, isFault: true) { [self] in
      note("\(host.name) starts")
      start(host)
      body()
    }
  }

  /// Pauses a host, or cuts its link in one or both directions.
  func disturb(_ host: CoherenceHost, until: Instant) {
    let kind = Int.random(in: 0..<4, using: &random)
    let what = ["is stopped", "cannot send", "cannot receive", "is cut off"][kind]
    note("\(host.name) \(what) until \(until.sinceOrigin.inSeconds - 1000)")
    if kind == 0 { host.stoppedUntil = until }
    if kind == 1 || kind == 3 { host.sendingCutUntil = until }
    if kind == 2 || kind == 3 { host.receivingCutUntil = until }
  }

  /// Ends pauses, partitions and long message delays.
  func endFaults(on hosts: [CoherenceHost]) {
    note("all faults have ended")
    isCalm = true
    for host in hosts {
      host.stoppedUntil = .zero
      host.sendingCutUntil = .zero
      host.receivingCutUntil = .zero
    }
  }

  func start(_ host: CoherenceHost) { host.isUp = true }

  /// Discards all pending events and the references that they hold.
  func end() { events = [] }
}
