import Synchronization

/// Announces once that the peer is listening and once that it is ready, as soon as the conditions
/// for each are met.
final class ReadyLine: Sendable {
  private struct State {
    var nfs: String?
    var admin: String?
    var isRegistered = false
    var isMountPortSettled = false
    var hasSaidListening = false
    var hasSaidReady = false
  }

  private let state = Mutex(State())
  private let onListening: @Sendable () -> Void
  private let say: @Sendable (String) -> Void

  init(
    _ say: @escaping @Sendable (String) -> Void, onListening: @escaping @Sendable () -> Void
  ) {
    self.say = say
    self.onListening = onListening
  }

  func set(nfs: String) { change { $0.nfs = nfs } }
  func set(admin: String) { change { $0.admin = admin } }
  func isRegistered() { change { $0.isRegistered = true } }
  /// Records that the MDS knows whether it may refer clients to this peer.
  func isMountPortSettled() { change { $0.isMountPortSettled = true } }

  private func change(_ body: (inout State) -> Void) {
    let (listens, line) = state.withLock { state -> (Bool, String?) in
      body(&state)
      guard let nfs = state.nfs, let admin = state.admin else { return (false, nil) }
      let listens = !state.hasSaidListening
      state.hasSaidListening = true
      guard state.isRegistered, state.isMountPortSettled, !state.hasSaidReady else {
        return (listens, nil)
      }
      state.hasSaidReady = true
      return (listens, "ready role=peer nfs=\(nfs) admin=\(admin)")
    }
    if listens { onListening() }
    if let line { say(line) }
  }
}
