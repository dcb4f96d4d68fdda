import NFSSessions
import NFSState
import NFSv4
import Support
import VFS

/// Revokes the state that a change of the exports, or an operator, no longer allows.
public final class StateRevoker<FileSystem: VirtualFileSystem>: StateAccess {
  public let serverState: ServerState<FileSystem>
  private let fileSystem: FileSystem
  private let sessions: SessionService
  private let servePolicy: any ServePolicy<FileSystem.Object>

  init(serverState: ServerState<FileSystem>, sessions: SessionService) {
    self.serverState = serverState
    self.fileSystem = serverState.fileSystem
    self.sessions = sessions
    self.servePolicy = serverState.servePolicy
  }

  /// Applies changed export rules: which hosts have access, how users are squashed, and which files
  /// peers may serve. May block on the file system.
  ///
  /// Revokes the grants on files of these exports and on files that peers may no longer serve;
  /// those still allowed are granted again on request. Recalls layouts that would no longer be
  /// granted, and data servers' delegations on files that peers may not serve. A data server with
  /// access to no export is dropped.
  /// - Parameters:
  ///   - exports: the exports whose rules changed; nil if any may have.
  ///   - stalled: exports whose files are withdrawn from peers without a look at the file system.
  public func rulesChanged(in exports: Set<UInt32>? = nil, stalled: Set<UInt32> = []) {
    withState { $0.devices.invalidateRankings() }
    let addresses = sessions.withTable { table in
      Dictionary(
        table.confirmedClients.map { ($0.clientid, $0.address) }, uniquingKeysWith: { $1 })
    }
    var refused: [(file: NfsFh4, clientid: Clientid4?)] = []
    var touched: Set<NfsFh4> = []
    for (file, readers, servers) in withState({ $0.servedFiles }) {
      var isServed = !stalled.contains(fileSystem.exportID(of: file))
      for reader in readers where isServed {
        let caller = Caller.server(
          for: addresses[reader] ?? .unknown,
          transport: sessions.withTable { $0.client(reader)?.transport })
        do throws(Nfsstat4) {
          let object = try fileSystem.object(file, for: caller)
          if exports?.contains(object.exportID) != false { touched.insert(file) }
          let isAllowed = servePolicy.peersAllowed(for: object)
          // A delegation entitles a peer to a private file, so it must not outlast the rules.
          isServed =
            servePolicy.mayBeServedByPeers(object)
            && !(touched.contains(file) && servePolicy.isServedPrivately(object))
            && servers.allSatisfy { isAllowed?(addresses[$0] ?? .unknown) != false }
        } catch {
          refused.append((file, reader))
        }
      }
      if !isServed { refused.append((file, nil)) }
    }
    touched.formUnion(refused.map(\.file))
    let now = now()
    let withdrawn = refused
    let revoked = touched
    issue(
      withState { state in
        var directives = state.grants.revokeAll(on: revoked, in: &state.index)
        for entry in withdrawn {
          directives += state.withdraw(entry.file, from: entry.clientid, now: now)
        }
        return directives
      })
    for server in withState({ Array($0.devices.servers.values) }) {
      let caller = Caller.server(for: addresses[server.clientid] ?? .unknown)
      do throws(Nfsstat4) {
        _ = try fileSystem.object(fileSystem.root().handle, for: caller)
      } catch {
        // The peer registers again, is refused for as long as the rules exclude it, and reports the
        // reason. A root export that has not started excludes no peer.
        if error != .NFS4ERR_DELAY { sessions.cutOff(server.clientid) }
      }
    }
  }

  /// Evicts the clients at an address, as if their leases had expired. Their grants at data servers
  /// are revoked first. A live client finds out with its next request and establishes new state.
  /// - Parameter address: the client's address, 4 or 16 bytes.
  /// - Returns: the number of clients evicted.
  @discardableResult
  public func evict(clientsAt address: HostAddress) -> Int {
    let clients = sessions.withTable { table in
      table.confirmedClients.filter { $0.address == address }.map(\.clientid)
    }
    for client in clients { sessions.cutOff(client) }
    return clients.count
  }

  /// Releases all state on files of removed exports and replaced file systems, because no client
  /// can close or return it. May block on the file system, except on that of a `stalled` export.
  /// - Returns: the number of files affected.
  @discardableResult
  public func endWithdrawn(stalled: Set<UInt32> = []) -> Int {
    var gone = 0
    for file in withState({ $0.index.files.heldFiles })
    where !stalled.contains(fileSystem.exportID(of: file)) {
      // Resolve the handle first, because that is what detects a replaced file system.
      let isGone = isStale(file)
      guard
        isGone
          || withState({ $0.opens.openFiles(of: file, in: $0.index) }).contains(
            where: fileSystem.isReplaced)
      else { continue }
      gone += 1
      let now = now()
      issue(withState { $0.endAll(of: file, isStale: isGone, now: now) })
    }
    return gone
  }

  private func isStale(_ file: NfsFh4) -> Bool {
    do throws(Nfsstat4) {
      do throws(Nfsstat4) {
        _ = try fileSystem.object(file, for: Caller.server(for: .unknown))
      } catch {
        // An export's list of clients is checked before the handle is resolved.
        guard error == .NFS4ERR_ACCESS else { throw error }
        _ = try fileSystem.objectUnchecked(file)
      }
      return false
    } catch {
      return error == .NFS4ERR_STALE
    }
  }
}
