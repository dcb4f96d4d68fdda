import AdminAPI
import Exports
import Support
import Telemetry

/// The stored form of the `JobTable`. All methods block.
///
///     jobs.json           the job IDs, oldest first
///     job-ID-files.json   a job's files, written once and removed when the job has ended
///     job-ID.json         the rest of the job; the job exists only if this document does
///
/// An ID is listed before its documents are written and until they are removed, so a crash leaves
/// no document behind that the next run cannot find.
struct JobArchive: Sendable {
  private static let indexName = "jobs.json"

  private let store: any StateStore
  /// The IDs that may have documents.
  private var listed: [String] = []
  /// The contents of the index, or nil if they are unknown after a failed write.
  private var index: [String]? = []
  private var stored: [String: (revision: Int, hasFiles: Bool)] = [:]

  init(store: any StateStore) { self.store = store }

  private static func recordName(_ id: String) -> String { "job-\(id).json" }
  private static func filesName(_ id: String) -> String { "job-\(id)-files.json" }

  /// Returns the names of the documents that may exist.
  func documentNames() throws(StateStoreError) -> [String] {
    guard let bytes = try store.read(Self.indexName) else { return [] }
    let ids = try? JSONText.decoded([String].self, from: bytes)
    return [Self.indexName] + (ids ?? []).flatMap { [Self.recordName($0), Self.filesName($0)] }
  }

  /// Reads the jobs.
  /// - Parameter clockStart: the time since 1970 at which the table's clock was zero.
  /// - Returns: the table, and the documents that were skipped because they are corrupt.
  mutating func load(clockStart: Duration) throws -> (jobs: JobTable, corrupt: [String]) {
    let store = store
    var corrupt: [String] = []
    func read<Value: Decodable>(_ type: Value.Type, _ name: String) throws -> Value? {
      guard let bytes = try store.read(name) else { return nil }
      if let value = try? JSONText.decoded(type, from: bytes) { return value }
      corrupt.append(name)
      return nil
    }
    var table = JobTable()
    listed = try read([String].self, Self.indexName) ?? []
    index = corrupt.isEmpty ? listed : nil
    for id in listed.suffix(JobTable.jobLimit) {
      guard let record = try read(JobTable.Record.self, Self.recordName(id)) else { continue }
      let files = try read([JobFile].self, Self.filesName(id)) ?? []
      if table.restore(record, files: files, clockStart: clockStart) {
        stored[id] = (0, !files.isEmpty)
      } else {
        corrupt.append(Self.recordName(id))
      }
    }
    return (table, corrupt)
  }

  /// Writes what has changed since the last call. After an error, call it again.
  mutating func save(_ table: JobTable, clockStart: Duration) throws {
    let ids = table.jobs.map(\.id)
    for id in listed where !ids.contains(id) {
      try store.remove(Self.recordName(id))
      try store.remove(Self.filesName(id))
      stored[id] = nil
    }
    listed = ids
    if index != ids {
      index = nil
      try store.replace(Self.indexName, with: JSONText.encoded(ids))
      index = ids
    }
    for job in table.jobs where stored[job.id]?.revision != job.revision {
      if stored[job.id] == nil, !job.files.isEmpty {
        try store.replace(Self.filesName(job.id), with: JSONText.encoded(job.files))
        stored[job.id] = (-1, true)
      }
      let record = JobTable.Record(job, clockStart: clockStart)
      try store.replace(Self.recordName(job.id), with: JSONText.encoded(record))
      let hasFiles = stored[job.id]?.hasFiles ?? false
      if hasFiles, job.hasEnded { try store.remove(Self.filesName(job.id)) }
      stored[job.id] = (job.revision, hasFiles && !job.hasEnded)
    }
  }
}
