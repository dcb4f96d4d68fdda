import BlockCache
import ClusterWire
import Coherence
import NFSServer
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import Support
import TestMemoryTree
import VFS

/// A bug that is injected into a `CoherenceHistory` to test that the checker detects it.
public enum CoherenceFlaw: CaseIterable, Sendable {
  /// The peer acknowledges revocations but keeps serving.
  case ignoresRevocations
  /// The peer accepts a grant that was revoked while its request was in flight.
  case takesOvertakenGrants
  /// The peer keeps serving after its lease has expired.
  case ignoresItsLease
  /// The peer accepts a signed grant that was revoked before it first saw it.
  case takesRevokedSignedGrants
  /// After a failover, the new leader does not wait for the peers that held leases.
  case leaderSkipsLeaseHolders
}

/// What a peer did with a signed grant that was not in its table.
public enum SignedGrantFate: CaseIterable, Sendable {
  case accepted
  /// The grant was revoked before the peer first saw it.
  case revokedBeforeUse
  case revokedAfterUse
  /// The peer's lease had expired.
  case leaseExpired
  /// The grant was signed for an earlier registration with this run of the MDS.
  case earlierRegistration
  /// The grant was signed by an earlier run of the MDS, or the peer was not registered.
  case unrouted
}

/// A READ of one block by a client.
struct CoherenceRead {
  /// The client's ID at this data server.
  let reader: Clientid4
  let owner: ClientOwner4
  let principal: RPCPrincipal
  let address: HostAddress
  let handle: NfsFh4
  let stateid: Stateid4
  let index: UInt32
  /// Called with the block's data, or nil if the READ was refused with any status.
  let completion: (ByteBuffer?) -> Void
}

/// A simulated peer. It uses the real grant store, lease and cache, and mirrors the steps of
/// `PeerNFSService`, `GrantBroker` and `CallbackService` around them.
final class CoherencePeer: CoherenceParty {
  let host: CoherenceHost
  let address: HostAddress
  let session: CoherenceSession
  /// The ID of the peer's registration, or nil if it is not registered.
  private(set) var registration: UInt64?
  /// The number of blocks that the peer served.
  private(set) var servedCount = 0
  /// The number of those that it served under a previous leader's grant, knowing the new leader.
  private(set) var retainedCount = 0
  private(set) var signedGrants: [SignedGrantFate: Int] = [:]
  /// The filehandles of the signed grants that the peer has accepted.
  private var accepted: Set<NfsFh4> = []
  /// The latest READ reply that the peer sent for each block.
  private var replies: [BlockKey: (key: GrantKey, grant: Grant, plain: ByteBuffer)] = [:]
  private let world: CoherenceWorld
  private let flaw: CoherenceFlaw?
  private let grants: GrantStore
  private var memory = MemoryTier(limitBytes: 4096)
  /// The disk cache, which survives a restart.
  private var disk: [BlockKey: ByteBuffer] = [:]
  private let others: () -> [CoherencePeer]

  init(
    _ world: CoherenceWorld, number: UInt8, flaw: CoherenceFlaw?,
    others: @escaping () -> [CoherencePeer], server: @escaping () -> CoherenceServer?
  ) {
    self.world = world
    self.flaw = flaw
    self.others = others
    address = [10, 0, 1, number]
    host = CoherenceHost("peer \(number)")
    let lease = LeaseClock()
    grants = GrantStore(lease: lease)
    session = CoherenceSession(
      world, name: "peer \(number)",
      caller: Caller(
        principal: .sys(uid: 0, gid: 0, gids: []), address: address, isPrivileged: true),
      host: host,
      lease: lease, server: server)
    session.party = self
    start()
  }

  /// Starts the peer's process, keeping only its disk cache.
  func start() {
    memory = MemoryTier(limitBytes: 4096)
    grants.end()
    registration = nil
    session.restart()
    scheduleRenewal()
  }

  /// Renews the lease periodically.
  private func scheduleRenewal() {
    world.post(after: .milliseconds(1500), on: host) { [weak self] in
      guard let self else { return }
      if self.session.isConnected { self.session.call({ _ in }, { _ in }) }
      self.scheduleRenewal()
    }
  }

  func sessionReplaced() {
    grants.end()
    registration = nil
    register(completesReclaim: true)
  }

  func leaderChanged() -> Bool {
    guard grants.retainGrants(now: world.now) else { return false }
    world.note("\(host.name) retains its grants")
    registration = nil
    register(completesReclaim: false)
    let clientid = session.clientid
    world.post(after: world.duration(0...4000), on: host) { [weak self] in
      guard let self, self.session.clientid == clientid else { return }
      self.grants.dropRetainedGrants()
      self.session.completeReclaim()
    }
    return true
  }

