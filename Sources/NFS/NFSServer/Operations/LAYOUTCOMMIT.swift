import NFSv4

extension MetadataOperations {
  /// LAYOUTCOMMIT (RFC 8881 §18.42). Always fails, because layouts are read-only. The arguments are
  /// validated first, so that the error is specific.
  ///
  /// - Throws: NFS4ERR_BADIOMODE for the client's layout of the file, and NFS4ERR_BADLAYOUT for any
  ///   other stateid, because RFC 8881 §15.2 lists neither NFS4ERR_BAD_STATEID nor
  ///   NFS4ERR_WRONG_TYPE here. For a reclaim, NFS4ERR_RECLAIM_BAD, or NFS4ERR_NO_GRACE after the
  ///   grace period.
  func layoutcommit(
    _ arguments: LAYOUTCOMMIT4args, _ context: Context
  ) throws(Nfsstat4) -> LAYOUTCOMMIT4resok {
    do throws(Nfsstat4) {
      try requireRegular(try context.object())
    } catch {
      throw error == .NFS4ERR_WRONG_TYPE ? .NFS4ERR_INVAL : error
    }
    guard arguments.layoutupdate.type == policy.layoutDriver.type else {
      throw .NFS4ERR_UNKNOWN_LAYOUTTYPE
    }
    guard Self.isSensible(arguments) else { throw .NFS4ERR_INVAL }
    guard !arguments.reclaim else {
      try admission.admitReclaim(context)
      throw .NFS4ERR_RECLAIM_BAD
    }
    do throws(Nfsstat4) {
      try checkLayout(arguments.stateid, context)
    } catch {
      throw .NFS4ERR_BADLAYOUT
    }
    throw .NFS4ERR_BADIOMODE
  }

  /// Whether the range and the time are valid and the last written byte lies within the range.
  private static func isSensible(_ arguments: LAYOUTCOMMIT4args) -> Bool {
    guard isRange(arguments.offset, arguments.length),
      arguments.timeModify.map({ $0.nseconds < 1_000_000_000 }) ?? true
    else { return false }
    guard let last = arguments.lastWriteOffset else { return true }
    return last >= arguments.offset && last - arguments.offset < arguments.length
  }

  /// - Throws: NFS4ERR_BAD_STATEID unless the stateid is the client's layout of the current file.
  private func checkLayout(_ stateid: Stateid4, _ context: Context) throws(Nfsstat4) {
    let file = try context.object().handle
    let clientid = context.clientid
    let stateid = try context.resolve(stateid)
    try withState { state throws(Nfsstat4) in
      try state.layouts.check(stateid, file: file, clientid: clientid)
    }
  }
}
