import Glibc
import Testing

@testable import LocalDisk
@testable import TestTree

/// Tests descriptors that are kept open only to speed up the next request.
@Suite struct IdleTests {
  @Test("files and directories that a local process removed are evicted from the cache")
  func removed() throws {
    let fixture = try TreeFixture()
    try fixture.file("export/f", "content")
    try fixture.file("export/g", "content")
    try fixture.directory("export/d")
    let tree = try fixture.tree()
    for name in ["f", "g", "d"] { _ = try tree.walk(name) }
    let count = tree.cache.objectCount
    unlink(fixture.path("export/f"))
    rmdir(fixture.path("export/d"))
    for objects in tree.cache.localObjectsByExport.values { tree.forgetRemoved(objects) }
    #expect(tree.cache.objectCount == count - 2)
  }

  @Test("a recently read file is reopened through the same descriptor")
  func reader() throws {
    let fixture = try TreeFixture()
    try fixture.file("export/f", "content")
    let tree = try fixture.tree()
    let object = try tree.walk("f")
    let first = try tree.open(object, for: rootCaller).descriptor.number
    #expect(object.idleReader.withLock { $0?.number } == first)
    #expect(try tree.open(object, for: rootCaller).descriptor.number == first)
    #expect(try tree.content(object) == "content")
    tree.cache.closeIdleReaders()
    #expect(object.idleReader.withLock { $0 == nil })
  }

  @Test(
    "a file system below an export can be unmounted when no client has a file open on it",
    .needsRoot, .needs(.tmpfs))
  func mount() throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/d")
    let mounted = try #require(TestMount("tmpfs", on: fixture.path("export/d")))
    try fixture.file("export/d/f", "content")
    let tree = try fixture.tree()
    let export = try #require(tree.registry.exports.first)
    do {
      let open = try tree.open(try tree.walk("d/f"), for: rootCaller)
      tree.mountTracker.releaseIdleMounts(of: export)
      #expect(umount2(mounted.path, 0) != 0)
      withExtendedLifetime(open) {}
    }
    tree.cache.closeIdleReaders()
    tree.mountTracker.releaseIdleMounts(of: export)
    #expect(umount2(mounted.path, 0) == 0)
  }
}