  private func register(completesReclaim: Bool) {
    let uaddr = Uaddr(host: address, port: 2049)?.netaddr
    let netaddr = uaddr ?? Netaddr4(netid: Netaddr4.tcp, addr: [])
    session.call(
      { builder in
        if completesReclaim {
          builder.append(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false))
        }
        builder.append(
          REGISTER_DS.self,
          REGISTER_DS4args(
            verifier: 1, flags: .READ_ONLY, addrs: [DsregAddr4(addr: netaddr)],
            serverOwner: ServerOwner4(minorId: 0, majorId: [9]), serverScope: [],
            minorversions: 0b110, maxread: 1 << 20, weight: 0, name: [], zone: [], rack: [],
            node: [], member: UInt64(self.address[3]), gossip: netaddr))
      },
      { [weak self] results in
        guard let self, var results,
          !completesReclaim || (try? results.next(RECLAIM_COMPLETE.self)) != nil,
          let resok = try? results.next(REGISTER_DS.self)
        else { return }
        self.grants.begin(cookie: resok.cookie, registration: resok.stateid.other)
        self.grants.lease.setLease(seconds: self.believed(resok.leaseTime))
        self.registration = resok.deviceid.low
      })
  }

  private func believed(_ leaseSeconds: UInt32) -> UInt32 {
    flaw == .ignoresItsLease ? UInt32(clamping: 100 * UInt64(leaseSeconds)) : leaseSeconds
  }

  // MARK: Callbacks

  func stateRevoked() {}

  func callback(_ directive: MetadataDirective) -> Nfsstat4 {
    switch directive {
    case .revokeGrants(let revocation):
      guard flaw != .ignoresRevocations else { return .NFS4_OK }
      grants.revoke(revocation.arguments)
      return .NFS4_OK
    case .recallDelegation(let delegation):
      if flaw != .ignoresRevocations { grants.recall(delegation.file) }
      session.perform(
        DELEGRETURN.self, DELEGRETURN4args(delegStateid: delegation.stateid), on: delegation.file)
      return .NFS4_OK
    case .recallLayout: return .NFS4ERR_NOMATCHING_LAYOUT
    case .notifyLock, .forgetDevices, .announceDirectories:
      return .NFS4ERR_NOTSUPP
    }
  }

  // MARK: READ

  func read(_ read: CoherenceRead) {
    guard grants.isRoutedHere(read.handle) else { return refuse(read, .unrouted) }
    let key = GrantKey(
      client: read.reader, stateid: read.stateid.other, handle: read.handle,
      principal: read.principal, isPrivileged: true)
    if let grant = grants.grant(for: key, now: world.now) { return load(read, key, grant) }
    guard grants.lease.isValid(now: world.now) else { return refuse(read, .leaseExpired) }
    if let grant = signedGrant(read, key) {
      world.note("\(host.name) takes a signed grant of change \(grant.file.version.change)")
      return load(read, key, grant)
    }
    ask(read, key)
  }

  /// Checks the replies that the peer would repeat if clients sent their READs again now. Clients
  /// rarely do that in the short time in which a grant outlives its version.
  /// - Returns: a description of a violation, or nil if there is none.
  func checkRepeatedReads(with oracle: CoherenceOracle) -> String? {
    guard host.isUp else { return nil }
    var oracle = oracle
    let moment = world.tick()
    let violations = replies.compactMap { block, reply -> String? in
      guard grants.holds(reply.grant, for: reply.key, now: world.now) else { return nil }
      let handle = reply.grant.file.handle.bytes
      let file = MemoryTree.id(of: NfsFh4(handle)) ?? 0
      let stamp: UInt64? = reply.plain.getInteger(at: reply.plain.readerIndex)
      return oracle.read(file, block.index, stamp, began: (moment, world.now), now: moment)
    }
    return violations.min().map {
      "\(host.name) at \(world.now.sinceOrigin.inSeconds - 1000): \($0)"
    }
  }

  private func refuse(_ read: CoherenceRead, _ fate: SignedGrantFate) {
    if read.handle.carriesGrant { signedGrants[fate, default: 0] += 1 }
    read.completion(nil)
  }

  private func signedGrant(_ read: CoherenceRead, _ key: GrantKey) -> Grant? {
    guard read.handle.carriesGrant else { return nil }
    var isAuthentic = false
    let grant = grants.insertSigned(
      key, from: read.address, geometry: .init(baseBytes: CoherenceTree.blockBytes), now: world.now
    ) { code, message in
      isAuthentic = code == coherenceCode(for: message)
      return isAuthentic
    }
    let revoked: SignedGrantFate =
      accepted.contains(read.handle) ? .revokedAfterUse : .revokedBeforeUse
    let fate = grant != nil ? .accepted : isAuthentic ? revoked : .earlierRegistration
    signedGrants[fate, default: 0] += 1
    if grant != nil { accepted.insert(read.handle) }
    guard fate == .revokedBeforeUse, flaw == .takesRevokedSignedGrants else { return grant }
    return insertUnchecked(read, key)
  }

  private func insertUnchecked(_ read: CoherenceRead, _ key: GrantKey) -> Grant? {
    guard let cookie = grants.cookie,
      let signed = SignedGrant(
        handle: read.handle, cookie: cookie, registration: read.stateid.other, client: read.address,
        isAuthentic: { _, _ in true })
    else { return nil }
    let file = BlockFile(
      handle: signed.file, change: signed.change, size: signed.size,
      blockBytes: CoherenceTree.blockBytes)
    // Use a different proxy stateid, because the table remembers that the real one was revoked.
    return grants.insert(
      key, file: file, clientid: signed.clientid, proxyStateid: read.stateid.other,
      expires: world.now + .seconds(1), since: grants.mark())
  }

  private func ask(_ read: CoherenceRead, _ key: GrantKey) {
    let mark = grants.mark()
    let sentAt = world.now
    session.call(
      { builder in
        builder.append(
          PROXY_OPEN.self,
          PROXY_OPEN4args(
            fh: read.handle, stateid: read.stateid, access: 1, client: read.owner,
            cred: AuthsysParms(uid: 1000, gid: 1000).credential.xdr,
            from: Netaddr4(netid: Netaddr4.tcp, addr: Array("10.0.0.1.3.232".utf8))))
      },
      { [weak self] results in
        guard let self, var results, let resok = try? results.next(PROXY_OPEN.self) else {
          return read.completion(nil)
        }
        let file = BlockFile(
          handle: resok.fh, change: resok.change, size: resok.size,
          blockBytes: CoherenceTree.blockBytes)
        let grant = self.grants.insert(
          key, file: file, clientid: resok.clientid, proxyStateid: resok.proxyStateid.other,
          expires: sentAt + .seconds(Int64(self.believed(resok.lease))),
          since: self.flaw == .takesOvertakenGrants ? self.grants.mark() : mark)
        self.world.note(
          "\(self.host.name) \(grant == nil ? "drops" : "keeps") a grant of change \(resok.change) "
            + "for \(resok.clientid)")
        guard let grant else { return read.completion(nil) }
        self.load(read, key, grant)
      })
  }

  private func load(_ read: CoherenceRead, _ key: GrantKey, _ grant: Grant) {
    let block = BlockKey(version: grant.file.version, index: read.index)
    let length = grant.file.uncompressedBytes(
      of: read.index)
    guard length > 0 else { return complete(read, key, grant, ByteBuffer()) }
    if let plain = memory.get(block) ?? disk[block] { return complete(read, key, grant, plain) }
    fetch(block, grant.file.handle) { [weak self] plain in
      guard let plain else { return read.completion(nil) }
      self?.complete(read, key, grant, plain)
    }
  }

  /// Fetches a block from another peer that has it, or else from the MDS.
  private func fetch(
    _ key: BlockKey, _ handle: NfsFh4, _ completion: @escaping (ByteBuffer?) -> Void
  ) {
    let holders = others().filter { $0 !== self && $0.host.isUp && $0.disk[key] != nil }
    if let holder = world.pick(holders), let plain = holder.disk[key] {
      world.post(after: world.latency, on: host) { [weak self] in
        self?.keep(plain, key)
        completion(plain)
      }
      return
    }
    let connection = session.connection
    let question = Question()
    session.send(connection) { [weak self] server in
      let block = server.block(handle, key)
      self?.session.receive(connection) {
        guard !question.isOver else { return }
        question.isOver = true
        switch block {
        case .success(let plain):
          self?.keep(plain, key)
          completion(plain)
        case .failure:
          self?.grants.recall(handle)
          completion(nil)
        }
      }
    }
    world.post(after: .seconds(2), on: host) {
      guard !question.isOver else { return }
      question.isOver = true
      completion(nil)
    }
  }

  /// A block request that is waiting for its reply or timeout.
  private final class Question { var isOver = false }

  private func keep(_ plain: ByteBuffer, _ key: BlockKey) {
    memory.insert(plain, for: key)
    disk[key] = plain
  }

  private func complete(
    _ read: CoherenceRead, _ key: GrantKey, _ grant: Grant, _ plain: ByteBuffer
  ) {
    guard grants.holds(grant, for: key, now: world.now) else { return read.completion(nil) }
    servedCount += 1
    replies[BlockKey(version: grant.file.version, index: read.index)] = (key, grant, plain)
    if grants.takeRetainedUse() { retainedCount += 1 }
    world.note("\(host.name) serves block \(read.index) of change \(grant.file.version.change)")
    read.completion(plain)
  }
}

extension NfsFh4 {
  /// Whether this filehandle from a simulated layout contains a `SignedGrant`.
  var carriesGrant: Bool { bytes.readableBytes > SignedGrant.prefixBytes }
}
