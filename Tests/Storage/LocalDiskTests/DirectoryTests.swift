import Glibc
import NFSv4
import TestSupport
import Testing

@testable import Linux
@testable import LocalDisk
@testable import TestTree

@Suite struct DirectoryTests {
  private let fixture: TreeFixture

  init() throws { fixture = try TreeFixture() }

  @Test("a listing has a version once the directory has been unchanged for a moment")
  func version() throws {
    let tree = try fixture.writable()
    let root = try tree.root()
    try tree.make("f")
    // On a busy machine, that moment may pass before the query. The kernel's clock cannot be
    // stopped, so check that it really has passed, and change the directory again.
    var lateCount = 0
    while let early = try tree.listingVersion(of: root, for: rootCaller) {
      try #require(HostClock.realtimeNanoseconds - early >= ClockTick.fineNanoseconds)
      lateCount += 1
      try #require(lateCount < 100, "the listing always had a version")
      try tree.make("late \(lateCount)")
    }
    usleep(30_000)
    let version = try #require(try tree.listingVersion(of: root, for: rootCaller))
    #expect(try tree.listingVersion(of: root, for: rootCaller) == version)
    let descriptor = try Linux.open(path: fixture.path("export/f"), flags: Linux.pathFlags)
    let status = try Linux.status(of: descriptor)
    // There is no version during a change, however long it takes.
    tree.changes.inFlight.begin(InodeKey(status))
    #expect(tree.wasChanged(anyOf: [1, status.ino]))
    #expect(!tree.wasChanged(anyOf: [1, status.ino + 1_000_000]))
    try tree.make("g")
    usleep(30_000)
    #expect(try tree.listingVersion(of: root, for: rootCaller) != version)
  }

  @Test(
    "listing many entries during changes returns each stable entry exactly once",
    arguments: [Mode.native, .both])
  func large(mode: Mode) throws {
    let directory = open(fixture.export, O_RDONLY | O_DIRECTORY)
    defer { close(directory) }
    func touch(_ name: String) { close(openat(directory, name, O_CREAT | O_WRONLY, 0o644)) }
    let count = scaled(10_000, full: 100_000)
    // Use hard links, because creating that many inodes takes many times as long as listing them.
    for index in 0..<100 { try fixture.file("\(index)") }
    let base = open(fixture.base, O_RDONLY | O_DIRECTORY)
    defer { close(base) }
    for index in 0..<count {
      linkat(base, "\(index % 100)", directory, "stable-\(index)", 0)
    }
    for index in 0..<1_000 { touch("going-\(index)") }
    let tree = try fixture.tree(nil, mode.options)
    let mask = Bitmap4(attributes: [
      FATTR4.TYPE, FATTR4.FILEID, FATTR4.FILEHANDLE, FATTR4.RDATTR_ERROR,
    ])
    let entries = try tree.list(try tree.root(), chunk: 1_009, mask: mask) { round in
      unlinkat(directory, "going-\(round)", 0)
      unlinkat(directory, "going-\(999 - round)", 0)
      touch("coming-\(round)")
      if round > 0 { unlinkat(directory, "coming-\(round - 1)", 0) }
    }
    var seen: Set<[UInt8]> = []
    var stable = 0
    var duplicates = 0
    var refused = 0
    for entry in entries {
      if !seen.insert(entry.name).inserted { duplicates += 1 }
      if entry.cookie < 3 || entry.attributes.rdattrError != .NFS4_OK { refused += 1 }
      if entry.name.starts(with: bytes("stable-")) { stable += 1 }
    }
    #expect(stable == count)
    #expect(duplicates == 0)
    #expect(refused == 0)
    #expect(tree.cache.streams.withLock { $0.count } == 0)
  }

  @Test(
    "a listing resumes from its cookie alone after a restart", arguments: Mode.allCases)
  func restarted(mode: Mode) throws {
    for index in 0..<500 { try fixture.file("export/\(index)") }
    var cookie: UInt64 = 0
    var names: [[UInt8]] = []
    var isEnd = false
    while !isEnd {
      let tree = try fixture.tree(nil, mode.options)
      var room = 60
      isEnd = try tree.readDirectory(
        try tree.root(), after: cookie, mask: Bitmap4(), for: rootCaller
      ) { entry in
        if room == 0 { return false }
        room -= 1
        cookie = entry.cookie
        names.append(entry.name)
        return true
      }
    }
    #expect(names.count == 500 && Set(names).count == 500)
  }

