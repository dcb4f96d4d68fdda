import Support

extension String {
  private var needsNoQuotes: Bool { isWord(with: "/._-+=") }

  /// YAML and systemd have these escapes in common.
  private var doubleQuoted: String {
    let escaped = escaping { scalar in
      switch scalar.value {
      case 0x22, 0x5c: "\\\(scalar)"
      case 0x0a: "\\n"
      case ..<0x20, 0x7f...0x9f, 0x2028, 0x2029, 0xfeff, 0xfffe, 0xffff:
        "\\u" + String(0x10000 + scalar.value, radix: 16).dropFirst()
      default: nil
      }
    }
    return "\"\(escaped)\""
  }

  /// A path or an address as a YAML scalar.
  var yamlScalar: String {
    needsNoQuotes && self != "-" && lowercased() != "null" ? self : doubleQuoted
  }

  /// A path as a word in a unit file (systemd.syntax(7)).
  var unitWord: String { needsNoQuotes ? self : doubleQuoted.escaping { $0 == "%" ? "%%" : nil } }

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

  /// The text as a field of fstab(5).
  var fstabField: String {
    escaping {
      $0 <= " " || $0 == "\\" ? "\\" + String(512 + $0.value, radix: 8).dropFirst() : nil
    }
  }
}
