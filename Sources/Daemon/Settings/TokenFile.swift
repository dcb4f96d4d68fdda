import Foundation
import Support

/// A token that authorizes requests to the admin API.
///
/// The file contains the token on one line: 16 to 256 printable ASCII characters without spaces.
/// Blank lines and lines that begin with `#` are ignored.
public struct TokenFile: Hashable, Sendable, CustomStringConvertible {
  /// The allowed length of a token in characters.
  public static let lengths = 16...256

  /// The token.
  public let token: String

  /// A description that omits the token.
  public var description: String { "TokenFile" }

  static let expected =
    "one line of \(lengths.lowerBound) to \(lengths.upperBound) characters without spaces; "
    + "create a token with `p2pnfs key new --output FILE`"

  /// Reads a token file.
  /// - Throws: if the file is missing, is accessible to other users, or does not contain a
  ///   valid token. Messages never contain the token.
  public static func load(file: String) throws(ConfigurationError) -> TokenFile {
    let log = ProblemLog(file: file)
    do {
      let contents = try FileContents.read(file, limit: 64 << 10)
      if !contents.isPrivate() {
        let mode = String(contents.permissions & 0o777, radix: 8)
        log.add(
          .other(
            "the admin token is accessible to other users (mode 0\(mode)); "
              + "run: chmod 600 \(file.shellWord)"))
      }
      let lines = String(fileBytes: contents.bytes).lines
        .map { $0.trimmingCharacters(in: .whitespacesAndNewlines) }
        .filter { !$0.isEmpty && !$0.hasPrefix("#") }
      let token = lines.first ?? ""
      if lines.count != 1 || !lengths.contains(token.utf8.count)
        || !token.utf8.allSatisfy({ 0x21...0x7e ~= $0 })
      {
        log.add(
          line: nil, key: nil,
          found: lines.count == 1 ? "a malformed token" : "\(lines.count) lines",
          expected: expected)
      }
      if log.problems.isEmpty { return TokenFile(token: token) }
    } catch {
      let hint = "token file not found; create one with `p2pnfs key new` or correct the path"
      log.add(.other(error.isNotFound ? hint : error.message))
    }
    throw ConfigurationError(problems: log.problems)
  }
}
