import Accounts
import Exports
import Linux
import NFSv4

extension ExportedObject {
  /// Nil for an object of another back end.
  var disk: PosixObject? { base as AnyObject as? PosixObject }
}

extension ExportedFile {
  /// Nil for a file of another back end.
  var disk: PosixFile? { base as AnyObject as? PosixFile }
}

extension LookupResult {
  /// Nil for a pseudo directory and for the root of another export.
  var disk: PosixObject? { if case .object(let object) = self { object.disk } else { nil } }
}

extension BackendExport {
  /// Nil for an export of another back end.
  var disk: Export? { self as AnyObject as? Export }
}

extension NameService: OwnerNaming {}

extension Export: BackendExport {
  package var storage: StorageKind { .disk }
  package var filerTraffic: FilerTraffic? { nil }
}

extension PosixObject: BackendObject {
  package var storage: StorageKind { .disk }
  package var definition: ExportDefinition? { backing.export.definition }
  package var inodeNumber: UInt64? { backing.identity.inode }
  package var filerTraffic: FilerTraffic? { nil }
  package var isYoung: Bool { false }
  package var watchableDescriptor: Descriptor? { backing.watchableDescriptor }
}

extension PosixObject.File {
  /// Nil on a network file system, on FUSE and in an image.
  fileprivate var watchableDescriptor: Descriptor? {
    mount.reportsChanges && !mount.traits.isImage ? descriptor : nil
  }
}

extension InodeWatch {
  /// Starts to watch an object; returns nil if its file system reports no changes.
  func add(_ object: PosixObject, token: UInt64) throws(Refusal) -> Watch? {
    try add(object.backing, token: token)
  }

  /// Starts to watch a file; returns nil if its file system reports no changes.
  func add(_ file: PosixObject.File, token: UInt64) throws(Refusal) -> Watch? {
    guard let descriptor = file.watchableDescriptor else { return nil }
    return try add(descriptor, token: token)
  }
}

extension PosixFile: BackendFile {
  package var storage: StorageKind { .disk }

  package func hasOverdueLocks(after silence: Duration) -> Bool { false }

  package func reportLostLock(because detail: String) -> Bool { false }
}

extension LocalLockWaiters {
  /// Whether a process on this host waits for a lock on a file.
  package func wait(for file: ExportedFile) -> Bool { file.disk.map(wait) ?? false }
}
