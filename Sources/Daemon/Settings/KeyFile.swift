import Foundation
import Support

/// The cluster keys. A host needs one of them to join the cluster and obtain a certificate.
///
/// The file contains one 32-byte key per line, in base64. Blank lines and lines that begin with `#`
/// are ignored. A node can join with any key that the MDS also has, so keys can be rotated without
/// downtime: append the new key on every node, then move it to the top, then remove the old key.
public struct KeyFile: Hashable, Sendable, CustomStringConvertible {
  /// The length of a key in bytes.
  public static let keyBytes = 32
  /// The maximum number of keys in a file.
  public static let keyLimit = 16

  /// The keys in file order, each `keyBytes` long. Never empty.
  public let keys: [[UInt8]]

  /// The active key. All of `keys` are accepted from other nodes.
  public var first: [UInt8] { keys.first ?? [] }

  /// A description that omits the key material.
  public var description: String { "KeyFile(\(keys.count) keys)" }

  /// Reads a key file.
  /// - Throws: if the file is missing, is accessible to other users, contains no key, or has a
  ///   malformed line. The error lists every problem and never contains key material.
  public static func load(file: String) throws(ConfigurationError) -> KeyFile {
    let log = ProblemLog(file: file)
    do {
      let contents = try FileContents.read(file, limit: 64 << 10)
      if !contents.isPrivate() {
        let mode = String(contents.permissions & 0o777, radix: 8)
        log.add(
          .other(
            "the cluster keys are accessible to other users (mode 0\(mode)); "
              + "run: chmod 600 \(file.shellWord)"))
      }
      let keys = read(contents.bytes, log)
      if log.problems.isEmpty { return KeyFile(keys: keys) }
    } catch {
      let hint =
        "key file not found; copy it from another node, or create one with `p2pnfs key new`"
      log.add(.other(error.isNotFound ? hint : error.message))
    }
    throw ConfigurationError(problems: log.problems)
  }

  /// Parses the contents of a key file. `file` is the name used in error messages.
  /// - Throws: if there is no key or a line is malformed.
  public static func read(_ bytes: [UInt8], file: String) throws(ConfigurationError) -> KeyFile {
    let log = ProblemLog(file: file)
    let keys = read(bytes, log)
    guard log.problems.isEmpty else { throw ConfigurationError(problems: log.problems) }
    return KeyFile(keys: keys)
  }

  /// Whether the path exists and is visible to the current user.
  public static func exists(file: String) -> Bool {
    FileContents.exists(file)
  }

  /// Creates a key file with mode 0600 that contains one new key.
  /// - Throws: if the path already exists or cannot be written.
  public static func create(file: String) throws(ConfigurationError) {
    do {
      try FileContents.createPrivate(file, Array("\(newKey())\n".utf8))
    } catch {
      throw ConfigurationError(error, of: file)
    }
  }

  /// Returns a new base64-encoded key from the system's random number generator.
  public static func newKey() -> String {
    var generator = SystemRandomNumberGenerator()
    let bytes = (0..<keyBytes).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
    return Data(bytes).base64EncodedString()
  }

  private static func read(_ bytes: [UInt8], _ log: ProblemLog) -> [[UInt8]] {
    var keys: [[UInt8]] = []
    for (lineNumber, line) in zip(1..., String(fileBytes: bytes).lines) {
      let text = line.trimmingCharacters(in: .whitespacesAndNewlines)
      if text.isEmpty || text.hasPrefix("#") { continue }
      guard let key = Data(base64Encoded: text) else {
        log.add(
          line: lineNumber, key: nil, found: "invalid base64",
          expected: "a key of \(keyBytes) bytes in base64 (44 characters)")
        continue
      }
      guard key.count == keyBytes else {
        log.add(
          line: lineNumber, key: nil, found: "a key of \(key.count) bytes",
          expected: "a key of \(keyBytes) bytes in base64 (44 characters)")
        continue
      }
      if keys.count == keyLimit {
        log.add(
          line: lineNumber, key: nil, found: "more than \(keyLimit) keys",
          expected: "at most \(keyLimit)")
        break
      }
      keys.append(Array(key))
    }
    if keys.isEmpty, log.problems.isEmpty {
      log.add(
        line: nil, key: nil, found: "no key",
        expected: "at least one; create a key file with `p2pnfs key new --output FILE`")
    }
    return keys
  }
}
