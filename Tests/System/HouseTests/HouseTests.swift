import Foundation
import TestSupport
import Testing

/// One Swift file of the repository.
struct SwiftFile: Sendable {
  /// The path relative to the repository's root.
  let path: String
  let text: String

  var lines: [Substring] { text.split(separator: "\n", omittingEmptySubsequences: false) }

  /// Compares bytes, which is much faster than `String.contains`.
  func contains(_ word: String) -> Bool { strstr(text, word) != nil }
}

/// The repository that contains these tests.
enum Repository {
  static let root = URL(fileURLWithPath: repositoryRoot)

  /// Returns all Swift files under the given folders, in sorted order.
  static func files(_ folders: String...) throws -> [SwiftFile] {
    try folders.flatMap { folder in
      let base = root.appendingPathComponent(folder)
      return try FileManager.default.subpathsOfDirectory(atPath: base.path).sorted()
        .filter { $0.hasSuffix(".swift") }
        .map { name in
          let text = try String(contentsOf: base.appendingPathComponent(name), encoding: .utf8)
          return SwiftFile(path: folder + "/" + name, text: text)
        }
    }
  }

  /// The folder of each library, relative to the repository, by the library's name.
  static func libraries() throws -> [String: String] {
    func entries(_ folder: String) throws -> [String] {
      try FileManager.default.contentsOfDirectory(atPath: root.path + "/" + folder)
    }
    var libraries = ["Lab": "Tests/Lab"]
    for layer in try entries("Sources").map({ "Sources/" + $0 }) + [
      "Tools/Operator", "Tools/Developer",
    ] {
      for name in try entries(layer) { libraries[name] = layer + "/" + name }
    }
    return libraries
  }

  static func text(_ path: String) throws -> String {
    try String(contentsOf: root.appendingPathComponent(path), encoding: .utf8)
  }

  /// Returns the locations of the lines for which `isWrong` returns true.
  static func violations(
    in files: [SwiftFile], _ isWrong: (Substring) -> Bool
  ) -> [String] {
    files.flatMap { file in
      file.lines.enumerated().filter { isWrong($0.element) }
        .map { "\(file.path):\($0.offset + 1): \($0.element.prefix(100))" }
    }
  }
}

/// The style rules that can be checked automatically.
@Suite struct HouseTests {
  /// This file is exempt because it spells out the forbidden words.
  private static let local = "Tests/System/HouseTests/HouseTests.swift"

  private func others() throws -> [SwiftFile] {
    try Repository.files("Sources", "Tests", "Tools").filter { $0.path != Self.local }
  }

  @Test("no code uses constructs that trap", arguments: ["try!", "as!", "fatalError("])
  func traps(word: String) throws {
    let files = try others().filter { $0.contains(word) }
    let violations = Repository.violations(in: files) { line in
      let code = line.range(of: "//").map { line[..<$0.lowerBound] } ?? line
      return code.contains(word)
    }
    #expect(violations.isEmpty, "\(violations.joined(separator: "\n"))")
  }

  @Test(
    "no program uses the ICU data that CStaticRuntime leaves out",
    arguments: ["DateFormatter", "NumberFormatter", "Locale(", "TimeZone", ".formatted("])
  func localeData(construct: String) throws {
    let users = try Repository.files("Sources", "Tools", "Tests/Lab").filter {
      $0.contains(construct)
    }
    #expect(users.map(\.path) == [])
  }

  @Test("the code that answers a peer's calls touches raw memory only through XDR")
  func unsafeCode() throws {
    let files = try Repository.files(
      "Sources/Wire/NFSv4", "Sources/NFS/NFSSessions", "Sources/NFS/Coherence",
      "Sources/Peer/PeerNFS", "Sources/Peer/PeerCache", "Sources/Peer/PeerDirectories")
    let violations = Repository.violations(in: files) {
      $0.contains("Unsafe") || $0.contains("unsafe") || $0.contains("Unmanaged")
    }
    #expect(violations.isEmpty, "\(violations.joined(separator: "\n"))")
  }

