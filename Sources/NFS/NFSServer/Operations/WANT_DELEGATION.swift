import NFSSessions
import NFSv4

extension MetadataOperations {
  /// WANT_DELEGATION (RFC 8881 §18.49). Grants a read delegation without an OPEN. One that
  /// cannot be granted now is not offered later.
  func wantDelegation(
    _ arguments: WANT_DELEGATION4args, _ context: inout Context
  ) throws(Nfsstat4) -> OpenDelegation4 {
    let object = try context.object()
    switch arguments.claim {
    case .fh: break
    case .previous(let claimed):
      if context.caller.usesKerberos, try !permissions.mayRead(object, context) {
        throw .NFS4ERR_RECLAIM_BAD
      }
      return try admission.reclaimDelegation(claimed, on: object, context)
    // Delegations are not preserved across a client restart (RFC 8881 §10.2.1).
    case .delegPrevFh: throw .NFS4ERR_NO_GRACE
    }
    let want = arguments.want & OPEN4.SHARE_ACCESS_WANT_DELEG_MASK
    let when =
      OPEN4.SHARE_ACCESS_WANT_SIGNAL_DELEG_WHEN_RESRC_AVAIL
      | OPEN4.SHARE_ACCESS_WANT_PUSH_DELEG_WHEN_UNCONTENDED
    // The share access bits are accepted but ignored.
    let known = OPEN4.SHARE_ACCESS_WANT_DELEG_MASK | when | OPEN4.SHARE_ACCESS_BOTH
    guard want != OPEN4.SHARE_ACCESS_WANT_NO_PREFERENCE, want != OPEN4.SHARE_ACCESS_WANT_NO_DELEG,
      want <= OPEN4.SHARE_ACCESS_WANT_CANCEL, arguments.want & ~known == 0
    else { throw .NFS4ERR_INVAL }
    let isWriting = want == OPEN4.SHARE_ACCESS_WANT_WRITE_DELEG
    switch object.type {
    case .NF4REG: break
    case .NF4DIR: return .noneExt(.isDir)
    default: return .noneExt(isWriting ? .writeDelegNotSuppFtype : .notSuppFtype)
    }
    guard !isWriting, try admission.admitDelegation(context) else {
      return .noneExt(.resource(serverWillSignalAvail: false))
    }
    return try delegate(object, for: DelegationRequest(arguments.want), context)
  }

  /// Grants a delegation on a regular file without an open, once the grace period has admitted it.
  /// - Parameter lease: a result of `takeFilerLeases`, which is also the open file.
  func delegate(
    _ object: FileSystem.Object, for request: DelegationRequest,
    under lease: FileSystem.OpenFile? = nil, _ context: Context
  ) throws(Nfsstat4) -> OpenDelegation4 {
    let file = object.handle.detached()
    let clientid = context.clientid
    let openFile: FileSystem.OpenFile
    do throws(Nfsstat4) {
      openFile =
        if let lease { lease } else {
          try fileSystem.open(object, access: .read, ownerOverride: false, for: context.caller)
        }
    } catch {
      // This operation defines no permission errors (RFC 8881 §15.2).
      guard error == .NFS4ERR_ACCESS else { throw error }
      return .noneExt(.resource(serverWillSignalAvail: false))
    }
    let version = try fileSystem.version(of: openFile)
    serverState.observe(version.change, of: file)
    var request = request
    let watched = lease ?? fileSystem.takeReadLease(on: openFile)
    request.mayHave = sessions.withTable { $0.hasBackchannel(clientid) } && watched != nil
    let others = fileSystem.otherHandles(of: object)
    let wanted = request
    let call = CallID(context.ticket)
    let address = context.caller.address
    let (delegation, isToBeKept) = withState { state in
      state.index.clients.add(clientid, from: address)
      var request = wanted
      if others.contains(where: state.index.files.isClosedToReaders) { request.mayHave = false }
      let delegation = request.granted(on: file, version: version, to: clientid, &state)
      if request.proxiedVersion == nil {
        state.delegations.recordGrantingCall(of: file, clientid: clientid, by: call)
      } else if case .read(let read) = delegation {
        // The peer may grant it in place of an open.
        state.delegations.keepReader(
          openFile, under: read.stateid, opener: context.caller.principal, in: &state.index)
      }
      return (delegation, state.index.files.isToBeKept(file))
    }
    if case .read = delegation {
      serverState.retainDelegated(object, watched)
    } else if isToBeKept {
      serverState.retainDelegated(object)
    }
    return delegation
  }
}
