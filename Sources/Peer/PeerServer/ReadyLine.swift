import Logging
import Support
import Synchronization

/// Decides when the peer is ready. It announces once that the peer listens, and once that it is
/// ready.
///
///     listening ── registration ─▶ waiting ── no step is missing, or `limit` ─▶ ready
///
/// Each later registration starts the wait again, for `/readyz`. Clients are served throughout.
final class ReadyLine: Sendable {
  /// What must follow a registration before clients and commands can rely on the peer.
  enum Step: String, CaseIterable {
    case report, probe, keytab, mounts

    /// What it means that the step is missing.
    var reason: String {
      switch self {
      case .report: "the MDS has not sent its 'serve' rules to this peer"
      case .probe: "the MDS has not verified this peer's addresses"
      case .keytab: "this peer has not read its keytab"
      case .mounts: "the port for mounts is not open, or the MDS has not been told of it"
      }
    }
  }

  /// How long after a registration the peer waits. It exceeds the timeout of a probe or a report. A
  /// longer time holds up scripts and rolling updates for longer when a step cannot succeed.
  static let limit = Duration.seconds(10)

  private struct State {
    var nfs: String?
    var admin: String?
    /// The time of the latest registration, which identifies it.
    var registration: Instant?
    var missing = Set(Step.allCases)
    var isWaiting = true
    var hasSaidListening = false
    var hasSaidReady = false

    var steps: [Step] { Step.allCases.filter(missing.contains) }
    var reason: String { steps.map(\.reason).joined(separator: "; ") }
  }

  /// The time of each registration, for one consumer.
  let registrations: AsyncStream<Instant>
  private let registered: AsyncStream<Instant>.Continuation
  private let state = Mutex(State())
  private let logger: Logger
  private let onListening: @Sendable () -> Void
  private let say: @Sendable (String) -> Void

  init(
    logger: Logger, _ say: @escaping @Sendable (String) -> Void,
    onListening: @escaping @Sendable () -> Void
  ) {
    self.logger = logger
    self.say = say
    self.onListening = onListening
    (registrations, registered) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  }

  var isListening: Bool { state.withLock { $0.hasSaidListening } }

  /// Returns why the peer is not ready after a registration; nil if it is.
  func reason(after registration: Instant) -> String? {
    state.withLock { state in
      guard state.registration == registration else { return Step.report.reason }
      return state.isWaiting ? state.reason : nil
    }
  }

  func set(nfs: String) { change { $0.nfs = nfs } }
  func set(admin: String) { change { $0.admin = admin } }

  /// Records that the peer does not serve clients, so that it has nothing to wait for.
  func isOff() { change { $0.missing = [] } }

  func isRegistered(at time: Instant) {
    change { state in
      state.registration = time
      state.missing = state.missing.intersection([.mounts]).union([.report])
      state.isWaiting = true
    }
    registered.yield(time)
  }

  /// Records the reply to a report that was sent after a registration.
  /// - Parameter isFinal: whether the missing steps have failed, so that waiting would not help.
  func hasReported(after registration: Instant, missing: Set<Step>, isFinal: Bool = false) {
    change { state in
      guard state.registration == registration else { return }
      state.missing = state.missing.intersection([.mounts]).union(missing)
      if isFinal, state.missing == missing { state.isWaiting = false }
    }
  }

  /// Records that the MDS knows whether it may refer clients to this peer.
  func isMountPortSettled() { change { $0.missing.remove(.mounts) } }

  /// Ends a wait that has reached its limit. Call it about once a second.
  func tick(now: Instant) {
    change { if now - ($0.registration ?? now) >= Self.limit { $0.isWaiting = false } }
  }

  private func change(_ body: (inout State) -> Void) {
    let (old, new) = state.withLock { state in
      let old = state
      body(&state)
      if state.missing.isEmpty { state.isWaiting = false }
      state.hasSaidListening = state.nfs != nil && state.admin != nil
      if state.hasSaidListening, !state.isWaiting { state.hasSaidReady = true }
      return (old, state)
    }
    if old.isWaiting, !new.isWaiting, !new.missing.isEmpty {
      logger.warning(
        "this peer has registered, but a startup step is incomplete; run 'p2pnfs doctor'",
        metadata: ["missing": "\(new.reason)"])
    }
    if new.hasSaidListening, !old.hasSaidListening { onListening() }
    guard new.hasSaidReady, !old.hasSaidReady, let nfs = new.nfs, let admin = new.admin else {
      return
    }
    let missing = new.steps.map(\.rawValue).joined(separator: ",")
    say(
      "ready role=peer nfs=\(nfs) admin=\(admin)" + (missing.isEmpty ? "" : " missing=\(missing)"))
  }
}
