import Foundation
import Settings
import TestSupport
import Testing

@Suite struct KeyFileTests {
  private let key = Data(0..<32).base64EncodedString()
  private let other = Data(repeating: 7, count: 32).base64EncodedString()

  @Test("comments and blank lines are skipped, all keys are kept, the first is used")
  func keys() throws {
    try withTemporaryDirectory { directory in
      let file = try write("# old and new\n\n\(other)\r\n  \(key)  \n", in: directory)
      let keys = try KeyFile.load(file: file)
      #expect(keys.keys == [Array(repeating: 7, count: 32), Array(0..<32)])
      #expect(keys.first == Array(repeating: 7, count: 32))
      #expect("\(keys)" == "KeyFile(2 keys)")
    }
  }

  @Test(
    "a key file that others can read is rejected with a chmod command",
    arguments: [
      0o640, 0o604, 0o666, 0o610,
    ])
  func readable(_ mode: Int) throws {
    try withTemporaryDirectory { directory in
      let file = try write(key, in: directory, mode: mode)
      #expect(
        problems(file) == [
          "\(file): the cluster keys are accessible to other users (mode "
            + "0\(String(mode, radix: 8))); run: chmod 600 \(file)"
        ])
    }
  }

  @Test("every malformed line is reported without revealing its contents")
  func badLines() throws {
    try withTemporaryDirectory { directory in
      let short = Data(0..<31).base64EncodedString()
      let file = try write("\(key)\nsecret!\n\(short)\n", in: directory)
      let expected = "expected a key of 32 bytes in base64 (44 characters)"
      #expect(
        problems(file) == [
          "\(file):2: found invalid base64, \(expected)",
          "\(file):3: found a key of 31 bytes, \(expected)",
        ])
    }
  }

  @Test("a file without a key is refused")
  func empty() throws {
    try withTemporaryDirectory { directory in
      let file = try write("# none yet\n", in: directory)
      #expect(
        problems(file) == [
          "\(file): found no key, expected at least one; create a key file with `p2pnfs key "
            + "new --output FILE`"
        ])
    }
  }

  @Test("a missing key file is reported with the command that creates one")
  func absent() throws {
    #expect(
      problems("/nowhere/key") == [
        "/nowhere/key: key file not found; copy it from another node, or create one with "
          + "`p2pnfs key new`"
      ])
  }

  @Test("more keys than the limit are refused")
  func tooMany() throws {
    try withTemporaryDirectory { directory in
      let file = try write(String(repeating: key + "\n", count: 17), in: directory)
      #expect(problems(file) == ["\(file):17: found more than 16 keys, expected at most 16"])
    }
  }

  @Test("a new key file is valid, has mode 0600 and is never overwritten")
  func create() throws {
    try withTemporaryDirectory { directory in
      let file = "\(directory)/key"
      try KeyFile.create(file: file)
      #expect(try KeyFile.load(file: file).keys.count == 1)
      let mode = try FileManager.default.attributesOfItem(atPath: file)[.posixPermissions] as? Int
      #expect(mode == 0o600)
      let before = FileManager.default.contents(atPath: file)
      #expect(throws: ConfigurationError.self) { try KeyFile.create(file: file) }
      #expect(FileManager.default.contents(atPath: file) == before)
    }
  }

  @Test("a failure to create a key file is reported with its reason")
  func cannotCreate() throws {
    try withTemporaryDirectory { directory in
      let file = try write(key, in: directory)
      #expect(
        createProblem(file)
          == "\(file): the file already exists and will not be overwritten")
      #expect(
        createProblem("\(directory)/none/key")
          == "\(directory)/none/key: cannot create the file because its directory does not exist")
    }
  }

  private func createProblem(_ file: String) -> String? {
    do throws(ConfigurationError) {
      try KeyFile.create(file: file)
      return nil
    } catch {
      return error.description
    }
  }

  @Test("new keys differ")
  func newKeys() {
    #expect(KeyFile.newKey() != KeyFile.newKey())
    #expect(KeyFile.newKey().count == 44)
  }

  private func problems(_ file: String) -> [String] { problemLines(try KeyFile.load(file: file)) }
}
