import Exports
import Support
import Synchronization

/// How the connections of one export reach their filer.
///
/// A cluster's name can stand for several hosts that share no state. All connections therefore use
/// one IP address while it replies, and so does the next run of the MDS if it has state to resume.
package final class FilerRoute: Sendable {
  private struct Choice: Codable, Equatable {
    var host: String
    var address: String
  }

  private struct State {
    var settings: FilerAddress
    var chosen: String?
    var failingSince: Instant?
  }

  private let store: (any StateStore)?
  private let document: String
  /// It is locked while the document is written.
  private let state: Mutex<State>

  init(_ settings: FilerAddress, store: (any StateStore)? = nil, suffix: String = "") {
    self.store = store
    document = "filer-address-" + suffix
    let stored = try? store?.readJSON(Choice.self, from: document)
    state = Mutex(
      State(settings: settings, chosen: stored?.host == settings.host ? stored?.address : nil))
  }

  /// The host, the port and the TLS files for new connections.
  package var settings: FilerAddress { state.withLock { $0.settings } }

  /// The IP address to connect to; nil if the name must be resolved.
  var chosen: String? { state.withLock { $0.chosen } }

  /// Makes new connections use other settings for the same directory.
  package func adopt(_ settings: FilerAddress) {
    state.withLock { state in
      if state.settings.host != settings.host { state.chosen = nil }
      state.settings = settings
    }
  }

  /// Records that an address has replied.
  /// - Returns: false if another connection has chosen a different one meanwhile.
  @discardableResult
  func confirm(_ address: String, replacing: Bool = false) -> Bool {
    state.withLock { state in
      guard replacing || state.chosen ?? address == address else { return false }
      state.failingSince = nil
      if exchange(&state.chosen, with: address) != address, address != state.settings.host {
        // After a failure, the next run resolves the name, and reports the locks that it loses.
        try? store?.writeJSON(Choice(host: state.settings.host, address: address), to: document)
      }
      return true
    }
  }

  /// Records that the chosen address has not replied, and gives it up once that has lasted.
  func recordFailure(givingUpAfter limit: Duration) {
    let now = MonotonicClock.now()
    state.withLock { state in
      state.failingSince = state.failingSince ?? now
      if now - (state.failingSince ?? now) >= limit { state.chosen = nil }
    }
  }

  /// Lets the next run resolve the name, because the filer has no state of the MDS.
  package func forget() { state.withLock { _ in try? store?.remove(document) } }
}
