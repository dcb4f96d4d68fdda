import NFSv4

extension MetadataOperations {
  /// UNREGISTER_DS. Recalls the layouts that name the data server and grants no new ones.
  func unregisterDs(
    _ arguments: UNREGISTER_DS4args, _ context: Context
  ) throws(Nfsstat4) -> Void4 {
    let clientid = context.clientid
    let now = now()
    let directives = try withState { state throws(Nfsstat4) in
      try state.unregister(arguments.stateid, clientid: clientid, now: now)
    }
    issue(directives)
    return Void4()
  }
}
