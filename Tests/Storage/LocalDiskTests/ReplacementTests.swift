import Foundation
import Glibc
import NFSv4
import Testing

@testable import Exports
@testable import Linux
@testable import LocalDisk
@testable import TestTree

/// A filehandle and a change attribute, which peers and clients use as the key of cached contents.
private struct CacheName: Hashable {
  var handle: NfsFh4
  var change: Changeid4
}

extension PosixTree {
  /// The cache name of each file, after checking that the file contains its own name.
  fileprivate func cacheNames(
    _ names: [String], in directory: String = ""
  ) throws -> [CacheName: String] {
    var found: [CacheName: String] = [:]
    for name in names {
      let object = try walk(directory + name)
      #expect(try content(object) == name)
      found[CacheName(handle: object.handle, change: try change(of: object))] = name
    }
    return found
  }

  /// Checks that no cache name was reused, and that no earlier handle leads to another file.
  fileprivate func expectNoReuse(
    of earlier: [CacheName: String], by names: [String], in directory: String = ""
  ) throws {
    #expect(try cacheNames(names, in: directory).keys.allSatisfy { earlier[$0] == nil })
    for cacheName in earlier.keys {
      let status = status { () throws(Nfsstat4) in try object(cacheName.handle, for: rootCaller) }
      #expect(status == .NFS4ERR_STALE)
    }
  }
}

