import Glibc
import NFSv4
import Testing
import VFS

@testable import Exports
@testable import Linux
@testable import LocalDisk
@testable import TestTree

@Suite struct WritingTests {
  private func opened(
    _ tree: PosixTree, _ name: String, for caller: Caller = rootCaller
  ) throws(Nfsstat4) -> PosixFile {
    try tree.open(
      try tree.walk(name), access: [.read, .write], ownerOverride: false, for: caller)
  }

  @Test("written data is read back, at any offset and stability level", arguments: Mode.allCases)
  func writing(mode: Mode) throws {
    let fixture = try TreeFixture()
    let tree = try fixture.writable(mode)
    let file = try #require(try tree.make("f").file)
    for stability: StableHow4 in [.UNSTABLE4, .DATA_SYNC4, .FILE_SYNC4] {
      let result = try bytes("content").withUnsafeBytes { data in
        try tree.writer.write(file, at: 10, data, stability: stability)
      }
      #expect(result.count == 7)
      #expect(result.committed.rawValue >= stability.rawValue)
    }
    #expect(try tree.take(file) == String(repeating: "\0", count: 10) + "content")
    #expect(try tree.put("", at: 1_000, to: file) == 0)
    #expect(try tree.put("", at: 1_000, to: file, stability: .FILE_SYNC4) == 0)
    #expect(try tree.version(of: file).size == 17)
    let far: UInt64 = 10_000_000_000_000
    try tree.put("far", at: far, to: file)
    #expect(try tree.take(file, at: far) == "far")
    #expect(fixture.status("f").st_size == off_t(far) + 3)
    try tree.writer.commit(file)
    try tree.writer.commit(try tree.openUnchecked(try tree.walk("f")))
  }

