import AdminAPI
import AdminServer
import ClusterRPC
import ClusterWire
import Dispatch
import Exports
import Glibc
import Logging
import NIOCore
import NodeIdentity
import ONCRPC
import RPC
import Settings
import Support
import Synchronization
import Telemetry
import XDR

extension Problem.Kind {
  package static let clusterTooLarge = Self(
    "cluster_too_large", summary: "the MDS has as many peers as it supports, and refuses new ones",
    remedy: "remove peers that are not needed, or divide the nodes among several clusters")
  static let joinsSuspended = Self(
    "joins_suspended", summary: "new nodes cannot join: a revoked node knows the cluster key",
    remedy: "rotate the cluster key with p2pnfs key rotate")
  static let tooManyReplaced = Self(
    "too_many_replaced", summary: "peers accept the certificates of some replaced nodes again",
    remedy: "lower tls.certificate_lifetime, or keep cache.path across reboots")
  static let clusterKeysDiffer = Self(
    .wrongClusterKey, summary: "this leader's cluster keys are not those of its predecessor")
  static let identitiesNotCopied = Self(
    "identities_not_copied", summary: "a rebuilt server would not know the latest revocations",
    remedy: "make the directory of the server's secrets writable, and restart the MDS")
  static let identitiesNotSaved = Self(
    .stateNotSaved, summary: "joins and revocations cannot be recorded")
}

/// The parts of the MDS that inform a `NodeAuthority` and carry out its decisions.
package protocol NodeAuthorityDelegate: AnyObject, Sendable {
  /// The loopback address that a client with TLS expects in the certificate of its node's peer.
  var mountAddress: HostAddress { get }
  func verifiedAddresses(of member: MemberID) -> [HostAddress]
  func keyWasRefused(on connection: RPCConnection)
  /// Called when an identity was replaced or forgotten.
  func identityEnded(_ member: MemberID)
  func trustChanged(gossipKeys: [[UInt8]], excluded: Set<MemberID>)
}

