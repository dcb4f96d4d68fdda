import NIOCore

/// Detects a connection that holds memory and has stalled, because the remote side does not read
/// its replies or does not finish its request.
///
/// A value type that is polled while replies are unsent or a request is incomplete.
struct StallClock {
  /// The direction that has stalled.
  enum Stall: String {
    case output, request
  }

  /// How long replies may go unread, and how long the next part of a request may take.
  static let timeLimit = TimeAmount.seconds(30)
  /// The timeout while the shared budget is low.
  static let timeoutUnderPressure = TimeAmount.seconds(5)
  /// The number of bytes of an incomplete request that must arrive within the timeout.
  static let requestBytes = 256 << 10
  /// The polling interval.
  static let interval = TimeAmount.seconds(5)

  /// A partly received request.
  struct Request {
    /// Distinguishes it from other requests on the connection.
    var number: Int
    /// The number of bytes received.
    var byteCount: Int
  }

  private struct Mark<Position> {
    var since: NIODeadline
    var position: Position
  }

  private var output: Mark<Int>?
  private var request: Mark<Request>?

  /// - Parameters:
  ///   - sentBytes: the total bytes sent, if more are waiting to be sent; otherwise nil.
  ///   - request: the incomplete request, if the connection is being read.
  ///   - pressed: the directions whose shared budget is low.
  /// - Returns: the direction that has timed out, if any.
  mutating func check(
    at now: NIODeadline, sentBytes: Int?, request: Request?, pressed: Set<Stall>
  ) -> Stall? {
    Self.move(&output, to: sentBytes, at: now) { $0 != $1 }
    Self.move(&self.request, to: request, at: now) {
      $0.number != $1.number || $0.byteCount + Self.requestBytes <= $1.byteCount
    }
    let timeLimit = { pressed.contains($0) ? Self.timeoutUnderPressure : Self.timeLimit }
    if let output, now - output.since >= timeLimit(.output) { return .output }
    if let mark = self.request, now - mark.since >= timeLimit(.request) { return .request }
    return nil
  }

  /// Whether nothing has been sent since the previous check.
  func hasStalledOutput(at now: NIODeadline) -> Bool { output.map { $0.since < now } ?? false }

  private static func move<Position>(
    _ mark: inout Mark<Position>?, to position: Position?, at now: NIODeadline,
    isProgress: (_ previous: Position, Position) -> Bool
  ) {
    guard let position else { return mark = nil }
    if let previous = mark?.position, !isProgress(previous, position) { return }
    mark = Mark(since: now, position: position)
  }
}