  @Test("a write beyond the maximum file size gets NFS4ERR_FBIG", arguments: Mode.allCases)
  func tooLarge(mode: Mode) throws {
    let fixture = try TreeFixture()
    let tree = try fixture.writable(mode)
    let file = try #require(try tree.make("f").file)
    for offset in [UInt64(Int64.max) - 2, UInt64(Int64.max), UInt64(Int64.max) + 1, .max - 1, .max]
    {
      #expect(
        tree.status { () throws(Nfsstat4) in try tree.put("abc", at: offset, to: file) }
          == .NFS4ERR_FBIG)
      #expect(
        tree.status { () throws(Nfsstat4) in try tree.writer.allocate(file, at: offset, count: 3) }
          == .NFS4ERR_FBIG)
    }
    #expect(try tree.version(of: file).size == 0)
  }

  @Test(
    "writing clears set-user-ID and set-group-ID, except for the superuser",
    .needsRoot, arguments: Mode.allCases)
  func privilegedBits(mode: Mode) throws {
    let fixture = try TreeFixture()
    let tree = try fixture.writable(mode)
    for (bits, kept) in [(mode_t(0o6777), mode_t(0o777)), (0o2767, 0o2767), (0o777, 0o777)] {
      // Use one of the writer's groups; otherwise the kernel always clears set-group-ID.
      try fixture.file("export/f", mode: bits, uid: 1001, gid: 2000)
      chmod(fixture.path("export/f"), bits)
      try tree.put("x", at: 0, to: try opened(tree, "f", for: rootCaller))
      #expect(fixture.status("f").st_mode & 0o7777 == bits)
      if bits == 0o2767 { continue }
      try tree.put("x", at: 0, to: try opened(tree, "f", for: alice))
      #expect(fixture.status("f").st_mode & 0o7777 == kept)
    }
  }

  @Test(
    "set-group-ID without group execute survives a write or truncate by a group member",
    .needsRoot, arguments: Mode.allCases)
  func groupMark(mode: Mode) throws {
    let fixture = try TreeFixture()
    let tree = try fixture.writable(mode)
    // Alice has the file's group as a supplementary group, and the file's owner does not.
    for (writer, kept) in [(alice, mode_t(0o2767)), (bob, 0o767)] {
      try fixture.file("export/f", "content", mode: 0o2767, uid: 1001, gid: 2000)
      try tree.put("x", at: 0, to: try opened(tree, "f", for: writer))
      #expect(fixture.status("f").st_mode & 0o7777 == kept)
      chmod(fixture.path("export/f"), 0o2767)
      #expect(try tree.set(attributesWith { $0.size = 1 }, of: "f", for: writer) == .NFS4_OK)
      #expect(fixture.status("f").st_mode & 0o7777 == kept)
    }
  }

  @Test(
    "a full file system returns a short write and then NFS4ERR_NOSPC",
    .needsRoot, .needs(.tmpfs), arguments: Mode.allCases)
  func full(mode: Mode) throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/m")
    let path = fixture.path("export/m")
    try #require(mount("tmpfs", path, "tmpfs", 0, "size=256k,nr_inodes=5") == 0)
    defer { umount2(path, Int32(MNT_DETACH)) }
    chmod(path, 0o777)
    let tree = try fixture.writable(mode)
    let directory = try tree.walk("m")
    let new = try tree.make("f", in: directory, for: alice)
    let file = try #require(new.file)
    let much = [UInt8](repeating: 120, count: 1 << 20)
    let written = try tree.put(much, at: 0, to: file)
    #expect(written > 0 && written <= 256 << 10)
    #expect(try tree.version(of: file).size == UInt64(written))
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.put(much, at: UInt64(written), to: file) }
        == .NFS4ERR_NOSPC)
    #expect(
      tree.status { () throws(Nfsstat4) in
        try tree.writer.allocate(file, at: 1 << 20, count: 1 << 20)
      }
        == .NFS4ERR_NOSPC)
    var last = Nfsstat4.NFS4_OK
    for index in 0..<10 where last == .NFS4_OK {
      last = tree.status { () throws(Nfsstat4) in
        try tree.makeDirectory("d\(index)", in: directory, for: alice)
      }
    }
    #expect(last == .NFS4ERR_NOSPC)
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.make("g", in: directory, for: alice) }
        == .NFS4ERR_NOSPC)
  }

  @Test(
    "other users cannot use the space reserved for the superuser", .needsRoot,
    .needs(.ext4))
  func reserved() throws {
    let fixture = try TreeFixture(on: .ext4)
    chmod(fixture.export, 0o777)
    let tree = try fixture.writable()
    let file = try #require(try tree.make("f", for: alice).file)
    let root = try Linux.open(path: fixture.export, flags: O_RDONLY)
    let status = try Linux.fileSystemStatus(of: root)
    #expect(status.blocks_free > status.blocks_available)
    let available = status.blocks_available * status.block_bytes
    #expect(
      tree.status { () throws(Nfsstat4) in
        try tree.writer.allocate(file, at: 0, count: available + 1 << 20)
      } == .NFS4ERR_NOSPC)
    let superusers = try opened(tree, "f")
    #expect(
      tree.status { () throws(Nfsstat4) in
        try tree.writer.allocate(superusers, at: 0, count: available + 1 << 20)
      } == .NFS4_OK)
  }

  @Test(
    "a file system that is mounted read-only gets NFS4ERR_ROFS", .needsRoot,
    .needs(.tmpfs), arguments: Mode.allCases)
  func readOnlyMount(mode: Mode) throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/m")
    let path = fixture.path("export/m")
    try #require(mount("tmpfs", path, "tmpfs", 0, nil) == 0)
    defer { umount2(path, Int32(MNT_DETACH)) }
    try fixture.file("export/m/f")
    #expect(mount("tmpfs", path, "tmpfs", UInt(MS_REMOUNT | MS_RDONLY), nil) == 0)
    let tree = try fixture.writable(mode)
    let directory = try tree.walk("m")
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.make("g", in: directory) } == .NFS4ERR_ROFS)
    #expect(
      tree.status { () throws(Nfsstat4) in
        try tree.mutator.remove(bytes("f"), in: directory, expecting: .anything, for: rootCaller)
      } == .NFS4ERR_ROFS)
    #expect(try tree.set(modeOnly(0), of: "m/f") == .NFS4ERR_ROFS)
    #expect(
      tree.status { () throws(Nfsstat4) in try opened(tree, "m/f") } == .NFS4ERR_ROFS)
  }

  @Test(
    "SEEK finds data and holes, and the end counts as a hole", arguments: FileSystemKind.available)
  func seeking(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let tree = try fixture.writable()
    let file = try #require(try tree.make("f").file)
    let unit: UInt64 = 1 << 20
    let data = [UInt8](repeating: 1, count: Int(unit))
    try tree.put(data, at: unit, to: file)
    _ = tree.writer.setAttributes(
      attributesWith { $0.size = 4 * unit }, of: try tree.walk("f"), through: file,
      for: rootCaller)
    func seek(_ what: DataContent4, _ offset: UInt64) throws -> [UInt64] {
      let found = try tree.seek(file, from: offset, to: what)
      return [found.isEnd ? 1 : 0, found.offset / unit]
    }
    if kind == .ramfs {
      // This file system does not report holes, so the whole file counts as data.
      #expect(try seek(.NFS4_CONTENT_DATA, 0) == [0, 0])
      #expect(try seek(.NFS4_CONTENT_HOLE, 0) == [1, 4])
    } else {
      #expect(try seek(.NFS4_CONTENT_DATA, 0) == [0, 1])
      #expect(try seek(.NFS4_CONTENT_HOLE, 0) == [0, 0])
      #expect(try seek(.NFS4_CONTENT_HOLE, unit) == [0, 2])
      #expect(try seek(.NFS4_CONTENT_DATA, 2 * unit) == [1, 4])
      #expect(try seek(.NFS4_CONTENT_HOLE, 4 * unit - 1) == [0, 3])
    }
    for what: DataContent4 in [.NFS4_CONTENT_DATA, .NFS4_CONTENT_HOLE] {
      for offset in [4 * unit, 4 * unit + 1, .max] {
        #expect(
          tree.status { () throws(Nfsstat4) in try tree.seek(file, from: offset, to: what) }
            == .NFS4ERR_NXIO)
      }
    }
  }

  @Test(
    "ALLOCATE and DEALLOCATE work where the file system supports them",
    arguments: FileSystemKind.available)
  func allocating(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let tree = try fixture.writable()
    let new = try tree.make("f", String(repeating: "x", count: 10_000))
    let file = try #require(new.file)
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.writer.allocate(file, at: 0, count: 0) }
        == .NFS4ERR_INVAL)
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.writer.deallocate(file, at: 0, count: 0) }
        == .NFS4ERR_INVAL)
    let before = try tree.change(of: new.object)
    let allocated = tree.status { () throws(Nfsstat4) in
      try tree.writer.allocate(file, at: 5_000, count: 100_000)
    }
    if allocated == .NFS4ERR_NOTSUPP {
      #expect([.ramfs, .ext3].contains(kind))
      return
    }
    #expect(allocated == .NFS4_OK)
    #expect(try tree.version(of: file).size == 105_000)
    #expect(try tree.change(of: new.object) > before)
    try tree.writer.deallocate(file, at: 1, count: 9_998)
    #expect(try tree.take(file).prefix(10_000) == "x" + String(repeating: "\0", count: 9_998) + "x")
    try tree.writer.deallocate(file, at: 9_000, count: .max)
    #expect(try tree.version(of: file).size == 105_000)
    #expect(try tree.take(file, at: 9_990).allSatisfy { $0 == "\0" })
    try tree.writer.deallocate(file, at: UInt64(Int64.max), count: 1)
  }

  @Test(
    "COPY works in slices, within a file and to another file system",
    arguments: FileSystemKind.available)
  func copying(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    try fixture.directory("other")
    let tree = try fixture.tree([
      ExportDefinition(path: fixture.export, pseudo: "/a", squash: .none, isWritable: true),
      ExportDefinition(path: fixture.path("other"), pseudo: "/b", squash: .none, isWritable: true),
    ])
    // The period is prime, so that a slice at a wrong offset differs.
    var content = (0..<65_521).map { UInt8(truncatingIfNeeded: $0 &* 7 &+ $0 >> 8) }
    while content.count < 6_000_000 { content += content }
    content.removeLast(content.count - 6_000_000)
    let source = try tree.make("f", in: try tree.walk("a"))
    let from = try #require(source.file)
    try tree.put(content, at: 0, to: from)
    for directory in ["a", "b"] {
      let target = try tree.make("g", in: try tree.walk(directory))
      let to = try #require(target.file)
      var done: UInt64 = 0
      var slices = 0
      while true {
        let before = try tree.change(of: target.object)
        let count = try tree.writer.copy(
          from: from, at: done, to: to, at: done + 1, count: .max - done - 1 >> 2)
        if count == 0 { break }
        #expect(count <= 4 << 20)
        #expect(try tree.change(of: target.object) > before)
        done += count
        slices += 1
      }
      #expect(done == 6_000_000)
      #expect(slices >= 2)
      let path = directory == "a" ? fixture.path("export/g") : fixture.path("other/g")
      let file = Glibc.open(path, O_RDONLY)
      defer { close(file) }
      var copy = [UInt8](repeating: 0, count: content.count + 10)
      #expect(read(file, &copy, copy.count) == content.count + 1)
      #expect(memcmp(Array(copy[1...content.count]), content, content.count) == 0)
    }
    #expect(
      tree.status { () throws(Nfsstat4) in
        try tree.writer.copy(from: from, at: 0, to: from, at: 10, count: 11)
      } == .NFS4ERR_INVAL)
    #expect(try tree.writer.copy(from: from, at: 0, to: from, at: 10, count: 10) == 10)
    #expect(try tree.writer.copy(from: from, at: 0, to: from, at: 10, count: 0) == 0)
    #expect(try tree.writer.copy(from: from, at: 6_000_000, to: from, at: 0, count: 5) == 0)
    #expect(
      tree.status { () throws(Nfsstat4) in
        try tree.writer.copy(from: from, at: 0, to: from, at: .max, count: 5)
      } == .NFS4ERR_FBIG)
  }

  @Test(
    "CLONE shares blocks where supported, and otherwise fails with NFS4ERR_NOTSUPP",
    arguments: FileSystemKind.available)
  func cloning(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let tree = try fixture.writable()
    let source = try tree.make("f")
    let from = try #require(source.file)
    let content = [UInt8](repeating: 7, count: 1 << 20)
    try tree.put(content, at: 0, to: from)
    let target = try tree.make("g")
    let to = try #require(target.file)
    func clone(_ offset: UInt64, _ targetOffset: UInt64, _ count: UInt64) -> Nfsstat4 {
      tree.status { () throws(Nfsstat4) in
        try tree.writer.clone(from: from, at: offset, to: to, at: targetOffset, count: count)
      }
    }
    let block = try tree.attributes(of: source.object, mask: Bitmap4()).cloneBlksize
    #expect((block != nil) == [.xfs, .btrfs].contains(kind) || kind == .local)
    let before = try tree.change(of: target.object)
    let first = clone(0, 0, 0)
    guard let block else {
      #expect(first == .NFS4ERR_NOTSUPP)
      return
    }
    #expect(first == .NFS4_OK)
    #expect(try tree.change(of: target.object) > before)
    #expect(try tree.version(of: to).size == 1 << 20)
    #expect(clone(0, UInt64(block), UInt64(block)) == .NFS4_OK)
    #expect(clone(1, 0, UInt64(block)) == .NFS4ERR_INVAL)
    #expect(clone(0, 1, UInt64(block)) == .NFS4ERR_INVAL)
    #expect(clone(0, 0, 2 << 20) == .NFS4ERR_INVAL)
    #expect(clone(2 << 20, 0, 1) == .NFS4ERR_INVAL)
  }

  @Test("the thread's identity is restored after a write", .needsRoot)
  func restored() throws {
    let fixture = try TreeFixture()
    chmod(fixture.export, 0o777)
    let tree = try fixture.writable()
    guard case .switching(let local) = tree.host.callers else { return }
    for index in 0..<50 {
      let new = try tree.make("f\(index)", "content", for: alice)
      let file = try #require(new.file)
      _ = tree.status { () throws(Nfsstat4) in try tree.put("x", at: .max, to: file) }
      _ = tree.status { () throws(Nfsstat4) in try tree.make("f\(index)", for: bob) }
      _ = try tree.set(modeOnly(0), of: "f\(index)", for: bob)
    }
    #expect(CallerMode.currentIdentity() == local)
  }
}
