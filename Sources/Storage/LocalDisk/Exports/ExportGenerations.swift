import Exports
import Logging
import NFSv4
import Synchronization

/// Counts, across restarts, how often each export's pseudo path was assigned to another directory.
///
/// Filehandles of all directories served at one pseudo path look alike, and the kernel opens a
/// handle anywhere in its file system. The generation is therefore part of a handle's HMAC, so that
/// handles from the previous directory fail with NFS4ERR_STALE. The generation does not change if
/// the directory is renamed, or is replaced by another one under the same path.
///
/// The generations are in a document of the ``StateStore``, which is rewritten on each change.
package final class ExportGenerations: Sendable {
  private struct Entry: Codable, Hashable {
    var export: UInt32
    /// The directory's configured path.
    var path: String
    var inode: UInt64
    var birthSeconds: Int64
    var birthNanoseconds: UInt32
    var generation: UInt32

    init(_ export: Export) {
      self.export = export.id
      path = export.definition.path
      generation = 0
      let root = export.rootIdentity
      inode = root.inode
      birthSeconds = root.birthSeconds
      birthNanoseconds = root.birthNanoseconds
    }

    func isSameDirectory(as other: Entry) -> Bool {
      inode == other.inode && birthSeconds == other.birthSeconds
        && birthNanoseconds == other.birthNanoseconds
    }
  }

  package static let document = TreeDocuments.exportGenerations
  private let store: any StateStore
  private let logger: Logger
  /// The entries by export ID. The lock is held while the document is written, which is rare.
  private let entries: Mutex<[UInt32: Entry]>

  package init(store: any StateStore, logger: Logger) throws(StorageError) {
    let known = try store.readJSON([Entry].self, from: Self.document)
    self.store = store
    self.logger = logger
    entries = Mutex(Dictionary((known ?? []).map { ($0.export, $0) }) { _, last in last })
  }

  /// The latest generation of an export, which may have been removed.
  subscript(exportID: UInt32) -> UInt32 { entries.withLock { $0[exportID]?.generation ?? 0 } }

  /// Returns the generation that an export would get if it were served now.
  package func generation(of export: Export) -> UInt32 {
    entries.withLock { Self.next(export, after: $0[export.id]) }.generation
  }

  /// Records that these exports are served from now on.
  package func record(_ exports: [Export]) {
    entries.withLock { entries in
      let previous = entries
      for export in exports { entries[export.id] = Self.next(export, after: entries[export.id]) }
      if entries != previous { write(entries.values.sorted { $0.export < $1.export }) }
    }
  }

  private static func next(_ export: Export, after previous: Entry?) -> Entry {
    var entry = Entry(export)
    guard let previous else { return entry }
    let isOther = previous.path != entry.path && !previous.isSameDirectory(as: entry)
    entry.generation = previous.generation &+ (isOther ? 1 : 0)
    return entry
  }

  private func write(_ entries: [Entry]) {
    do {
      try store.writeJSON(entries, to: Self.document)
    } catch {
      logger.warning(
        "cannot write the export generations; check free space and permissions",
        metadata: ["store": "\(store.location)", "error": "\(error)"])
    }
  }
}
