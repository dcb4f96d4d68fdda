import NFSState
import NFSv4
import NIOCore
import Support
import VFS

extension MetadataOperations {
  /// REGISTER_DS. Registers this session's client as a data server.
  func registerDs(
    _ arguments: REGISTER_DS4args, _ context: inout Context
  ) throws(Nfsstat4) -> REGISTER_DS4resok {
    do throws(Nfsstat4) {
      return try register(arguments, &context)
    } catch {
      serverState.events?.registrationRefused(on: context.ticket.connection, error)
      throw error
    }
  }

  private func register(
    _ arguments: REGISTER_DS4args, _ context: inout Context
  ) throws(Nfsstat4) -> REGISTER_DS4resok {
    let caller = context.caller
    let connection = context.ticket.connection
    guard let member = cluster.member(on: connection), member.role == .peer else {
      throw .NFS4ERR_PERM
    }
    guard policy.grantsLayouts else { throw .NFS4ERR_NOTSUPP }
    // A host without access to any export may not serve one.
    guard fileSystem.hasExports(for: caller.address) else {
      throw fileSystem.isLookingUp(caller.address) ? .NFS4ERR_DELAY : .NFS4ERR_ACCESS
    }
    guard arguments.flags.isSubset(of: [.READ_ONLY, .HAS_CACHE]), arguments.member != 0 else {
      throw .NFS4ERR_INVAL
    }
    guard arguments.member == member.id.rawValue else { throw .NFS4ERR_PERM }
    let clientid = context.clientid
    guard sessions.withTable({ $0.hasBackchannel(clientid) }) else {
      // Without callbacks, delegations could not be recalled and grants could not be revoked.
      throw .NFS4ERR_CB_PATH_DOWN
    }
    let addresses = arguments.addrs.map(\.addr)
    let parsed = addresses.map { Uaddr($0) }
    let isRemote = caller.address.scope != .host
    guard !parsed.isEmpty,
      parsed.allSatisfy({ address in
        guard let address else { return false }
        return Self.isReachable(address) && !(isRemote && address.host.scope == .host)
      })
    else { throw .NFS4ERR_INVAL }
    // Stock clients use their mount's minor version with data servers, so both are required.
    guard arguments.minorversions & 0b110 == 0b110 else { throw .NFS4ERR_MINOR_VERS_MISMATCH }
    let hosts = parsed.compactMap { $0?.host }
    let certified = [caller.address] + member.addresses
    guard hosts.allSatisfy({ certified.contains($0) || policy.mayAdvertise($0) }) else {
      throw .NFS4ERR_ACCESS
    }
    let said = Locality(
      zone: Self.text(arguments.zone), rack: Self.text(arguments.rack),
      node: Self.text(arguments.node))
    let locality = selector.locality(
      ofServerAt: (policy.probesAddresses ? [] : hosts) + [caller.address], declared: said)
    let now = now()
    let (server, directives, others) = try withState { state throws(Nfsstat4) in
      state.index.clients.add(context.clientid, from: context.caller.address)
      let (server, ended) = try state.register(
        clientid: clientid, name: member.name, addresses: addresses,
        hosts: hosts, origin: caller.address, locality: locality,
        declaredLocality: said, member: member.id, boot: arguments.verifier,
        gossip: arguments.gossip, awaitsProbes: policy.probesAddresses, now: now)
      return (server, ended, Self.seeds(state.devices.servers.values, for: server))
    }
    issue(directives)
    serverState.events?.dataServerRegistered(on: connection, gossip: arguments.gossip)
    context.registeredServer = server.id
    if server.isSelectable { selector.moveClients(nearer: server.id) }
    let identity = cluster.identity
    let local = Uaddr(bytes: [0, 0, 0, 0], port: identity.gossipPort)?.netaddr
    return REGISTER_DS4resok(
      stateid: server.stateid, cookie: routing.value, leaseTime: policy.leaseSeconds,
      deviceid: DeviceKey(instance: routing.instance, generation: 0, dataServer: server.id)
        .deviceid,
      signingKey: identity.signingKey, member: identity.member.rawValue,
      seeds: (identity.gossipPort == 0 ? [] : [local].compactMap { $0 }) + others,
      zone: Array((locality.zone ?? "").utf8), rack: Array((locality.rack ?? "").utf8),
      node: Array((locality.node ?? "").utf8), grantKey: cluster.grantKey(of: member.id))
  }

  /// Returns up to eight gossip seeds. The choice is deterministic and differs between newcomers.
  private static func seeds(
    _ servers: some Sequence<RegisteredDataServer>, for newcomer: RegisteredDataServer
  ) -> [Netaddr4] {
    servers.filter { $0.id != newcomer.id && $0.isReachable && Uaddr($0.gossip) != nil }
      .sorted { ($0.id ^ newcomer.id) < ($1.id ^ newcomer.id) }
      .prefix(8).map(\.gossip)
  }

  /// Whether this is an address that a client could connect to.
  private static func isReachable(_ address: Uaddr) -> Bool {
    address.port != 0 && address.host.isUnicast
  }

  private static func text(_ bytes: [UInt8]) -> String? {
    bytes.isEmpty ? nil : String(decoding: bytes, as: UTF8.self)
  }
}
