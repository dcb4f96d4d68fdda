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
///     serving ─ serve-off ─▶ off ─ serve-on ─▶ serving       (off persists across restarts)
final class ServiceSwitch: Sendable {
  private struct State {
    var isDraining = false
    var isOff: Bool
    /// Whether an operator has switched the peer on since it started.
    var wasSwitchedOn = false
  }

  private let mayServe: Bool
  /// The marker file that exists while the peer is switched off.
  private let path: String
  private let client: MetadataClient
  private let exchange: BlockExchange
  private let gossip: ClusterGossip
  private let state: Mutex<State>

  /// - Parameters:
  ///   - mayServe: the `serve` setting.
  ///   - cacheDirectory: the directory in which the off state is persisted.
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
    state = Mutex(State(isOff: access(saved, F_OK) == 0))
    saveCopy()
    if isOff { apply() }
  }

  var isOff: Bool { state.withLock { $0.isOff } }

  /// The state to include in peer reports.
  var reported: PeerReport.State {
    let state = state.withLock { $0 }
    if state.isOff || !mayServe { return .off }
    if state.isDraining { return .draining }
    return client.isRegistered ? .serving : .unregistered
  }

  func perform(_ action: AdminAction) -> AdminOutcome {
    guard mayServe else { return .refused("this peer is configured with 'serve: false'") }
    let refusal = state.withLock { state -> String? in
      switch action {
      case .failover: return "this node is a peer; run the command on a metadata server"
      case .drain: state.isDraining = true
      case .undrain:
        guard !state.isOff else {
          return "this peer is switched off; run 'p2pnfs serve on' to switch it on"
        }
        state.isDraining = false
      case .serveOff:
        guard keep(true) else { return "cannot write \(path); check the cache disk" }
        state.isOff = true
      case .serveOn:
        guard keep(false) else { return "cannot remove \(path); check the cache disk" }
        state.isOff = false
        state.wasSwitchedOn = true
        state.isDraining = false
      }
      return nil
    }
    if let refusal { return .refused(refusal) }
    saveCopy()
    apply()
    return .done(["state": .string(reported.rawValue), "draining": .bool(client.isDraining)])
  }

  /// Call it when the cache directory has been set up late or again. The peer is then switched off
  /// if it was, or if that directory says so.
  func save() {
    if state.withLock({ $0.wasSwitchedOn && !$0.isOff }) { _ = keep(false) }
    if isOff || access(path, F_OK) == 0 { _ = perform(.serveOff) }
  }

  private func saveCopy() { RuntimeDirectory.write(isOff ? [] : nil, to: "serve-off") }

  private func apply() {
    let isAway = state.withLock { $0.isDraining || $0.isOff }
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
