import Support

/// Splits a file in the format of exports(5) into one entry per directory and client.
enum ExportsFile {
  struct Entry {
    /// `FILE:LINE`.
    var source: String
    var path: String
    /// The client specification. An empty one admits every host.
    var client: String
    var options: ExportOptions
  }

  /// - Throws: for a syntax error, because the unreadable text may have been a restriction.
  static func parse(_ text: String, file: String) throws -> [Entry] {
    var entries: [Entry] = []
    for (number, words) in try lines(text, file: file) {
      let source = "\(file):\(number)"
      guard let path = words.first, path.hasPrefix("/") else {
        throw SetupError("\(source): the line must start with an absolute path")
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
          throw SetupError("\(source): expected CLIENT(OPTIONS) without spaces, found '\(word)'")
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
  private static func lines(_ text: String, file: String) throws -> [(Int, [String])] {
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
      guard !isQuoted else { throw SetupError("\(file):\(index + 1): a closing quote is missing") }
      if !continues, !words.isEmpty {
        result.append((start, words))
        words = []
      }
    }
    return result
  }
}
