import NFSv4
import ONCRPC
import Support
import VFS

extension SessionTable {
  /// EXCHANGE_ID (RFC 8881 §18.35.4, cases 1 to 9). Creates or looks up a client ID.
  /// - Parameters:
  ///   - isPrivileged: see `Caller.isPrivileged`.
  ///   - member: see `Caller.member`.
  ///   - relay: see `ClientRecord.relay`.
  ///   - transport: see `Caller.transport`.
  ///   - hasState: whether a client holds state other than sessions; called for clients without
  ///     one.
  ///   - isNameTaken: whether another client with that name may still return after a restart.
  /// - Throws: NFS4ERR_INVAL or NFS4ERR_ENCR_ALG_UNSUPP for unsupported arguments,
  ///   NFS4ERR_CLID_INUSE if another client has the name, or NFS4ERR_DELAY at a limit on clients.
  ///   An update of a record can fail with NFS4ERR_NOENT, NFS4ERR_NOT_SAME or NFS4ERR_PERM.
  public mutating func exchangeId(
    _ arguments: EXCHANGE_ID4args, principal: RPCPrincipal, address: HostAddress, now: Instant,
    isPrivileged: Bool, member: MemberID? = nil, relay: Caller.RelayingPeer? = nil,
    transport: TransportSecurity? = nil, hasState: (Clientid4) -> Bool = { _ in false },
    isNameTaken: (ReclaimKey) -> Bool = { _ in false }
  ) throws(Nfsstat4) -> EXCHANGE_ID4resok {
    guard isWellFormed(arguments.flags) else { throw .NFS4ERR_INVAL }
    var protection: StateProtectOps4?
    switch arguments.stateProtect {
    case .none: break
    case .machCred(let wanted):
      guard principal.hasIntegrity else { throw .NFS4ERR_INVAL }
      protection = StateProtectOps4(
        mustEnforce: Self.machineOnly, mustAllow: wanted.mustAllow.intersection(Self.releasing))
    // No SSV algorithm is supported.
    case .ssv(let wanted):
      let isComplete = !wanted.hashAlgs.isEmpty && !wanted.encrAlgs.isEmpty && wanted.window > 0
      throw isComplete ? .NFS4ERR_ENCR_ALG_UNSUPP : .NFS4ERR_INVAL
    }
    let owner = arguments.clientowner
    let key = PrincipalKey(principal)
    let confirmed = confirmedByOwner[owner.ownerid].flatMap { clients[$0] }
    if let confirmed, confirmed.principal == key {
      try checkMachine(principal, for: .client(confirmed.clientid))
    }
    if arguments.flags.contains(.UPD_CONFIRMED_REC_A) {
      guard let confirmed else { throw .NFS4ERR_NOENT }
      guard confirmed.owner.verifier == owner.verifier else { throw .NFS4ERR_NOT_SAME }
      guard confirmed.principal == key else { throw .NFS4ERR_PERM }
      return resok(confirmed)
    }
    guard !isNameTaken(ReclaimKey(owner, key)) else { throw .NFS4ERR_CLID_INUSE }
    if let confirmed {
      // An unprivileged user who takes the kernel's owner first must neither lock the kernel out
      // nor share a client ID with it.
      // A caller on a reserved port displaces a Kerberos client only from that client's address.
      let outranks =
        isPrivileged && !confirmed.isPrivileged && secureExports != .SECURE1_NONE
        && (!confirmed.usesKerberos || confirmed.address == address)
      if confirmed.principal != key || outranks {
        // Another principal uses this owner. Its record stays while it is in use, even if it has
        // lost its sessions and is about to create a new one.
        let isIdle = confirmed.sessions.isEmpty && !hasState(confirmed.clientid)
        guard outranks || isIdle || confirmed.isCourtesy else { throw .NFS4ERR_CLID_INUSE }
        // The displaced client may still hold delegations, and needs time to return them.
        if outranks { cutOff(confirmed.clientid) } else { drop(confirmed.clientid) }
      } else if confirmed.owner.verifier == owner.verifier {
        if let stale = unconfirmedByOwner[owner.ownerid] { drop(stale) }
        clients[confirmed.clientid]?.address = address
        return resok(confirmed)
      }
      // A different verifier means that the client restarted. Its old state stays until
      // CREATE_SESSION confirms the new client ID.
    }
    if let stale = unconfirmedByOwner[owner.ownerid] { drop(stale) }
    var record = ClientRecord(
      clientid: UInt64(identity.instance) << 32 | UInt64(nextClient), owner: owner,
      principal: key, address: address, now: now)
    record.isPrivileged = isPrivileged
    record.member = member
    record.stateProtection = protection
    record.relay = relay
    record.transport = transport
    record.followsReferrals = arguments.flags.contains(.SUPP_MOVED_REFER)
    nextClient &+= 1
    try admit(record, hasState: hasState)
    return resok(record)
  }

  private func isWellFormed(_ flags: Exchgid4Flags) -> Bool {
    // SUPP_FENCE_OPS is undefined in 4.1. RFC 7862 §14.1.4 lets a 4.2 client send it, to no effect,
    // but the kernel's server rejects it in every minor version and pynfs (EID4) expects that.
    let known: Exchgid4Flags = [
      .SUPP_MOVED_REFER, .SUPP_MOVED_MIGR, .BIND_PRINC_STATEID, .MASK_PNFS,
      .UPD_CONFIRMED_REC_A,
    ]
    return flags.isSubset(of: known)
  }

  private func resok(_ record: ClientRecord) -> EXCHANGE_ID4resok {
    var flags = identity.roles
    if record.isConfirmed { flags.insert(.CONFIRMED_R) }
    return EXCHANGE_ID4resok(
      clientid: record.clientid, sequenceid: record.createSequence, flags: flags,
      stateProtect: record.stateProtection.map { .machCred($0) } ?? .none,
      serverOwner: identity.owner, serverScope: identity.scope,
      serverImplId: identity.implementation)
  }
}
