import NFSSessions
import NFSv4
import NIOCore
import ONCRPC
import VFS

extension MetadataOperations {
  /// PROXY_OPEN. A data server asks whether it may serve a file to a client with the given
  /// principal and stateid.
  func proxyOpen(
    _ arguments: PROXY_OPEN4args, _ context: inout Context
  ) throws(Nfsstat4) -> PROXY_OPEN4resok {
    let server = context.clientid
    guard let member = cluster.member(on: context.ticket.connection)?.id,
      withState({ $0.devices.dataServer(of: server, in: $0.index.clients) != nil }),
      sessions.withTable({ $0.hasBackchannel(server) })
    else { throw .NFS4ERR_PERM }
    try admission.admitDataServer(server, context)
    guard arguments.access == OPEN4.SHARE_ACCESS_READ else { throw .NFS4ERR_INVAL }
    guard let client = readingClient(arguments), client.relay?.member ?? member == member
    else { throw .NFS4ERR_BAD_STATEID }
    let reader = client.clientid
    layoutMonitor.recordArrival(
      of: reader, at: server, for: try? routing.handle(routed: arguments.fh))
    var caller = try reading(arguments)
    caller.transport = client.transport
    // A client on the peer's own host reaches the peer from a loopback address.
    if client.relay != nil { caller.address = client.address }
    let handle = try routing.handle(routed: arguments.fh)
    guard kerberosReaders.mayVouch(for: caller.principal, of: reader, file: handle) else {
      throw .NFS4ERR_PNFS_NO_LAYOUT
    }
    kerberosReaders.recordArrival(of: caller.principal, on: reader, file: handle)
    let export = fileSystem.exportID(of: handle)
    let holder = servePolicy.holder(member, at: context.caller.address, in: export)
    // No PUTFH has done this, and the reader's stateid may be one that was only promised.
    try completeReclaims(on: handle, mayBlock: context.mayBlock)
    let object = try object(handle, for: caller, context)
    guard object.type == .NF4REG else { throw .NFS4ERR_WRONG_TYPE }
    guard servePolicy.mayBeServed(object, byPeerAt: context.caller.address) else {
      throw .NFS4ERR_PNFS_NO_LAYOUT
    }
    // The peer can forge the caller, which must not gain it the rights of another entry.
    let isTrusted = servePolicy.peersTrusted(with: object, readBy: caller.address)
    guard isTrusted?(context.caller.address) != false else { throw .NFS4ERR_PNFS_NO_LAYOUT }
    let isRemote = fileSystem.revalidateTime(of: object) != nil
    let openFile =
      isRemote ? try sharedOpen(of: object, for: caller) : try fileSystem.open(object, for: caller)
    // Check for writers before reading the version. A writer that starts later changes the version.
    guard !fileSystem.isBeingWritten(openFile) else { throw .NFS4ERR_PNFS_NO_LAYOUT }
    let version = try fileSystem.version(of: openFile)
    let file = object.handle.detached()
    serverState.observe(version.change, of: file)
    try awaitSettling(of: object, version, &context)
    guard version.isSettled else { throw .NFS4ERR_PNFS_NO_LAYOUT }
    // A data server sends PROXY_OPEN on a client's first READ, so this counts as a read.
    try updateAccessTime(of: openFile, context)
    let others = fileSystem.otherHandles(of: object)
    let isPrivate = servePolicy.isServedPrivately(object)
    let (grant, delegation, isToBeKept) = try withState { state throws(Nfsstat4) in
      guard !others.contains(where: state.index.files.isClosedToPeers) else {
        throw .NFS4ERR_PNFS_NO_LAYOUT
      }
      // A stateid can be guessed, so only a layout or the relay proves that this peer is the
      // reader's.
      if isPrivate, client.relay == nil {
        let named = state.layouts.dataServer(of: file, for: reader)
        guard let named, state.devices.servers[named]?.clientid == server else {
          throw .NFS4ERR_PNFS_NO_LAYOUT
        }
      }
      let (grant, delegation) = try state.proxyOpen(
        file, stateid: arguments.stateid, reader: reader, server: server, change: version.change,
        isRelayed: client.relay != nil)
      return (grant, delegation, state.index.files.isToBeKept(file))
    }
    if isToBeKept { serverState.retainDelegated(object) }
    // Check again, because the file or the export rules may have changed before the grant.
    _ = try self.object(file, for: caller, context)
    guard servePolicy.mayBeServed(object, byPeerAt: context.caller.address),
      servePolicy.holder(member, at: context.caller.address, in: export) == holder
    else { throw .NFS4ERR_PNFS_NO_LAYOUT }
    let again = try fileSystem.version(of: openFile)
    guard again == version else {
      serverState.observe(again.change, of: file)
      throw .NFS4ERR_PNFS_NO_LAYOUT
    }
    withState { $0.delegations.entitle(holder, to: file, heldBy: server) }
    // A grant on a local file lasts as long as the data server's lease.
    return PROXY_OPEN4resok(
      fh: file, clientid: reader, proxyStateid: grant.stateid, change: version.change,
      size: version.size, lease: isRemote ? Self.remoteGrantSeconds : .max,
      delegation: delegation.stateid)
  }

