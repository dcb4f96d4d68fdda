import Glibc
import Linux
import NFSv4
import Support
import Synchronization

/// The descriptors that stay open between requests: those of recently used objects and of
/// unfinished directory listings.
///
/// Releasing an entry closes a descriptor, which can block, so it always happens outside the locks.
public final class DescriptorCache: Sendable {
  /// The division of the process's descriptors among their uses.
  public let budget: DescriptorBudget
  package let objects: TableLock<ObjectCache>
  package let streams: Mutex<DirectoryStreams>

  package init(objectLimit: Int, streamLimit: Int, budget: DescriptorBudget) {
    self.budget = budget
    objects = TableLock(ObjectCache(limit: objectLimit))
    streams = Mutex(DirectoryStreams(limit: streamLimit))
  }

  /// The number of cached objects, each of which holds a descriptor.
  var objectCount: Int { objects.withLock { $0.count } }

  /// The cached objects of local file systems, by export.
  public var localObjectsByExport: [UInt32: [PosixObject]] {
    let objects = objects.withLock(\.kept).filter { $0.backing.mount.traits.isLocal }
    return Dictionary(grouping: objects, by: \.exportID)
  }

  /// Adds an object, and returns the instance to use: one with the same handle may be cached.
  func remember(_ object: PosixObject, replacing: Bool = false) -> PosixObject {
    objects.withLock { $0.insert(object, replacing: replacing) }.object
  }

  /// Evicts an object that no longer exists.
  package func forget(_ object: PosixObject) { forget(object.handle) }

  package func forget(_ handle: NfsFh4) {
    let removed = objects.withLock { $0.remove(handle) }
    withExtendedLifetime(removed) {}
  }

  /// Removes the matching objects, unless they are open, and all directory streams.
  /// - Returns: the removed entries. Their descriptors are closed when the caller releases them.
  func evict(where matches: (PosixObject.File) -> Bool) -> ([PosixObject], [DirectoryStream]) {
    let evicted = objects.withLock { objects in objects.remove { matches($0.backing) } }
    return (evicted, streams.withLock { $0.removeAll() })
  }

  /// Closes the read descriptors that were kept after a file's last close, because local processes
  /// may need exclusive use of the file.
  public func closeIdleReaders() {
    for object in objects.withLock(\.kept) {
      // Release it outside the lock, because that closes it.
      let reader = object.idleReader.withLock { reader in
        defer { reader = nil }
        return reader
      }
      withExtendedLifetime(reader) {}
    }
  }

  /// Evicts the objects that have not been used since the last call, if the kernel can find them
  /// again by their handles.
  public func evictUnused() {
    let evicted = objects.withLock { objects in
      objects.takeUnused().compactMap { object -> PosixObject? in
        let mount = object.backing.mount
        guard mount.traits.isLocal, mount.handleMount != nil else { return nil }
        return objects.remove(object.handle)
      }
    }
    withExtendedLifetime(evicted) {}
  }

  /// Closes every descriptor that only the cache holds.
  package func releaseAll() {
    // Closed outside the locks.
    let dropped = (objects.withLock { $0.removeAll() }, streams.withLock { $0.removeAll() })
    withExtendedLifetime(dropped) {}
  }

  /// Runs `body`. If descriptors are exhausted, empties the caches and tries once more.
  package func withDescriptors<R>(_ body: () throws(Errno) -> R) throws(Nfsstat4) -> R {
    do throws(Errno) {
      return try body()
    } catch {
      guard error.code == EMFILE || error.code == ENFILE else { throw Nfsstat4(error) }
    }
    releaseAll()
    do throws(Errno) {
      return try body()
    } catch {
      if error.code == EMFILE || error.code == ENFILE { budget.recordExhaustion() }
      throw Nfsstat4(error)
    }
  }
}
