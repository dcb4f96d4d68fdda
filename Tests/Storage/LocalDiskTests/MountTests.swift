import Glibc
import NFSv4
import Testing

@testable import Linux
@testable import LocalDisk
@testable import TestTree

@Suite(.needsRoot, .needs(.tmpfs)) struct MountTests {
  @Test(
    "a lookup crosses into a file system mounted below an export, which has its own fsid",
    .needs(.tmpfs), arguments: Mode.allCases)
  func crossing(mode: Mode) throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/d")
    try fixture.directory("export/d/with space")
    try fixture.file("export/d/with space/covered")
    var covered = stat()
    #expect(lstat(fixture.path("export/d/with space"), &covered) == 0)
    let mounted = try #require(TestMount("tmpfs", on: fixture.path("export/d/with space")))
    try fixture.directory("export/d/with space/sub")
    try fixture.file("export/d/with space/sub/f", "content")
    var handles: [NfsFh4] = []
    do {
      let tree = try fixture.tree(nil, mode.options)
      let above = try tree.walk("d")
      let root = try tree.walk("d/with space")
      #expect(try tree.names(root) == ["sub"])
      let outside = try tree.attributes(of: above, mask: Bitmap4())
      let inside = try tree.attributes(of: root, mask: Bitmap4())
      #expect(inside.fsid != outside.fsid)
      #expect(inside.mountedOnFileid == UInt64(covered.st_ino))
      #expect(inside.fileid != inside.mountedOnFileid)
      let entry = try #require(try tree.list(above, mask: Bitmap4(.max, .max)).first)
      #expect(entry.attributes.fsid == inside.fsid)
      #expect(entry.attributes.mountedOnFileid == inside.mountedOnFileid)
      #expect(entry.attributes.filehandle == root.handle)
      #expect(try tree.parent(of: root, for: rootCaller).handle == above.handle)
      for path in ["d/with space", "d/with space/sub", "d/with space/sub/f"] {
        handles.append(try tree.walk(path).handle)
      }
    }
    let tree = try fixture.tree(nil, mode.options)
    for handle in handles.reversed() {
      #expect(try tree.object(handle, for: rootCaller).handle == handle)
    }
    let sub = try tree.object(handles[1], for: rootCaller)
    #expect(try tree.parent(of: sub, for: rootCaller).handle == handles[0])
    #expect(try tree.content(try tree.object(handles[2], for: rootCaller)) == "content")
    withExtendedLifetime(mounted) {}
  }

  @Test("handles of a file system that was replaced are stale", .needs(.btrfs))
  func replaced() throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/disk")
    var handles: [NfsFh4] = []
    // The second file system uses the same inode numbers for different files.
    for names in [["a", "b"], ["b", "a"]] {
      let mounted = try #require(TestMount(.btrfs, on: fixture.path("export/disk")))
      for name in names { try fixture.file("export/disk/" + name, name) }
      let tree = try fixture.tree()
      for handle in handles {
        let status = tree.status { () throws(Nfsstat4) in
          try tree.object(handle, for: rootCaller)
        }
        #expect(status == .NFS4ERR_STALE)
      }
      handles = try names.map { try tree.walk("disk/" + $0).handle }
      for (handle, name) in zip(handles, names) {
        #expect(try tree.content(try tree.object(handle, for: rootCaller)) == name)
      }
      mounted.unmount()
    }
  }

  @Test(
    "a snapshot is not confused with its source", .needs(.btrfs),
    arguments: Mode.allCases)
  func snapshots(mode: Mode) throws {
    let fixture = try TreeFixture(on: .btrfs)
    func btrfs(_ words: String...) throws {
      try #require(try RunningProgram("btrfs", ["subvolume"] + words).succeeds())
    }
    let (live, backup) = (fixture.path("export/live"), fixture.path("export/backup"))
    try btrfs("create", live)
    try fixture.directory("export/live/d")
    try fixture.file("export/live/d/f", "old")
    try btrfs("snapshot", live, backup)
    // Wait, because very recent changes are not cached.
    usleep(50_000)
    let tree = try fixture.tree(nil, mode.options)
    if mode.options.forcesIndex {
      // Without kernel file handles, the two cannot be distinguished.
      for name in ["live", "backup"] {
        #expect(tree.status { () throws(Nfsstat4) in try tree.walk(name) } == .NFS4ERR_ACCESS)
      }
      return
    }
    for _ in 0..<2 {
      let (one, other) = (try tree.walk("live/d/f"), try tree.walk("backup/d/f"))
      #expect(one.handle != other.handle)
      let file = other.backing
      #expect(try Linux.status(of: file.descriptor).device != file.mount.device)
    }
    #expect(try tree.walk("live/d").handle != tree.walk("backup/d").handle)
  }

  @Test(
    "a handle into an unmounted file system gets NFS4ERR_STALE", .needs(.tmpfs),
    arguments: Mode.allCases)
  func unmounted(mode: Mode) throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/m")
    let handle: NfsFh4
    do {
      let mounted = try #require(TestMount("tmpfs", on: fixture.path("export/m")))
      try fixture.file("export/m/f")
      handle = try fixture.tree(nil, mode.options).walk("m/f").handle
      withExtendedLifetime(mounted) {}
    }
    let tree = try fixture.tree(nil, mode.options)
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.object(handle, for: rootCaller) }
        == .NFS4ERR_STALE)
  }

  @Test(
    "kernel pseudo file systems such as proc are not entered", .needs(.tmpfs),
    arguments: Mode.allCases)
  func kernelFileSystems(mode: Mode) throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/proc")
    let mounted = try #require(TestMount("proc", on: fixture.path("export/proc")))
    let tree = try fixture.tree(nil, mode.options)
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.walk("proc") } == .NFS4ERR_ACCESS)
    let entry = try #require(
      try tree.list(try tree.root(), mask: Bitmap4(attributes: [FATTR4.SIZE])).first)
    #expect(entry.name == bytes("proc"))
    #expect(entry.attributes.rdattrError == .NFS4ERR_ACCESS)
    withExtendedLifetime(mounted) {}
  }
}
