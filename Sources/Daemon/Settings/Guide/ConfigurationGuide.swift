import CResources

/// The documentation of every configuration key. It is extracted from the files in
/// `Configs/reference`, which are embedded in the program.
public enum ConfigurationGuide {
  /// The node role that a key applies to.
  public enum Role: String, CaseIterable, Hashable, Sendable {
    case mds, peer

    /// A configuration with the few keys that most sites set.
    public var example: String {
      switch self {
      case .mds: String(cString: cresources_mds_example)
      case .peer: String(cString: cresources_peer_example)
      }
    }

    /// A configuration that documents every key.
    public var reference: String {
      switch self {
      case .mds: String(cString: cresources_mds_reference)
      case .peer: String(cString: cresources_peer_reference)
      }
    }
  }

  /// The documentation of one key.
  public struct Entry: Hashable, Sendable {
    public var role: Role
    /// The full key path, such as `cache.bytes` or `exports.path`.
    public var key: String
    /// The key's comment from the reference file, in lines of at most 100 columns.
    public var text: String
  }

  /// All keys, in the order in which they appear in the reference files.
  public static var all: [Entry] {
    Role.allCases.flatMap { role in entries(role.reference, role) }
  }

  /// Extracts the entries from a reference file. A comment documents the key that follows it, and
  /// indentation determines nesting.
  static func entries(_ reference: String, _ role: Role) -> [Entry] {
    var entries: [Entry] = []
    var comment: [Substring] = []
    var path: [(indent: Int, key: Substring)] = []
    for line in reference.split(separator: "\n", omittingEmptySubsequences: false) {
      let indent = line.prefix { $0 == " " || $0 == "-" }.count
      let text = line.dropFirst(indent)
      if text.isEmpty {
        comment = []
      } else if text.hasPrefix("#") {
        let words = text.dropFirst().drop { $0 == " " }
        // A commented-out key documents a setting that is unset by default.
        if let key = key(words), !comment.isEmpty {
          add(key, indent)
        } else {
          comment.append(words)
        }
      } else if let key = key(text) {
        add(key, indent)
      } else {
        comment = []
      }
    }
    return entries

    func add(_ key: Substring, _ indent: Int) {
      path.removeAll { $0.indent >= indent }
      path.append((indent, key))
      if !comment.isEmpty {
        entries.append(
          Entry(
            role: role, key: path.map { String($0.key) }.joined(separator: "."),
            text: comment.joined(separator: "\n")))
      }
      comment = []
    }
  }

  /// Returns the key of a line such as `bytes: 100GiB`, or nil if the line is not a key.
  private static func key(_ text: Substring) -> Substring? {
    let name = text.prefix { $0 == "_" || $0.isLowercase && $0.isASCII }
    let rest = text.dropFirst(name.count)
    guard !name.isEmpty, rest.hasPrefix(":") else { return nil }
    let value = rest.dropFirst()
    // Prose such as "advertise: an address" is not a key. Only lists and mappings have spaces.
    guard value.isEmpty || value.hasPrefix(" ") else { return nil }
    let word = value.drop { $0 == " " }
    return word.contains(" ") && !word.hasPrefix("[") && !word.hasPrefix("{") ? nil : name
  }
}
