import NFSv4

extension MetadataOperations {
  /// OPEN_DOWNGRADE (RFC 8881 §18.18).
  func openDowngrade(
    _ arguments: OPEN_DOWNGRADE4args, _ context: inout Context
  ) throws(Nfsstat4) -> OPEN_DOWNGRADE4resok {
    let file = try context.object().handle
    let stateid = try context.resolve(arguments.openStateid)
    // The bits that ask for a delegation are accepted but ignored.
    guard arguments.shareAccess & ~context.shareAccessBits == 0 else { throw .NFS4ERR_INVAL }
    let access = arguments.shareAccess & OPEN4.SHARE_ACCESS_BOTH
    let clientid = context.clientid
    let changed = try withState { state throws(Nfsstat4) in
      try state.opens.downgrade(
        stateid, clientid: clientid, file: file, access: access, deny: arguments.shareDeny,
        in: &state.index)
    }
    context.currentStateid = changed
    return OPEN_DOWNGRADE4resok(openStateid: changed)
  }
}