/// File systems that are replaced, restored or rebuilt under an export.
@Suite(.needsRoot, .needs(.tmpfs)) struct ReplacementTests {
  private let old = ["b", "c", "d", "e"]
  private let new = ["a", "b", "c", "d", "e"]
  private static let modes: [Mode] = [.native, .indexed]
  private let fixture: TreeFixture

  init() throws { fixture = try TreeFixture() }

  private var afterReboot: PosixTree.Options {
    var options = PosixTree.Options()
    options.bootID = "another boot"
    return options
  }

  // Many hosts have no driver for ISO 9660, so GuestFileSystemTests repeats this suite in a guest.
  @Test("images are tested as squashfs", .needs(image: .squashfs)) func squashfs() {}
  @Test("images are tested as EROFS", .needs(image: .erofs)) func erofs() {}
  @Test("images are tested as ext4", .needs(image: .ext4)) func ext4() {}
  @Test("images are tested through squashfuse", .needs(image: .squashfuse)) func squashfuse() {}
  @Test("images are tested below an overlay", .needs(image: .overlay)) func overlay() {}

  @Test(
    "a restart keeps an image's cache names, and a rebuilt image reuses none",
    .needsImages, arguments: ImageFormat.available, modes)
  func rebuilt(format: ImageFormat, mode: Mode) throws {
    defer { fixture.unmount("export") }
    try fixture.mountImage(format, of: old, at: "export")
    let before = try fixture.tree(nil, mode.options).cacheNames(old)
    #expect(try fixture.tree(nil, mode.options).cacheNames(old) == before)
    let root = try fixture.tree(nil, mode.options).attributesOfRoot()

    fixture.unmount("export")
    try fixture.mountImage(format, of: new, at: "export")
    let tree = try fixture.tree(nil, mode.options)
    try tree.expectNoReuse(of: before, by: new)
    // Mounted clients keep their root and notice that it has changed.
    let newRoot = try tree.attributesOfRoot()
    #expect(newRoot.filehandle == root.filehandle && newRoot.fileid == root.fileid)
    #expect(newRoot.change != root.change)
  }

  @Test(
    "an image that replaces another in a running server reuses no cache name",
    .needsImages, arguments: ImageFormat.available, ["", "below/"])
  func swapped(format: ImageFormat, directory: String) throws {
    let point = "export/" + directory
    try fixture.shell("mkdir -p \(point)")
    defer { fixture.unmount(point) }
    try fixture.mountImage(format, of: old, at: point)
    let exports = [ExportDefinition(path: fixture.export, pseudo: "/", squash: .none)]
    let tree = try fixture.tree(exports)
    let before = try tree.cacheNames(old, in: directory)
    let file = try tree.open(try tree.walk(directory + "b"), for: rootCaller)
    let root = try tree.attributesOfRoot()

    fixture.unmount(point)
    try fixture.shell("rm -rf image; mkdir old; mv upper work old || true")
    try fixture.mountImage(format, of: new, at: point)
    // A mount below the export is noticed by a lookup, without a reload.
    if directory.isEmpty { try tree.exported.reload(exports) }
    try tree.expectNoReuse(of: before, by: new, in: directory)
    #expect(tree.isReplaced(file))
    #expect(try tree.attributesOfRoot().fileid == root.fileid)
  }

  @Test(
    "another mount of the same superblock, as in a new mount namespace, keeps the cache names",
    .needsImages, arguments: ImageFormat.available)
  func otherMountOfImage(format: ImageFormat) throws {
    defer { fixture.unmount("export") }
    try fixture.mountImage(format, of: old, at: "export")
    let before = try fixture.tree().cacheNames(old)
    try fixture.shell("mount --bind export export")
    #expect(try fixture.tree().cacheNames(old) == before)
  }

  @Test(
    "writable file systems keep cache names in another mount, and handles after a reboot",
    arguments: FileSystemKind.available)
  func ordinary(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    for name in old { try fixture.file("export/" + name, name) }
    let before = try fixture.tree().cacheNames(old)
    if kind != .local {
      try fixture.shell("mount --bind export export")
      defer { umount2(fixture.export, Int32(MNT_DETACH)) }
      #expect(try fixture.tree().cacheNames(old) == before)
    }
    let after = try fixture.tree(nil, afterReboot).cacheNames(old)
    #expect(Set(after.keys.map(\.handle)) == Set(before.keys.map(\.handle)))
    for (name, file) in after {
      #expect(before.allSatisfy { $0.value != file || $0.key.change < name.change })
    }
  }

  @Test(
    "a block-level copy has the same handles, but other change attributes and its own contents",
    .needs(.ext4), arguments: FileSystemKind.available.filter { [.ext4, .xfs].contains($0) },
    ["", "below/"])
  func cloned(kind: FileSystemKind, directory: String) throws {
    let point = "export/" + directory
    defer { fixture.unmount(point) }
    try fixture.shell(
      """
      mkdir -p \(point); truncate -s \(kind == .xfs ? 300 : 8)M one; mkfs.\(kind) -q one
      attach one \(point); printf b > \(point)/b; sync -f \(point)
      cp --sparse=always one two
      """)
    let exports = [ExportDefinition(path: fixture.export, pseudo: "/", squash: .none)]
    let tree = try fixture.tree(exports)
    let before = try #require(try tree.cacheNames(["b"], in: directory).keys.first)
    let file = try tree.open(try tree.walk(directory + "b"), for: rootCaller)

    try fixture.shell(
      """
      printf x > \(point)/b
      device=$(losetup -f --show two)
      mount \(kind == .xfs ? "-o nouuid" : "") $device \(point); losetup -d $device
      """)
    tree.monitor.retireReplacedMounts()
    try tree.exported.reload(exports)
    let object = try tree.object(before.handle, for: rootCaller)
    #expect(try tree.content(object) == "b")
    #expect(try tree.change(of: object) != before.change)
    #expect(tree.status { () throws(Nfsstat4) in try tree.version(of: file) } == .NFS4ERR_STALE)
  }

  @Test(
    "a file system that was unmounted may have been edited, so its change attributes differ",
    .needs(.ext4),
    arguments: FileSystemKind.available.filter { [.ext4, .xfs, .btrfs].contains($0) })
  func remounted(kind: FileSystemKind) throws {
    defer { fixture.unmount("export") }
    try fixture.shell(
      """
      truncate -s 300M image; mkfs.\(kind) -q image
      attach image export; printf b > export/b; sync -f export
      """)
    let before = try #require(try fixture.tree().cacheNames(["b"]).keys.first)
    let seen = HostClock.change()
    fixture.unmount("export")
    // A child process of another test may hold the old mount for a moment.
    try fixture.shell("for i in 1 2 3 4 5; do attach image export && exit; sleep 0.2; done; false")
    let tree = try fixture.tree()
    let version = try tree.version(of: try tree.object(before.handle, for: rootCaller))
    #expect(version.change != before.change)
    // The newer time prevents a client from reclaiming a delegation and keeping its cached data.
    #expect(version.changedAt > seen)
  }

  @Test("a btrfs snapshot in its source's place reuses no cache name", .needs(.btrfs))
  func snapshot() throws {
    let fixture = try TreeFixture(on: .btrfs)
    try fixture.shell("btrfs subvolume create export/live; printf b > export/live/b")
    let exports = [ExportDefinition(path: fixture.path("export/live"), pseudo: "/")]
    for (round, mode) in Self.modes.enumerated() {
      let before = try fixture.tree(exports, mode.options).cacheNames(["b"])
      try fixture.shell(
        "cd export; btrfs subvolume snapshot live new; mv live old\(round); mv new live")
      #expect(try fixture.tree(exports, mode.options).cacheNames(["b"]) != before)
    }
  }

  @Test(
    "an export whose path was replaced is reported as a problem until it is reloaded",
    arguments: ["mount -t tmpfs none export", "mv export old", "rmdir export; mkdir export"])
  func replacedRoot(command: String) throws {
    defer { fixture.unmount("export") }
    let exports = [ExportDefinition(path: fixture.export, pseudo: "/")]
    let tree = try fixture.tree(exports)
    tree.monitor.checkExportPaths()
    #expect(tree.problems.active.isEmpty)
    try fixture.shell(command)
    tree.monitor.checkExportPaths()
    #expect(tree.problems.active.map(\.kind) == ["export_replaced"])
    try fixture.shell("mkdir -p export")
    try tree.exported.reload(exports)
    tree.monitor.checkExportPaths()
    #expect(tree.problems.active.isEmpty)
  }

  @Test(
    "handles into a nested mount become stale without a lookup when it is gone",
    arguments: ["mount -t tmpfs none export/below", "umount -l export/below"])
  func replacedNestedMount(command: String) throws {
    defer { fixture.unmount("export/below") }
    try fixture.shell("mkdir export/below; mount -t tmpfs none export/below; echo > export/below/b")
    let tree = try fixture.tree()
    let handle = try tree.walk("below/b").handle
    tree.monitor.retireReplacedMounts()
    #expect(tree.registry.exports.first?.knownMounts.count == 2)
    try fixture.shell(command)
    _ = tree.monitor.checkFileSystems()
    #expect(throws: Nfsstat4.NFS4ERR_STALE) { try tree.object(handle, for: rootCaller) }
  }

  @Test("a file restored with its size and mtime has another cache name")
  func restored() throws {
    try fixture.shell("printf b > export/b; printf x > other; touch -r export/b other")
    let tree = try fixture.tree()
    let before = try #require(try tree.cacheNames(["b"]).keys.first)
    try fixture.shell("sleep 0.02; cp -a other export/b")
    #expect(try tree.change(of: try tree.walk("b")) != before.change)
  }

  @Test("an unchanged image file keeps its cache names after a reboot", .needs(image: .squashfs))
  func sameImage() throws {
    defer { fixture.unmount("export") }
    try fixture.mountImage(.squashfs, of: old, at: "export")
    let before = try fixture.tree().cacheNames(old)
    try fixture.remountImage(.squashfs, at: "export")
    #expect(try fixture.tree(nil, afterReboot).cacheNames(old) == before)
  }

  @Test("peers do not serve an image that is overwritten while mounted", .needs(image: .squashfs))
  func overwritten() throws {
    defer { fixture.unmount("export") }
    try fixture.mountImage(.squashfs, of: old, at: "export")
    let tree = try fixture.tree()
    let object = try tree.walk("b")
    let before = try tree.version(of: object)
    try fixture.shell("chmod 600 image")
    #expect(tree.monitor.checkFileSystems().isEmpty && before.isSettled)

    try fixture.buildImage(.squashfs, of: new)
    try fixture.shell("touch -r image new.img; cp -p new.img image; chmod 600 image")
    #expect(tree.monitor.checkFileSystems().map(\.kind) == ["image_overwritten"])
    let after = try tree.version(of: object)
    #expect(after.change != before.change && !after.isSettled)

    // The kernel still caches the old image, so this run must not vouch for the new one.
    var mixed: [CacheName: String] = [:]
    for name in old {
      let restarted = try fixture.tree()
      let object = try restarted.walk(name)
      mixed[CacheName(handle: object.handle, change: try restarted.change(of: object))] = name
    }
    try fixture.remountImage(.squashfs, at: "export")
    try fixture.tree().expectNoReuse(of: mixed, by: new)
  }

  @Test(
    "an overwritten image stays closed to peers until it is mounted again",
    .needs(image: .squashfs), arguments: [true, false])
  func overwrittenAndRestarted(whileRunning: Bool) throws {
    defer { fixture.unmount("export") }
    try fixture.mountImage(.squashfs, of: old, at: "export")
    do {
      let tree = try fixture.tree()
      _ = try tree.cacheNames(old)
      try fixture.buildImage(.squashfs, of: new)
      try fixture.shell("sleep 0.02; cat new.img > image")
      if whileRunning {
        #expect(tree.monitor.checkFileSystems().map(\.kind) == ["image_overwritten"])
        // The overwritten file is gone, so only the stored record shows that it was overwritten.
        try fixture.shell("mv new.img image")
      }
    }
    for _ in 0..<2 {
      let tree = try fixture.tree()
      #expect(tree.monitor.checkFileSystems().map(\.kind) == ["image_overwritten"])
      #expect(try !tree.version(of: try tree.walk("b")).isSettled)
    }
    try fixture.remountImage(.squashfs, at: "export")
    let tree = try fixture.tree()
    #expect(tree.monitor.checkFileSystems().isEmpty)
    #expect(try tree.version(of: try tree.walk("b")).isSettled)
  }

  @Test("a lost or corrupt record starts a new generation", arguments: ["rm", "echo x >"])
  func lostRecord(damage: String) throws {
    try fixture.file("export/b", "b")
    let before = try #require(try fixture.tree().cacheNames(["b"]).keys.first)
    try fixture.shell(damage + " state/generations.json")
    let tree = try fixture.tree()
    #expect(try tree.change(of: try tree.object(before.handle, for: rootCaller)) != before.change)
  }
}

extension PosixTree {
  fileprivate func attributesOfRoot() throws -> FileAttributes {
    try attributes(of: try object(try root().handle, for: rootCaller), mask: Bitmap4())
  }
}
