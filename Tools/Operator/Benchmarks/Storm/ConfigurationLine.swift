import Support

/// A configuration override of the form `KEY=VALUE`, with nested keys joined by dots.
public struct ConfigurationLine: Hashable, Sendable {
  public let key: String
  public let value: String

  /// Parses text such as `cache.memory_bytes=64MiB`. Returns nil without a valid key and `=`.
  public init?(_ text: String) {
    guard let equals = text.firstIndex(of: "="), equals > text.startIndex else { return nil }
    key = String(text[..<equals])
    value = String(text[text.index(after: equals)...])
    guard !key.hasPrefix("."), !key.hasSuffix("."), !key.contains(" ") else { return nil }
  }

  /// The override as a YAML mapping with one dotted key.
  public var yaml: String { "\(key): \(value)" }
}

extension [ConfigurationLine] {
  /// Returns the size that the last override of `key` sets, or `standard` if there is no override.
  /// Returns nil if the value is not a size.
  public func byteCount(_ key: String, standard: Int) -> Int? {
    guard let line = last(where: { $0.key == key }) else { return standard }
    return ByteSize(line.value)?.bytes
  }
}
