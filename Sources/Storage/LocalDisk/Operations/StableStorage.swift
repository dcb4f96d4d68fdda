import Glibc
import Linux
import NFSv4
import Synchronization
import VFS

/// Flushes changes to stable storage, and counts the failures that may have lost written data.
final class StableStorage: Sendable {
  private let host: HostFiles
  /// The number of times that written data may have been lost.
  private let losses = Atomic<UInt32>(0)

  init(host: HostFiles) {
    self.host = host
  }

  var lossCount: UInt32 { losses.load(ordering: .acquiring) }

  func recordLoss() { losses.add(1, ordering: .acquiringAndReleasing) }

  /// Flushes names or attributes to stable storage unless the caller has the option `async`.
  ///
  /// fsync(2) needs an open file, and a FIFO, socket or device must not be opened. These are rare,
  /// so the whole file system is synced for them. Symbolic links are too common for that, for
  /// example when an archive is extracted. A new link is stored with its directory, and its owner
  /// and times at the file system's next writeback.
  func synchronize(
    _ file: PosixObject.File, _ type: NfsFtype4, through open: PosixFile? = nil, for caller: Caller
  ) throws(Nfsstat4) {
    guard !file.isAsync(for: caller), type != .NF4LNK else { return }
    if let open { return try synchronize(open.descriptor) }
    let isOpened = type == .NF4REG || type == .NF4DIR
    let kind = type == .NF4REG ? 0 : O_DIRECTORY
    do {
      let descriptor = try host.reopen(
        isOpened ? file.descriptor : file.mount.root,
        flags: O_RDONLY | O_NONBLOCK | O_CLOEXEC | kind, as: nil)
      if isOpened {
        try synchronize(descriptor)
      } else {
        try synchronizeFileSystem(of: descriptor)
      }
    } catch {
      // An unprivileged server may be unable to open it, or the mount may be a single device node.
      let isDevice = !isOpened && error == .NFS4ERR_NOTDIR
      guard isDevice || error == .NFS4ERR_ACCESS || error == .NFS4ERR_PERM else { throw error }
    }
  }

  /// Flushes a file or directory to stable storage, and counts a failure as possible data loss.
  func synchronize(_ descriptor: Descriptor) throws(Nfsstat4) {
    do throws(Errno) {
      try Linux.synchronize(descriptor)
    } catch {
      switch error.code {
      // Some special file systems do not support fsync and have nothing to lose.
      case EINVAL: return
      // No flush was attempted, or the file no longer exists.
      case EAGAIN, EBADF, ESTALE: break
      default: recordLoss(in: descriptor)
      }
      throw Nfsstat4(error)
    }
  }

  /// Writes a file's dirty pages back, which costs no I/O if it has none.
  /// - Returns: false if the file system cannot do that without `synchronize`.
  func writeBack(_ descriptor: Descriptor) throws(Nfsstat4) -> Bool {
    do throws(Errno) {
      try Linux.writeBack(descriptor)
      return true
    } catch {
      guard [EIO, ENOSPC, EDQUOT].contains(error.code) else { return false }
      recordLoss(in: descriptor)
      throw Nfsstat4(error)
    }
  }

  private func recordLoss(in file: Descriptor) {
    recordLoss()
    // Linux keeps the pages that it could not write, as if the disk had them.
    Linux.dropPages(of: file)
  }

  /// Flushes the whole file system that a directory is on.
  private func synchronizeFileSystem(of directory: Descriptor) throws(Nfsstat4) {
    do throws(Errno) {
      return try Linux.synchronizeFileSystem(of: directory)
    } catch {
      // A writeback error of any file is reported once and may be the only problem, so try again.
      recordLoss()
    }
    do throws(Errno) {
      try Linux.synchronizeFileSystem(of: directory)
    } catch {
      throw Nfsstat4(error)
    }
  }
}

extension PosixObject.File {
  /// See `FileWriting.isAsync`. On a remote file system, only a flush shows a write to other
  /// hosts, which include a standby, and reports a lack of space.
  func isAsync(for caller: Caller) -> Bool {
    mount.remote == nil && export.definition.rule(for: caller)?.isAsync == true
  }
}
