import Foundation
import Glibc
import Synchronization

/// Shows the progress of a long command.
///
/// On a terminal, one status line is rewritten up to ten times a second. Otherwise a new line is
/// written every five seconds.
public final class ProgressLine: Sendable {
  private struct State {
    var isLineOpen = false
    var shownAt = ContinuousClock.now
  }

  /// Whether the output is a terminal.
  public let isTerminal: Bool

  private let handle: FileHandle
  private let state = Mutex(State())

  /// Creates a status line that writes to `handle`.
  public init(on handle: FileHandle = .standardError) {
    self.handle = handle
    isTerminal = isatty(handle.fileDescriptor) == 1
  }

  /// Replaces the status line, unless it was updated too recently.
  public func show(_ text: @autoclosure () -> String) {
    let isDue = state.withLock { state in
      let interval: Duration = isTerminal ? .milliseconds(state.isLineOpen ? 100 : 0) : .seconds(5)
      guard ContinuousClock.now - state.shownAt >= interval else { return false }
      state = State(isLineOpen: isTerminal)
      return true
    }
    if isDue { write(isTerminal ? "\r\u{1b}[K" + text() : text() + "\n") }
  }

  /// Erases the status line and writes a permanent line.
  public func note(_ text: String) {
    clear()
    write(text + "\n")
  }

  /// Erases the status line.
  public func clear() {
    if state.withLock({ exchange(&$0.isLineOpen, with: false) }) { write("\r\u{1b}[K") }
  }

  private func write(_ text: String) { try? handle.write(contentsOf: Data(text.utf8)) }
}