  @Test("no file has markers for unfinished work", arguments: ["TODO", "FIXME", "XXX:"])
  func leftForLater(word: String) throws {
    let files = try others().filter { $0.contains(word) }
    let violations = Repository.violations(in: files) { $0.contains(word) }
    #expect(violations.isEmpty, "\(violations.joined(separator: "\n"))")
  }

  /// Swift 6.3 converts a function that is passed `inout` through a generic parameter, and stores
  /// the converted function back. Each access therefore adds stack frames to every later call.
  @Test("a lock or box holds closures only as fields of a named type")
  func closuresInLocks() throws {
    let code = try Repository.files("Sources", "Tools", "Tests/Lab")
    let alias = try NSRegularExpression(
      pattern: #"typealias (\w+)(?:<.*>)? =\s+(?:@Sendable|.*->)"#)
    let aliases = Set(code.flatMap { Self.matches(of: alias, in: $0.text, group: 1) })
    #expect(aliases.contains("Completion"))
    let box = #"\b(?:Mutex|TableLock|NIOLockedValueBox|NIOLoopBoundBox|NIOLoopBound|Slot)"#
    let function = #"(?:->|@Sendable|\b(?:"# + aliases.sorted().joined(separator: "|") + #")\b)"#
    let pattern = try NSRegularExpression(
      pattern: box + #"(?:<\s*(?:[^<>\n]|<[^<>\n]*>)*?"# + function + #"|\(\s*\{)"#)
    for sample in [
      "Mutex<Completion>(body)", "Mutex<(@Sendable () -> Void)?>(nil)", "TableLock({ 1 })",
      "Mutex<[Set<Int>: () -> Void]>([:])", "Mutex<(Int, Reader.Completion?)>",
    ] {
      #expect(!Self.matches(of: pattern, in: sample).isEmpty, "\(sample)")
    }
    let violations = code.flatMap { file in
      Self.matches(of: pattern, in: file.text).map { "\(file.path): \($0)" }
    }
    #expect(violations.isEmpty, "\(violations.joined(separator: "\n"))")
  }

  private static func matches(
    of pattern: NSRegularExpression, in text: String, group: Int = 0
  ) -> [String] {
    let source = text as NSString
    return pattern.matches(in: text, range: NSRange(location: 0, length: source.length))
      .map { source.substring(with: $0.range(at: group)) }
  }

  @Test("only the table of traits knows the types of file system")
  func fileSystemTypes() throws {
    let names = "btrfs|ceph|erofs|ext[234]|f2fs|fuse[\\w.]*|lustre|nfs4|overlay|ramfs|tmpfs|xfs|zfs"
    let comparison =
      #"(?:traits\.name|info\??\.type)(?: [=!]=|\.hasPrefix)|Status\(.*\.type [=!]= 0x"#
    let pattern = try NSRegularExpression(pattern: "\"(?:\(names))\"|\(comparison)")
    for sample in [#"["xfs"].contains(name)"#, #"mount.info?.type == "nfs""#] {
      #expect(!Self.matches(of: pattern, in: sample).isEmpty, "\(sample)")
    }
    let knowing = try Repository.files("Sources").filter {
      !Self.matches(of: pattern, in: $0.text).isEmpty
    }
    #expect(knowing.map { $0.path.split(separator: "/").last } == ["FileSystemTraits.swift"])
  }

  @Test("no line is longer than 100 columns")
  func columns() throws {
    let violations = Repository.violations(in: try others()) { $0.count > 100 }
    #expect(violations.isEmpty, "\(violations.joined(separator: "\n"))")
  }

  /// NFS operations are not counted.
  @Test("no type is much longer than 800 lines, extensions included")
  func typeLength() throws {
    var lengths: [String: Int] = [:]
    for (library, folder) in try Repository.libraries() {
      for file in try Repository.files(folder) where !file.path.contains("/Operations/") {
        var type: String?
        for line in file.lines {
          if type == nil, line.first?.isLetter == true || line.first == "@", line.last != "}" {
            let words = line.split { " :<".contains($0) }
            type = zip(words, words.dropFirst())
              .first { ["struct", "class", "enum", "actor", "extension"].contains($0.0) }
              .map { "\(library).\($0.1)" }
          }
          if let type { lengths[type, default: 0] += 1 }
          if line == "}" { type = nil }
        }
      }
    }
    let long = lengths.filter { $0.value > 850 }
    #expect(long.isEmpty, "split into types that own their state: \(long)")
  }

  /// Such paths collide in a clone on macOS or Windows.
  @Test("no two paths differ only in case")
  func pathCase() throws {
    let files = FileManager.default
    var paths = try files.contentsOfDirectory(atPath: repositoryRoot)
    for folder in [".github", "Configs", "Sources", "Tests", "Tools", "docs"] {
      paths += try files.subpathsOfDirectory(atPath: repositoryRoot + "/" + folder)
        .map { folder + "/" + $0 }
    }
    let collisions = Dictionary(grouping: paths) { $0.lowercased() }.values.filter { $0.count > 1 }
    #expect(collisions.isEmpty, "\(collisions)")
  }

  @Test("no file contains only comments and imports")
  func placeholders() throws {
    let empty = try others().filter { file in
      !file.lines.contains { line in
        let code = line.drop { $0 == " " }
        return !code.isEmpty && !code.hasPrefix("//") && !code.hasPrefix("import ")
      }
    }.map(\.path)
    #expect(empty.isEmpty, "\(empty)")
  }

  @Test(
    "every operation has a test file of the same name for its encoding and its behaviour",
    arguments: ["NFSv4", "NFSSessions", "NFSServer"])
  func operations(target: String) throws {
    let testFolder = "Tests/\(target == "NFSv4" ? "Wire/NFSv4" : "NFS/NFSServer")Tests/Operations"
    let tests = Set(try Repository.files(testFolder).map(\.path))
    let folder = try #require(try Repository.libraries()[target])
    let missing = try Repository.files(folder + "/Operations")
      .filter { file in
        file.lines.contains { $0.contains(": NfsOperation {") } || target != "NFSv4"
      }
      .map { file in
        testFolder + "/"
          + (file.path as NSString).lastPathComponent.replacing(".swift", with: "Tests.swift")
      }
      .filter { !tests.contains($0) }
    #expect(missing.isEmpty, "\(missing)")
  }

  @Test("an operation's files have the same name in NFSv4 and NFSServer")
  func sameNames() throws {
    func names(_ folder: String) throws -> Set<String> {
      Set(try Repository.files(folder).map { ($0.path as NSString).lastPathComponent })
    }
    let strangers = try names("Sources/NFS/NFSServer/Operations")
      .union(try names("Sources/NFS/NFSSessions/Operations"))
      .subtracting(try names("Sources/Wire/NFSv4/Operations"))
    #expect(strangers.isEmpty, "\(strangers)")
  }

  @Test("every symbol on a library's DocC page is declared in that library")
  func pages() throws {
    let declaration = try Regex<(Substring, Substring)>(
      #"public .*\b(?:struct|class|enum|protocol|func|typealias) (\w+)"#)
    let names = try Regex<(Substring, Substring)>(#"``(\w+)[^`\n]*``"#)
    let libraries = try Repository.libraries().filter { name, folder in
      (try? Repository.text("\(folder)/\(name).docc/\(name).md")) != nil
    }
    #expect(libraries.count >= 10)
    for (library, folder) in libraries {
      let declared = try Repository.files(folder).flatMap(\.lines)
        .filter { $0.contains("public ") }
        .compactMap { try declaration.firstMatch(in: $0)?.output.1 }
      let named = try Repository.text("\(folder)/\(library).docc/\(library).md")
        .matches(of: names).map(\.output.1)
      let unknown = Set(named).subtracting(declared).subtracting([library[...]])
      #expect(unknown.isEmpty, "\(library): \(unknown.sorted())")
    }
  }
}
