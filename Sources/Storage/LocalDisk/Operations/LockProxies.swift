import CLinux
import Linux
import Support
import Synchronization

/// Empty in-memory files that `failover.local_locks` locks instead of a shared file system's.
///
/// The file system may keep the locks of a failed host, and so prevent clients from reclaiming them
/// at the next leader. Kernel locks are still needed, because only they conflict between the
/// different filehandles of one file.
final class LockProxies: Sendable {
  /// Keeps the proxy of one file in the table.
  final class Reference: Sendable {
    let descriptor: Descriptor
    private let key: PosixObject.File.Key
    private let table: LockProxies

    fileprivate init(_ descriptor: Descriptor, _ key: PosixObject.File.Key, _ table: LockProxies) {
      self.descriptor = descriptor
      self.key = key
      self.table = table
    }

    deinit { table.release(key) }
  }

  private let files = Mutex<[PosixObject.File.Key: (descriptor: Descriptor, users: Int)]>([:])

  /// Returns a file's proxy, which is created if necessary.
  func reference(to file: PosixObject.File) throws(Errno) -> Reference {
    let key = PosixObject.File.Key(file.identity, file.mount)
    let created = Descriptor(try Linux.check(Int32(clinux_memory_file("p2pnfs-locks"))))
    let descriptor = files.withLock { files -> Descriptor in
      let entry = files[key] ?? (descriptor: created, users: 0)
      files[key] = (descriptor: entry.descriptor, users: entry.users + 1)
      return entry.descriptor
    }
    return Reference(descriptor, key, self)
  }

  private func release(_ key: PosixObject.File.Key) {
    files.withLock { files in
      files[key]?.users -= 1
      if files[key]?.users == 0 { files[key] = nil }
    }
  }

  var tableSizes: [TableSize] { [TableSize("lock_proxies", files.withLock { $0.count })] }
}
