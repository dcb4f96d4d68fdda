/// The problems found so far in one file.
package final class ProblemLog {
  package let file: String
  package private(set) var problems: [ConfigurationError.Problem] = []

  package init(file: String) {
    self.file = file
  }

  package func add(
    line: Int? = nil, key: String? = nil, _ reason: ConfigurationError.Problem.Reason
  ) {
    problems.append(ConfigurationError.Problem(file: file, line: line, key: key, reason))
  }

  package func add(line: Int?, key: String?, found: String, expected: String) {
    add(line: line, key: key, .invalid(found: found, expected: expected))
  }
}

/// One mapping of a configuration file, read key by key. An invalid value is logged and returned as
/// nil, so that parsing continues and finds every problem.
package struct Section {
  /// The line of the mapping's first key, or of its parent key if the mapping is absent.
  package let line: Int
  private let path: String
  private let log: ProblemLog
  private var entries: [String: YAMLDocument.Entry] = [:]

  /// Creates a section from a mapping's entries and logs unknown and duplicate keys.
  package init(
    _ mapping: [YAMLDocument.Entry], line: Int, path: String, keys: [String], log: ProblemLog
  ) {
    self.line = line
    self.path = path
    self.log = log
    for entry in mapping {
      let key = Self.join(path, Self.shown(entry.key))
      if let earlier = entry.earlierLine {
        log.add(
          line: entry.line, key: key, .other("duplicate key (first on line \(earlier))"))
      } else if keys.contains(entry.key) {
        entries[entry.key] = entry
      } else {
        // Most further problems are only counted, and a suggestion takes time.
        let isShown = log.problems.count < 2 * ConfigurationError.problemLimit
        let expected = isShown ? Self.suggestion(for: entry.key, among: keys) : "another"
        log.add(line: entry.line, key: key, .other("unknown key, expected \(expected)"))
      }
    }
  }

  /// Creates an empty section for a mapping that the file omits.
  private init(absentAt line: Int, path: String, log: ProblemLog) {
    self.line = line
    self.path = path
    self.log = log
  }

  // MARK: - Reading

  /// Whether the key is present and not null.
  package func has(_ key: String) -> Bool { present(key) != nil }

  /// Whether the mapping under `outer` has a key that is not null.
  package func has(_ key: String, in outer: String) -> Bool {
    guard case .mapping(let inner) = present(outer)?.content else { return false }
    return Section(inner, line: line, path: path, keys: [key], log: ProblemLog(file: log.file))
      .has(key)
  }

  /// Returns the line of a key, or the line of the section if the key is absent.
  package func line(of key: String) -> Int { entries[key]?.line ?? line }

  /// Parses an optional key.
  package func optional<Value>(_ key: String, _ kind: Kind<Value>) -> Value? {
    present(key).flatMap { scalar($0, Self.join(path, key), kind) }
  }

  /// Parses a required key and logs a problem if it is missing.
  package func required<Value>(_ key: String, _ kind: Kind<Value>) -> Value? {
    if !has(key) { missing(key, kind.expected) }
    return optional(key, kind)
  }

  /// Parses a list of scalars. Returns nil if the key is absent. With `orOne`, a single scalar is
  /// accepted as a one-element list; with `mayBeEmpty`, an explicit `[]` is accepted. A key without
  /// a value is an error: if its entries were commented out, the default could grant access to all.
  package func list<Value>(
    _ key: String, _ kind: Kind<Value>, orOne: Bool = false, mayBeEmpty: Bool = false,
    limit: Int = 10_000
  ) -> [Value]? {
    guard let node = entries[key]?.value else { return nil }
    let path = Self.join(path, key)
    switch node.content {
    case .sequence(let nodes):
      guard mayBeEmpty || !nodes.isEmpty, nodes.count <= limit else {
        log.add(
          line: node.line, key: path, found: Self.count(nodes.count),
          expected: "\(mayBeEmpty ? 0 : 1) to \(limit) entries, each \(kind.expected)")
        return nil
      }
      return nodes.enumerated().compactMap { scalar($1, "\(path)[\($0)]", kind) }
    case .scalar where orOne:
      return scalar(node, path, kind).map { [$0] }
    default:
      log.add(
        line: node.line, key: path, found: Self.describe(node.content),
        expected: "a list, each entry \(kind.expected)")
      return nil
    }
  }

  /// Parses a non-empty list whose entries are scalars of `kind` or mappings with `keys`. A single
  /// entry need not be in a list. Returns an empty array if the key is absent.
  package func mixedList<Value>(
    _ key: String, _ kind: Kind<Value>, keys: [String], limit: Int = 10_000,
    mapping read: (Section) -> Value?
  ) -> [Value] {
    guard let node = present(key) else { return [] }
    let path = Self.join(path, key)
    func entry(_ node: YAMLDocument.Node, _ path: String) -> Value? {
      guard case .mapping(let entries) = node.content else { return scalar(node, path, kind) }
      return read(Section(entries, line: node.line, path: path, keys: keys, log: log))
    }
    guard case .sequence(let nodes) = node.content else {
      return entry(node, path).map { [$0] } ?? []
    }
    guard (1...limit).contains(nodes.count) else {
      log.add(
        line: node.line, key: path, found: Self.count(nodes.count),
        expected: "1 to \(limit) entries, each \(kind.expected)")
      return []
    }
    return nodes.enumerated().compactMap { entry($1, "\(path)[\($0)]") }
  }

  /// Returns a nested mapping, or an empty section if the key is absent.
  package func section(_ key: String, keys: [String]) -> Section {
    let path = Self.join(path, key)
    guard let node = present(key) else {
      return Section(absentAt: line(of: key), path: path, log: log)
    }
    guard case .mapping(let entries) = node.content else {
      log.add(
        line: node.line, key: path, found: Self.describe(node.content),
        expected: "a mapping with \(Self.enumerate(keys))")
      return Section(absentAt: node.line, path: path, log: log)
    }
    return Section(entries, line: line(of: key), path: path, keys: keys, log: log)
  }

  /// Returns a list of mappings, or an empty array if the key is absent. An explicit `[]` is
  /// accepted only with `mayBeEmpty`.
  package func sections(
    _ key: String, keys: [String], mayBeEmpty: Bool = false, limit: Int = 10_000
  ) -> [Section] {
    let least = mayBeEmpty ? 0 : 1
    guard let node = entries[key]?.value else { return [] }
    let path = Self.join(path, key)
    guard case .sequence(let nodes) = node.content, (least...limit).contains(nodes.count)
    else {
      var found = Self.describe(node.content)
      if case .sequence(let nodes) = node.content { found = Self.count(nodes.count) }
      log.add(
        line: node.line, key: path, found: found,
        expected: "a list of \(least) to \(limit) mappings with \(Self.enumerate(keys))")
      return []
    }
    return nodes.enumerated().compactMap { index, node in
      guard case .mapping(let entries) = node.content else {
        log.add(
          line: node.line, key: "\(path)[\(index)]", found: Self.describe(node.content),
          expected: "a mapping with \(Self.enumerate(keys))")
        return nil
      }
      return Section(entries, line: node.line, path: "\(path)[\(index)]", keys: keys, log: log)
    }
  }

  // MARK: - Reporting

  /// Logs that the value of a key is invalid. The message quotes the value.
  package func refuse(_ key: String, expected: String) {
    let node = entries[key]?.value
    log.add(
      line: node?.line ?? line, key: Self.join(path, key),
      found: node.map { Self.describe($0.content) } ?? "nothing", expected: expected)
  }

  /// Logs that a required key is missing.
  package func missing(_ key: String, _ expected: String) {
    log.add(line: line(of: key), key: Self.join(path, key), .missing(expected: expected))
  }

  // MARK: - Helpers

  private func present(_ key: String) -> YAMLDocument.Node? {
    guard let node = entries[key]?.value else { return nil }
    if case .null = node.content { return nil }
    return node
  }

  private func scalar<Value>(
    _ node: YAMLDocument.Node, _ path: String, _ kind: Kind<Value>
  ) -> Value? {
    var expected = kind.expected
    if case .scalar(let text, _) = node.content {
      do {
        if let value = try kind.read(text) { return value }
      } catch {
        expected = error.expected
      }
    }
    log.add(line: node.line, key: path, found: Self.describe(node.content), expected: expected)
    return nil
  }

  private static func join(_ path: String, _ key: String) -> String {
    path.isEmpty ? key : "\(path).\(key)"
  }

  /// Describes a node briefly for an error message. Text is truncated and escaped as needed.
  package static func describe(_ content: YAMLDocument.Content) -> String {
    switch content {
    case .mapping: "a mapping"
    case .sequence: "a list"
    case .null: "nothing"
    case .scalar(let text, _): "'\(shown(text))'"
    }
  }

  private static func shown(_ text: String) -> String {
    let printable = text.unicodeScalars.prefix(80).map {
      $0.value < 32 || $0.value == 127 ? $0.escaped(asASCII: true) : String($0)
    }
    return printable.joined() + (text.unicodeScalars.count > 80 ? "…" : "")
  }

  private static func count(_ count: Int) -> String {
    count == 0 ? "an empty list" : "a list of \(count) entries"
  }

  private static func enumerate(_ keys: [String]) -> String {
    keys.map { "'\($0)'" }.joined(separator: ", ")
  }

  /// Suggests the most similar known key, or lists all keys if none is similar.
  private static func suggestion(for key: String, among keys: [String]) -> String {
    let nearest = keys.map { (key: $0, distance: distance(key, $0)) }
      .min { $0.distance < $1.distance }
    if let nearest, nearest.distance <= max(1, nearest.key.count / 3) {
      return "'\(nearest.key)'"
    }
    return "one of \(enumerate(keys))"
  }

  /// Returns the Levenshtein distance, ignoring case and treating `-` as `_`. Returns `Int.max` for
  /// a key longer than 64 characters.
  private static func distance(_ left: String, _ right: String) -> Int {
    let left = left.lowercased().map { $0 == "-" ? "_" : $0 }
    let right = Array(right)
    guard left.count <= 64 else { return .max }
    var row = Array(0...right.count)
    for (i, character) in left.enumerated() {
      var diagonal = row[0]
      row[0] = i + 1
      for (j, other) in right.enumerated() {
        let change = diagonal + (character == other ? 0 : 1)
        diagonal = row[j + 1]
        row[j + 1] = min(change, diagonal + 1, row[j] + 1)
      }
    }
    return row[right.count]
  }
}
