import Dispatch
import Glibc
import Synchronization

/// Handles SIGINT and SIGTERM. The first signal requests a clean stop; a second exits immediately.
package final class Interrupt {
  private final class Flag: Sendable {
    let isSet = Atomic<Bool>(false)
  }

  private let fired = Flag()
  private let sources: [any DispatchSourceSignal]

  /// Whether a signal has been received.
  package var hasFired: Bool { fired.isSet.load(ordering: .relaxed) }

  /// - Parameters:
  ///   - action: called when the first signal is received.
  ///   - beforeExit: called when the second is.
  package init(
    _ action: @escaping @Sendable () -> Void = {}, beforeExit: @escaping @Sendable () -> Void = {}
  ) {
    sources = [SIGINT, SIGTERM].map { number in
      signal(number, SIG_IGN)
      return DispatchSource.makeSignalSource(signal: number, queue: .global())
    }
    for source in sources {
      source.setEventHandler { [fired] in
        if fired.isSet.exchange(true, ordering: .relaxed) {
          beforeExit()
          _exit(130)
        }
        action()
      }
      source.resume()
    }
  }
}
