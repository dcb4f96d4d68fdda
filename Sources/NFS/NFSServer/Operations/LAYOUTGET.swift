import Coherence
import NFSSessions
import NFSState
import NFSv4
import Support
import VFS

extension MetadataOperations {
  /// LAYOUTGET (RFC 8881 §18.43). Grants a read layout for the whole file that names the best data
  /// server for this client.
  ///
  /// Errors are chosen for their effect on a stock client. NFS4ERR_LAYOUTUNAVAILABLE stops it from
  /// requesting a layout for this file for two minutes, and is used for an unsuitable file or I/O
  /// mode. NFS4ERR_BADLAYOUT makes it read from the MDS and ask again at its next read, and is used
  /// when no data server is available now or this open is to read from the MDS.
  func layoutget(
    _ arguments: LAYOUTGET4args, _ context: inout Context
  ) throws(Nfsstat4) -> LAYOUTGET4resok {
    let object = try context.object()
    guard policy.grantsLayouts, !context.isRelayed, object.type == .NF4REG else {
      throw .NFS4ERR_LAYOUTUNAVAILABLE
    }
    guard arguments.layoutType == policy.layoutDriver.type else {
      throw .NFS4ERR_UNKNOWN_LAYOUTTYPE
    }
    layoutMonitor.recordLayoutRequest(by: context.clientid)
    guard arguments.length != 0, arguments.length >= arguments.minlength,
      Self.isRange(arguments.offset, arguments.length),
      Self.isRange(arguments.offset, arguments.minlength)
    else { throw .NFS4ERR_INVAL }
    switch arguments.iomode {
    case .LAYOUTIOMODE4_READ: break
    case .LAYOUTIOMODE4_RW: throw .NFS4ERR_LAYOUTUNAVAILABLE
    case .LAYOUTIOMODE4_ANY: throw .NFS4ERR_BADIOMODE
    }
    // `mdsthreshold` has already told the client to request no layout for this open.
    guard !context.isReadHere else {
      kerberosReaders.recordThreshold(context)
      throw .NFS4ERR_BADLAYOUT
    }
    let stateid = try context.resolve(arguments.stateid)
    guard servePolicy.mayBeServedByPeers(object) else { throw .NFS4ERR_LAYOUTUNAVAILABLE }
    try admission.admitLayout()
    if context.caller.usesKerberos {
      // The layout entitles a peer to the file, and the stateid may be that of another user.
      guard try permissions.mayRead(object, context),
        kerberosReaders.mayUsePeers(context, now: now())
      else { throw .NFS4ERR_LAYOUTUNAVAILABLE }
    }
    let version = try currentVersion(of: object)
    guard version.size >= policy.thresholds.minFileBytes else { throw .NFS4ERR_LAYOUTUNAVAILABLE }
    try awaitSettling(of: object, version, &context)
    if readsDirectly(object.handle, version, context) { throw .NFS4ERR_BADLAYOUT }
    let isServable = version.size > 0 && version.isSettled
    let file = object.handle.detached()
    let layoutBytes = policy.layoutDriver.layoutByteCount(
      handleBytes: RoutingCookie.byteCount + file.bytes.readableBytes)
    guard layoutBytes <= Int(arguments.maxcount) else { throw .NFS4ERR_TOOSMALL }
    let (granted, generation) = try choose(
      for: file, object, version, stateid, arguments, context, mayServe: isServable)
    context.currentStateid = granted.stateid
    kerberosReaders.record(context, now: now())
    let isRoomy = layoutBytes + SignedGrant.prefixBytes <= Int(arguments.maxcount)
    // After any failure the data server sends PROXY_OPEN, which reports the cause.
    let signed = isRoomy ? try? signedHandle(for: granted, object, version, stateid, context) : nil
    let handle = signed ?? routing.routed(file)
    // With `returnOnClose`, Linux returns the layout with its CLOSE or DELEGRETURN, saving an RPC.
    return LAYOUTGET4resok(
      returnOnClose: true, stateid: granted.stateid,
      layout: [layout(of: handle, dataServer: granted.dataServer, generation: generation)])
  }

  /// Grants a layout that names the best data server for the client.
  /// - Returns: the layout and the registry generation for its device ID.
  private func choose(
    for file: NfsFh4, _ object: FileSystem.Object, _ version: ContentVersion, _ stateid: Stateid4,
    _ arguments: LAYOUTGET4args, _ context: Context, mayServe: Bool
  ) throws(Nfsstat4) -> (LayoutState, UInt32) {
    let clientid = context.clientid
    let now = now()
    let (directives, noticed, wasRestricted) = withState {
      (
        $0.contentChanged(file, change: version.change, now: now), $0.devices.choiceGeneration,
        $0.layoutUsage[clientid]?.restriction != nil
      )
    }
    issue(directives)
    let usesKerberos = context.caller.usesKerberos
    var latest = noticed
    var isRestricted = wasRestricted
    while true {
      let client = selector.location(of: context.caller.address, isRestricted: isRestricted)
      let (ranked, generation) =
        mayServe
        ? selector.ranked(for: object, client, usesKerberos: usesKerberos, at: latest)
        : ([], latest)
      if mayServe, ranked.isEmpty { layoutMonitor.recordNoDataServer(context) }
      let granted = try withState { state throws(Nfsstat4) -> (LayoutState, UInt32)? in
        // Rank again if the data servers or the client's restriction changed in the meantime.
        let assumed = isRestricted
        latest = state.devices.choiceGeneration
        isRestricted = state.layoutUsage[clientid]?.restriction != nil
        guard latest == generation, isRestricted == assumed else { return nil }
        let granted = try state.layoutget(
          file, stateid: stateid, clientid: clientid, ranked: ranked,
          isInOpen: arguments.stateid == .current, now: now)
        let epoch = state.layoutUsage[clientid]?.deviceEpoch ?? 0
        return (granted, state.devices.generation &+ epoch << 24)
      }
      if let granted { return granted }
    }
  }