  @Test("repeating READDIR with the same cookie returns the same entries")
  func repeated() throws {
    for index in 0..<300 { try fixture.file("export/\(index)") }
    let tree = try fixture.tree()
    let root = try tree.root()
    let all = try tree.list(root)
    for start in stride(from: 0, to: 300, by: 37) {
      for _ in 0..<2 {
        var names: [[UInt8]] = []
        let isEnd = try tree.readDirectory(
          root, after: all[start].cookie, mask: Bitmap4(), for: rootCaller
        ) { entry in
          names.append(entry.name)
          return names.count < 10
        }
        // The last entry was refused, as if it did not fit the reply.
        #expect(names == all[(start + 1)...].prefix(10).map(\.name))
        #expect(!isEnd || start + 10 >= 299)
      }
    }
    #expect(
      try tree.readDirectory(
        root, after: all[299].cookie, mask: Bitmap4(), for: rootCaller, { _ in false }))
  }

  @Test("cookies 1 and 2 fail with NFS4ERR_BAD_COOKIE")
  func badCookies() throws {
    let tree = try fixture.tree()
    let root = try tree.root()
    for cookie: UInt64 in [1, 2, .max] {
      #expect(
        tree.status { () throws(Nfsstat4) in
          try tree.readDirectory(root, after: cookie, mask: Bitmap4(), for: rootCaller) { _ in
            true
          }
        } == .NFS4ERR_BAD_COOKIE)
    }
  }

  @Test("the number of cached unfinished listings is bounded")
  func bounded() throws {
    for index in 0..<10 { try fixture.file("export/\(index)") }
    var options = PosixTree.Options()
    options.cachedStreamLimit = 4
    options.now = { (Int64.max / 4, 0) }
    let tree = try fixture.tree(nil, options)
    let root = try tree.root()
    for uid: UInt32 in 0..<20 {
      var count = 0
      _ = try tree.readDirectory(root, after: 0, mask: Bitmap4(), for: caller(uid, 0)) { _ in
        count += 1
        return count < 3
      }
    }
    #expect(tree.cache.streams.withLock { $0.count } == 4)
  }

  @Test("a listing uses read-ahead entries only while the directory is unchanged")
  func changed() throws {
    for index in 0..<10 { try fixture.file("export/\(index)") }
    var options = PosixTree.Options()
    options.now = { (Int64.max / 4, 0) }
    let tree = try fixture.tree(nil, options)
    let root = try tree.root()
    var cookies: [UInt64] = []
    func list(after cookie: UInt64, limit: Int) throws {
      _ = try tree.readDirectory(root, after: cookie, mask: Bitmap4(), for: rootCaller) { entry in
        if cookies.count < limit { cookies.append(entry.cookie) }
        return cookies.count < limit
      }
    }
    try list(after: 0, limit: 3)
    #expect(tree.cache.streams.withLock { $0.count } == 1)
    try fixture.file("export/new")
    try list(after: cookies[0], limit: 100)
    #expect(
      tree.cache.streams.withLock { $0.count } == 1, "the abandoned stream is still cached")
    #expect(cookies.count > 9)
  }

  @Test(
    "a caller with read but no search permission gets names with rdattr_error",
    .needsRoot,
    arguments: Mode.allCases)
  func unsearchable(mode: Mode) throws {
    try fixture.directory("export/d", mode: 0o744)
    try fixture.file("export/d/f")
    let tree = try fixture.tree(nil, mode.options)
    let directory = try tree.walk("d")
    let mask = Bitmap4(attributes: [FATTR4.SIZE, FATTR4.RDATTR_ERROR])
    let entry = try #require(try tree.list(directory, mask: mask, for: caller(1, 1)).first)
    #expect(entry.name == bytes("f"))
    #expect(entry.attributes.rdattrError == .NFS4ERR_ACCESS)
    #expect(entry.attributes.size == nil)
  }

  @Test(
    "LOOKUP and READDIR in a removed directory fail with NFS4ERR_STALE", arguments: Mode.allCases)
  func removed(mode: Mode) throws {
    try fixture.directory("export/d")
    let tree = try fixture.tree(nil, mode.options)
    let directory = try tree.walk("d")
    rmdir(fixture.path("export/d"))
    #expect(
      tree.status { () throws(Nfsstat4) in
        try tree.lookup(bytes("f"), in: directory, for: rootCaller)
      } == .NFS4ERR_STALE)
    #expect(tree.status { () throws(Nfsstat4) in try tree.list(directory) } == .NFS4ERR_STALE)
  }
}
