import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import Support
import Synchronization
import TestMemoryTree
import VFS

/// The state of the simulated MDS that survives a restart.
struct CoherenceDisk {
  var records: [ReclaimKey: ReclaimRecord] = [:]
  var leaseSeconds: UInt32?
  var seenChanges: Changeid4 = 0
  /// The time until which writes fail.
  var failsUntil = Instant.zero
  /// The number of times the server has started.
  var startCount: UInt32 = 0
  /// The number of failovers. A restart keeps the epoch, like that of an MDS without failover.
  var epoch: UInt64 = 0
}

/// One incarnation of the MDS: the real operations, sessions and recovery on a simulated file tree
/// and disk, with callbacks over the simulated network.
///
/// It is `Sendable` for the same reason as `CoherenceWorld`.
final class CoherenceServer: MetadataEvents, @unchecked Sendable {
  private let environment = CoherenceEnvironment()
  let world: CoherenceWorld
  let tree: CoherenceTree
  let host: CoherenceHost
  let epoch: UInt64
  /// The source of this server's directory objects, if it has any.
  weak var origin: DirectoryOrigin?
  let sessions: SessionService
  let operations: MetadataOperations<MemoryTree>
  private let watch: ChangeWatch<MemoryTree>
  private let lease: Duration
  /// The sessions that receive callbacks, by client ID.
  private var receivers: [Clientid4: CoherenceSession] = [:]
  private let disk: CoherenceDiskBox
  private let store: CoherenceRecoveryStore

  init(
    _ world: CoherenceWorld, _ tree: CoherenceTree, _ disk: CoherenceDiskBox, host: CoherenceHost,
    leaseSeconds: UInt32
  ) {
    self.world = world
    self.tree = tree
    self.host = host
    self.disk = disk
    lease = .seconds(Int64(leaseSeconds))
    epoch = disk.value.epoch
    disk.value.startCount += 1
    store = CoherenceRecoveryStore(world, disk)
    store.setLease(leaseSeconds)
    let identity = ServerIdentity(
      owner: ServerOwner4(minorId: 0, majorId: [1]), scope: [1], roles: .USE_PNFS_MDS,
      implementation: nil, instance: disk.value.startCount, leaseSeconds: leaseSeconds)
    var policy = MetadataPolicy(leaseSeconds: leaseSeconds) { _ in Locality() }
    // With a limit this low, delegations are refused all the time.
    if world.chance(1, in: 4) { policy.delegatedFiles = 1 }
    operations = MetadataOperations(
      fileSystem: tree.memory, servePolicy: tree.memory, policy: policy, identity: identity,
      recovery: Recovery(
        ledger: ReclaimLedger(
          history: store.history, leaseSeconds: leaseSeconds, now: world.now,
          clock: tree.wallClock),
        now: { world.now }, store: store),
      cluster: environment, scheduler: environment, now: { world.now })
    sessions = operations.sessions
    watch = ChangeWatch(operations: operations, sessions: sessions)
    operations.serverState.events = self
    scheduleMaintenance()
  }

  // MARK: Time

  private func scheduleMaintenance() {
    world.post(after: .seconds(1), on: host) { [weak self] in
      self?.maintenance()
      self?.scheduleMaintenance()
    }
  }

  private func maintenance() {
    operations.advanceTime()
    _ = operations.selector.checkConnections()
    operations.recovery.advance()
    operations.admission.forgetIdleClients()
    let settled = tree.wallClock - 1_000_000_000
    if watch.check(), operations.recovery.standing.pending == 0,
      !operations.withState({ $0.delegations.hasRecalledDelegations }),
      world.now >= disk.value.failsUntil
    {
      store.setSeenChanges(settled)
    }
    operations.recovery.flush()
  }

  // MARK: Requests

  /// Runs a COMPOUND.
  func reply(to arguments: ByteBuffer, _ caller: Caller, connection: ConnectionID) -> ByteBuffer {
    var pieces: [ByteBuffer] = []
    environment.caller.withLock { $0 = MemberID(UInt64(caller.address[3])) }
    switch sessions.open(arguments, caller: caller, connection: connection) {
    case .garbage: break
    case .reply(let reply): pieces = reply
    case .run(var run):
      operations.run(&run)
      pieces = sessions.close(&run)
    }
    return pieces.reduce(into: ByteBuffer()) { $0.writeImmutableBuffer($1) }
  }

