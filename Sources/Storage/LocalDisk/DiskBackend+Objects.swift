import Exports
import Linux
import NFSv4

extension ExportTree {
  /// The mounted file systems, whose descriptors and mounts need maintenance. The tree's root must
  /// be a `DiskBackend`.
  public var disk: PosixTree {
    guard let backend = rootBackend as? DiskBackend else { preconditionFailure("no local disks") }
    return backend.tree
  }
}

extension ExportedObject {
  /// Nil for an object of another back end.
  var disk: PosixObject? { base as AnyObject as? PosixObject }
}

extension ExportedFile {
  /// Nil for a file of another back end.
  var disk: PosixFile? { base as AnyObject as? PosixFile }
}

extension PosixObject: BackendObject {
  package var inodeNumber: UInt64? { fileKey?.inode }
  package var filerTraffic: FilerTraffic? { nil }
  package var isYoung: Bool { false }
  package var isMountedRoot: Bool { false }

  package var watchableDescriptor: Descriptor? {
    guard case .file(let file) = backing else { return nil }
    return file.watchableDescriptor
  }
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
    guard case .file(let file) = object.backing else { return nil }
    return try add(file, token: token)
  }

  /// Starts to watch a file; returns nil if its file system reports no changes.
  func add(_ file: PosixObject.File, token: UInt64) throws(Refusal) -> Watch? {
    guard let descriptor = file.watchableDescriptor else { return nil }
    return try add(descriptor, token: token)
  }
}

extension PosixFile: BackendFile {
  package func hasOverdueLocks(after silence: Duration) -> Bool { false }

  package func reportLostLock(because detail: String) -> Bool { false }
}

extension LocalLockWaiters {
  /// Whether a process on this host waits for a lock on a file.
  package func wait(for file: ExportedFile) -> Bool { file.disk.map(wait) ?? false }
}
