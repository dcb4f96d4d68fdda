import NFSv4
import Synchronization

/// Follows the verifier in a filer's replies to WRITE and COMMIT. A change means that the filer may
/// have lost uncommitted data (RFC 1813 §3.3.7, RFC 8881 §18.32.3).
final class WriteVerifier: Sendable {
  private let state: Mutex<(latest: Verifier4?, changeCount: UInt32)> = Mutex((nil, 0))

  /// How often the verifier has changed. The count wraps around.
  var changeCount: UInt32 { state.withLock { $0.changeCount } }

  /// Records the verifier of a reply.
  /// - Returns: whether it differs from that of the previous reply.
  @discardableResult
  func record(_ verifier: Verifier4) -> Bool {
    state.withLock { state in
      defer { state.latest = verifier }
      guard let latest = state.latest, latest != verifier else { return false }
      state.changeCount &+= 1
      return true
    }
  }
}
