import NFSSessions
import NFSv4
import Synchronization
import VFS

/// Checks delegated files for changes by local processes.
///
/// A client with a delegation opens the file without contacting the MDS, so nothing else would
/// notice. Each round checks up to `filesPerRound` files in rotation. A change is detected within
/// one round, or proportionally later if more files are delegated.
package final class ChangeWatch<FileSystem: VirtualFileSystem>: Sendable {
  /// The number of files checked per round of about a second. Each check takes a few microseconds.
  static var filesPerRound: Int { 10_000 }

  private let operations: MetadataOperations<FileSystem>
  private let sessions: SessionService
  private let isChecking = Atomic<Bool>(false)

  package init(operations: MetadataOperations<FileSystem>, sessions: SessionService) {
    self.operations = operations
    self.sessions = sessions
  }

  /// Runs one round, which may block. Returns immediately if another round is running.
  /// - Returns: whether every delegated file was checked.
  @discardableResult
  package func check() -> Bool {
    guard !isChecking.exchange(true, ordering: .acquiringAndReleasing) else { return false }
    defer { isChecking.store(false, ordering: .releasing) }
    let (files, isAll) = next()
    for files in files.values { check(at: files) }
    return isAll
  }

  /// A delegated file and one client that holds a delegation on it.
  package typealias Delegated = (file: NfsFh4, holder: Clientid4)

  /// Returns the next files to check, grouped by export, and whether they are all the delegated
  /// files.
  package func next() -> (files: [UInt32: [Delegated]], isAll: Bool) {
    let (files, isAll) = operations.withState {
      $0.delegations.nextDelegated(Self.filesPerRound, in: $0.index)
    }
    return (Dictionary(grouping: files) { operations.fileSystem.exportID(of: $0.file) }, isAll)
  }

  package func check(at files: [Delegated]) {
    for entry in files { check(at: entry.file, holder: entry.holder) }
  }

  private func check(at file: NfsFh4, holder: Clientid4) {
    guard let address = sessions.withTable({ $0.client(holder)?.address }) else { return }
    let caller = Caller.server(for: address)
    let change: Changeid4
    do throws(Nfsstat4) {
      let object = try operations.fileSystem.object(file, for: caller)
      // Only peers have a remote file, under grants that expire.
      guard operations.fileSystem.revalidateTime(of: object) == nil else { return }
      change = try operations.fileSystem.version(of: object).change
    } catch {
      // The file is gone or inaccessible, so report a version that matches no delegation.
      change = .max
    }
    operations.serverState.observe(change, of: file)
  }
}
