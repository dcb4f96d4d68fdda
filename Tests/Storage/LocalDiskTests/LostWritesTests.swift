import Glibc
import NFSv4
import Testing

@testable import Exports
@testable import LocalDisk
@testable import TestTree

/// Tests the detection of lost writes, which changes the write verifier.
@Suite struct LostWritesTests {
  /// An ext4 file system on a device that accepts a few megabytes and then fails. The file system
  /// has free space, but writeback fails.
  private final class FailingDisk: Sendable {
    let tree: PosixTree
    private let fixture: TreeFixture
    private let disk: TestMount
    let files: TestMount

    init() throws {
      fixture = try TreeFixture()
      disk = try #require(TestMount("tmpfs", on: fixture.export))
      let limit = UInt(MS_REMOUNT)
      try #require(mount("tmpfs", disk.path, "tmpfs", limit, "size=24m") == 0)
      try fixture.directory("export/files")
      files = try #require(TestMount(.ext4, on: disk.path + "/files"))
      tree = try fixture.tree([
        ExportDefinition(path: files.path, pseudo: "/", squash: .none, isWritable: true)
      ])
    }

    deinit {
      files.unmount()
      disk.unmount()
    }

    /// Returns the last byte of a file that was filled; 0 if it is missing or unreadable.
    func lastByte(of file: PosixFile) -> UInt8 {
      var byte: UInt8 = 0
      withUnsafeMutableBytes(of: &byte) { _ = try? tree.read(file, at: 40 << 20 - 1, into: $0) }
      return byte
    }

    /// Creates a file with more uncommitted data than the device accepts.
    func fill(_ name: String) throws -> (object: PosixObject, file: PosixFile) {
      let new = try tree.make(name)
      let file = try #require(new.file)
      let much = [UInt8](repeating: 120, count: 4 << 20)
      for index in 0..<10 { try tree.put(much, at: UInt64(index * much.count), to: file) }
      return (new.object, file)
    }
  }

  @Test(
    "lost data is counted by any call that sees the error, and reported to COMMIT",
    .needs(.ext4),
    arguments: ["chmod", "link", "write", "commit"])
  func counted(call: String) throws {
    let disk = try FailingDisk()
    let tree = disk.tree
    let (object, file) = try disk.fill("f")
    let before = tree.writer.dataLossCount
    let status: Nfsstat4 =
      switch call {
      case "chmod":
        tree.status { () throws(Nfsstat4) in
          let change = tree.writer.setAttributes(
            modeOnly(0o600), of: object, through: nil, for: rootCaller)
          if change.status != .NFS4_OK { throw change.status }
        }
      case "link":
        tree.status { () throws(Nfsstat4) in
          try tree.mutator.link(object, as: bytes("g"), in: try tree.root(), for: rootCaller)
        }
      case "write":
        tree.status { () throws(Nfsstat4) in
          try tree.put(
            "x", at: 0,
            to: try tree.open(object, access: .write, ownerOverride: false, for: rootCaller),
            stability: .FILE_SYNC4)
        }
      default:
        tree.status { () throws(Nfsstat4) in try tree.writer.commit(try tree.openUnchecked(object))
        }
      }
    #expect(status != .NFS4_OK)
    #expect(tree.writer.dataLossCount != before)
    #expect(tree.status { () throws(Nfsstat4) in try tree.writer.commit(file) } != .NFS4_OK)
  }

  @Test("after a failed COMMIT, a file is read as the disk has it", .needs(.ext4))
  func failedCommit() throws {
    let disk = try FailingDisk()
    let file = try disk.fill("f").file
    #expect(throws: Nfsstat4.self) { try disk.tree.writer.commit(file) }
    #expect(disk.lastByte(of: file) != 120)
  }

  @Test("a loss that only a local program was told of ends the shared version", .needs(.ext4))
  func seenByOthers() throws {
    let disk = try FailingDisk()
    let tree = disk.tree
    let writer = open(disk.files.path + "/f", O_CREAT | O_WRONLY | O_CLOEXEC, 0o644)
    #expect(write(writer, [UInt8](repeating: 120, count: 40 << 20), 40 << 20) == 40 << 20)
    #expect(fsync(writer) != 0)
    close(writer)
    let file = try tree.openUnchecked(tree.walk("f"))
    try tree.silentChanges.protect(file)
    let shared = try tree.change(of: file.object)
    #expect(file.backing.mount.flushes.withLock { $0.due } != nil)
    tree.silentChanges.flush(file.backing.mount, of: file.backing.export)
    #expect(try tree.change(of: file.object) > shared)
    #expect(tree.silentChanges.tick() && tree.writer.dataLossCount > 0)
    #expect(tree.problems.active.contains { $0.kind == "write_back_failed" })
    // A mapping keeps the lost pages in the cache.
    let pages = mmap(nil, 40 << 20, PROT_READ, MAP_SHARED | MAP_POPULATE, file.descriptor.number, 0)
    #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try tree.silentChanges.protect(file) }
    munmap(pages, 40 << 20)
    try tree.silentChanges.protect(file)
    #expect(disk.lastByte(of: file) != 120)
  }

  @Test(
    "data is flushed when its last open is released, or counted as lost",
    .needs(.ext4))
  func letGo() throws {
    let disk = try FailingDisk()
    let before = disk.tree.writer.dataLossCount
    _ = try disk.fill("f")
    #expect(disk.tree.writer.dataLossCount != before)
  }

  @Test(
    "a stable write that runs out of space, or a failed open, does not count as a loss",
    .needs(.tmpfs))
  func nothingLost() throws {
    let fixture = try TreeFixture()
    try #require(mount("tmpfs", fixture.export, "tmpfs", 0, "size=64k") == 0)
    defer { umount2(fixture.export, Int32(MNT_DETACH)) }
    let tree = try fixture.writable()
    let file = try #require(try tree.make("f").file)
    let much = [UInt8](repeating: 120, count: 64 << 10)
    try tree.put(much, at: 0, to: file, stability: .FILE_SYNC4)
    #expect(
      tree.status { () throws(Nfsstat4) in
        try tree.put(much, at: UInt64(much.count), to: file, stability: .FILE_SYNC4)
      } == .NFS4ERR_NOSPC)
    #expect(tree.writer.dataLossCount == 0)
  }
}
