import AdminAPI
import ClusterNode
import Glibc
import PeerCache
import PeerNFS
import Supervision
import Synchronization

/// The operator's control over whether clients and other peers are directed to this peer.
///
///     serving ─ drain ─▶ draining ─ undrain, restart ─▶ serving
///     serving, draining ─ drain-persistent ─▶ off ─ undrain ─▶ serving
final class ServiceSwitch: Sendable {
  private enum Drain {
    case untilRestart
    case persistent
  }

  private struct State {
    var drain: Drain?
    /// Whether an operator has undrained the peer since it started. That overrides a marker file
    /// that is found later.
    var wasUndrained = false
  }

  private let mayServe: Bool
  /// The marker file that exists during a persistent drain.
  private let path: String
  private let client: MetadataClient
  private let exchange: BlockExchange
  private let gossip: ClusterGossip
  private let state: Mutex<State>

  /// - Parameters:
  ///   - mayServe: the `serve` setting.
  ///   - cacheDirectory: the directory in which a persistent drain is recorded.
  ///   - savedIn: the directory of a copy to read instead.
  init(
    mayServe: Bool, cacheDirectory: String, savedIn: String? = nil, client: MetadataClient,
    exchange: BlockExchange,
    gossip: ClusterGossip
  ) {
    self.mayServe = mayServe
    path = cacheDirectory + "/serve-off"
    let saved = (savedIn ?? cacheDirectory) + "/serve-off"
    fchmodat(AT_FDCWD, saved, 0o600, AT_SYMLINK_NOFOLLOW)
    self.client = client
    self.exchange = exchange
    self.gossip = gossip
    state = Mutex(State(drain: access(saved, F_OK) == 0 ? .persistent : nil))
    saveCopy()
    if isOff { apply() }
  }

  var isOff: Bool { state.withLock { $0.drain == .persistent } }

  /// The state to include in peer reports.
  var reported: PeerReport.State {
    guard mayServe else { return .off }
    switch state.withLock({ $0.drain }) {
    case .persistent: return .off
    case .untilRestart: return .draining
    case nil: return client.isRegistered ? .serving : .unregistered
    }
  }

  func perform(_ action: AdminAction) -> AdminOutcome {
    guard mayServe else { return .refused("this peer is configured with 'serve: false'") }
    let refusal = state.withLock { state -> String? in
      switch action {
      case .failover: return "this node is a peer; run the command on a metadata server"
      case .recheck: break
      case .drain: state.drain = state.drain ?? .untilRestart
      case .drainPersistent:
        guard keep(true) else { return "cannot write \(path); check the cache disk" }
        state.drain = .persistent
      case .undrain:
        if state.drain == .persistent, !keep(false) {
          return "cannot remove \(path); check the cache disk"
        }
        state.drain = nil
        state.wasUndrained = true
      }
      return nil
    }
    if let refusal { return .refused(refusal) }
    saveCopy()
    apply()
    return .done(["state": .string(reported.rawValue), "draining": .bool(client.isDraining)])
  }

  /// Call it when the cache directory has been set up late or again. The peer is then drained
  /// persistently if it was, or if that directory says so.
  func save() {
    if state.withLock({ $0.wasUndrained && $0.drain != .persistent }) { _ = keep(false) }
    if isOff || access(path, F_OK) == 0 { _ = perform(.drainPersistent) }
  }

  private func saveCopy() { RuntimeDirectory.write(isOff ? [] : nil, to: "serve-off") }

  private func apply() {
    let isAway = state.withLock { $0.drain != nil }
    // Notify the MDS first, so that it does not send redirected requesters back to this peer.
    client.setDraining(isAway)
    exchange.setDraining(isAway)
    gossip.setDraining(isAway)
  }

  private func keep(_ isOff: Bool) -> Bool {
    guard isOff else { return unlink(path) == 0 || errno == ENOENT }
    let file = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
    guard file >= 0 else { return false }
    defer { close(file) }
    return fsync(file) == 0
  }
}
