import CLinux
import Glibc
import Support

/// The text of a file in the format of exports(5), and of the files `FILE.d/*.exports`.
package struct ExportsFile: Hashable, Sendable {
  private struct Part: Hashable {
    let path: String
    let text: String

    /// Whether it ends within an entry. A line without its last words can admit every host.
    var seemsCut: Bool {
      let lines = text.lines
      guard let index = lines.lastIndex(where: { !$0.allSatisfy(\.isWhitespace) }),
        !lines[index].contains("#")
      else { return false }
      let end = lines[index].last { !$0.isWhitespace }
      return end == "\\" || index == lines.count - 1 && end != ")"
    }
  }

  private var parts: [Part] = []

  /// Reads the files in the order of exportfs(8).
  /// - Parameter isFollowed: whether to fail for a file that a program has open for writing.
  package init(reading file: String, isFollowed: Bool = false) throws(ConfigurationError) {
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
      let guarded = isFollowed ? open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC) : -1
      defer {
        if guarded >= 0 {
          clinux_give_lease_back(guarded)
          close(guarded)
        }
      }
      guard guarded < 0 || Self.excludeWriters(of: guarded) else {
        throw Self.failure(path, nil, "a program has it open for writing")
      }
      let bytes = try FileContents.configuration(path, limit: 64 << 20)
      guard !bytes.starts(with: [0xff, 0xfe]), !bytes.starts(with: [0xfe, 0xff]) else {
        throw Self.failure(path, nil, "save the file as UTF-8")
      }
      parts.append(Part(path: path, text: String(fileBytes: bytes)))
    }
  }

  /// Takes a read lease (fcntl(2)) where that is possible, so that new writers wait.
  /// - Returns: false if the file has a writer.
  private static func excludeWriters(of descriptor: Int32) -> Bool {
    // NFS and SMB refuse a lease also if their server has granted none.
    let remote: [UInt64] = [0x6969, 0xff53_4d42, 0xfe53_4d42]
    var system = clinux_statfs()
    guard clinux_fstatfs(descriptor, &system) == 0, !remote.contains(system.type) else {
      return true
    }
    // F_SETSIG, because the default signal of a broken lease would end the process.
    _ = fcntl(descriptor, 10, SIGURG)
    return fcntl(descriptor, Int32(clinux_set_lease), Int32(F_RDLCK)) == 0 || errno != EAGAIN
  }

  /// Whether a user other than root and this process's own can change a file, or replace the
  /// entries of a directory.
  private static func isExposed(_ path: String) -> Bool {
    var status = stat()
    guard stat(path, &status) == 0 else { return false }
    let isSticky = status.st_mode & S_IFMT == S_IFDIR && status.st_mode & 0o1000 != 0
    let others: mode_t = [0, getegid()].contains(status.st_gid) ? 0o002 : 0o022
    return ![0, geteuid()].contains(status.st_uid) || !isSticky && status.st_mode & others != 0
  }

  /// Reads files that decide who may use an export.
  /// - Throws: also if another user can change them, if one may be half written, or if all are
  ///   empty, as they are for a moment when a shell replaces them.
  package static func followed(_ file: String) throws(ConfigurationError) -> ExportsFile {
    let result = try ExportsFile(reading: file, isFollowed: true)
    if let path = (result.parts.map(\.path) + [file + ".d", file.parentPath]).first(
      where: isExposed)
    {
      throw failure(path, nil, "it decides who has access, so only root may own it and write to it")
    }
    if let part = result.parts.first(where: \.seemsCut) {
      throw failure(
        part.path, nil, "its last line may be incomplete; finish it, and end it with a line break")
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

  package static func failure(_ file: String, _ line: Int?, _ text: String) -> ConfigurationError {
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
