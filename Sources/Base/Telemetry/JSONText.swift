import FoundationEssentials

/// Converts between `Codable` values and JSON with sorted keys. The names of properties are in
/// snake case; the keys of dictionaries are not converted.
public enum JSONText {
  /// Encodes a value with sorted keys in snake case.
  /// - Throws: `EncodingError` for a number that is not finite.
  public static func encoded(_ value: some Encodable, isPretty: Bool = false) throws -> [UInt8] {
    let encoder = JSONEncoder()
    encoder.keyEncodingStrategy = .convertToSnakeCase
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    if isPretty { encoder.outputFormatting.insert(.prettyPrinted) }
    return Array(try encoder.encode(value))
  }

  /// Returns a value as one line, without a line end.
  /// - Throws: `EncodingError`.
  public static func line(_ value: some Encodable) throws -> String {
    String(decoding: try encoded(value), as: UTF8.self)
  }

  /// Parses any JSON without converting its keys. Returns nil if it is malformed.
  public static func value(_ bytes: [UInt8]) -> JSONValue? {
    try? JSONDecoder().decode(JSONValue.self, from: Data(bytes))
  }

  /// - Throws: `DecodingError`.
  public static func decoded<Value: Decodable>(_ type: Value.Type, from bytes: [UInt8]) throws
    -> Value
  {
    let decoder = JSONDecoder()
    decoder.keyDecodingStrategy = .convertFromSnakeCase
    return try decoder.decode(type, from: Data(bytes))
  }
}
