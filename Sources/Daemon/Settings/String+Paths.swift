import Support

extension String {
  /// The text with each `\ooo` replaced by that byte, as in fstab(5) and exports(5).
  package var octalUnescaped: String { String(decoding: utf8.octalUnescaped, as: UTF8.self) }

  private var pathNames: [Substring] {
    utf8.split(separator: UInt8(ascii: "/")).map(Substring.init)
  }

  /// An absolute path without repeated or trailing slashes.
  package var normalizedPath: String { "/" + pathNames.joined(separator: "/") }

  /// The directory that contains an absolute path.
  package var parentPath: String { "/" + pathNames.dropLast().joined(separator: "/") }

  /// Whether this absolute path is `directory` or is below it.
  package func isWithin(_ directory: String) -> Bool { pathNames.starts(with: directory.pathNames) }
}
