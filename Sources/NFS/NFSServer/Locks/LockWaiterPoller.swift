import NFSSessions
import NFSState
import NFSv4
import Support
import VFS

/// Polls for the clients that wait for a lock held by a process on the server, because the kernel
/// does not report when such a lock is released.
public final class LockWaiterPoller<FileSystem: VirtualFileSystem>: StateAccess {
  public let serverState: ServerState<FileSystem>
  private let fileSystem: FileSystem
  private let sessions: SessionService
  private let rangeLocks: RangeLockTable
  private let capabilities: FileSystemCapabilities<FileSystem.Object, FileSystem.OpenFile>

  init(serverState: ServerState<FileSystem>, sessions: SessionService) {
    self.serverState = serverState
    self.fileSystem = serverState.fileSystem
    self.sessions = sessions
    self.rangeLocks = serverState.rangeLocks
    self.capabilities = serverState.capabilities
  }

  /// The maximum number of waiters checked per round.
  private static var waiterLimit: Int { 1000 }

  /// The exports in which a client is waiting for a local process's lock.
  public var exportsWithLockWaiters: Set<UInt32> {
    Set(waitersForProcesses().map { fileSystem.exportID(of: $0.file) })
  }

  /// Notifies waiting clients whose lock no longer conflicts with a local process. May block. Call
  /// it about once a second.
  /// - Parameter exportID: the export to check; nil for all.
  public func poll(in exportID: UInt32? = nil) {
    let nobody = Caller.server(for: .unknown)
    for (file, waiter) in waitersForProcesses()
    where exportID == nil || exportID == fileSystem.exportID(of: file) {
      guard let address = sessions.withTable({ $0.client(waiter.clientid)?.address }) else {
        continue
      }
      var caller = nobody
      caller.address = address
      let conflict: RangeConflict?
      do throws(Nfsstat4) {
        conflict = try conflictingProcess(of: waiter, file, caller)
      } catch {
        // The client gets the error when it retries the lock.
        conflict = nil
      }
      if conflict == nil { withState { $0.locks.notify(waiter, file, in: &$0.index) } }
    }
  }

  private func conflictingProcess(
    of waiter: FileLocks.Waiter, _ file: NfsFh4, _ caller: Caller
  ) throws(Nfsstat4) -> RangeConflict? {
    if let locks = rangeLocks.locks(of: waiter.held, on: file) {
      return try locks.conflict(
        with: waiter.span.range, isExclusive: waiter.isExclusive)
    }
    var open = withState { $0.opens.anyOpenFile(of: file, for: waiter.clientid, in: $0.index) }
    if open == nil { open = try fileSystem.openUnchecked(try fileSystem.object(file, for: caller)) }
    return try open.flatMap { open throws(Nfsstat4) in
      try capabilities.locking.conflict(
        with: waiter.span.range, isExclusive: waiter.isExclusive, on: open)
    }
  }

  /// Returns the waiters that no lock-owner blocks. Locks the state for one file at a time.
  private func waitersForProcesses() -> [(file: NfsFh4, waiter: FileLocks.Waiter)] {
    var found: [(NfsFh4, FileLocks.Waiter)] = []
    for file in withState({ $0.locks.filesWithWaiters }) {
      guard found.count < Self.waiterLimit else { break }
      for waiter in withState({ $0.locks.readyWaiters(for: file) }) {
        found.append((file, waiter))
      }
    }
    return found
  }
}
