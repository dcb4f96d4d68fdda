import Glibc
import NFSv4
import Testing

@testable import Exports
@testable import LocalDisk
@testable import TestTree

/// Tests how reading affects a file's timestamps.
@Suite(.needsRoot, .needs(.tmpfs)) struct AccessTimeTests {
  private func tree(_ fixture: TreeFixture, relatime: Bool) throws -> PosixTree {
    var export = ExportDefinition(path: fixture.export, pseudo: "/", squash: .none)
    export.updatesAccessTimes = relatime
    export.requiresAccessTimes = relatime
    return try fixture.tree([export])
  }

  @Test(
    "a read updates the atime only with relatime, and never the version",
    arguments: FileSystemKind.available.filter { $0 != .local }, [false, true])
  func reading(kind: FileSystemKind, relatime: Bool) throws {
    let fixture = try TreeFixture(on: kind)
    try fixture.shell("printf content > export/f; touch -d @1000 export/f")
    let tree = try tree(fixture, relatime: relatime)
    let file = try tree.open(try tree.walk("f"), for: rootCaller)
    let change = try tree.version(of: file).change
    #expect(try tree.take(file) == "content")
    #expect(fixture.status("f").st_atim.tv_sec == 1000)
    let isDue = try tree.needsAccessTimeUpdate(file)
    #expect(isDue == relatime)
    if isDue { tree.updateAccessTime(of: file) }
    #expect((fixture.status("f").st_atim.tv_sec > 1000) == relatime)
    #expect(try tree.version(of: file).change == change)
  }

  @Test("relatime on a mount that records no access times is reported")
  func unrecorded() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    #expect(try tree(fixture, relatime: true).monitor.checkFileSystems().isEmpty)
    try fixture.shell("mount -o remount,noatime $PWD/export")
    #expect(try tree(fixture, relatime: false).monitor.checkFileSystems().isEmpty)
    let problems = try tree(fixture, relatime: true).monitor.checkFileSystems()
    #expect(problems.map(\.kind) == ["export_mount_options"])
  }

  @Test(
    "the server does not mistake its own descriptors for a local writer",
    arguments: [false, true])
  func ownDescriptors(locks: Bool) throws {
    let fixture = try TreeFixture(on: .tmpfs)
    let tree = try fixture.writable()
    let object: PosixObject
    do {
      // Create the file while opening it for reading, as flock(1) does.
      let new = try tree.mutator.create(
        bytes("lk"), in: try tree.root(), .unchecked, attributes: modeOnly(0o644), access: .read,
        for: rootCaller)
      let file = try #require(new.file)
      let held = locks ? try tree.locker.makeLockHolder(on: file) : nil
      tree.trackLocalWriter(of: file)
      withExtendedLifetime(held) {}
      object = new.object
    }
    let change = try tree.change(of: object)
    usleep(20_000)
    tree.localWriters.settle()
    #expect(try tree.change(of: object) == change)
    // It does not do so later either, after the last writable descriptor has been closed.
    #expect(tree.localWriters.count == 0)
  }
}
