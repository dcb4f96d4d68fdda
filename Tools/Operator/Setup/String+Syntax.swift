import Support

extension String {
  private var needsNoQuotes: Bool {
    !isEmpty && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber) || "/._-+=".contains($0) }
  }

  private var doubleQuoted: String {
    "\"" + replacing("\\", with: "\\\\").replacing("\"", with: "\\\"").replacing("\n", with: "\\n")
      + "\""
  }

  /// A path or an address as a YAML scalar.
  var yamlScalar: String { needsNoQuotes ? self : doubleQuoted }

  /// A path as a word in a unit file (systemd.syntax(7)).
  var unitWord: String { needsNoQuotes ? self : doubleQuoted.replacing("%", with: "%%") }

  /// An absolute path as the instance of a template unit, as from `systemd-escape --path`.
  var unitInstance: String {
    utf8.dropFirst().map { byte -> String in
      let character = Character(Unicode.Scalar(byte))
      if character == "/" { return "-" }
      let isPlain = character.isLetter || character.isNumber || "._".contains(character)
      return byte < 128 && isPlain
        ? String(character) : "\\x" + String(256 + Int(byte), radix: 16).dropFirst()
    }.joined()
  }

  /// The text as one word of a POSIX shell command.
  var shellWord: String {
    replacing(":", with: "").needsNoQuotes ? self : "'" + replacing("'", with: "'\\''") + "'"
  }

  /// The text as a field of fstab(5).
  var fstabField: String {
    replacing("\\", with: "\\134").replacing(" ", with: "\\040").replacing("\t", with: "\\011")
      .replacing("\n", with: "\\012")
  }

  /// The text with each `\ooo` replaced by that byte, as in fstab(5) and exports(5).
  var octalUnescaped: String { String(decoding: utf8.octalUnescaped, as: UTF8.self) }

  /// An absolute path without repeated or trailing slashes.
  var normalizedPath: String { "/" + split(separator: "/").joined(separator: "/") }

  /// The directory that contains an absolute path.
  var parentPath: String { "/" + split(separator: "/").dropLast().joined(separator: "/") }

  /// Whether this absolute path is `directory` or is below it.
  func isWithin(_ directory: String) -> Bool {
    split(separator: "/").starts(with: directory.split(separator: "/"))
  }
}
