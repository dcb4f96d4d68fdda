import NFSSessions
import NFSState
import NFSv4
import Support
import VFS

extension MetadataOperations {
  /// Records a grant for a layout that was just granted, and returns the filehandle that carries it
  /// (`SignedGrant`). The checks are those of PROXY_OPEN, for all principals at once.
  /// - Parameter stateid: the stateid in LAYOUTGET.
  /// - Returns: nil if the data server has to ask with PROXY_OPEN, which is always correct.
  func signedHandle(
    for layout: LayoutState, _ object: FileSystem.Object, _ version: ContentVersion,
    _ stateid: Stateid4, _ context: Context
  ) throws(Nfsstat4) -> NfsFh4? {
    let (file, reader) = (layout.file, context.clientid)
    guard SignedGrant.prefixBytes + file.bytes.readableBytes <= NFS4.FHSIZE, version.hasName,
      exportPolicy.isWorldReadable(object, change: version.change)
    else { return nil }
    let (server, opened, isWatched) = withState { state in
      // Only PROXY_OPEN shows that a client reaches a data server, so the first grant takes one.
      let isReached = state.layoutUsage[reader]?.isKnownToReach(layout.dataServer) == true
      return (
        isReached ? state.devices.servers[layout.dataServer] : nil,
        state.opens.anyOpenFile(of: file, for: reader, in: state.index),
        state.index.files.isWatched(file, change: version.change)
      )
    }
    guard let server, let origin = server.origin,
      exportPolicy.peersAllowed(for: object)?(origin) != false,
      sessions.withTable({ $0.hasBackchannel(server.clientid) })
    else { return nil }
    try admission.admitDataServer(server.clientid, context)
    let openFile = if let opened { opened } else { try fileSystem.openUnchecked(object) }
    // A layout is not a read, so an access time that is due is left to PROXY_OPEN.
    guard isWatched || !fileSystem.isBeingWritten(openFile),
      try !fileSystem.needsAccessTimeUpdate(openFile)
    else { return nil }
    let others = fileSystem.otherHandles(of: object)
    let (grant, isToBeKept) = try withState { state throws(Nfsstat4) in
      guard !others.contains(where: state.index.files.isClosedToReaders),
        state.devices.servers[server.id] != nil
      else { throw .NFS4ERR_PNFS_NO_LAYOUT }
      // A client that has a delegation reads under it, also after it has closed the file.
      let basis = state.delegations.stateid(on: file, heldBy: reader) ?? stateid
      let (grant, _) = try state.proxyOpen(
        file, stateid: basis, reader: reader, server: server.clientid, change: version.change)
      state.layouts.markSigned(layout.stateid.other)
      return (grant, state.index.files.isToBeKept(file))
    }
    if isToBeKept { serverState.retainDelegated(object) }
    // Check again, because the file or the export rules may have changed before the grant.
    let again = try fileSystem.version(of: openFile)
    guard again == version else {
      serverState.observe(again.change, of: file)
      return nil
    }
    _ = try self.object(file, for: context.caller, context)
    guard exportPolicy.mayBeServed(object, byPeerAt: origin) else { return nil }
    // The export has admitted this caller, so it admits every port unless the caller's is reserved.
    let signed = SignedGrant(
      file: file, proxyStateid: grant.stateid.other, clientid: reader, change: version.change,
      size: version.size, needsReservedPort: context.caller.isPrivileged)
    return signed.handle(
      cookie: routing.value, registration: server.stateid.other, client: context.caller.address,
      sign: cluster.grantCode)
  }
}
