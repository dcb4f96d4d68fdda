internal import CYaml
import Support

/// The events of libyaml's parser for one file, with its errors in the user's terms.
final class YAMLEvents {
  typealias Problem = YAMLDocument.Problem

  struct Event {
    var type: yaml_event_type_t
    /// Starting at 1.
    var line: Int
    /// The value of a scalar, or the name that an alias refers to.
    var text = ""
    var isPlain = false
    var anchor: String?
  }

  private let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
  private let input: UnsafeMutableBufferPointer<UInt8>
  private let text: String

  init(_ bytes: [UInt8], text: String) {
    self.text = text
    input = .allocate(capacity: bytes.count + 1)
    _ = input.initialize(from: bytes + [0])
    yaml_parser_initialize(parser)
    yaml_parser_set_input_string(parser, input.baseAddress, bytes.count)
  }

  deinit {
    yaml_parser_delete(parser)
    parser.deallocate()
    input.deallocate()
  }

  /// - Throws: what is wrong with the text at this point.
  func next() throws(Problem) -> Event {
    var raw = yaml_event_t()
    guard yaml_parser_parse(parser, &raw) == 1 else { throw problem }
    defer { yaml_event_delete(&raw) }
    var event = Event(type: raw.type, line: raw.start_mark.line + 1)
    var anchor: UnsafeMutablePointer<UInt8>?
    var tag: UnsafeMutablePointer<UInt8>?
    switch raw.type {
    case YAML_ALIAS_EVENT: event.text = String(cString: raw.data.alias.anchor)
    case YAML_SEQUENCE_START_EVENT:
      anchor = raw.data.sequence_start.anchor
      tag = raw.data.sequence_start.tag
    case YAML_MAPPING_START_EVENT:
      anchor = raw.data.mapping_start.anchor
      tag = raw.data.mapping_start.tag
    case YAML_SCALAR_EVENT:
      let scalar = raw.data.scalar
      anchor = scalar.anchor
      tag = scalar.tag
      event.isPlain = scalar.style == YAML_PLAIN_SCALAR_STYLE
      event.text = String(
        decoding: UnsafeBufferPointer(start: scalar.value, count: scalar.length), as: UTF8.self)
    default: break
    }
    // Without its tag, "! 10.0.0.5" would mean the opposite of what its author intends.
    if let name = tag.map({ String(cString: $0) }), !name.hasPrefix("tag:yaml.org,") {
      throw Problem(
        line: event.line, found: "a YAML tag",
        expected: "a value without '!', which negates nothing")
    }
    event.anchor = anchor.map { String(cString: $0) }
    return event
  }

  private var problem: Problem {
    let state = parser.pointee
    let cause = state.problem.map { String(cString: $0) } ?? "nesting"
    let context = state.context.map { String(cString: $0) }
    let lines = text.lines
    guard state.error != YAML_READER_ERROR else {
      let line = input.prefix(state.problem_offset).count { $0 == UInt8(ascii: "\n") } + 1
      return Problem(line: line, found: "malformed YAML (\(cause))", expected: "well-formed YAML")
    }
    // The parser reports an unexpected end of file on the line after the last one.
    let lastLine = max(1, lines.count - (lines.last?.isEmpty == true ? 1 : 0))
    let number = min(state.problem_mark.line + 1, lastLine)
    guard !cause.contains("nesting") else { return .nesting(line: number) }
    for near in [number, number - 1, state.context_mark.line + 1] where (1...lines.count) ~= near {
      let code = lines[near - 1].prefix { $0 != "#" }
      if let typo = Problem(typographyIn: code, line: near) { return typo }
    }
    let line = lines.dropFirst(state.problem_mark.line).first ?? ""
    let culprit = line.unicodeScalars.dropFirst(state.problem_mark.column).first ?? " "
    var expected = "well-formed YAML"
    if line.prefix(while: { $0 == " " || $0 == "\t" }).contains("\t") {
      expected = "spaces, not tabs, as indentation"
    } else if let address = line.firstMatch(of: #/\[[0-9a-fA-F.]*:[0-9a-fA-F:.]*\]:[^\s,\]]+/#) {
      expected = "quotes around an IPv6 address in brackets: \"\(address.output)\""
    } else if context?.contains("alias") == true {
      expected = "quotes around text that begins with '*'"
    } else if "%@`".unicodeScalars.contains(culprit) {
      expected = "quotes around text that begins with '\(culprit)'"
    } else if lines.dropFirst(state.context_mark.line).first?.contains(#/^[ -]*\w+:[^\s]/#) == true
    {
      expected = "a space after the ':' of a key"
    } else if culprit == "{" {
      expected = "quotes around text with braces"
    } else if cause.contains("mapping values are not allowed") {
      expected =
        "well-formed YAML (check for a missing ':' on the line above, or wrong indentation)"
    }
    let place = context.map { " \($0) of line \(state.context_mark.line + 1)" } ?? ""
    return Problem(line: number, found: "malformed YAML (\(cause)\(place))", expected: expected)
  }
}

extension YAMLDocument.Problem {
  static func nesting(line: Int) -> Self {
    Self(line: line, found: "lists or mappings nested too deeply", expected: "well-formed YAML")
  }

  /// Describes what a word processor or a web page has put into unquoted text, if anything.
  init?(typographyIn text: some StringProtocol, line: Int) {
    let spaces: Set<Unicode.Scalar> = ["\u{a0}", "\u{2007}", "\u{202f}", "\u{200b}", "\u{feff}"]
    if text.unicodeScalars.contains(where: spaces.contains) {
      self.init(
        line: line, found: "a no-break or invisible space",
        expected: "an ordinary space, or quotes around text that really has one")
    } else if text.unicodeScalars.first.map("“„‘".unicodeScalars.contains) == true {
      self.init(line: line, found: "typographic quotes", expected: "straight ones (\")")
    } else {
      return nil
    }
  }
}
