import NFSState
import NFSv4

extension MetadataOperations {
  /// LAYOUTRETURN (RFC 8881 §18.44).
  func layoutreturn(
    _ arguments: LAYOUTRETURN4args, _ context: inout Context
  ) throws(Nfsstat4) -> LAYOUTRETURN4resok {
    guard arguments.layoutType == policy.layoutDriver.type else {
      throw .NFS4ERR_UNKNOWN_LAYOUTTYPE
    }
    // Layouts do not survive a restart, so there is none to return as a reclaim.
    guard !arguments.reclaim else { throw .NFS4ERR_NO_GRACE }
    let clientid = context.clientid
    switch arguments.layoutreturn {
    case .file(let returned):
      let file = try context.object().handle
      let span = try FileLocks.Span(offset: returned.offset, length: returned.length)
      let stateid = try context.resolve(returned.stateid)
      let (left, directives) = try withState { state throws(Nfsstat4) in
        try state.layoutreturn(
          stateid, span, file: file, clientid: clientid, iomode: arguments.iomode)
      }
      issue(directives)
      if let left { context.currentStateid = left }
      return LAYOUTRETURN4resok(stateid: left)
    case .fsid, .all:
      guard context.mayBlock else { throw .wouldBlock }
      // Treat a return for one file system as a return of all layouts. They are cheap to get again,
      // so an index by file system is not worthwhile.
      issue(withState { $0.layoutreturnAll(clientid: clientid) })
      return LAYOUTRETURN4resok(stateid: nil)
    }
  }
}
