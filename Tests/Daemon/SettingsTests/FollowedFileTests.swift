import Glibc
import Settings
import TestSupport
import Testing

@Suite struct FollowedFileTests {
  private let directory = TemporaryDirectory()
  private var file: String { directory.path + "/exports" }

  private func write(_ text: String) throws { try directory.write(Array(text.utf8), to: "exports") }

  private var fault: String {
    do {
      _ = try ExportsFile.followed(file).entries()
      return ""
    } catch {
      return "\(error)"
    }
  }

  @Test("no beginning of a line admits other hosts than the whole line")
  func cut() throws {
    let text = "/data \\\n 10.0.0.0/24(rw)"
    for count in 0..<text.count {
      try write(String(text.prefix(count)))
      #expect(fault != "", "\(text.prefix(count))")
    }
    for whole in [text, text + "\r\n# end", "/data a.lan\n", "/data a.lan # b.lan"] {
      try write(whole)
      #expect(fault == "")
    }
  }

  @Test("a file is unusable while it is open for writing")
  func writer() throws {
    try write("/data *(ro)\n")
    let descriptor = open(file, O_WRONLY | O_CLOEXEC)
    #expect(fault.contains("open for writing"))
    close(descriptor)
    #expect(fault == "")
  }

  @Test(
    "a file is unusable if other users can change it or its directories",
    arguments: ["exports", "exports.d", "."])
  func exposed(name: String) throws {
    try write("/data *(ro)\n")
    try #require(mkdir(file + ".d", 0o755) == 0)
    let path = directory.path + "/" + name
    try #require(fault == "" && chmod(path, 0o757) == 0)
    #expect(fault.contains("only root"))
    try #require(chmod(path, 0o775) == 0)
    #expect(fault == "")
    if chown(path, geteuid(), getegid() + 1) == 0 { #expect(fault.contains("only root")) }
  }

  @Test("UTF-16 is named as the cause")
  func wide() throws {
    try directory.write([0xff, 0xfe, 0x2f, 0], to: "exports")
    #expect(fault.contains("UTF-8"))
  }
}
