import Glibc
import Support

/// The text of a file in the format of exports(5), and of the files `FILE.d/*.exports`.
package struct ExportsFile: Hashable, Sendable {
  private struct Part: Hashable {
    let path: String
    let text: String
    /// Whether a user other than root and this process's own may be able to change it.
    let isExposed: Bool
  }

  private var parts: [Part] = []

  /// Reads the files in the order of exportfs(8).
  package init(reading file: String) throws(ConfigurationError) {
    var others: [String] = []
    if let directory = opendir(file + ".d") {
      defer { closedir(directory) }
      while let entry = readdir(directory) {
        let name = withUnsafeBytes(of: entry.pointee.d_name) {
          String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
        }
        if name.hasSuffix(".exports"), !name.hasPrefix(".") { others.append("\(file).d/\(name)") }
      }
    } else if errno != ENOENT {
      throw Self.failure(file + ".d", nil, "cannot list it; check that it is a readable directory")
    }
    for path in [file] + others.sorted(by: { Self.versionKey($0) < Self.versionKey($1) }) {
      do {
        let contents = try FileContents.read(path, limit: 64 << 20)
        let text = String(fileBytes: contents.bytes)
        let isExposed =
          ![0, geteuid()].contains(contents.owner) || contents.permissions & 0o002 != 0
        parts.append(Part(path: path, text: text, isExposed: isExposed))
      } catch {
        throw ConfigurationError(error, of: path)
      }
    }
  }

  /// Reads files that decide who may use an export.
  /// - Throws: also if another user can change one of them, or if all are empty, as they are for a
  ///   moment when a shell replaces them.
  package static func followed(_ file: String) throws(ConfigurationError) -> ExportsFile {
    let result = try ExportsFile(reading: file)
    if let part = result.parts.first(where: \.isExposed) {
      throw failure(
        part.path, nil, "it decides who has access, so only root may own it and write to it")
    }
    guard !result.parts.allSatisfy(\.text.isEmpty) else { throw failure(file, nil, "it is empty") }
    return result
  }

  /// One entry for each directory and client.
  package func entries() throws(ConfigurationError) -> [Entry] {
    var all: [Entry] = []
    for part in parts { all += try Self.parse(part.text, file: part.path) }
    return all
  }

  /// Pads numbers, because exportfs reads `9.exports` before `10.exports`.
  package static func versionKey(_ name: String) -> String {
    var key = ""
    var rest = name[...]
    while let isNumber = rest.first?.isNumber {
      let run = rest.prefix { $0.isNumber == isNumber }
      key += String(repeating: "0", count: isNumber ? max(0, 20 - run.count) : 0) + String(run)
      rest = rest.dropFirst(run.count)
    }
    return key
  }

  private static func failure(_ file: String, _ line: Int?, _ text: String) -> ConfigurationError {
    ConfigurationError(problems: [.init(file: file, line: line, .other(text))])
  }

  /// - Throws: for a syntax error, because the unreadable text may have been a restriction.
  package static func parse(_ text: String, file: String) throws(ConfigurationError) -> [Entry] {
    var entries: [Entry] = []
    for (number, words) in try lines(text, file: file) {
      let source = "\(file):\(number)"
      guard let path = words.first, path.hasPrefix("/") else {
        throw failure(file, number, "the line must start with an absolute path")
      }
      var defaults = ExportOptions()
      var rest = Array(words.dropFirst())
      if rest.last?.hasPrefix("-") ?? true { rest.append("") }
      for word in rest {
        if word.hasPrefix("-") {
          defaults.apply(word.dropFirst())
          continue
        }
        let client = word.prefix { $0 != "(" }
        let list = word.dropFirst(client.count)
        guard list.isEmpty || list.hasSuffix(")"), !client.contains(")") else {
          throw failure(file, number, "expected CLIENT(OPTIONS) without spaces, found '\(word)'")
        }
        var options = defaults
        options.apply(list.dropFirst().dropLast())
        entries.append(
          Entry(source: source, path: path.normalizedPath, client: String(client), options: options)
        )
      }
    }
    return entries
  }

  /// The words of each logical line, with the number of the line on which it starts.
  private static func lines(_ text: String, file: String) throws(ConfigurationError) -> [(
    Int, [String]
  )] {
    var result: [(Int, [String])] = []
    var words: [String] = []
    var start = 0
    for (index, line) in (text + "\n").lines.enumerated() {
      if words.isEmpty { start = index + 1 }
      var continues = line.hasSuffix("\\")
      var word = ""
      var isQuoted = false
      for character in String(line.dropLast(continues ? 1 : 0)) + " " {
        if character == "\"" {
          isQuoted.toggle()
        } else if !isQuoted, character == "#", word.isEmpty {
          continues = false
          break
        } else if isQuoted || (character != " " && character != "\t") {
          word.append(character)
        } else if !word.isEmpty {
          words.append(word.octalUnescaped)
          word = ""
        }
      }
      guard !isQuoted else { throw failure(file, index + 1, "a closing quote is missing") }
      if !continues, !words.isEmpty {
        result.append((start, words))
        words = []
      }
    }
    return result
  }
}