/// Serves CLUSTER_INFO, JOIN, RENEW and TRUST, and keeps the `IdentityTable` in the `StateStore`.
///
/// Changes are published and written on one queue. The MDS sends a certificate only after its
/// record is stored. Changes that arrive during one write are saved together in the next.
package final class NodeAuthority: IdentitySource {
  private struct Saved: Codable, Sendable {
    var table = IdentityTable()
    /// No excluded member has seen this key.
    var gossipKey = GossipKeyRotation.newKey()
    /// The identifiers of the cluster keys, to notice one that was dropped during a restart.
    var clusterKeys: [[UInt8]] = []
  }

  private struct Waiter: Sendable {
    let connection: RPCConnection
    let xid: UInt32
    let deadline = NIODeadline.now() + .seconds(60)

    func reply(_ result: ByteBuffer) { connection.reply(xid: xid, .success, results: [result]) }
  }

  private struct State: Sendable {
    var saved: Saved
    var rotation: GossipKeyRotation
    var excluded: Set<MemberID>
    /// The replaced nodes that peers have been told to refuse. Additions wait for `replacedDue` and
    /// keep the gossip key, because a whole cluster may be reimaged at once.
    var replaced: Set<MemberID>
    var replacedDue = NIODeadline.distantPast
    /// The version in TRUST replies. It starts at a random value, so that a version from before a
    /// restart is not mistaken for the current one.
    var version = UInt64.random(in: 1...(1 << 62))
    var waiters: [ObjectIdentifier: Waiter] = [:]
    /// The number of unanswered JOIN and RENEW calls by source address.
    var pending: [HostAddress: Int] = [:]
    /// The completions of the write that is scheduled; nil if none is.
    var awaitingWrite: [@Sendable (Bool) -> Void]?
    var presence = NodePresence(now: .now())
    var hasWriteFailed = false
    var isStopped = false
    weak var delegate: (any NodeAuthorityDelegate)?

    var reply: TRUST1res {
      let refused = (Array(excluded) + replaced).prefix(TRUST1res.excludedLimit)
      return TRUST1res(
        version: version, excluded: refused.map(\.rawValue), gossipKeys: rotation.keys)
    }
  }

  static let documentName = "identities.json"
  /// The maximum number of pending JOIN and RENEW calls per address. The limit keeps a host from
  /// delaying its own revocation by filling the queue.
  private static let pendingPerAddress = 64
  private static let temporaryLifetime = Duration.seconds(300)

  private let state: Mutex<State>
  private let queue = DispatchQueue(label: "p2pnfs.NodeAuthority")
  private let isTicking = Atomic<Bool>(false)
  private let store: any StateStore
  private let backup: (any StateStore)?
  private let ca: CertificateAuthority?
  private let credentials: NodeCredentials
  private let ring: KeyRing
  private let live: LiveSettings
  private let epoch: UInt64
  private let problems: ProblemTracker
  private let logger: Logger

  /// The identifiers of the previous leader's cluster keys, while this host's differ. A standby may
  /// have missed a rotation, so only a reload may exclude or readmit nodes, and no election does.
  private let inheritedKeys = Mutex<Set<[UInt8]>?>(nil)

  private var keys: JoinKeys {
    guard let inherited = inheritedKeys.withLock({ $0 }) else { return JoinKeys(ring.keys) }
    return JoinKeys(
      ring.keys.filter { inherited.isSuperset(of: JoinKeys([$0]).codes(.identifier).values) })
  }
  private var now: Int64 { Int64(time(nil)) }
  private var delegate: (any NodeAuthorityDelegate)? { state.withLock { $0.delegate } }

  /// Loads the table. Excluded members are refused from then on.
  /// - Parameters:
  ///   - backup: keeps a copy of the table. Either can be the older one after a restore, so the
  ///     two are merged.
  ///   - ca: nil with a site's CA.
  /// - Throws: if the file is unreadable or corrupt. Starting without it would undo revocations.
  package init(
    store: any StateStore, backup: (any StateStore)? = nil, ca: CertificateAuthority?,
    credentials: NodeCredentials, keys: KeyRing, live: LiveSettings, epoch: UInt64 = 0,
    problems: ProblemTracker, logger: Logger
  ) throws {
    var saved = Saved()
    let stored = try store.read(Self.documentName)
    if let bytes = stored {
      guard let read = try? JSONText.decoded(Saved.self, from: bytes) else {
        throw StartError(
          "\(Self.documentName) in \(store.location) is corrupt; restore it from a backup, or"
            + " remove it. Then revoke the IDs that the audit log lists as revoked, and rotate the"
            + " cluster key")
      }
      saved = read
    }
    if let copy = try Self.copy(in: backup, isOnlyOne: stored == nil) {
      let before = saved.table.excluded
      saved.table.merge(copy.table)
      if saved.table.excluded != before { saved.gossipKey = GossipKeyRotation.newKey() }
    }
    state = Mutex(
      State(
        saved: saved, rotation: .settled(saved.gossipKey), excluded: saved.table.excluded,
        replaced: Set((saved.table.replaced ?? [:]).keys)))
    self.store = store
    self.backup = backup
    self.ca = ca
    self.credentials = credentials
    ring = keys
    self.live = live
    self.epoch = epoch
    self.problems = problems
    self.logger = logger
    let (previous, local) = (Set(saved.clusterKeys), Set(self.keys.codes(.identifier).values))
    let isInherited = store.isShared && ca != nil && !previous.isEmpty && previous != local
    if isInherited {
      inheritedKeys.withLock { $0 = previous }
      live.onReload(of: []) { [self] _, _ in enqueue { self.applyKeys() } }
    }
    queue.sync {
      if !isInherited { self.applyKeys() }
      self.publish()
      if backup != nil { self.save() }
    }
    keys.onChange { [self] _ in enqueue { self.applyKeys() } }
  }

  /// - Throws: if the copy is unusable, and no other table has the revocations.
  private static func copy(in backup: (any StateStore)?, isOnlyOne: Bool) throws -> Saved? {
    do {
      return try backup?.read(documentName).map { try JSONText.decoded(Saved.self, from: $0) }
    } catch {
      guard isOnlyOne else { return nil }
      throw StartError(
        "\(documentName) in mds.secrets is unreadable or corrupt; restore it from a backup, or"
          + " remove it. Then repeat the revocations, and rotate the cluster key")
    }
  }

  /// The current gossip keys.
  package var gossipKeys: [[UInt8]] { state.withLock { $0.rotation.keys } }

  /// Sets the delegate and tells it the current state.
  package func start(with delegate: any NodeAuthorityDelegate) {
    state.withLock { $0.delegate = delegate }
    queue.sync { self.publish() }
  }

  /// Ends all work, which must happen before the event loops stop.
  package func stop() { queue.sync { self.state.withLock { $0.isStopped = true } } }

  /// Expires records and advances a gossip key rotation by one step. Call it once a second.
  package func tick() {
    guard !isTicking.exchange(true, ordering: .acquiring) else { return }
    enqueue {
      self.maintain()
      self.isTicking.store(false, ordering: .releasing)
    }
  }

  package var tableSizes: [TableSize] {
    state.withLock {
      [
        TableSize("node_identities", $0.saved.table.records.count),
        TableSize("replaced_nodes", $0.replaced.count),
        TableSize("present_nodes", $0.presence.count),
        TableSize("exposed_cluster_keys", $0.saved.table.exposedKeys.count),
        TableSize("trust_waiters", $0.waiters.count), TableSize("joining_hosts", $0.pending.count),
      ]
    }
  }

  // MARK: Calls

  /// Records the peer of a new connection, so that it can be listed and revoked.
  package func opened(_ connection: RPCConnection) {
    guard let peer = connection.identity.member, peer.role == .peer else { return }
    let address = Self.address(of: connection)
    let hasSiteCA = ca == nil
    let (isChanged, record) = state.withLock { state in
      state.presence.opened(connection, by: peer.id)
      if hasSiteCA, state.saved.table.records[peer.id] == nil {
        state.saved.table.displaceAbsentNode { [presence = state.presence] in
          presence.of($0, hasSameAddress: false, now: .now()) == .absent
        }
      }
      let isChanged = state.saved.table.saw(peer, at: address, hasSiteCA: hasSiteCA)
      return (isChanged, state.saved.table.records[peer.id])
    }
    if isChanged { enqueue { self.commit() } }
    guard record?.isExcluded != false || record?.name != peer.name else { return }
    logger.audit(
      .joinRefused, caller: address, object: peer.name,
      details: ["reason": "the certificate matches no valid entry of p2pnfs peers identities"])
    connection.close()
  }

  package func closed(_ connection: RPCConnection) {
    guard let member = connection.identity.member?.id else { return }
    state.withLock { state in
      state.waiters[ObjectIdentifier(connection)] = nil
      state.presence.closed(connection, by: member, now: .now())
    }
  }

  /// - Returns: false if the call is not for this service, or its caller may not make it.
  package func received(_ call: RPCCall, on connection: RPCConnection) -> Bool {
    guard call.vers == BlockProtocol.baseVersion else { return false }
    do {
      switch (BlockProtocol.Procedure(rawValue: call.proc), connection.identity.member) {
      case (.CLUSTER_INFO?, _):
        let info = clusterInfo(for: try KeyCodes1(xdr: call.arguments), on: connection)
        connection.reply(xid: call.xid, .success, results: [info.xdr])
      case (.JOIN?, _) where connection.identity.transport != .plain:
        let waiter = Waiter(connection: connection, xid: call.xid)
        certify(try JOIN1args(xdr: call.arguments), renewing: nil, waiter)
      case (.RENEW?, let member?):
        let waiter = Waiter(connection: connection, xid: call.xid)
        let arguments = try JOIN1args(xdr: call.arguments)
        if ca != nil, arguments.request.isEmpty, arguments.keyDigest == member.keyDigest {
          release(member, waiter)
        } else {
          certify(arguments, renewing: member, waiter)
        }
      case (.TRUST?, let member?):
        let waiter = Waiter(connection: connection, xid: call.xid)
        trust(try TRUST1args(xdr: call.arguments), from: member.id, waiter)
      default: return false
      }
    } catch {
      connection.reply(xid: call.xid, .garbageArgs)
    }
    return true
  }

  private func clusterInfo(for identifiers: KeyCodes1, on connection: RPCConnection)
    -> CLUSTER_INFO1res
  {
    // A caller that cannot join gives up without sending JOIN, so report the refusal here.
    if ca == nil {
      report(.disabled, of: "cluster", on: connection)
    } else if keys.makers(of: identifiers, .identifier).isEmpty {
      report(.wrongKey, of: "cluster", on: connection)
    }
    let der = ca?.certificate.der ?? []
    return CLUSTER_INFO1res(ca: der, codes: keys.codes(.ca, der))
  }

  private func certify(_ arguments: JOIN1args, renewing member: MemberIdentity?, _ waiter: Waiter) {
    let host = waiter.connection.remoteHost
    let finish: @Sendable (JOIN1res) -> Void = { [self] result in
      state.withLock { state in
        let count = state.pending[host, default: 1] - 1
        state.pending[host] = count > 0 ? count : nil
      }
      if case .refused(let refusal) = result {
        report(refusal, of: member?.name ?? arguments.name, on: waiter.connection)
      }
      waiter.reply(result.xdr)
    }
    let count = state.withLock { state in
      state.pending[host, default: 0] += 1
      return state.pending[host, default: 0]
    }
    guard count <= Self.pendingPerAddress else { return finish(.refused(.unavailable)) }
    // Refuse a host without the cluster key before its signing request is queued or parsed.
    guard member != nil || !keys.makers(of: arguments.tokens, .token, arguments.keyDigest).isEmpty
    else { return finish(.refused(.wrongKey)) }
    enqueue { [self] in
      do {
        let certificate = try issue(arguments, renewing: member?.id, on: waiter.connection)
        commit { [logger] isSaved in
          guard isSaved, let node = certificate.member else {
            return finish(.refused(.unavailable))
          }
          logger.audit(
            member == nil ? .join : .renewal, caller: Self.address(of: waiter.connection),
            object: node.name, details: ["id": "\(node.id)"])
          finish(.issued(certificate.der))
        }
      } catch {
        finish(.refused(error as? JoinRefusal1 ?? .invalid))
      }
    }
  }

  private func issue(
    _ arguments: JOIN1args, renewing member: MemberID?, on connection: RPCConnection
  ) throws -> NodeCertificate {
    guard let ca else { throw JoinRefusal1.disabled }
    let request = try SigningRequest(der: arguments.request)
    let digest = request.keyDigest
    let id = member ?? MemberID(keyDigest: digest)
    guard id.rawValue != 0, id.rawValue != .max, id != credentials.local?.id,
      member != nil || digest == arguments.keyDigest
    else { throw JoinRefusal1.invalid }
    let settings = live.settings.tls
    let keys = self.keys
    let address = Self.address(of: connection)
    let lifetime = arguments.isTemporary ? Self.temporaryLifetime : settings.lifetime
    let expiresAt = now + lifetime.components.seconds + 1
    let (name, replaced) = try state.withLock { state throws -> (String, [MemberID]) in
      guard member == nil else {
        return (
          try state.saved.table.renew(id, keyDigest: digest, from: address, expiresAt: expiresAt),
          []
        )
      }
      let holders = state.saved.table.records.filter { $0.value.name == arguments.name }.keys
      let instant = NIODeadline.now()
      for holder in holders { state.presence.challenge(holder, now: instant) }
      let presence = state.presence
      let name = try state.saved.table.join(
        arguments, from: address, keys: keys, allowsJoining: settings.allowsJoining,
        expiresAt: expiresAt
      ) { presence.of($0, hasSameAddress: $1, now: instant) }
      return (name, holders.filter { state.saved.table.records[$0] == nil })
    }
    for previous in replaced {
      logger.audit(
        .revocation, caller: address, object: name,
        details: ["id": "\(previous)", "action": "replaced"])
      delegate?.identityEnded(previous)
    }
    return try ca.issue(
      request, role: .peer, name: name, id: id, addresses: addresses(of: id, on: connection),
      lifetime: lifetime)
  }

  /// Forgets a node at its own request, which must not lift a revocation.
  private func release(_ member: MemberIdentity, _ waiter: Waiter) {
    let isForgotten = state.withLock { state in
      guard state.saved.table.records[member.id]?.holdsName == true else { return false }
      state.saved.table.forget(member.id)
      return true
    }
    guard isForgotten else { return waiter.reply(JOIN1res.refused(.revoked).xdr) }
    // The reply comes first, because the commit closes the node's connections.
    waiter.reply(JOIN1res.issued([]).xdr)
    logger.audit(
      .revocation, caller: Self.address(of: waiter.connection), object: member.name,
      details: ["id": "\(member.id)", "action": "left"])
    enqueue { [self] in
      delegate?.identityEnded(member.id)
      commit()
    }
  }

  private func trust(_ arguments: TRUST1args, from id: MemberID, _ waiter: Waiter) {
    let keys = self.keys
    if state.withLock({ $0.saved.table.setTokens(arguments.tokens, of: id, keys: keys) }) {
      save()
    }
    let (due, result) = state.withLock { state -> (Waiter?, TRUST1res?) in
      // An excluded member may still be connected, and must not learn the next gossip key.
      guard !state.excluded.contains(id), state.saved.table.records[id]?.isExcluded != true else {
        return (nil, nil)
      }
      guard arguments.version == state.version else { return (waiter, state.reply) }
      let previous = state.waiters.updateValue(waiter, forKey: ObjectIdentifier(waiter.connection))
      return (previous, TRUST1res(version: state.version))
    }
    guard var reply = result else { return waiter.connection.close() }
    if arguments.version == 0 {
      reply.addresses = addresses(of: id, on: waiter.connection).map(\.bytes)
      reply.epoch = epoch
    }
    due?.reply(reply.xdr)
  }

  private func addresses(of id: MemberID, on connection: RPCConnection) -> [HostAddress] {
    let source = connection.remoteHost.unmapped
    let others = (delegate?.verifiedAddresses(of: id) ?? []).map(\.unmapped).filter { $0 != source }
    let mount = delegate.map { [$0.mountAddress] } ?? []
    return ([source] + others).prefix(TRUST1res.addressLimit - 1) + mount
  }

  /// The addresses from which the peers that are still members last connected.
  package var peerAddresses: [HostAddress] {
    state.withLock { $0.saved.table }.records.values
      .filter { $0.kind != .temporary && !$0.isExcluded }.compactMap { IPAddress($0.address)?.host }
  }

  private func report(_ refusal: JoinRefusal1, of name: String, on connection: RPCConnection) {
    if refusal == .full {
      problems.report(
        Problem(.clusterTooLarge, subject: "node identities"), for: Problem.recurrence)
    }
    if refusal == .wrongKey { delegate?.keyWasRefused(on: connection) }
    let reason = refusal == .wrongKey ? "the cluster keys differ" : refusal.description
    logger.audit(
      .joinRefused, caller: Self.address(of: connection), object: name,
      details: ["reason": "\(reason)"])
  }

  private static func address(of connection: RPCConnection) -> String {
    IPAddress(bytes: connection.remoteHost.unmapped)?.description ?? "unknown"
  }

  // MARK: Operators

  package func list() -> [IdentityDocument] {
    let table = state.withLock { $0.saved.table }
    let documents = table.records.keys.compactMap { table.document(of: $0, now: now) }
    return documents.sorted { ($0.name, $0.id) < ($1.name, $1.id) }
  }

  package func perform(_ action: IdentityAction, on node: String, by caller: String) async
    -> Result<[IdentityDocument], AdminRefusal>
  {
    let ended = end(node, by: action)
    guard !ended.isEmpty else {
      return .failure(.absent("no node is known as '\(node)'; see p2pnfs peers identities"))
    }
    for identity in ended {
      if let id = UInt64(identity.id, radix: 16) { delegate?.identityEnded(MemberID(id)) }
      logger.audit(
        .revocation, caller: caller, object: identity.name,
        details: ["id": "\(identity.id)", "action": "\(action.rawValue)"])
    }
    let isSaved = await withCheckedContinuation { (done: CheckedContinuation<Bool, Never>) in
      enqueue { self.commit { done.resume(returning: $0) } }
    }
    guard isSaved else {
      return .failure(
        .conflict(
          "cannot write to \(store.location); the change applies only until the MDS restarts"))
    }
    return .success(ended)
  }

  private func end(_ name: String, by action: IdentityAction) -> [IdentityDocument] {
    let prefix = MemberIdentity.clientPrefix
    let isClient = name.hasPrefix(prefix)
    let node = isClient ? MemberIdentity.clientName(String(name.dropFirst(prefix.count))) : name
    // An NFS client knows no cluster key.
    let keys = isClient ? JoinKeys([]) : self.keys
    let now = self.now
    // A certificate may have no record: a site CA issued it, or state_dir was restored from a
    // backup. An ID can be derived from a name only for NFS clients, or with a site CA.
    var stranger: MemberIdentity?
    let given = node.count == 16 ? UInt64(node, radix: 16) : nil
    if action == .revoke,
      isClient || (ca == nil || given != nil) && MemberIdentity.isValidName(node),
      IPAddress(node) == nil
    {
      let id = given.map { MemberID($0) } ?? MemberIdentity.derivedID(name: node)
      if id != credentials.local?.id { stranger = MemberIdentity(role: .peer, name: node, id: id) }
    }
    let client = isClient ? stranger.flatMap { credentials.connection(of: $0.id) } : nil
    return state.withLock { [stranger] state in
      if let stranger, state.saved.table.find(node).isEmpty {
        _ = state.saved.table.saw(stranger, at: "", hasSiteCA: true)
      }
      var ended: [IdentityDocument] = []
      for id in state.saved.table.find(node) {
        guard var document = state.saved.table.document(of: id, now: now) else { continue }
        switch action {
        case .revoke: state.saved.table.revoke(id, keys: keys)
        case .forget: state.saved.table.forget(id)
        }
        document.state = state.saved.table.document(of: id, now: now)?.state ?? .forgotten
        if let client { document.address = Self.address(of: client) }
        ended.append(document)
      }
      return ended
    }
  }

  // MARK: On the queue

  private func enqueue(_ work: @escaping @Sendable () -> Void) {
    queue.async { if !self.state.withLock({ $0.isStopped }) { work() } }
  }

  private func applyKeys() {
    inheritedKeys.withLock { $0 = nil }
    problems.resolve(.clusterKeysDiffer, subject: "gossip.key_file")
    let keys = self.keys
    let identifiers = keys.codes(.identifier).values
    let previous = state.withLock { $0.saved.clusterKeys }
    let (before, after) = state.withLock { state in
      // Replace the gossip key whenever a cluster key is dropped, because a node whose record has
      // expired may still know the gossip key.
      if !Set(previous).isSubset(of: identifiers) {
        state.saved.gossipKey = GossipKeyRotation.newKey()
      }
      state.saved.clusterKeys = identifiers
      let before = state.saved.table
      state.saved.table.apply(keys)
      return (before, state.saved.table)
    }
    for id in after.excluded.subtracting(before.excluded) {
      logger.audit(
        .revocation, caller: "gossip.key_file", object: after.records[id]?.name ?? "",
        details: ["id": "\(id)", "action": "key dropped"])
    }
    if previous != identifiers { commit() }
  }

  private func maintain() {
    let now = self.now
    let instant = NIODeadline.now()
    let identifiers = keys.codes(.identifier).values
    if state.withLock({ $0.saved.table.expireReplaced(now: now) }) > 0 {
      problems.report(Problem(.tooManyReplaced, subject: "node identities"), for: .seconds(3600))
    }
    let isNews = state.withLock { state in
      let previous = (state.rotation, state.replaced)
      state.rotation = state.rotation.step(towards: state.saved.gossipKey)
      if instant >= state.replacedDue {
        state.replaced = Set((state.saved.table.replaced ?? [:]).keys)
      }
      if state.replaced != previous.1 {
        // Every peer gets the whole list. This pause limits that traffic to 8 MB/s on average.
        let entries = state.replaced.count * state.presence.count
        state.replacedDue = instant + .microseconds(Int64(entries))
      }
      return (state.rotation, state.replaced) != previous
    }
    if isNews { publish() }
    let mustCommit = state.withLock { state in
      state.presence.expire(now: instant)
      let hasExpired = state.saved.table.expire(now: now)
      return hasExpired || state.hasWriteFailed
    }
    if mustCommit { commit() }
    let (due, version) = state.withLock { state in
      let due = state.waiters.filter { $0.value.deadline <= instant }
      for key in due.keys { state.waiters[key] = nil }
      return (Array(due.values), state.version)
    }
    for waiter in due { waiter.reply(TRUST1res(version: version).xdr) }
    if inheritedKeys.withLock({ $0 != nil }) {
      problems.report(Problem(.clusterKeysDiffer, subject: "gossip.key_file"))
    }
    if ca != nil, state.withLock({ $0.saved.table.areExposed(identifiers) }) {
      problems.report(Problem(.joinsSuspended, subject: "gossip.key_file"))
    } else {
      problems.resolve(.joinsSuspended, subject: "gossip.key_file")
    }
  }

  /// Puts the table into effect, and then saves it.
  private func commit(_ completion: (@Sendable (_ isSaved: Bool) -> Void)? = nil) {
    enforce()
    save(completion)
  }

  private func enforce() {
    let hasChanged = state.withLock { state in
      let previous = state.excluded
      let excluded = state.saved.table.excluded
      if !excluded.isSubset(of: previous) { state.saved.gossipKey = GossipKeyRotation.newKey() }
      state.excluded = excluded
      let returned = state.replaced.filter { state.saved.table.replaced?[$0] == nil }
      state.replaced.subtract(returned)
      return excluded != previous || !returned.isEmpty
    }
    if hasChanged { publish() }
  }

  private func publish() {
    let (reply, excluded, waiters) = state.withLock { state in
      let waiters = Array(state.waiters.values)
      state.waiters = [:]
      state.version += 1
      return (state.reply, state.excluded.union(state.replaced), waiters)
    }
    credentials.setRevoked(excluded)
    let result = reply.xdr
    for waiter in waiters {
      guard let id = waiter.connection.identity.member?.id, !excluded.contains(id) else { continue }
      waiter.reply(result)
    }
    delegate?.trustChanged(gossipKeys: reply.gossipKeys, excluded: excluded)
  }

  /// Schedules a write unless one is scheduled. It may be called from any thread.
  private func save(_ completion: (@Sendable (Bool) -> Void)? = nil) {
    let isFirst = state.withLock { state in
      let isFirst = state.awaitingWrite == nil
      if isFirst { state.awaitingWrite = [] }
      if let completion { state.awaitingWrite?.append(completion) }
      return isFirst
    }
    if isFirst { enqueue { self.writeDocument() } }
  }

  private func writeDocument() {
    enforce()
    let (saved, completions) = state.withLock { state in
      let completions = state.awaitingWrite ?? []
      state.awaitingWrite = nil
      return (state.saved, completions)
    }
    var isSaved = true
    do {
      try store.replace(Self.documentName, with: JSONText.encoded(saved))
      problems.resolve(.identitiesNotSaved, subject: store.location)
    } catch {
      isSaved = false
      problems.report(Problem(.identitiesNotSaved, subject: store.location, detail: "\(error)"))
    }
    state.withLock { [isSaved] in $0.hasWriteFailed = !isSaved }
    backUp(saved)
    for completion in completions { completion(isSaved) }
  }

  private func backUp(_ saved: Saved) {
    do {
      try backup?.replace(Self.documentName, with: JSONText.encoded(saved))
      problems.resolve(.identitiesNotCopied)
    } catch {
      problems.report(
        Problem(.identitiesNotCopied, subject: "mds.secrets", detail: "\(error)"),
        for: .seconds(Int32.max))
    }
  }
}
