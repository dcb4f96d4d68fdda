import AdminAPI
import Exports
import Foundation
import Support
import TestSupport
import Testing

@testable import ClusterControl

@Suite final class JobArchiveTests {
  private static let files = (0..<600).map { JobFile(handle: "\($0)", change: .max, size: 10) }

  private let temporary = TemporaryDirectory()
  private var directory: String { temporary.path }
  private var store: DirectoryStateStore { DirectoryStateStore(directory: directory) }
  private lazy var archive = JobArchive(store: store)
  private var table = JobTable()

  init() throws {
    try table.add(id: "x", .warm, paths: ["/a"], files: Self.files, to: [1, 2], now: .zero)
  }

  private func save() throws { try archive.save(table, clockStart: .seconds(1000)) }

  /// Starts again a minute later, and returns the corrupt documents.
  @discardableResult
  private func restart() throws -> [String] {
    archive = JobArchive(store: store)
    let loaded = try archive.load(clockStart: .seconds(1060))
    table = loaded.jobs
    return loaded.corrupt
  }

  private func names() throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: directory).sorted()
  }

  @discardableResult
  private func report(_ state: JobProgress.State, by peer: MemberID) -> [JobPart] {
    var progress = JobProgress(id: "x")
    progress.filesKnown = 500
    progress.filesDone = 400
    progress.state = state
    return table.reported([progress], by: peer)
  }

  @Test("after a restart, a job continues where each peer was")
  func continues() throws {
    try save()
    report(.done, by: 1)
    try save()
    let before = table.documents(now: .seconds(60)) { _ in nil }
    try restart()
    let after = table.documents(now: .zero) { _ in nil }
    #expect(after.map(\.ageSeconds) == [60])
    #expect(Set(after.flatMap(\.peers)) == Set(before.flatMap(\.peers)))
    let (first, second) = (table.reported([], by: 1), report(.running, by: 2))
    #expect(first.isEmpty)
    #expect(second.flatMap(\.files) == Array(Self.files[500...]))
    #expect(table.isWarming("0", at: 2))
  }

  @Test("a cancellation survives a restart")
  func cancellation() throws {
    report(.running, by: 1)
    try save()
    _ = table.cancel("x")
    try save()
    try restart()
    #expect(report(.running, by: 1).map(\.isCancelled) == [true])
  }

  @Test("a report that changes no peer's state writes nothing")
  func idle() throws {
    report(.running, by: 1)
    try save()
    for name in try names() { try store.remove(name) }
    report(.running, by: 1)
    try save()
    #expect(try names().isEmpty)
  }

  @Test("an ended job keeps no file list, and an evicted one keeps no document")
  func garbage() throws {
    try save()
    report(.done, by: 1)
    report(.failed, by: 2)
    try save()
    #expect(try names() == ["job-x.json", "jobs.json"])
    try restart()
    #expect(table.jobs.map(\.fileCount) == [600])
    for number in 0..<JobTable.jobLimit {
      try table.add(id: "\(number)", .drain, to: [1], now: .zero)
    }
    try save()
    #expect(try names().count == JobTable.jobLimit + 1)
  }

  @Test("a failed write is repeated", arguments: ["jobs.json", "job-x-files.json", "job-x.json"])
  func failedWrite(name: String) throws {
    let obstacle = directory + "/" + name
    try FileManager.default.createDirectory(atPath: obstacle, withIntermediateDirectories: true)
    #expect(throws: StateStoreError.self) { try self.save() }
    try FileManager.default.removeItem(atPath: obstacle)
    try save()
    try restart()
    #expect(table.jobs.flatMap(\.files) == Self.files)
  }

  @Test("a corrupt job is reported and removed", arguments: ["job-x-files.json", "job-x.json"])
  func corruption(name: String) throws {
    try save()
    try store.replace(name, with: [0])
    #expect(try restart().contains(name))
    try save()
    #expect(try names() == ["jobs.json"])
  }
}
