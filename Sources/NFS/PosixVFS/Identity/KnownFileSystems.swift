import Logging
import NFSv4
import Synchronization

/// Remembers, across restarts, the file systems that each export had files on. While one of them is
/// not mounted, a file that a walk does not find may still exist.
///
/// There is one entry per mount point, at or below an export's root. The entries are stored in a
/// document of the ``StateStore``, which is rewritten on each change.
final class KnownFileSystems: Sendable {
  /// How long a file system may be missing before it is considered permanently gone.
  static let timeoutSeconds: Int64 = 24 * 3600
  /// The maximum number of mount points that are remembered.
  private static let limit = 4096

  private struct Entry: Codable, Hashable {
    var export: UInt32
    /// The export's configured path. The entry is dropped if that changes.
    var path: String
    /// 0 for the export's root: see `FileSystemMount.id`.
    var mount: UInt32
    var inode: UInt64
    var birthSeconds: Int64
    var birthNanoseconds: UInt32
    /// When the file system was first found missing, in seconds since 1970; nil if it is present.
    var missingSince: Int64?

    init(_ root: FileIdentity, of export: Export) {
      (self.export, path) = (export.id, export.definition.path)
      (mount, inode) = (root.mountID, root.inode)
      (birthSeconds, birthNanoseconds) = (root.birthSeconds, root.birthNanoseconds)
    }

    var root: FileIdentity {
      FileIdentity(
        mountID: mount, inode: inode, birthSeconds: birthSeconds,
        birthNanoseconds: birthNanoseconds)
    }
  }

  static let document = "filesystems.json"
  private let store: any StateStore
  private let logger: Logger
  /// Held while the document is written, which is rare and never happens on an event loop.
  private let entries: Mutex<[Entry]>

  init(store: any StateStore, logger: Logger) throws(PosixTreeError) {
    let known = try store.readJSON([Entry].self, from: Self.document)
    self.store = store
    self.logger = logger
    entries = Mutex(known ?? [])
  }

  /// Records that a file system is being served. An earlier entry for its mount point is kept,
  /// because that file system may just not be mounted yet.
  func note(_ root: FileIdentity, of export: Export) {
    change { Self.note(root, of: export, in: &$0) }
  }

  /// Whether a walk of an export visited every file system that the export is known to have. File
  /// systems that have been missing for too long are forgotten.
  /// - Parameters:
  ///   - roots: the roots of the file systems visited.
  ///   - seconds: the current time in seconds since 1970.
  func areAll(of export: Export, among roots: Set<FileIdentity>, at seconds: Int64) -> Bool {
    change { entries in
      var isMissing = false
      entries = entries.compactMap { entry in
        guard entry.export == export.id else { return entry }
        var entry = entry
        if entry.path != export.definition.path { return nil }
        if roots.contains(entry.root) {
          entry.missingSince = nil
          return entry
        }
        // If the clock was set back, restart the timeout.
        let since = min(entry.missingSince ?? seconds, seconds)
        if seconds - since >= Self.timeoutSeconds { return nil }
        entry.missingSince = since
        isMissing = true
        return entry
      }
      for root in roots { Self.note(root, of: export, in: &entries) }
      return !isMissing
    }
  }

  private static func note(_ root: FileIdentity, of export: Export, in entries: inout [Entry]) {
    let new = Entry(root, of: export)
    let index = entries.firstIndex { $0.export == new.export && $0.mount == new.mount }
    if let index {
      if entries[index].path != new.path { entries[index] = new }
    } else if entries.count < limit {
      entries.append(new)
    }
  }

  private func change<Value: Sendable>(_ body: (inout [Entry]) -> Value) -> Value {
    entries.withLock { entries in
      let former = entries
      let value = body(&entries)
      if entries != former { write(entries) }
      return value
    }
  }

  private func write(_ entries: [Entry]) {
    do {
      try store.writeJSON(entries, to: Self.document)
    } catch {
      logger.warning(
        "cannot write the known file systems; check free space and permissions",
        metadata: ["store": "\(store.location)", "error": "\(error)"])
    }
  }
}
