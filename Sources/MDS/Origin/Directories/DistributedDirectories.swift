import ClusterWire
import Coherence
import Exports
import NFSServer
import NFSv4
import Support
import Synchronization
import VFS

/// The directory objects that peers may be using. An object in the table is current only as long as
/// the directory log has no newer entry for it.
package final class DistributedDirectories: Sendable {
  private let operations: MetadataOperations<ExportTree>
  private let table: Mutex<DirectoryTable> = Mutex(DirectoryTable())

  init(operations: MetadataOperations<ExportTree>) {
    self.operations = operations
  }

  /// Runs `body` with the table locked.
  func withTable<Value: Sendable>(_ body: (inout DirectoryTable) -> Value) -> Value {
    table.withLock { body(&$0) }
  }

  /// Returns the snapshot of a directory's current object; nil if there is no such object.
  package func snapshot(of directory: NfsFh4, part: UInt32 = 0) -> DirectorySnapshot? {
    current(directory, part: part)?.snapshot
  }

  /// Returns a directory's current object, and makes it the last one to be evicted.
  func current(_ directory: NfsFh4, part: UInt32 = 0) -> DistributedDirectory? {
    let key = PROXY_SYNC.key(of: directory) &+ UInt64(part)
    // The key is a weak hash, which an invented filehandle can match.
    guard let known = table.withLock({ $0.use(key) }),
      known.name.directory == directory
    else { return nil }
    return operations.directories.withLog { known.isCurrent(in: $0) } ? known : nil
  }

  /// Returns the snapshots of the distributed objects that describe a file.
  func snapshots(describing fileid: UInt64) -> [DirectorySnapshot] {
    let keys = operations.directories.withLog { $0.keys(describing: fileid) }
    return table.withLock { $0.objects(among: keys).map(\.snapshot) }
  }

  /// Invalidates a directory object, and the others that contain attributes of the file IDs in
  /// `changed`. Does nothing if the object has already been invalidated.
  func invalidate(_ distribution: DistributedDirectory, changed: [UInt64] = []) {
    let now = operations.currentTime
    operations.directories.logging { log in
      guard distribution.isCurrent(in: log) else { return }
      log.log(distribution.key, now: now)
      log.log(describing: changed, now: now)
    }
  }

  /// Schedules a check of the objects that list a file, because a peer has an outdated version of
  /// it. May block.
  func suspect(file: NfsFh4) {
    let tree = operations.fileSystem
    let mask = Bitmap4(attributes: [FATTR4.FILEID])
    guard table.withLock({ !$0.distributed.isEmpty }),
      let fileid = try? tree.attributes(of: tree.objectUnchecked(file), mask: mask).fileid
    else { return }
    suspect(operations.directories.withLog { $0.keys(describing: fileid) })
  }

  /// Schedules a check of a directory object.
  func suspect(_ directory: NfsFh4, part: UInt32) {
    suspect([PROXY_SYNC.key(of: directory) &+ UInt64(part)])
  }

  /// Schedules a check of the objects with these keys.
  func suspect(_ keys: [UInt64]) { table.withLock { $0.suspect(keys) } }
}