  /// The session that a new connection belongs to.
  enum Binding {
    case existing
    /// Whether the client's previous state is gone.
    case created(CREATE_SESSION4resok)
  }

  /// Binds a connection to a session, or creates a new session.
  func connect(_ session: CoherenceSession, previous: ConnectionID, _ connection: ConnectionID)
    -> Binding?
  {
    sessions.connectionClosed(previous)
    let now = world.now
    if let bind = session.bindConnection {
      let isBound = sessions.withTable { table in
        (try? table.bindConnToSession(bind, connection: connection, now: now)) != nil
      }
      if isBound { return .existing }
    }
    let parameters = session.parameters
    let caller = session.caller
    var random = world.random.split()
    let (made, dropped) = sessions.withTable { table -> (CREATE_SESSION4resok?, [ClientRecord]) in
      var made: CREATE_SESSION4resok?
      if let client = try? table.exchangeId(
        parameters.exchangeId, principal: caller.principal, address: caller.address, now: now,
        isPrivileged: true)
      {
        made = try? table.createSession(
          parameters.createSession(client.clientid, sequence: client.sequenceid),
          minorversion: parameters.minorversion, principal: caller.principal,
          connection: connection, now: now, random: &random)
      }
      return (made, table.takeDropped())
    }
    operations.reaper.dropped(dropped)
    guard let made else { return nil }
    world.note("\(session.host.name) is client \(made.sessionid.high)")
    // A session ID starts with its client ID.
    receivers[made.sessionid.high] = session
    return .created(made)
  }

  // MARK: Blocks

  /// Returns a block of one file version for a peer. The version is checked before and after
  /// reading.
  func block(_ handle: NfsFh4, _ key: BlockKey) -> Result<ByteBuffer, BlockRefusal> {
    let caller = Caller(principal: .none, address: [], isPrivileged: true)
    let tree = tree.memory
    guard let object = try? tree.object(handle, for: caller), tree.mayBeServedByPeers(object),
      let file = try? tree.openUnchecked(object), let before = try? tree.version(of: file),
      before.change == key.version.change, before.isSettled
    else { return .failure(.gone) }
    var plain = ByteBuffer()
    let offset = UInt64(key.index) * UInt64(CoherenceTree.blockBytes)
    plain.writeWithUnsafeMutableBytes(minimumWritableBytes: CoherenceTree.blockBytes) {
      destination in
      let block = UnsafeMutableRawBufferPointer(rebasing: destination[..<CoherenceTree.blockBytes])
      return (try? tree.read(file, at: offset, into: block)) ?? 0
    }
    guard let after = try? tree.version(of: file), after == before else { return .failure(.gone) }
    return .success(plain)
  }

  /// The reason why a peer's block request is refused.
  enum BlockRefusal: Error { case gone }

  // MARK: Callbacks

  /// A callback that is in progress.
  private final class Callback {
    let directive: MetadataDirective
    let deadline: Instant
    /// The client's cached reply. A retransmission gets this reply and is not executed again.
    var cachedReply: Nfsstat4?
    var isSettled = false
    var denials = RecallDenials()

    init(_ directive: MetadataDirective, deadline: Instant) {
      self.directive = directive
      self.deadline = deadline
    }
  }

  func send(_ directives: [MetadataDirective]) {
    // Sort for determinism, because set order differs between processes.
    for directive in directives.sorted(by: { $0.rank < $1.rank }) {
      world.note("callback to \(directive.addressee): \(directive)")
      var delay = world.latency
      // `CallbackSender` defers such revocations unless a request is waiting, so delay some here.
      if case .revokeGrants(let revocation) = directive, revocation.isDeferrable,
        world.chance(1, in: 2)
      {
        delay += .milliseconds(100)
      }
      deliver(Callback(directive, deadline: world.now + lease), after: delay)
    }
  }

  private func deliver(_ callback: Callback, after delay: Duration) {
    world.post(after: delay, on: host) { [weak self] in self?.send(callback) }
  }

