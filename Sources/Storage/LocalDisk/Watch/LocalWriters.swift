import Exports
import Linux
import NFSv4
import Support
import Synchronization

/// Tracks files that clients opened while a local process had them open for writing.
///
/// The kernel updates a file's times when a write begins and on the first store to a mapped page.
/// Later stores change no time, so a client that read in between would cache stale data
/// indefinitely. The server therefore updates the ctime of such a file once its last writer is
/// gone. Without permission for that, it uses `EndedVersions`.
public final class LocalWriters: Sendable {
  /// The maximum number of tracked files, each of which holds a descriptor. Further ones are
  /// ignored.
  private static let limit = 1024

  /// A closure stored directly in a `Mutex` gains a wrapper on each access; a struct field does
  /// not.
  private struct Hooks {
    var onLeaseBreak: WriterWatch.BreakHandler?
  }

  private let hooks = Mutex(Hooks())
  private let files = Mutex<[NfsFh4: (reading: Descriptor, ended: EndedVersions)]>([:])

  /// Called when a local process waits to write a file that has a read lease. No leases are taken
  /// while it is nil.
  public var onLeaseBreak: WriterWatch.BreakHandler? {
    get { hooks.withLock { $0.onLeaseBreak } }
    set { hooks.withLock { $0.onLeaseBreak = newValue } }
  }

  /// The number of files that are waiting for their writers to finish.
  var count: Int { files.withLock { $0.count } }

  /// - Parameter reading: the file, open for reading only.
  func record(_ file: NfsFh4, _ reading: Descriptor, on mount: FileSystemMount) {
    files.withLock { if $0.count < Self.limit { $0[file] = (reading, mount.generation.ended) } }
  }

  /// Updates the ctime of files whose writers have finished. May block. Call it about once a
  /// second.
  public func settle() {
    for (file, (reading, ended)) in files.withLock({ $0 })
    where !WriterWatch.isBeingWritten(reading) {
      let before = try? Linux.status(of: reading).change
      let isSet = (try? Linux.setTimes(of: reading, access: .now, modify: .unchanged)) != nil
      // Before Linux 6.13, the ctime stays the same within a clock tick.
      if let status = try? Linux.status(of: reading), !isSet || status.change == before {
        ended.update { $0.end(inode: status.ino, ctime: status.change) }
      }
      _ = files.withLock { $0.removeValue(forKey: file) }
    }
  }
}

extension LocalWriters {
  var tableSizes: [TableSize] {
    [TableSize("local_writers", files.withLock { $0.count })]
  }
}
