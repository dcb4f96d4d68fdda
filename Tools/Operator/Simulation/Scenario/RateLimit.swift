import Terminal

/// A link rate in a scenario file, or `unlimited`.
package struct RateLimit: Hashable, Sendable {
  /// At least 1, or nil if the rate is unlimited.
  package var bytesPerSecond: Int?

  /// Describes the accepted values in error messages.
  package static let expected = "a rate such as 100Mbit, 10Gbit, 12MB/s or unlimited"

  package init?(_ text: String) {
    if text == "unlimited" { return }
    guard let rate = LinkRate(text) else { return nil }
    bytesPerSecond = rate.bitsPerSecond / 8
  }
}