  private func send(_ callback: Callback) {
    guard world.now < callback.deadline else {
      callback.isSettled = true
      world.note("callback to \(callback.directive.addressee) timed out: \(callback.directive)")
      return operations.recalls.callbackCompleted(callback.directive, .abandoned)
    }
    let clientid = callback.directive.addressee
    guard let receiver = receivers[clientid], receiver.clientid == clientid,
      sessions.withTable({ $0.hasBackchannel(clientid) })
    else { return deliver(callback, after: .milliseconds(100)) }
    let connection = receiver.connection
    receiver.receive(connection) { [weak self] in
      let status =
        callback.cachedReply ?? receiver.party?.callback(callback.directive) ?? .NFS4ERR_DELAY
      callback.cachedReply = status
      receiver.send(connection) { server in
        guard server === self else { return }
        server.settle(callback, status)
      }
    }
    // Retransmit if no reply arrives.
    world.post(after: .seconds(2), on: host) { [weak self] in
      if !callback.isSettled { self?.send(callback) }
    }
  }

  private func settle(_ callback: Callback, _ status: Nfsstat4) {
    guard !callback.isSettled else { return }
    if status == .NFS4ERR_DELAY
      || callback.denials.isTooEarly(status, to: callback.directive, sessions)
    {
      callback.cachedReply = nil
      return deliver(callback, after: .milliseconds(100))
    }
    callback.isSettled = true
    world.note("\(callback.directive.addressee) answers \(status) to \(callback.directive)")
    operations.recalls.callbackCompleted(callback.directive, .replied(status))
  }
}

/// The disk, which outlives the server.
final class CoherenceDiskBox { var value = CoherenceDisk() }

extension MetadataDirective {
  var addressee: Clientid4 {
    switch self {
    case .recallLayout(let layout): layout.clientid
    case .recallDelegation(let delegation): delegation.clientid
    case .revokeGrants(let revocation): revocation.server
    case .notifyLock(let notice): notice.clientid
    case .forgetDevices(let notice): notice.clientid
    case .announceDirectories(let peer): peer
    }
  }

  /// A sort key: the kind of directive, then its subject.
  fileprivate var rank: (Int, UInt64, UInt64) {
    switch self {
    case .recallLayout(let layout): (0, layout.stateid.other.high, 0)
    case .revokeGrants(let revocation): (1, revocation.server, revocation.reader)
    case .recallDelegation(let delegation): (2, delegation.stateid.other.high, 0)
    case .notifyLock(let notice): (4, notice.clientid, 0)
    case .forgetDevices(let notice): (6, notice.clientid, 0)
    case .announceDirectories(let peer): (7, peer, 0)
    }
  }
}

/// The recovery records on a simulated disk, which outlives the server.
///
/// Only the simulation's single thread uses it.
private struct CoherenceRecoveryStore: RecoveryStore, @unchecked Sendable {
  let history: ReclaimHistory
  private let world: CoherenceWorld
  private let disk: CoherenceDiskBox

  init(_ world: CoherenceWorld, _ disk: CoherenceDiskBox) {
    self.world = world
    self.disk = disk
    history = ReclaimHistory(
      records: Array(disk.value.records.values), leaseSeconds: disk.value.leaseSeconds,
      seenChanges: disk.value.seenChanges)
  }

  func commit(_ changes: [ReclaimChange]) -> Bool {
    guard world.now >= disk.value.failsUntil else { return false }
    for change in changes {
      switch change {
      case .put(let record): disk.value.records[record.key] = record
      case .remove(let key): disk.value.records[key] = nil
      }
    }
    return true
  }

  func setLease(_ seconds: UInt32) { disk.value.leaseSeconds = seconds }

  func setSeenChanges(_ change: Changeid4) { disk.value.seenChanges = change }
}

/// A cheap substitute for the HMAC of a signed grant. Simulated clients never forge grants.
func coherenceCode(for message: [UInt8]) -> [UInt8] {
  let hash = message.reduce(UInt64(0xcbf2_9ce4_8422_2325)) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
  return withUnsafeBytes(of: (hash, hash)) { Array($0) }
}

/// Trusts every peer, knows of no cached blocks, and runs all work on the calling thread.
private final class CoherenceEnvironment: ClusterQueries, ExportScheduler {
  /// The sender of the request that is running.
  let caller = Mutex<MemberID>(0)
  let identity = ClusterIdentity()

  func member(on connection: ConnectionID) -> MemberIdentity? {
    MemberIdentity(role: .peer, name: "", id: caller.withLock { $0 })
  }
  func isHeldByPeers(_ file: NfsFh4, change: Changeid4) -> Bool { false }
  func grantCode(for message: [UInt8], to member: MemberID) -> [UInt8]? {
    coherenceCode(for: message)
  }
  func runOnExportThread(_ export: UInt32, _ work: @escaping @Sendable () -> Void) { work() }
}
