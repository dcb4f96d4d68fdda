import Foundation
import NFSv4
import Testing

@testable import LocalDisk
@testable import TestTree

/// Shows which file systems this folder's tests run on. If the host lacks one, its test here is
/// skipped with the reason, and the other suites leave it out of their arguments.
@Suite struct FileSystemKindTests {
  @Test("tests run on tmpfs", .needs(.tmpfs)) func tmpfs() throws { try check(.tmpfs) }
  @Test("tests run on ramfs", .needs(.ramfs)) func ramfs() throws { try check(.ramfs) }
  @Test("tests run on ext3", .needs(.ext3)) func ext3() throws { try check(.ext3) }
  @Test("tests run on ext4", .needs(.ext4)) func ext4() throws { try check(.ext4) }
  @Test("tests run on xfs", .needs(.xfs)) func xfs() throws { try check(.xfs) }
  @Test("tests run on btrfs", .needs(.btrfs)) func btrfs() throws { try check(.btrfs) }

  /// Checks that the export is really on the given file system.
  private func check(_ kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let mounts = try String(contentsOfFile: "/proc/self/mounts", encoding: .utf8)
    let line = mounts.split(separator: "\n").last { $0.contains(" \(fixture.export) ") }
    #expect(line?.split(separator: " ").dropFirst(2).first == Substring(kind.rawValue))
  }

  @Test("a file can reach maxfilesize but not exceed it", arguments: FileSystemKind.available)
  func longestFile(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    try fixture.file("export/f")
    let tree = try fixture.writable()
    let file = try tree.walk("f")
    let mask = Bitmap4(attributes: [FATTR4.MAXFILESIZE])
    let longest = try #require(try tree.attributes(of: file, mask: mask).maxfilesize)
    #expect(try tree.set(attributesWith { $0.size = longest }, of: "f") == .NFS4_OK)
    guard longest < Int64.max else { return }
    #expect(try tree.set(attributesWith { $0.size = longest + 1 }, of: "f") == .NFS4ERR_FBIG)
  }

  @Test("every unavailable file system has a reason")
  func reasons() {
    for kind in FileSystemKind.allCases {
      #expect((kind.obstacle == nil) == FileSystemKind.available.contains(kind))
    }
  }
}
