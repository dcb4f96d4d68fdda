/// A pattern for paths relative to an export, without a leading slash: `lib/**/*.so*`.
///
/// `*` matches any sequence of bytes other than `/`, and `?` matches one such byte. `[a-z]` and
/// `[!a-z]` match one byte in or not in a set. `\` escapes the next byte. `**` as a whole component
/// matches zero or more components. `{a,b}` matches either text. Everything else matches itself.
///
/// As in `.gitignore`, a pattern without a `/` matches the last component at any depth, and a
/// pattern that begins with `/` is anchored at the export's root. The name of a directory covers
/// its contents. Matching works on bytes and takes
/// at most (pattern length × path length) steps.
public struct Glob: Hashable, Sendable, CustomStringConvertible {
  /// The longest pattern that is accepted, in bytes.
  public static let byteLimit = 1024

  /// The original text of the pattern.
  public let description: String
  /// The patterns without braces for which it stands.
  private let alternatives: [[Component]]
  /// The maximum number of those.
  private static let alternativeLimit = 64

  private enum Component: Hashable, Sendable {
    case anyDepth
    case pattern([Token])
  }

  private enum Token: Hashable, Sendable {
    case byte(UInt8)
    case anyByte
    case anyRun
    case set([ClosedRange<UInt8>], inverted: Bool)

    func matches(_ byte: UInt8) -> Bool {
      switch self {
      case .byte(let expected): expected == byte
      case .anyByte: true
      case .anyRun: false
      case .set(let ranges, let inverted): ranges.contains { $0.contains(byte) } != inverted
      }
    }
  }

  /// Parses a pattern. Returns nil if it is empty or too long, has an empty component, or ends
  /// inside a set or after a backslash.
  /// - Parameters:
  ///   - roots: the export's own paths. A pattern that begins with one also matches without it.
  ///   - isExclusion: whether a directory that only a wildcard matches covers its contents too,
  ///     and an ambiguous pattern has all of its meanings.
  public init?(_ text: String, roots: [String] = [], isExclusion: Bool = false) {
    guard (1...Self.byteLimit).contains(text.utf8.count), var forms = Self.expanded(text) else {
      return nil
    }
    forms = forms.map { $0.hasPrefix("./") ? String($0.dropFirst()) : $0 }
    for form in forms {
      for root in roots where root != "/" && (form + "/").hasPrefix(root + "/") {
        let rest = form.dropFirst(root.count + 1)
        forms.append("/" + (rest.isEmpty ? "**" : rest))
      }
    }
    if isExclusion { forms += forms.flatMap { Self.otherReadings(of: $0, roots: roots) } }
    alternatives = forms.compactMap { Self.components(of: $0, isExclusion: isExclusion) }
    guard alternatives.count == forms.count else { return nil }
    description = text
  }

  /// Returns what else a pattern may mean: `.pem` an extension, and `/mnt/data/secrets` or
  /// `data/secrets` a path that begins with the export. Excluding too much costs only speed.
  private static func otherReadings(of form: String, roots: [String]) -> [String] {
    if form.hasPrefix("."), form.dropFirst().allSatisfy({ $0.isLetter || $0.isNumber }) {
      return ["*" + form]
    }
    let names = form.split(separator: "/")
    func isExport(_ head: ArraySlice<Substring>, at root: String) -> Bool {
      let root = root.split(separator: "/")
      guard form.hasPrefix("/") else { return root.suffix(head.count) == head }
      if head.last == root.last || head.count == 2 && head.first == "mnt" { return true }
      return head.first == root.first && head.elementsEqual(root) { $0 == "*" || $0 == $1 }
    }
    return names.indices.dropFirst().compactMap { cut -> String? in
      let rest = "/" + names[cut...].joined(separator: "/")
      let isEverything = rest.allSatisfy { $0 == "*" || $0 == "/" }
      return !isEverything && roots.contains { isExport(names[..<cut], at: $0) } ? rest : nil
    }
  }

