import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
// Almost every file of this target uses these two.
@_exported import TestMemoryTree
@_exported import TestSessions
import Testing
import VFS

/// An MDS without sockets, whose clock is advanced by the test.
final class TestServer: MetadataEvents {
  static let leaseSeconds = TestTable.leaseSeconds

  let tree: MemoryTree
  let operations: MetadataOperations<MemoryTree>
  let host = Host()
  private let issued = Mutex<[MetadataDirective]>([])
  private let lost = Mutex<[ClientRecord]>([])
  private let clearedFiles = Mutex<[NfsFh4]>([])
  private let usage = Mutex<[LayoutUsageEvent]>([])
  private let unreferred = Mutex<Set<UnreferredMount>>([])
  private let connections = Atomic<UInt64>(1)

  init(
    instance: UInt32 = 0x0a0b_0c0d, limits: SessionLimits = SessionLimits(),
    past: TestPast = TestPast(), tree: MemoryTree = MemoryTree(), intents: (any IntentStore)? = nil,
    policy change: (inout MetadataPolicy) -> Void = { _ in }
  ) {
    var policy = MetadataPolicy(leaseSeconds: Self.leaseSeconds) { _ in Locality() }
    policy.mayAdvertise = { _ in true }
    change(&policy)
    self.tree = tree
    let now: @Sendable () -> Instant = { [host] in host.clock.withLock { $0 } }
    operations = MetadataOperations(
      fileSystem: tree, servePolicy: tree, policy: policy, identity: .test(instance: instance),
      sessionLimits: limits,
      recovery: Recovery(
        ledger: ReclaimLedger(history: past.history, leaseSeconds: Self.leaseSeconds, now: now()),
        now: now, store: past),
      intents: intents, cluster: host, scheduler: host, now: now)
    operations.serverState.events = self
  }

  /// The clock, the threads and the peers of the server.
  final class Host: ClusterQueries, ExportScheduler {
    let identity = ClusterIdentity()
    /// The number of times that work was deferred to another thread.
    let deferrals = Atomic<Int>(0)
    /// The files that peers cache.
    let heldFiles = Mutex<Set<NfsFh4>>([])
    /// The addresses of the peers that have joined.
    let joined = Mutex<[HostAddress]>([])
    fileprivate let clock = Mutex(Instant.seconds(1000))
    fileprivate let members = Mutex<[ConnectionID: MemberIdentity]>([:])

    func member(on connection: ConnectionID) -> MemberIdentity? {
      members.withLock { $0[connection] }
    }

    var peerAddresses: [HostAddress] { joined.withLock { $0 } }

    func localAddress(of connection: ConnectionID) -> HostAddress { [10, 0, 0, 100] }

    func isHeldByPeers(_ file: NfsFh4, change: Changeid4) -> Bool {
      heldFiles.withLock { $0.contains(file) }
    }

    func runOnExportThread(_ export: UInt32, _ work: @escaping @Sendable () -> Void) {
      deferrals.add(1, ordering: .relaxed)
      work()
    }
  }

  var sessions: SessionService { operations.sessions }
  var now: Instant { host.clock.withLock { $0 } }
  func pass(_ duration: Duration) { host.clock.withLock { $0 += duration } }

  /// Gives a connection the certificate of a member.
  func prove(_ connection: ConnectionID, member: UInt64 = 7) {
    let identity = MemberIdentity(role: .peer, name: "peer", id: MemberID(member))
    host.members.withLock { $0[connection] = identity }
  }

  func send(_ directives: [MetadataDirective]) { issued.withLock { $0 += directives } }
  func filesCleared(_ files: [NfsFh4]) { clearedFiles.withLock { $0 += files } }
  func clientsDropped(_ clients: [ClientRecord]) { lost.withLock { $0 += clients } }
  func layoutUsageChanged(_ event: LayoutUsageEvent, of clientid: Clientid4) {
    usage.withLock { $0.append(event) }
  }

  func unreferredMountBegan(_ mount: UnreferredMount) {
    unreferred.withLock { _ = $0.insert(mount) }
  }
  func unreferredMountEnded(_ mount: UnreferredMount) {
    unreferred.withLock { _ = $0.remove(mount) }
  }

  /// Why each of the current mounts that are not at a peer stayed at the MDS.
  var unreferredReasons: [UnreferredMount.Reason] { unreferred.withLock { $0.map(\.reason) } }

  /// All changes in the use of pNFS that the server has reported.
  var layoutUsageEvents: [LayoutUsageEvent] { usage.withLock { $0 } }

  /// The clients that have been dropped.
  var droppedClients: [Clientid4] { lost.withLock { $0.map(\.clientid) } }

  /// Returns the directives for clients and data servers that were issued since the previous call.
  func directives() -> [MetadataDirective] {
    issued.withLock { issued in
      defer { issued = [] }
      return issued
    }
  }

  /// Returns the files whose conflicts were cleared since the previous call.
  func cleared() -> [NfsFh4] {
    clearedFiles.withLock { files in
      defer { files = [] }
      return files
    }
  }

  func newConnection() -> ConnectionID {
    ConnectionID(connections.add(1, ordering: .relaxed).oldValue)
  }

  /// Runs a COMPOUND and returns its reply, after checking that the RFCs allow any error in it.
  func reply(
    _ arguments: ByteBuffer, caller: Caller, connection: ConnectionID
  ) -> ByteBuffer? {
    let reply = answer(arguments, caller: caller, connection: connection)
    if let reply { ValidErrors.check(reply, to: arguments) }
    return reply
  }

  private func answer(
    _ arguments: ByteBuffer, caller: Caller, connection: ConnectionID
  ) -> ByteBuffer? {
    switch sessions.open(arguments, caller: caller, connection: connection) {
    case .garbage: return nil
    case .reply(let pieces): return pieces.joined
    case .run(var run):
      operations.run(&run)
      return sessions.close(&run).joined
    }
  }
}

/// The recovery history of the previous run, and the store that receives records for the next one.
struct TestPast: RecoveryStore {
  var history = ReclaimHistory()
  var store: @Sendable ([ReclaimChange]) -> Bool = { _ in true }

  func commit(_ changes: [ReclaimChange]) -> Bool { store(changes) }
  func setLease(_ seconds: UInt32) {}
  func setSeenChanges(_ change: Changeid4) {}
}

extension TestServer {
  typealias Work = MetadataOperations<MemoryTree>.Work

  /// Begins a COMPOUND, which `advance` then runs.
  func begin(_ arguments: ByteBuffer, _ client: TestClient) -> Work? {
    guard
      case .run(let run) = sessions.open(
        arguments, caller: client.caller, connection: client.connection)
    else { return nil }
    return operations.begin(run)
  }

  /// Completes a COMPOUND and returns its reply.
  func end(_ work: Work) -> ByteBuffer {
    var run = work.run
    return sessions.close(&run).joined
  }
}

extension MetadataDirective {
  /// A short name for the directive, for comparing lists of them.
  var kind: String {
    switch self {
    case .recallLayout: "layout"
    case .revokeGrants(let revocation): revocation.stateids == nil ? "all grants" : "grants"
    case .recallDelegation: "delegation"
    case .notifyLock: "notice"
    case .forgetDevices: "devices"
    case .announceDirectories: "directories"
    }
  }
}

extension [ByteBuffer] {
  /// The concatenated buffers.
  var joined: ByteBuffer { reduce(into: ByteBuffer()) { $0.writeImmutableBuffer($1) } }
}
