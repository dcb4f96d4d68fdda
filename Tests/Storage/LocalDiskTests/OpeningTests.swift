import Glibc
import NFSv4
import Synchronization
import Testing
import VFS

@testable import Exports
@testable import LocalDisk
@testable import TestTree

@Suite struct OpeningTests {
  private let fixture: TreeFixture

  init() throws { fixture = try TreeFixture() }

  @Test("opening for writing in a read-only export gets NFS4ERR_ROFS", arguments: Mode.allCases)
  func readOnly(mode: Mode) throws {
    try fixture.file("export/f", mode: 0o666)
    let tree = try fixture.tree(nil, mode.options)
    let object = try tree.walk("f")
    #expect(tree.writer.isReadOnly(object, for: rootCaller))
    for access: FileAccess in [.write, [.read, .write]] {
      #expect(
        tree.status { () throws(Nfsstat4) in
          try tree.open(object, access: access, ownerOverride: true, for: rootCaller)
        } == .NFS4ERR_ROFS)
    }
    #expect(
      try !fixture.writable(mode).writer.isReadOnly(fixture.writable(mode).root(), for: rootCaller))
  }

  @Test(
    "opening checks only the permission class that matches the caller", .needsRoot,
    arguments: Mode.allCases)
  func rights(mode: Mode) throws {
    let tree = try fixture.writable(mode)
    for bits: mode_t in 0..<8 {
      try fixture.file("export/\(bits)", mode: bits << 6, uid: 1000)
      let object = try tree.walk("\(bits)")
      for access: FileAccess in [.read, .write, [.read, .write]] {
        let status = tree.status { () throws(Nfsstat4) in
          try tree.open(object, access: access, ownerOverride: false, for: alice)
        }
        // Execute permission allows reading, but only in a read-only open.
        let isReadable = !access.contains(.read) || bits & (access == .read ? 5 : 4) != 0
        let isWritable = !access.contains(.write) || bits & 2 != 0
        #expect(status == (isReadable && isWritable ? .NFS4_OK : .NFS4ERR_ACCESS))
        #expect(
          tree.status { () throws(Nfsstat4) in
            try tree.open(object, access: access, ownerOverride: true, for: alice)
          } == .NFS4_OK)
        #expect(
          tree.status { () throws(Nfsstat4) in
            try tree.open(object, access: access, ownerOverride: true, for: bob)
          } == .NFS4ERR_ACCESS)
      }
    }
  }

  @Test("an open allows only the access that it was opened for", arguments: Mode.allCases)
  func openMode(mode: Mode) throws {
    try fixture.file("export/f", "content")
    let tree = try fixture.writable(mode)
    let object = try tree.walk("f")
    let reading = try tree.open(object, for: rootCaller)
    let writing = try tree.open(object, access: .write, ownerOverride: false, for: rootCaller)
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.put("x", at: 0, to: reading) }
        == .NFS4ERR_OPENMODE)
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.take(writing) } == .NFS4ERR_OPENMODE)
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.writer.allocate(reading, at: 0, count: 1) }
        == .NFS4ERR_OPENMODE)
    #expect(
      tree.status { () throws(Nfsstat4) in
        try tree.writer.copy(from: writing, at: 0, to: writing, at: 100, count: 1)
      } == .NFS4ERR_OPENMODE)
  }

  @Test(
    "an upgrade keeps the existing access and checks only the added access", .needsRoot,
    arguments: Mode.allCases)
  func upgrade(mode: Mode) throws {
    try fixture.file("export/f", "content", mode: 0o600, uid: 1000)
    let tree = try fixture.writable(mode)
    let object = try tree.walk("f")
    let reading = try tree.open(object, for: alice)
    chmod(fixture.path("export/f"), 0o400)
    #expect(
      tree.status { () throws(Nfsstat4) in
        try tree.writer.upgrade(reading, adding: .write, for: alice)
      } == .NFS4ERR_ACCESS)
    chmod(fixture.path("export/f"), 0o200)
    let both = try tree.writer.upgrade(reading, adding: .write, for: alice)
    #expect(both.access == [.read, .write])
    try tree.put("C", at: 0, to: both)
    #expect(try tree.take(both) == "Content")
    #expect(try tree.writer.upgrade(both, adding: .write, for: alice) === both)
    #expect(reading.access == .read)
  }

  @Test(
    "upgrading a downgraded open checks the current permissions and rules",
    .needsRoot, arguments: Mode.allCases)
  func widenedAgain(mode: Mode) throws {
    try fixture.file("export/f", "content", mode: 0o602)
    let tree = try fixture.writable(mode)
    let object = try tree.walk("f")
    // A downgrade keeps this descriptor; only the server's state records the access mode.
    let writing = try tree.open(object, access: .write, ownerOverride: false, for: alice)
    let widen = { () throws(Nfsstat4) in
      _ = try tree.writer.upgrade(writing, adding: .write, for: alice)
    }
    #expect(tree.status(widen) == .NFS4_OK)
    chmod(fixture.path("export/f"), 0o600)
    #expect(tree.status(widen) == .NFS4ERR_ACCESS)
    chmod(fixture.path("export/f"), 0o602)
    #expect(tree.status(widen) == .NFS4_OK)
    _ = try tree.exported.reload([
      ExportDefinition(path: fixture.export, pseudo: "/", squash: .none)
    ])
    #expect(tree.status(widen) == .NFS4ERR_ROFS)
  }

  @Test("directories, links and devices cannot be opened for writing", arguments: Mode.allCases)
  func types(mode: Mode) throws {
    try fixture.directory("export/d")
    symlink("d", fixture.path("export/l"))
    mkfifo(fixture.path("export/p"), 0o666)
    let tree = try fixture.writable(mode)
    let expected: [(String, Nfsstat4)] = [
      ("d", .NFS4ERR_ISDIR), ("l", .NFS4ERR_SYMLINK), ("p", .NFS4ERR_WRONG_TYPE),
    ]
    for (name, status) in expected {
      let object = try tree.walk(name)
      #expect(
        tree.status { () throws(Nfsstat4) in
          try tree.open(object, access: .write, ownerOverride: true, for: rootCaller)
        } == status)
    }
  }

  @Test("opening a running executable for writing fails with NFS4ERR_SHARE_DENIED")
  func executed() throws {
    let tree = try fixture.writable()
    // Let another process write the file, because a concurrently forked child would inherit our
    // descriptor.
    let path = fixture.path("export/echo")
    #expect(try RunningProgram("cp", ["/bin/cat", path]).succeeds())
    let process = try RunningProgram(path, [])
    defer { process.stop() }
    #expect(try process.replies())
    #expect(
      tree.status { () throws(Nfsstat4) in
        try tree.open(
          try tree.walk("echo"), access: .write, ownerOverride: false, for: rootCaller)
      } == .NFS4ERR_SHARE_DENIED)
  }

  @Test(
    "ACCESS grants modify rights by the same permissions", .needsRoot,
    arguments: Mode.allCases)
  func access(mode: Mode) throws {
    let tree = try fixture.writable(mode)
    for bits: mode_t in 0..<8 {
      try fixture.file("export/f\(bits)", mode: bits)
      let granted = try tree.access(to: try tree.walk("f\(bits)"), wanted: 0x1ff, for: bob)
      #expect(granted & 0x8c == (bits & 2 != 0 ? 0x8c : 0))
      #expect(granted & 0x10 == 0)
      try fixture.directory("export/d\(bits)", mode: bits)
      let ofDirectory = try tree.access(to: try tree.walk("d\(bits)"), wanted: 0x1ff, for: bob)
      #expect(ofDirectory & 0x1c == (bits & 3 == 3 ? 0x1c : 0))
    }
  }

  @Test("a removed file's handle resolves only while the server keeps the file open")
  func kept() throws {
    try fixture.file("export/f", "content")
    let tree = try fixture.tree()
    let object = try tree.walk("f")
    var kept: PosixFile? = tree.keepAlive(object)
    #expect(unlink(fixture.path("export/f")) == 0)
    let again = try tree.object(object.handle, for: rootCaller)
    #expect(try tree.take(try tree.open(again, for: rootCaller)) == "content")
    #expect(kept.map { tree.closesWithoutBlocking($0) } == false)
    kept = nil
    #expect(
      tree.status { () throws(Nfsstat4) in
        _ = try tree.version(of: try tree.object(object.handle, for: rootCaller))
      } == .NFS4ERR_STALE)
  }

  @Test(
    "a local process that has a file open or mapped for writing is detected", .needsRoot)
  func beingWritten() throws {
    try fixture.file("export/f", "content")
    let tree = try fixture.tree()
    let file = try tree.open(try tree.walk("f"), for: rootCaller)
    #expect(!tree.isBeingWritten(file) && tree.closesWithoutBlocking(file))
    let writer = open(fixture.path("export/f"), O_RDWR)
    #expect(tree.isBeingWritten(file))
    let page = mmap(nil, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, writer, 0)
    close(writer)
    #expect(tree.isBeingWritten(file))
    munmap(page, 4096)
    #expect(!tree.isBeingWritten(file))
  }

  @Test(
    "a file's change attribute changes when a local writable mapping ends",
    .needsRoot)
  func mapped() throws {
    try fixture.file("export/f", "content")
    let tree = try fixture.tree()
    let file = try tree.open(try tree.walk("f"), for: rootCaller)
    let writer = open(fixture.path("export/f"), O_RDWR)
    let page = try #require(mmap(nil, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, writer, 0))
    close(writer)
    memset(page, 1, 7)
    tree.trackLocalWriter(of: file)
    let read = try tree.change(of: file.object)
    // The kernel does not update the timestamp for this write.
    memset(page, 2, 7)
    tree.localWriters.settle()
    #expect(try tree.change(of: file.object) == read)
    munmap(page, 4096)
    tree.localWriters.settle()
    let written = try tree.change(of: file.object)
    #expect(written > read)
    tree.localWriters.settle()
    #expect(try tree.change(of: file.object) == written)
  }

  @Test("a local open for writing waits until the watch is released", .needsRoot)
  func watched() throws {
    try fixture.file("export/f", "content")
    let tree = try fixture.tree()
    let file = try tree.open(try tree.walk("f"), for: rootCaller)
    #expect(tree.takeReadLease(on: file) == nil, "no handler is installed")
    let told = Mutex<[NfsFh4]>([])
    tree.localWriters.onLeaseBreak = { file in told.withLock { $0.append(file) } }
    var first = tree.takeReadLease(on: file)
    var second = tree.takeReadLease(on: file)
    #expect(first != nil && second != nil && !tree.isBeingWritten(file))
    func openForWriting() -> Bool {
      let writer = open(fixture.path("export/f"), O_WRONLY | O_NONBLOCK)
      defer { if writer >= 0 { close(writer) } }
      return writer >= 0
    }
    #expect(!openForWriting() && errno == EWOULDBLOCK)
    while told.withLock({ $0.isEmpty }) { usleep(1000) }
    #expect(told.withLock { $0.first } == file.object.handle && tree.isBeingWritten(file))
    first = nil
    #expect(!openForWriting())
    second = nil
    #expect(openForWriting() && !tree.isBeingWritten(file))
    let writer = open(fixture.path("export/f"), O_WRONLY)
    #expect(tree.takeReadLease(on: file) == nil)
    close(writer)
    #expect(tree.takeReadLease(on: file) != nil)
  }

  @Test("all readers of a file share a descriptor, which is closed some time after the last")
  func shared() throws {
    try fixture.file("export/f", "content")
    let tree = try fixture.tree()
    let object = try tree.walk("f")
    var files = try (0..<3).map { _ in try tree.open(object, for: rootCaller) }
    let number = try #require(files.first?.descriptor.number)
    #expect(files.allSatisfy { $0.descriptor.number == number })
    files.removeLast(2)
    #expect(fcntl(number, F_GETFD) != -1)
    files = []
    tree.cache.closeIdleReaders()
    #expect(fcntl(number, F_GETFD) == -1)
  }
}