  /// The entries of the export's root, of which one must exist if anything is to match; nil if the
  /// pattern can begin with a wildcard.
  package var topNames: [String]? {
    var names: [String] = []
    for components in alternatives {
      guard case .pattern(let tokens)? = components.first else { return nil }
      var bytes: [UInt8] = []
      for token in tokens {
        guard case .byte(let byte) = token else { return nil }
        bytes.append(byte)
      }
      names.append(String(decoding: bytes, as: UTF8.self))
    }
    return names
  }

  /// Returns what to write instead of text that is valid, but cannot be what its author means.
  static func correction(for text: String, isExclusion: Bool) -> String? {
    // The expressions below are slow, and a file can have 100,000 patterns.
    let isPlain = text.allSatisfy { $0.isLetter || $0.isNumber || "*?/._-".contains($0) }
    if isPlain, !text.split(separator: "/").contains(where: { $0 == "." || $0 == ".." }) {
      return nil
    }
    let mistakes: [(isMade: Bool, correction: String)] = [
      (text.hasPrefix("!"), "a pattern without '!'; use both 'include' and 'exclude' instead"),
      (
        text.hasPrefix("~/") || text.contains(#/(^|/)\.\.(/|$)|./\.(/|$)|^\.$|^\$\w+//#),
        "a path below the export, such as \"/home/alice/.ssh\""
      ),
      (text.contains(#/(^|[^\\])\\\w/#), "'/' between the names of a path"),
      (
        text.contains(#/^\^|[^\\]\$$|[^\\]\||^\.\*\\\./#),
        "a pattern such as \"*.{key,pem}\", and no regular expression"
      ),
      (
        text.replacing(#/\{.*\}/#, with: "x").contains(#/[^\\]([,;]| \*| -\w)/#),
        "a list with one pattern in each entry, such as [\"*.key\", \"*.pem\"], or a "
          + "backslash before a separator that is part of a name"
      ),
      (
        text.contains(#/^\s|[^\\]\s$|\{[^}]*,\s/#),
        "a pattern without spaces around its names, or a backslash before them"
      ),
      (
        text.contains(where: \.isNewline) || isExclusion && text.contains(#/[^\\]\s/#),
        "a list with one pattern in each entry, such as [secrets, private], or '?' for a space "
          + "that is part of a name"
      ),
      (
        text.contains(#/(^|[^\\])\{[^{},]*\}|\[:\w+:\]/#),
        "alternatives such as {a,b} or a range such as [0-9], or a backslash before a brace that "
          + "is part of a name"
      ),
    ]
    return mistakes.first(where: \.isMade)?.correction
  }

  /// Returns the texts for which the braces stand; nil if there are too many.
  private static func expanded(_ text: String) -> [String]? {
    guard text.contains("{") else { return [text] }
    var (pending, done) = ([text], [String]())
    while let next = pending.popLast() {
      guard pending.count + done.count < alternativeLimit else { return nil }
      guard let match = next.firstMatch(of: #/(^|[^\\])\{([^{}]*,[^{}]*)\}/#) else {
        done.append(next)
        continue
      }
      let (before, after) = (next[..<match.output.1.endIndex], next[match.range.upperBound...])
      pending += match.output.2.split(separator: ",", omittingEmptySubsequences: false).map {
        "\(before)\($0)\(after)"
      }
    }
    return done
  }

  private static func components(of text: String, isExclusion: Bool) -> [Component]? {
    let slash = UInt8(ascii: "/")
    let (isAnchored, isDirectory) = (text.utf8.first == slash, text.utf8.last == slash)
    let body = Array(text.utf8.dropFirst(isAnchored ? 1 : 0).dropLast(isDirectory ? 1 : 0))
    var components: [Component] = []
    for part in body.split(separator: slash, omittingEmptySubsequences: false) {
      if part.elementsEqual("**".utf8) {
        if components.last != .anyDepth { components.append(.anyDepth) }
      } else {
        guard let tokens = Self.tokens(part) else { return nil }
        components.append(.pattern(tokens))
      }
    }
    guard case .pattern(let last)? = components.last else { return components }
    if components.count == 1, !isAnchored { components.insert(.anyDepth, at: 0) }
    let isName = last.allSatisfy { if case .byte = $0 { true } else { false } }
    return components + (isExclusion || isDirectory || isName ? [.anyDepth] : [])
  }

  /// Whether a path (relative to the export, without a leading slash) matches.
  public func matches(_ path: String) -> Bool {
    matches(pathBytes: Array(path.utf8))
  }

  /// Whether a path matches. It need not be valid UTF-8.
  public func matches(pathBytes: [UInt8]) -> Bool {
    let names = pathBytes.split(separator: UInt8(ascii: "/"))
    return alternatives.contains { Self.matches($0, names) }
  }

  private static func matches(_ components: [Component], _ names: [ArraySlice<UInt8>]) -> Bool {
    // Components and bytes are matched with the same algorithm: on a mismatch, backtrack to the
    // last wildcard and let it consume one more element.
    var component = 0
    var name = 0
    var retry: (component: Int, name: Int)?
    while name < names.count {
      if component < components.count {
        switch components[component] {
        case .anyDepth:
          retry = (component + 1, name)
          component += 1
          continue
        case .pattern(let tokens):
          if Self.matches(tokens, names[name]) {
            component += 1
            name += 1
            continue
          }
        }
      }
      guard let (restart, taken) = retry else { return false }
      retry = (restart, taken + 1)
      component = restart
      name = taken + 1
    }
    return components[component...].allSatisfy { $0 == .anyDepth }
  }

  private static func matches(_ tokens: [Token], _ name: ArraySlice<UInt8>) -> Bool {
    var token = 0
    var at = name.startIndex
    var retry: (token: Int, at: Int)?
    while at < name.endIndex {
      if token < tokens.count {
        if tokens[token] == .anyRun {
          retry = (token + 1, at)
          token += 1
          continue
        }
        if tokens[token].matches(name[at]) {
          token += 1
          at += 1
          continue
        }
      }
      guard let (restart, taken) = retry else { return false }
      retry = (restart, taken + 1)
      token = restart
      at = taken + 1
    }
    return tokens[token...].allSatisfy { $0 == .anyRun }
  }

  private static func tokens(_ part: ArraySlice<UInt8>) -> [Token]? {
    guard !part.isEmpty else { return nil }
    var tokens: [Token] = []
    var rest = part
    while let byte = rest.popFirst() {
      switch byte {
      case UInt8(ascii: "*"): if tokens.last != .anyRun { tokens.append(.anyRun) }
      case UInt8(ascii: "?"): tokens.append(.anyByte)
      case UInt8(ascii: "\\"):
        guard let literal = rest.popFirst() else { return nil }
        tokens.append(.byte(literal))
      case UInt8(ascii: "["):
        guard let set = set(&rest) else { return nil }
        tokens.append(set)
      default: tokens.append(.byte(byte))
      }
    }
    return tokens
  }

  /// Parses the text after `[`: an optional `!` or `^`, then bytes and ranges, then `]`. A `]` in
  /// the first position is a literal.
  private static func set(_ rest: inout ArraySlice<UInt8>) -> Token? {
    var ranges: [ClosedRange<UInt8>] = []
    let inverted = rest.first == UInt8(ascii: "!") || rest.first == UInt8(ascii: "^")
    if inverted { rest.removeFirst() }
    while let low = rest.popFirst() {
      if low == UInt8(ascii: "]"), !ranges.isEmpty { return .set(ranges, inverted: inverted) }
      if rest.first == UInt8(ascii: "-"), let high = rest.dropFirst().first,
        high != UInt8(ascii: "]")
      {
        guard low <= high else { return nil }
        ranges.append(low...high)
        rest.removeFirst(2)
      } else {
        ranges.append(low...low)
      }
    }
    return nil
  }
}
