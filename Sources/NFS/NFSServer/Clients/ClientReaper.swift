import NFSSessions
import NFSState
import NFSv4
import Support
import VFS

/// Releases the state of clients whose records the session layer has removed.
public final class ClientReaper<FileSystem: VirtualFileSystem>: StateAccess {
  public let serverState: ServerState<FileSystem>
  private let recovery: Recovery
  private let directories: DirectoryLeases<FileSystem>
  private let lease: Duration

  init(
    serverState: ServerState<FileSystem>, recovery: Recovery,
    directories: DirectoryLeases<FileSystem>, lease: Duration
  ) {
    self.serverState = serverState
    self.recovery = recovery
    self.directories = directories
    self.lease = lease
  }

  /// Releases all state of clients that expired, were destroyed, restarted or were cut off.
  public func dropped(_ clients: [ClientRecord]) {
    let now = now()
    for client in clients {
      // A client that does not know it was dropped relies on its state until its own lease expires.
      let end = client.renewed + lease
      // A duplicate ID can also come from the same address. The old data server may still be
      // serving until another process listens on its address.
      let mayServe =
        client.isCutOff || client.isDuplicateID
        || client.isReplaced && withState { $0.index.clients.hasServed(client.clientid) }
      let trustsUntil = client.isCutOff || client.isDuplicateID ? end : nil
      let ends = [mayServe ? end : nil, directories.leaseEnd(of: client.clientid)]
      recovery.gone(client, knows: ends.compactMap { $0 }.max())
      issue(withState { $0.grants.revokeAll(of: client.clientid, in: &$0.index) })
      while withState({
        $0.removeSome(of: client.clientid, trustsUntil: trustsUntil, now: now)
      }) {}
      issue(
        withState {
          $0.drop(
            client: client.clientid, servesUntil: mayServe ? end : nil,
            trustsUntil: trustsUntil, now: now)
        })
    }
  }
}
