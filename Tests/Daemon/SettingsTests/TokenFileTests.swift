import Foundation
import Settings
import TestSupport
import Testing

@Suite struct TokenFileTests {
  @Test("comments and blank lines are skipped")
  func token() throws {
    try withTemporaryDirectory { directory in
      let file = try write("# the operators'\n\n  0123456789abcdef  \n", in: directory)
      let token = try TokenFile.load(file: file)
      #expect(token.token == "0123456789abcdef")
      #expect("\(token)" == "TokenFile")
    }
  }

  @Test("a generated key is a valid token")
  func keyLine() throws {
    try withTemporaryDirectory { directory in
      let key = KeyFile.newKey()
      let file = try write("\(key)\n", in: directory)
      let token = try TokenFile.load(file: file)
      #expect(token.token == key)
    }
  }

  @Test(
    "a malformed token is rejected without revealing it",
    arguments: [
      ("", "0 lines"), ("0123456789abcde", "a malformed token"),
      ("0123456789 abcdef", "a malformed token"),
      ("0123456789abcdef\n0123456789abcdef", "2 lines"),
      (String(repeating: "x", count: 257), "a malformed token"),
    ])
  func wrong(text: String, found: String) throws {
    try withTemporaryDirectory { directory in
      let file = try write(text, in: directory)
      #expect(
        problems(file) == [
          "\(file): found \(found), expected one line of 16 to 256 characters without "
            + "spaces; create a token with `p2pnfs key new --output FILE`"
        ])
    }
  }

  @Test("a file that others can read is refused")
  func readable() throws {
    try withTemporaryDirectory { directory in
      let file = try write("0123456789abcdef", in: directory, mode: 0o640)
      #expect(
        problems(file) == [
          "\(file): the admin token is accessible to other users (mode 0640); run: chmod "
            + "600 \(file)"
        ])
    }
  }

  @Test("a missing token file is reported")
  func missing() throws {
    #expect(problems("/nowhere/token").count == 1)
  }

  private func problems(_ file: String) -> [String] { problemLines(try TokenFile.load(file: file)) }
}
