import Exports
import FilerClients
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import Telemetry

/// The hidden names that version 0.2.0 has given to files that were removed while they were open.
/// Each is removed when no client has its file open.
final class LeftoverNames: Sendable {
  private struct Entry: Codable, Sendable {
    var directory: [UInt8]
    var name: [UInt8]
    /// The credential of the caller who has removed the file.
    var uid: UInt32
    var gid: UInt32
    var gids: [UInt32]
  }

  private let store: any StateStore
  private let document: String
  /// By the filer's handle.
  private let entries: Mutex<[[UInt8]: Entry]>

  /// - Throws: if a shared store cannot be read.
  init(store: any StateStore, document: String) throws(StorageError) {
    entries = Mutex(try store.readJSON([[UInt8]: Entry].self, from: document) ?? [:])
    self.store = store
    self.document = document
  }

  var count: Int { entries.withLock { $0.count } }

  /// Removes the files that are no longer open. It blocks, and only one thread may call it.
  func sweep(in export: FilerExport) {
    let all = entries.withLock { $0 }
    guard !all.isEmpty, !export.isInGrace else { return }
    func object(_ bytes: [UInt8]) throws(Nfsstat4) -> FilerObject {
      try export.objects.object(remote: NfsFh4(ByteBuffer(bytes: bytes)), in: export)
    }
    for (handle, entry) in all {
      do throws(Nfsstat4) {
        let file = try object(handle)
        if file.inode.objects.contains(where: \.isOpen) { continue }
        _ = try export.mutator.remove(
          entry.name, of: file, in: object(entry.directory),
          as: AuthsysParms(uid: entry.uid, gid: entry.gid, gids: entry.gids))
      } catch .NFS4ERR_DELAY {
        break
      } catch .NFS4ERR_STALE, .NFS4ERR_NOENT {
        // Another client has removed it.
      } catch {
        export.problems.logger.warning(
          "cannot remove the hidden name of a removed file; remove it at the filer",
          metadata: [
            "filer": "\(export.address)", "error": "\(error)",
            "name": "\(String(decoding: entry.name, as: UTF8.self))",
          ])
      }
      entries.withLock { $0[handle] = nil }
    }
    let rest = entries.withLock { $0 }
    guard rest.count != all.count else { return }
    // After a failure, the next run finds that the names are gone.
    if rest.isEmpty {
      try? store.remove(document)
    } else {
      try? store.writeJSON(rest, to: document)
    }
  }
}
