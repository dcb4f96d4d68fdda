import Support

/// Exponential backoff with jitter. The first retry is immediate; then the delay doubles from 0.1 s
/// up to 5 s. Each delay is randomly reduced by up to half, so that a thousand peers do not
/// reconnect simultaneously.
struct Backoff: Sendable {
  static let first = Duration.milliseconds(100)
  static let limit = Duration.seconds(5)

  private var next = Duration.zero

  mutating func reset() { next = .zero }

  mutating func wait(random: inout some RandomNumberGenerator) -> Duration {
    let full = next
    next = min(Self.limit, max(Self.first, next * 2))
    return full * Double.random(in: 0.5...1, using: &random)
  }
}
