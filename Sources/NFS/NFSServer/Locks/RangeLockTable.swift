import NFSv4
import Support
import Synchronization
import VFS

/// The kernel locks held on behalf of clients, by file.
///
/// This table is separate from the state tables because taking a lock is a system call. `withFile`
/// serializes all lock operations on one file with a per-file mutex, which is held across the
/// system calls. They never wait for a byte-range lock.
final class RangeLockTable: Sendable {
  private final class File: Sendable {
    let locks = Mutex(HostLocks())
  }

  /// The files that have locks or a lock operation in progress, with the number of such operations.
  /// Files do not share a mutex, because the file system of one may hang.
  private let files = Mutex<[NfsFh4: (file: File, users: Int)]>([:])

  init() {}

  /// Calls `body` with the file's mutex held. The closure must not end lock states that hold locks,
  /// because that takes the same mutex.
  func withFile<Value: Sendable>(
    _ handle: NfsFh4, _ body: (inout HostLocks) throws(Nfsstat4) -> Value
  ) throws(Nfsstat4) -> Value {
    let file = files.withLock { files in
      let file = files[handle]?.file ?? File()
      files[handle.detached(), default: (file, 0)].users += 1
      return file
    }
    defer { leave(handle) }
    return try file.locks.withLock { locks -> Result<Value, Nfsstat4> in
      Result { () throws(Nfsstat4) in try body(&locks) }
    }.get()
  }

  private func leave(_ handle: NfsFh4) {
    // Release the entry outside the lock, because that closes a file.
    let unused = files.withLock { files -> File? in
      files[handle]?.users -= 1
      guard let (file, users) = files[handle], users == 0,
        file.locks.withLock({ $0.stateCount == 0 })
      else { return nil }
      files[handle] = nil
      return file
    }
    _ = unused
  }

  /// Whether clients hold or are acquiring locks on a file.
  func isInUse(_ handle: NfsFh4) -> Bool { files.withLock { $0[handle] != nil } }

  /// Returns the lock set that contains an owner's locks on a file; nil if there is none.
  func locks(of owner: StateidOther?, on handle: NfsFh4) -> (any RangeLockHolder)? {
    guard isInUse(handle) else { return nil }
    return try? withFile(handle) { file in file.locks ?? owner.flatMap { file.owners.holders[$0] } }
  }
}

extension RangeLockTable {
  var tableSizes: [TableSize] {
    [TableSize("host_locked_files", files.withLock { $0.count })]
  }
}
