import Foundation
import Logging
import TestSupport
import Testing

@testable import Exports
@testable import LocalDisk

@Suite struct PathIndexTests {
  private func entry(_ inode: UInt64, in parent: UInt64 = 100) -> PathIndex.Entry {
    func identity(_ inode: UInt64) -> FileIdentity {
      FileIdentity(mountID: 1, inode: inode, birthSeconds: 2, birthNanoseconds: 3)
    }
    return PathIndex.Entry(
      identity: identity(inode),
      location: PathIndex.Location(parent: identity(parent), name: Array("\(inode)".utf8)))
  }

  @Test("an entry that cannot be written is kept in memory and written later")
  func later() throws {
    let directory = TemporaryDirectory()
    let folder = directory.path + "/missing"
    func open() -> PathIndex {
      PathIndex(path: folder + "/index.sqlite", logger: Logger(label: "test"))
    }
    func names(_ index: PathIndex) -> [[UInt8]?] {
      [1, 2].map { index.location(of: entry($0).identity, exportID: 7)?.name }
    }
    let index = open()
    index.record([entry(1)], exportID: 7)
    #expect(names(index) == [entry(1).location.name, nil])
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: false)
    index.record([entry(2)], exportID: 7)
    #expect(names(open()) == [entry(1).location.name, entry(2).location.name])
  }

  @Test("every name is recorded until it is removed, and the latest comes first")
  func several() throws {
    let directory = TemporaryDirectory()
    let folder = directory.path
    func open() -> PathIndex {
      PathIndex(path: folder + "/index.sqlite", logger: Logger(label: "test"))
    }
    let entries = [10, 11, 12].map { entry(1, in: $0) }
    let file = entries[0].identity
    let places = entries.map(\.location)
    let index = open()
    for entry in entries { index.record([entry], exportID: 7) }
    #expect(index.locations(of: file, exportID: 7) == places.reversed())
    #expect(open().location(of: file, exportID: 7) == places[2])
    #expect(open().locations(of: file, exportID: 8).isEmpty)
    index.forget(file, at: places[2], exportID: 7)
    #expect(index.locations(of: file, exportID: 7) == [places[1], places[0]])
    index.record([entries[0]], exportID: 7)
    #expect(open().locations(of: file, exportID: 7) == [places[0], places[1]])
    index.forget(file, exportID: 7)
    #expect(index.location(of: file, exportID: 7) == nil)
  }
}