  /// Returns the client that a data server asks about. Its client_owner4 includes the transport
  /// used there: see `qualified(by:)`.
  ///
  /// Linux has a client ID for each minor version, but can send the READs of both in the session
  /// that it created first. The two owners differ only in that digit, and have the same verifier.
  private func readingClient(_ arguments: PROXY_OPEN4args) -> ClientRecord? {
    let prefix = "Linux NFSv4.".utf8
    var owner = arguments.client
    if owner.ownerid.starts(with: prefix), owner.ownerid.count > prefix.count {
      owner.ownerid[prefix.count] ^= UInt8(ascii: "1") ^ UInt8(ascii: "2")
      if let twin = sessions.withTable({ [owner] in $0.client(owner: owner) }),
        withState({ $0.test(arguments.stateid, clientid: twin.clientid) }) != .NFS4ERR_BAD_STATEID
      {
        return twin
      }
    }
    return sessions.withTable { $0.client(owner: arguments.client) }
  }

  /// How long a grant on a remote file lasts. Nothing polls such a file, so a client that keeps it
  /// open can read an outdated version for this long, as it can from its own cache.
  private static var remoteGrantSeconds: UInt32 { 3 }

  /// Returns a client's open of a remote file. Opening it again would cost two requests, and would
  /// fail if the file has been replaced.
  private func sharedOpen(of object: FileSystem.Object, for caller: Caller) throws(Nfsstat4)
    -> FileSystem.OpenFile
  {
    let wanted: Access4 = [.READ, .EXECUTE]
    let maxAge = max(.seconds(1), fileSystem.revalidateTime(of: object) ?? .zero)
    guard (try? fileSystem.revalidate(object, maxAge: maxAge)) != nil,
      let granted = try? fileSystem.access(to: object, wanted: wanted.rawValue, for: caller),
      granted != 0,
      let file = try? fileSystem.openUnchecked(object)
    else { throw .NFS4ERR_PNFS_NO_LAYOUT }
    return file
  }

  /// The client on whose behalf the data server asks. The client's own source port counts: the
  /// data server's certificate does not extend to its clients.
  private func reading(_ arguments: PROXY_OPEN4args) throws(Nfsstat4) -> Caller {
    guard let credential = try? OpaqueAuth(xdr: arguments.cred),
      let principal = try? credential.flavor == AuthFlavor.rpcsecGss
        ? RPCPrincipal.kerberos(KerberosPrincipal(xdr: credential.body)) : RPCPrincipal(credential),
      let from = Uaddr(arguments.from)
    else { throw .NFS4ERR_INVAL }
    return Caller(
      principal: principal, address: from.host, isPrivileged: Int(from.port) < reservedPortLimit)
  }
}
