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
    results.stateids = arguments.files.map { file in
      fileSystem.exportID(of: file.handle) == export ? try? delegate(file, asClient) : nil
    }
    // The client has no running request, so its record may have been removed while a file was
    // being opened.
    guard (try? admission.admitDelegation(asClient)) == true else {
      var undone = PROXY_DELEGATE4args(clientid: client.clientid)
      undone.returned = results.stateids.compactMap { $0?.other }
      issue(withState { [undone] in $0.endProxied(undone, now: now) })
      return PROXY_DELEGATE4resok(stateids: arguments.files.map { _ in nil })
    }
    serverState.events?.logLocalChanges(onThreadOf: export)
    (results.epoch, results.position) = directories.withLog { ($0.epoch, $0.position) }
    return results
  }

  private func delegate(_ file: PROXY_DELEGATE4args.File, _ context: Context) throws(Nfsstat4)
    -> Stateid4?
  {
    var context = context
    let object = try object(file.handle, for: context.caller, context)
    context.set(object)
    guard object.type == .NF4REG, try admission.admitDelegation(context) else { return nil }
    let request = DelegationRequest(proxiedVersion: file.change)
    guard case .read(let granted) = try delegate(object, for: request, context) else { return nil }
    return granted.stateid
  }
}
