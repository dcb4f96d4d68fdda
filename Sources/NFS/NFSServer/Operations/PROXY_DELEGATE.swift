import NFSSessions
import NFSState
import NFSv4
import VFS

extension MetadataOperations {
  /// PROXY_DELEGATE. Grants delegations to a client that a peer relays, with the checks and limits
  /// of the client's own WANT_DELEGATION, and ends those that the peer no longer wants.
  /// - Throws: NFS4ERR_PERM unless the caller is a member; NFS4ERR_STALE_CLIENTID unless it relays
  ///   that client.
  func proxyDelegate(
    _ arguments: PROXY_DELEGATE4args, _ context: Context
  ) throws(Nfsstat4) -> PROXY_DELEGATE4resok {
    guard let member = cluster.member(on: context.ticket.connection)?.id else {
      throw .NFS4ERR_PERM
    }
    guard let client = relayedClient(arguments.clientid, of: member) else {
      throw .NFS4ERR_STALE_CLIENTID
    }
    let now = now()
    issue(withState { $0.endProxied(arguments, now: now) })
    var results = PROXY_DELEGATE4resok(stateids: arguments.files.map { _ in nil })
    guard let first = arguments.files.first,
      let asClient = context.acting(for: client, as: arguments.reader)
    else { return results }
    defer { dropIfGone(asClient) }
    let export = fileSystem.exportID(of: first.handle)
    let wanted = arguments.files.enumerated().compactMap { position, file in
      guard fileSystem.exportID(of: file.handle) == export,
        let object = try? object(file.handle, for: asClient.caller, asClient),
        object.type == .NF4REG
      else { return (Int, FileSystem.Object)?.none }
      return (position, object)
    }
    guard (try? admission.admitDelegation(asClient)) == true else { return results }
    let endCount = serverState.filerLeaseEndCount
    let leases = fileSystem.takeFilerLeases(on: wanted.map(\.1), for: asClient.caller) {
      [weak serverState] in serverState?.filerLeaseEnded(of: $0, isLost: $1)
    }
    for (number, (position, object)) in wanted.enumerated() {
      let lease = leases?[number]
      guard leases == nil || lease != nil else { continue }
      var context = asClient
      context.set(object)
      let request = DelegationRequest(proxiedVersion: arguments.files[position].change)
      guard case .read(let granted)? = try? delegate(object, for: request, under: lease, context)
      else { continue }
      results.stateids[position] = granted.stateid
    }
    // The client has no running request, so its record may have been removed while a file was
    // being opened. A filer's recall may have come before there was anything to recall.
    guard (try? admission.admitDelegation(asClient)) == true,
      leases == nil || serverState.filerLeaseEndCount == endCount
    else {
      var undone = PROXY_DELEGATE4args(clientid: client.clientid)
      undone.returned = results.stateids.compactMap { $0?.other }
      issue(withState { [undone] in $0.endProxied(undone, now: now) })
      return PROXY_DELEGATE4resok(stateids: arguments.files.map { _ in nil })
    }
    serverState.events?.logLocalChanges(onThreadOf: export)
    (results.epoch, results.position) = directories.withLog { ($0.epoch, $0.position) }
    return results
  }
}
