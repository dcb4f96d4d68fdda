/// Removes secrets from text that is about to leave the machine.
///
/// It removes every run of 16 or more bytes that also occurs in a known secret, so a secret that an
/// error message quotes in part is found too. Other secrets are recognized by their form: cluster
/// keys, PEM private keys, credentials in URLs, and the word after a label such as `Bearer`.
public struct Redactor: Sendable {
  private static let windowBytes = 16
  /// The length of a cluster key in base64, without the final `=`.
  private static let keyCharacters = 43
  /// How far the end of a PEM block or of a word is searched for, in bytes.
  private static let searchBytes = 16 << 10
  private static let labels: [[UInt8]] = [
    "bearer ", "--key ", "password=", "password: ", "secret=", "secret: ", "token=", " token: ",
  ].map { Array($0.utf8) }
  private static let pemStart = Array("private key-----".utf8)
  private static let urlStart = Array("://".utf8)
  private static let wordEnds = Set(" \t\r\n\"',\\".utf8)

  private var windows: Set<UInt128> = []

  /// Creates a redactor that knows no secret.
  public init() {}

  /// Treats each word of `text`, such as the contents of a key file, as a secret.
  public mutating func learn(_ text: String) {
    for word in text.split(whereSeparator: \.isWhitespace) {
      Self.forEachWindow(of: Array(word.utf8)) { window, _ in _ = windows.insert(window) }
    }
  }

  /// Learns the secrets in the files that a configuration names, and any that were written in
  /// place of a file name. The text need not be valid YAML.
  public mutating func learn(configuration text: String, on machine: Machine) {
    let words = text.split { $0.isWhitespace || ",{}\"'".contains($0) }.filter { $0 != ":" }
    for (name, value) in zip(words, words.dropFirst()) {
      let key = name.hasSuffix(":") ? name.dropLast() : name
      guard ["key", "key_file", "token", "token_file"].contains(where: { key.hasSuffix($0) }),
        !key.contains("/"), !value.hasSuffix(":")
      else { continue }
      let isPath = value.hasPrefix("/") && !value.hasSuffix("=")
      learn(isPath ? machine.read(String(value)) ?? "" : String(value))
    }
  }

  /// Removes the comments of a YAML text, in which no rule could recognize every secret.
  public static func removingComments(_ text: String) -> String {
    // A `#` inside a secret would leave a first part whose form is no longer recognized.
    let redacted = String(decoding: Redactor().redact(Array(text.utf8)), as: UTF8.self)
    return redacted.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
      .map { line in String(line.prefix(while: { $0 != "#" })) }.joined(separator: "\n")
  }

  /// Returns `text` with each secret replaced by `[redacted]`.
  public func redact(_ text: [UInt8]) -> [UInt8] {
    var ranges = Self.recognize(text)
    Self.forEachWindow(of: text) { window, range in
      if windows.contains(window) { ranges.append(range) }
    }
    var result: [UInt8] = []
    var next = 0
    for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) where !range.isEmpty {
      if range.lowerBound >= next {
        result.append(contentsOf: text[next..<range.lowerBound])
        result.append(contentsOf: "[redacted]".utf8)
      }
      next = max(next, range.upperBound)
    }
    result.append(contentsOf: text[next...])
    return result
  }

  /// Backslashes are skipped, so that escaping in JSON does not hide a secret.
  private static func forEachWindow(of text: [UInt8], _ body: (UInt128, Range<Int>) -> Void) {
    var window: UInt128 = 0
    var positions = [Int](repeating: 0, count: windowBytes)
    var count = 0
    for index in text.indices where text[index] != UInt8(ascii: "\\") {
      window = (window &<< 8) | UInt128(text[index])
      positions[count % windowBytes] = index
      count += 1
      if count >= windowBytes { body(window, positions[count % windowBytes]..<(index + 1)) }
    }
  }

  /// Finds secrets by their form.
  private static func recognize(_ text: [UInt8]) -> [Range<Int>] {
    let lower: [UInt8] = text.map { $0 >= 65 && $0 <= 90 ? $0 + 32 : $0 }
    var ranges: [Range<Int>] = []
    var base64Start = 0
    for (index, byte) in lower.enumerated() {
      if byte >= 97 && byte <= 122 { continue }
      if byte >= 48 && byte <= 57 { continue }
      let end = index + 1
      let rest = lower[end..<min(lower.count, end + searchBytes)]
      func follows(_ label: [UInt8]) -> Bool {
        label.last == byte && lower[max(0, end - label.count)..<end].elementsEqual(label)
      }
      if byte == UInt8(ascii: "="), index - base64Start >= keyCharacters {
        ranges.append(base64Start..<end)
      } else if labels.contains(where: follows) {
        let unquoted: ArraySlice<UInt8> = rest.drop { "\"'".utf8.contains($0) }
        let word: ArraySlice<UInt8> = unquoted.prefix { !wordEnds.contains($0) }
        ranges.append(word.indices)
      } else if follows(urlStart) {
        let word: ArraySlice<UInt8> = rest.prefix { !wordEnds.contains($0) }
        if let at = word.lastIndex(of: UInt8(ascii: "@")) { ranges.append(end..<at) }
      } else if follows(pemStart),
        lower[..<end].suffix(40).firstRange(of: Array("-begin ".utf8)) != nil
      {
        let close = rest.firstRange(of: Array("-----end".utf8))
        ranges.append(end..<(close?.lowerBound ?? rest.endIndex))
      }
      if !"+/\\".utf8.contains(byte) { base64Start = end }
    }
    return ranges
  }
}
