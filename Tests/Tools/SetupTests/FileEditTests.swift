import Foundation
import Testing

@testable import Setup

@Suite final class FileEditTests {
  private let folder = NSTemporaryDirectory() + "/p2pnfs-edit-\(UUID())"

  deinit { try? FileManager.default.removeItem(atPath: folder) }

  @Test("an edit keeps the link, the mode and the bytes of other lines, and makes a backup")
  func edit() async throws {
    let original = Data([0x23, 0xe9, 0x0d, 0x0a])
    try LocalHost.write("", to: folder + "/file", mode: 0o640)
    try original.write(to: URL(fileURLWithPath: folder + "/file"))
    symlink("file", folder + "/link")
    try await LocalHost.edit(folder + "/link", backups: folder) { $0 }
    try await LocalHost.edit(folder + "/link", backups: folder) { $0 + "x" }
    #expect(try LocalHost.names(in: folder) == ["file", "link", "link.1"])
    #expect(FileManager.default.contents(atPath: folder + "/file") == original + [0x78])
    #expect(FileManager.default.contents(atPath: folder + "/link.1") == original)
    #expect(LocalHost.status(of: folder + "/file")?.st_mode == S_IFREG | 0o640)
  }

  @Test("the first backup and the nine latest are kept")
  func limit() throws {
    try LocalHost.write("", to: folder + "/f")
    for _ in 1...12 { try LocalHost.backUp(folder + "/f", in: folder + "/old") }
    let expected = ["f.1"] + (4...12).map { "f.\($0)" }
    #expect(try LocalHost.names(in: folder + "/old") == expected.sorted())
  }
}
