import NFSv4

extension MetadataOperations {
  /// FREE_STATEID (RFC 8881 §18.38).
  func freeStateid(_ arguments: FREE_STATEID4args, _ context: Context) throws(Nfsstat4) -> Void4 {
    let clientid = context.clientid
    let now = now()
    let stateid = try context.resolve(arguments.stateid)
    let (directives, hasRevoked) = try withState { state throws(Nfsstat4) in
      let directives = try state.free(stateid, clientid: clientid, now: now)
      return (directives, state.index.clients.hasRevoked(clientid))
    }
    issue(directives)
    if !hasRevoked {
      sessions.withTable { $0.setRevoked(false, clientid: clientid) }
      admission.acknowledgedRevocation(clientid)
    }
    return Void4()
  }
}
