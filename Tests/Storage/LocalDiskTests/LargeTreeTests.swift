import Glibc
import NFSv4
import TestSupport
import Testing

@testable import Linux
@testable import LocalDisk
@testable import TestTree

/// Lists trees as large as those of large sites.
///
/// The files are hard links to a few inodes, because creating that many inodes would take many
/// times as long as listing them.
@Suite(.serialized, .timeLimit(.minutes(3))) struct LargeTreeTests {
  private let fixture: TreeFixture
  /// A tmpfs for the export, if this process may mount one.
  private let memory: TestMount?

  init() throws {
    fixture = try TreeFixture()
    memory = TestMount("tmpfs", on: fixture.export, options: "nr_inodes=0,mode=755")
  }

  /// Creates a directory of `count` files with numeric names.
  private func fill(_ directory: String, _ count: Int, from files: String) throws {
    try fixture.directory(directory)
    let (to, from) = (
      open(fixture.path(directory), O_RDONLY | O_DIRECTORY),
      open(fixture.path(files), O_RDONLY | O_DIRECTORY)
    )
    defer {
      close(to)
      close(from)
    }
    for number in 0..<count {
      guard linkat(from, "\(number % 100)", to, "\(number)", 0) == 0 else { throw Errno(errno) }
    }
  }

  private func makeFiles() throws {
    try fixture.directory("export/files")
    for number in 0..<100 { try fixture.file("export/files/\(number)") }
  }

  private let mask = Bitmap4(attributes: [
    FATTR4.TYPE, FATTR4.FILEID, FATTR4.FILEHANDLE, FATTR4.RDATTR_ERROR,
  ])

  /// Lists a directory in chunks, as a client would, and counts how often each numeric name
  /// appears.
  private func listed(
    _ directory: PosixObject, of tree: PosixTree, _ count: Int
  ) throws(Nfsstat4) -> [UInt8] {
    var seen = [UInt8](repeating: 0, count: count)
    var cookie: UInt64 = 0
    var isEnd = false
    while !isEnd {
      var room = 1000
      isEnd = try tree.readDirectory(
        directory, after: cookie, mask: mask, for: rootCaller
      ) { entry in
        guard room > 0 else { return false }
        room -= 1
        cookie = entry.cookie
        let number = Int(String(decoding: entry.name, as: UTF8.self)) ?? -1
        if seen.indices.contains(number), entry.attributes.rdattrError == .NFS4_OK {
          seen[number] += 1
        }
        return true
      }
    }
    return seen
  }

  @Test("each entry of a very large directory is listed once")
  func directory() throws {
    try makeFiles()
    let count = scaled(20_000, full: 500_000)
    try fill("export/large", count, from: "export/files")
    let tree = try fixture.tree()
    let seen = try listed(try tree.walk("large"), of: tree, count)
    #expect(seen.allSatisfy { $0 == 1 })
  }

  @Test("a very large tree is listed completely")
  func tree() throws {
    let directories = scaled(20, full: 1000)
    try makeFiles()
    for number in 0..<directories {
      try fill("export/\(number)", 1000, from: "export/files")
    }
    let tree = try fixture.tree()
    let root = try tree.root()
    #expect(try listed(root, of: tree, directories).allSatisfy { $0 == 1 })
    var count = 0
    for number in 0..<directories {
      let directory = try tree.lookup(bytes("\(number)"), in: root, for: rootCaller)
      count += try listed(directory, of: tree, 1000).count { $0 == 1 }
    }
    #expect(count == directories * 1000)
  }
}
