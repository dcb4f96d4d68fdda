import Foundation
import Glibc
import NFSv4
import Testing

@testable import LocalDisk
@testable import TestTree

/// Tests that changes are on disk by the time an operation replies.
@Suite struct StableStorageTests {
  /// An ext4 file system on an image file. A copy of the image shows what a crash would leave.
  private final class Disk: Sendable {
    let tree: PosixTree
    private let fixture: TreeFixture

    init() throws {
      fixture = try TreeFixture()
      let image = fixture.path("image")
      try #require(FileManager.default.createFile(atPath: image, contents: nil))
      try #require(truncate(image, 32 << 20) == 0)
      try #require(try RunningProgram("mkfs.ext4", ["-q", image]).succeeds())
      try #require(try RunningProgram("mount", ["-o", "loop", image, fixture.export]).succeeds())
      tree = try fixture.writable()
    }

    deinit { umount2(fixture.export, Int32(MNT_DETACH)) }

    /// Returns the mode that an object would have after a crash now, or 0 if it would not exist.
    func modeAfterCrash(_ name: String) throws -> mode_t {
      let (copy, place) = (fixture.path("copy"), fixture.path("place"))
      try FileManager.default.copyItem(atPath: fixture.path("image"), toPath: copy)
      try fixture.directory("place")
      defer {
        umount2(place, Int32(MNT_DETACH))
        rmdir(place)
        unlink(copy)
      }
      try #require(try RunningProgram("mount", ["-o", "loop", copy, place]).succeeds())
      var status = stat()
      return lstat(place + "/" + name, &status) == 0 ? status.st_mode & 0o7777 : 0
    }
  }

  @Test("special files are durable although they cannot be opened for fsync", .needs(.ext4))
  func neverOpened() throws {
    let disk = try Disk()
    let tree = disk.tree
    // No driver has this major number, so opening the device would fail.
    let device = Specdata4(specdata1: 4000, specdata2: 1)
    for type: Createtype4 in [.fifo, .sock, .chr(device), .blk(device)] {
      let new = try tree.mutator.makeNode(
        type, named: bytes("new"), in: try tree.root(), attributes: modeOnly(0o640),
        for: rootCaller)
      #expect(try disk.modeAfterCrash("new") == 0o640, "\(new.object.type)")
      #expect(try tree.set(modeOnly(0o604), of: "new") == .NFS4_OK)
      #expect(try disk.modeAfterCrash("new") == 0o604, "\(new.object.type)")
      _ = try tree.mutator.remove(
        bytes("new"), in: try tree.root(), expecting: .anything, for: rootCaller)
    }
  }

  @Test("new files and directories, and attributes set on them, are durable", .needs(.ext4))
  func opened() throws {
    let disk = try Disk()
    let tree = disk.tree
    try tree.make("file", "content", mode: 0o640)
    #expect(try disk.modeAfterCrash("file") == 0o640)
    try tree.makeDirectory("folder", mode: 0o750)
    #expect(try disk.modeAfterCrash("folder") == 0o750)
    for name in ["file", "folder"] {
      #expect(try tree.set(modeOnly(0o705), of: name) == .NFS4_OK)
      #expect(try disk.modeAfterCrash(name) == 0o705)
    }
  }
}
