extension String {
  /// Decodes a text file in UTF-8, without the byte order mark with which some editors begin it.
  public init(fileBytes bytes: some Collection<UInt8>) {
    let mark: [UInt8] = [0xef, 0xbb, 0xbf]
    self.init(decoding: bytes.dropFirst(bytes.starts(with: mark) ? mark.count : 0), as: UTF8.self)
  }

  /// The lines, including empty ones. Each ends with LF or CR LF, which Swift takes for one
  /// character that differs from LF.
  public var lines: [Substring] {
    split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r\n" }
  }

  /// Replaces single code points. `replacing` would miss those that a combining mark follows.
  /// - Parameter escape: returns nil for one that stays.
  public func escaping(_ escape: (Unicode.Scalar) -> String?) -> String {
    unicodeScalars.map { escape($0) ?? String($0) }.joined()
  }

  /// Whether the text has only ASCII letters, digits and these signs, and is not empty.
  public func isWord(with signs: String) -> Bool {
    !isEmpty
      && utf8.allSatisfy { 48...57 ~= $0 || 97...122 ~= $0 | 0x20 || signs.utf8.contains($0) }
  }

  /// The text as one word of a POSIX shell command.
  public var shellWord: String {
    isWord(with: "/._-+=:") ? self : "'" + escaping { $0 == "'" ? "'\\''" : nil } + "'"
  }
}
