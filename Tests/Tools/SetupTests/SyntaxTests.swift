import Foundation
import Settings
import Support
import Testing

@testable import Setup

/// Writes seeded random names in each syntax, and reads them back with the real readers.
@Suite struct SyntaxTests {
  private let names: [String] = {
    let signs = "'\"\\ \t\r\n#%$`*:,{[&!~-=aé\u{301}\u{85}\u{a0}\u{2028}\u{feff}\u{1}\u{7f}😀"
    var random = SplitMix64(seed: 109)
    return ["'\u{301}", "\"\u{301}", "a\r\nb", "null", "-"]
      + (0..<300).map { _ in
        let scalars = (0..<6).compactMap { _ in signs.unicodeScalars.randomElement(using: &random) }
        return String(String.UnicodeScalarView(scalars))
      }
  }()

  /// Swift's own comparison takes different code points for equal.
  private func bytes(_ texts: [String]) -> [[UInt8]] { texts.map { Array($0.utf8) } }

  @Test("a shell gets each word as it was")
  func shell() throws {
    let (process, output) = (Process(), Pipe())
    process.executableURL = URL(filePath: "/bin/sh")
    process.arguments = ["-c", "printf '%s\\0' " + names.map(\.shellWord).joined(separator: " ")]
    process.standardOutput = output
    try process.run()
    let printed = try output.fileHandleForReading.readToEnd() ?? Data()
    #expect(printed.split(separator: 0).map(Array.init) == bytes(names))
  }

  @Test("YAML gives each scalar back")
  func yaml() throws {
    let text = names.map { "- \($0.yamlScalar)\n" }.joined()
    guard case .sequence(let nodes) = try YAMLDocument(Array(text.utf8)).root?.content else {
      throw SetupError("it is not a list")
    }
    let found = nodes.map { if case .scalar(let text, _) = $0.content { text } else { "" } }
    #expect(bytes(found) == bytes(names))
  }

  @Test("each mount point is found again in fstab", arguments: ["\n", "\r\n"])
  func fstab(lineBreak: String) throws {
    let paths = names.map { "/" + $0 }
    let text = paths.map {
      MountEntry(source: "a:/", directory: $0, options: "ro").line + lineBreak
    }
    .joined()
    #expect(bytes(MountEntry.parse(text).map(\.directory)) == bytes(paths))
  }

  @Test(
    "a line of fstab counts whatever follows its options",
    arguments: ["", " 0 0", " # note", " 0 # note", "\t0 0 # note"])
  func fstabEnding(ending: String) {
    let entries: [MountEntry] = MountEntry.parse(
      " # a:/ /old nfs4 ro\n\na:/\t/m/  nfs4 ro" + ending)
    #expect(entries == [MountEntry(source: "a:/", directory: "/m", options: "ro")])
  }
}
