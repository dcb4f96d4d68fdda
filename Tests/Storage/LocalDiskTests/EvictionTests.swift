import Glibc
import NFSv4
import Testing

@testable import Linux
@testable import LocalDisk
@testable import TestTree

/// Handles of objects that neither the server nor its kernel has cached any more.
@Suite(.needsRoot, .needs(.tmpfs)) struct EvictionTests {
  /// Makes the kernel drop the unused inodes of the export's file system, and of no other.
  private func evict(_ fixture: TreeFixture) throws {
    var status = statvfs()
    try #require(statvfs(fixture.export, &status) == 0)
    // Any remount prunes the dentry cache. The lowest bit is ST_RDONLY and MS_RDONLY.
    let flags = UInt(MS_REMOUNT) | status.f_flag & 1
    try #require(mount(nil, fixture.export, nil, flags, nil) == 0)
  }

  private func mountOverlay(_ fixture: TreeFixture, options: String = "") throws {
    try fixture.shell(
      """
      mkdir -p layers; mount -t tmpfs tmpfs layers; cd layers
      mkdir -p lower/d/e upper work; printf old > lower/d/f; printf old > lower/one
      ln lower/one lower/two
      mount -t overlay -o lowerdir=$PWD/lower,upperdir=$PWD/upper,workdir=$PWD/work\(options) \
        overlay ../export
      """)
  }

  private static let hasOverlayIdentifiers: Bool = {
    guard let fixture = try? TreeFixture() else { return false }
    defer { for name in ["export", "layers"] { fixture.unmount(name) } }
    guard (try? EvictionTests().mountOverlay(fixture)) != nil,
      let root = try? Linux.open(path: fixture.export, flags: Linux.pathFlags)
    else { return false }
    return FileSystemMount.overlayIdentifier(of: root) != nil
  }()

  @Test("handles of images survive eviction", .needsImages, arguments: ImageFormat.available)
  func images(format: ImageFormat) throws {
    let fixture = try TreeFixture()
    defer { fixture.unmount("export") }
    try fixture.mountImage(format, of: ["a", "b"], at: "export")
    let handle = try fixture.tree().walk("b").handle
    try evict(fixture)
    let tree = try fixture.tree()
    #expect(try tree.content(try tree.object(handle, for: rootCaller)) == "b")
  }

  @Test(
    "handles of an overlay survive a copy-up and eviction",
    .enabled(if: hasOverlayIdentifiers, "needs overlayfs of Linux 6.6 or newer"),
    arguments: ["", ",index=on,nfs_export=on"])
  func copyUp(options: String) throws {
    let fixture = try TreeFixture()
    defer { for name in ["export", "layers"] { fixture.unmount(name) } }
    try mountOverlay(fixture, options: options)
    let paths = ["", "d", "d/e", "d/f"]
    let handles: [NfsFh4]
    do {
      let tree = try fixture.writable()
      #expect(tree.monitor.checkFileSystems().isEmpty)
      handles = try paths.map { try tree.walk($0).handle }
      // A copy-up within the same clock tick would keep the birth time.
      usleep(20_000)
      try tree.make("new", in: try tree.walk("d/e"))
      #expect(try tree.set(modeOnly(0o600), of: "d/f") == .NFS4_OK)
    }
    try evict(fixture)
    let tree = try fixture.writable()
    for (path, handle) in zip(paths, handles) {
      #expect(try tree.object(handle, for: rootCaller).handle == handle)
      #expect(try tree.walk(path).handle == handle)
    }
    #expect(try tree.names(try tree.object(handles[2], for: rootCaller)) == ["new"])
  }

  @Test(
    "a copy-up that breaks a hard link does not show the new contents under the other name",
    .needs(image: .overlay))
  func brokenLink() throws {
    let fixture = try TreeFixture()
    defer { for name in ["export", "layers"] { fixture.unmount(name) } }
    try mountOverlay(fixture, options: ",index=off")
    let tree = try fixture.tree()
    _ = try tree.walk("one")
    try fixture.shell("printf new > export/one")
    #expect(try tree.content(try tree.walk("two")) == "old")
    #expect(try tree.content(try tree.walk("one")) == "new")
  }

  @Test(
    "an overlay of several file systems without xino is reported, and keeps its layers apart",
    .needs(image: .overlay))
  func withoutXino() throws {
    let fixture = try TreeFixture()
    defer { for name in ["export", "one", "two"] { fixture.unmount(name) } }
    try fixture.shell("mkdir one two")
    try fixture.mountImage(.squashfs, of: ["a"], at: "one")
    try fixture.shell("rm image")
    try fixture.mountImage(.squashfs, of: ["b"], at: "two")
    try fixture.shell("mount -t overlay -o xino=off,lowerdir=$PWD/one:$PWD/two overlay export")
    let tree = try fixture.tree()
    #expect(tree.monitor.checkFileSystems().map { $0.summary.contains("xino=on") } == [true])
    for name in ["a", "b"] { #expect(try tree.content(try tree.walk(name)) == name) }
  }
}