  /// Whether a range ends within 64 bits. A length of all ones means up to the end of the file (RFC
  /// 8881 §18.43.3).
  static func isRange(_ offset: UInt64, _ length: UInt64) -> Bool {
    length == NFS4.UINT64_MAX || length <= NFS4.UINT64_MAX - offset
  }

  /// Returns a file's version, mapping every error except NFS4ERR_STALE to NFS4ERR_BADLAYOUT. After
  /// an I/O error from LAYOUTGET, a client fails the application's read without trying the MDS.
  private func currentVersion(of object: FileSystem.Object) throws(Nfsstat4) -> ContentVersion {
    do throws(Nfsstat4) {
      return try fileSystem.version(of: object)
    } catch {
      throw error == .NFS4ERR_STALE ? error : .NFS4ERR_BADLAYOUT
    }
  }

  private func layout(of handle: NfsFh4, dataServer: UInt64, generation: UInt32) -> Layout4 {
    let key = DeviceKey(instance: routing.instance, generation: generation, dataServer: dataServer)
    return Layout4(
      offset: 0, length: NFS4.UINT64_MAX, iomode: .LAYOUTIOMODE4_READ,
      content: policy.layoutDriver.layout(for: handle, on: key.deviceid))
  }
}

extension MetadataOperations {
  /// Records a grant for a layout that was just granted, and returns the filehandle that carries it
  /// (`SignedGrant`). The checks are those of PROXY_OPEN, for all principals at once.
  /// - Parameter stateid: the stateid in LAYOUTGET.
  /// - Returns: nil if the data server has to ask with PROXY_OPEN, which is always correct.
  func signedHandle(
    for layout: LayoutState, _ object: FileSystem.Object, _ version: ContentVersion,
    _ stateid: Stateid4, _ context: Context
  ) throws(Nfsstat4) -> NfsFh4? {
    let file = layout.file
    let reader = context.clientid
    // A signed grant names no principal, so it would be valid without Kerberos too.
    guard !context.caller.usesKerberos else { return nil }
    guard SignedGrant.prefixBytes + file.bytes.readableBytes <= NFS4.FHSIZE, version.hasName,
      fileSystem.isWorldReadable(object, change: version.change)
    else { return nil }
    let (server, opened, isWatched) = withState { state in
      // Require PROXY_OPEN for the first grant: it proves that the client can reach the data
      // server.
      let isReached = state.layoutUsage[reader]?.isKnownToReach(layout.dataServer) == true
      return (
        isReached ? state.devices.servers[layout.dataServer] : nil,
        state.opens.anyOpenFile(of: file, for: reader, in: state.index),
        state.index.files.isWatched(file, change: version.change)
      )
    }
    guard let server, let origin = server.origin,
      let holder = servePolicy.holder(server.member, at: origin, in: object.exportID),
      servePolicy.peersAllowed(for: object)?(origin) != false,
      servePolicy.peersTrusted(with: object, readBy: context.caller.address)?(origin) != false,
      sessions.withTable({ $0.hasBackchannel(server.clientid) })
    else { return nil }
    try admission.admitDataServer(server.clientid, context)
    let openFile = if let opened { opened } else { try fileSystem.openUnchecked(object) }
    // LAYOUTGET must not update the access time, so fall back to PROXY_OPEN if an update is due.
    guard isWatched || !fileSystem.isBeingWritten(openFile),
      try !fileSystem.needsAccessTimeUpdate(openFile)
    else { return nil }
    let others = fileSystem.otherHandles(of: object)
    let (grant, isToBeKept) = try withState { state throws(Nfsstat4) in
      guard !others.contains(where: state.index.files.isClosedToPeers),
        state.devices.servers[server.id] != nil
      else { throw .NFS4ERR_PNFS_NO_LAYOUT }
      // Prefer the delegation's stateid, because the client reads with it even after CLOSE.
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
    guard servePolicy.mayBeServed(object, byPeerAt: origin) else { return nil }
    withState { $0.delegations.entitle(holder, to: file, heldBy: server.clientid) }
    // If the export accepted this caller from an unreserved port, READs may use any port.
    let signed = SignedGrant(
      file: file, proxyStateid: grant.stateid.other, clientid: reader, change: version.change,
      size: version.size, needsReservedPort: context.caller.isPrivileged)
    return signed.handle(
      cookie: routing.value, registration: server.stateid.other, client: context.caller.address,
      transport: context.caller.transport ?? .plain,
      sign: { cluster.grantCode(for: $0, to: server.member) })
  }
}
