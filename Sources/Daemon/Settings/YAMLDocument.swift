internal import CYaml

/// A YAML document as a tree of nodes with line numbers.
///
/// It is built from the events of libyaml, which Yams bundles. Yams's own tree would end at the
/// first duplicate key, and has no limit on what aliases expand to.
package struct YAMLDocument {
  /// The maximum file size in bytes.
  package static let byteLimit = 1 << 20
  /// The limits on a document with its aliases expanded. A long scalar counts as several values.
  private static let limits = (values: 500_000, keys: 1000, depth: 64)

  /// A node and its line number, starting at 1.
  package struct Node {
    package var line: Int
    package var content: Content
  }

  /// The content of a node.
  package enum Content {
    case mapping([Entry])
    case sequence([Node])
    /// A scalar. `isPlain` is false if it is quoted and therefore can only be a string.
    case scalar(String, isPlain: Bool)
    /// An empty value, `~` or `null`.
    case null
  }

  /// One key of a mapping.
  package struct Entry {
    package var key: String
    package var line: Int
    package var value: Node
    /// The line of an earlier entry with the same key.
    package var earlierLine: Int?
  }

  /// The root node, or nil if the file contains only comments.
  package var root: Node?
  /// YAML problems that did not stop the parser and are not visible in `root`.
  package var problems: [Problem] = []

  /// A YAML problem and its line number.
  package struct Problem: Error {
    package var line: Int?
    package var found: String
    package var expected: String
  }

  /// Parses a single document.
  /// - Throws: the problem that prevents parsing.
  package init(_ bytes: [UInt8]) throws(Problem) {
    guard let text = String(validating: bytes, as: UTF8.self) else {
      throw Problem(
        line: Self.lineOfInvalidText(bytes), found: "invalid UTF-8", expected: "YAML in UTF-8")
    }
    let events = YAMLEvents(bytes, text: text)
    var tree = Tree(events: events)
    _ = try events.next()
    guard try events.next().type == YAML_DOCUMENT_START_EVENT else { return }
    root = try tree.value(from: events.next(), depth: 0).node
    problems = tree.problems
    _ = try events.next()
    if case let next = try events.next(), next.type != YAML_STREAM_END_EVENT {
      throw Problem(line: next.line, found: "a second document", expected: "one document")
    }
  }

  private static func lineOfInvalidText(_ bytes: [UInt8]) -> Int {
    bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
      .prefix { String(validating: $0, as: UTF8.self) != nil }.count + 1
  }

  /// Builds the nodes from the events.
  private struct Tree {
    /// A node, and the number of values in it.
    typealias Value = (node: Node, size: Int)

    let events: YAMLEvents
    var problems: [Problem] = []
    var anchors: [String: Value] = [:]
    var total = 0

    mutating func value(from event: YAMLEvents.Event, depth: Int) throws(Problem) -> Value {
      guard depth < limits.depth else { throw .nesting(line: event.line) }
      let before = total
      total += 1 + event.text.utf8.count / 64
      var node = Node(line: event.line, content: .null)
      switch event.type {
      case YAML_ALIAS_EVENT:
        guard let known = anchors[event.text] else {
          throw Problem(
            line: event.line, found: "malformed YAML (found undefined alias)",
            expected: "quotes around text that begins with '*'")
        }
        total += known.size
        node.content = known.node.content
      case YAML_SEQUENCE_START_EVENT:
        var nodes: [Node] = []
        while case let next = try events.next(), next.type != YAML_SEQUENCE_END_EVENT {
          nodes.append(try value(from: next, depth: depth + 1).node)
        }
        node.content = .sequence(nodes)
      case YAML_MAPPING_START_EVENT: node.content = .mapping(try entries(depth: depth + 1))
      default:
        guard !event.isPlain || !["", "~", "null", "Null", "NULL"].contains(event.text) else {
          break
        }
        if event.isPlain, let typo = Problem(typographyIn: event.text, line: event.line) {
          throw typo
        }
        node.content = .scalar(event.text, isPlain: event.isPlain)
      }
      guard total <= limits.values else {
        throw Problem(
          line: event.line, found: "more than \(limits.values) values, with those of aliases",
          expected: "a smaller document")
      }
      if let anchor = event.anchor { anchors[anchor] = (node, total - before) }
      return (node, total - before)
    }

    /// Reads a mapping. Its own keys take precedence over those that `<<` merges into it.
    private mutating func entries(depth: Int) throws(Problem) -> [Entry] {
      var (own, merged) = ([Entry](), [Entry]())
      var lines: [String: Int] = [:]
      while case let next = try events.next(), next.type != YAML_MAPPING_END_EVENT {
        let key = try value(from: next, depth: depth).node
        let node = try value(from: events.next(), depth: depth).node
        guard own.count < limits.keys else {
          throw Problem(
            line: key.line, found: "more than \(limits.keys) keys in one mapping",
            expected: "only the keys of the reference")
        }
        let name: String
        switch key.content {
        case .scalar("<<", isPlain: true):
          merged += try mappings(in: node)
          continue
        case .scalar(let text, _): name = text
        case .null: name = next.text
        case .mapping, .sequence:
          problems.append(
            Problem(line: key.line, found: "a list or mapping as a key", expected: "a name"))
          continue
        }
        own.append(Entry(key: name, line: key.line, value: node, earlierLine: lines[name]))
        lines[name] = lines[name] ?? key.line
      }
      return own + merged.filter { lines.updateValue($0.line, forKey: $0.key) == nil }
    }

    private func mappings(in node: Node) throws(Problem) -> [Entry] {
      var entries: [Entry] = []
      let nodes = if case .sequence(let nodes) = node.content { nodes } else { [node] }
      for node in nodes {
        guard case .mapping(let found) = node.content else {
          throw Problem(
            line: node.line, found: Section.describe(node.content),
            expected: "the alias of a mapping after '<<'")
        }
        entries += found
      }
      return entries
    }
  }
}
