import NFSState
import NFSv4

extension MetadataOperations {
  /// CLOSE (RFC 8881 §18.2).
  func close(_ arguments: CLOSE4args, _ context: inout Context) throws(Nfsstat4) -> CLOSE4resok {
    let file = try context.object().handle
    let stateid = try context.resolve(arguments.openStateid)
    let clientid = context.clientid
    var wasWriting = false
    let step = try withState { state throws(Nfsstat4) -> Closing in
      let open = try state.opens.find(stateid, clientid: clientid, file: file)
      wasWriting = open.access & OPEN4.SHARE_ACCESS_WRITE != 0
      guard state.locks.count(under: open.stateid.other) == 0,
        !capabilities.writing.isUncommitted(open.openFile)
      else { return .begun(open.openFile) }
      return .done(try state.close(stateid, clientid: clientid, file: file).1)
    }
    if wasWriting { context.isChange = true }
    switch step {
    case .done(let directives): issue(directives)
    case .begun(let opened):
      guard context.mayBlock else { throw .wouldBlock }
      // Commit now, because the kernel would not report an earlier writeback error to a later open.
      // A failure changes the write verifier, so the client resends its data.
      if capabilities.writing.isUncommitted(opened) { try? capabilities.writing.commit(opened) }
      while withState({ $0.locks.removeSome(under: stateid.other, in: &$0.index) }) {}
      let (_, directives) = try withState { state throws(Nfsstat4) in
        try state.close(stateid, clientid: clientid, file: file)
      }
      issue(directives)
    }
    context.currentStateid = nil
    // The stateid no longer exists, and the returned one must not be used (RFC 8881 §18.2.4).
    return CLOSE4resok(openStateid: .invalid)
  }

  /// The result of the non-blocking first step of a CLOSE.
  private enum Closing: Sendable {
    /// The file is closed, and these directives must be issued.
    case done([MetadataDirective])
    /// Written data must be committed first, or locks must be released, which may block.
    case begun(FileSystem.OpenFile)
  }
}
