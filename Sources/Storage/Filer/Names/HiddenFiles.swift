import Exports
import FilerClients
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import Telemetry

/// The files that were removed while they were open.
///
/// A filer need not keep such a file, so the MDS renames it as a direct mount does, and removes
/// that name after the last close. The list is stored, because a client may reclaim its open after
/// a restart.
final class HiddenFiles: Sendable {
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
  private let problems: ProblemTracker
  /// By the filer's handle. There are no more than open files.
  private let entries: Mutex<[[UInt8]: Entry]>
  private let isStored = Atomic(true)

  /// - Throws: if a shared store cannot be read.
  init(store: any StateStore, document: String, problems: ProblemTracker) throws(StorageError) {
    entries = Mutex(try store.readJSON([[UInt8]: Entry].self, from: document) ?? [:])
    self.store = store
    self.document = document
    self.problems = problems
  }

  var count: Int { entries.withLock { $0.count } }

  private func entry(of object: FilerObject) -> Entry? {
    entries.withLock { $0.isEmpty ? nil : $0[Array(object.remote.bytes.readableBytesView)] }
  }

  func contains(_ object: FilerObject) -> Bool { entry(of: object) != nil }

  func isHidden(_ name: [UInt8], of object: FilerObject) -> Bool { entry(of: object)?.name == name }

  /// Returns the name to give an object instead of removing it; nil if it needs none.
  func name(for object: FilerObject) -> [UInt8]? {
    guard object.type == .NF4REG, object.lastSeen.status.linkCount <= 1,
      object.inode.objects.contains(where: \.isOpen)
    else { return nil }
    return Array(".nfs\(String(UInt64.random(in: 1 << 60...(.max)), radix: 16))".utf8)
  }

  func add(
    _ object: FilerObject, named name: [UInt8], in directory: FilerObject, by user: AuthsysParms
  ) {
    let entry = Entry(
      directory: Array(directory.remote.bytes.readableBytesView), name: name, uid: user.uid,
      gid: user.gid, gids: user.gids)
    entries.withLock { $0[Array(object.remote.bytes.readableBytesView)] = entry }
    isStored.store(false, ordering: .releasing)
    object.export.sweepSoon()
  }

  /// Removes the files that are no longer open. Blocks on the filer.
  /// - Parameter directory: the only one to clear; nil for all.
  func sweep(_ directory: FilerObject? = nil, in export: FilerExport) {
    func object(_ bytes: [UInt8]) throws(Nfsstat4) -> FilerObject {
      try export.objects.object(remote: NfsFh4(ByteBuffer(bytes: bytes)), in: export)
    }
    guard !export.isInGrace else { return }
    let only = directory.map { Array($0.remote.bytes.readableBytesView) }
    for (handle, entry) in entries.withLock({ $0 }) where only == nil || only == entry.directory {
      do throws(Nfsstat4) {
        let file = try object(handle)
        if file.inode.objects.contains(where: \.isOpen) { continue }
        try export.mutator.removeHidden(
          entry.name, of: file, in: object(entry.directory),
          as: AuthsysParms(uid: entry.uid, gid: entry.gid, gids: entry.gids))
      } catch {
        if error == .NFS4ERR_DELAY { break }
      }
      entries.withLock { $0[handle] = nil }
      isStored.store(false, ordering: .releasing)
    }
  }

  /// Stores the list if it has changed. Only one thread may call it.
  func save() {
    guard !isStored.exchange(true, ordering: .acquiringAndReleasing) else { return }
    do {
      try store.writeJSON(entries.withLock { $0 }, to: document)
    } catch {
      isStored.store(false, ordering: .releasing)
      problems.report(Problem(.filerStateNotSaved, subject: document, detail: "\(error)"))
    }
  }
}
