import ClusterNode
import ClusterRPC
import ClusterWire
import Crypto
import NFSSessions
import NFSv4
import NIOCore
import NodeIdentity
import ONCRPC
import RPC
import Support
import Synchronization
import TestPKI
import TestSupport
import VFS
import XDR

/// A scriptable server of one file. It acts as an MDS, a data server or another peer.
///
/// It uses the product's sessions, and its replies are fixed. `ScriptedNFSv4Filer` instead has a
/// file system and sessions of its own, so that it can misbehave as other servers do.
final class ScriptedServer: RPCService {
  /// The part of a block to corrupt.
  enum Corruption: CaseIterable, Sendable {
    case index, encoding, length, digest, seal, bytes, noBytes
  }

  struct Script: Sendable {
    var content: [UInt8] = []
    var change: UInt64 = 1
    var leaseSeconds: UInt32 = 30
    var epoch: UInt64 = 0
    var cookie = ScriptedServer.cookie
    /// Whether calls get no reply.
    var isFrozen = false
    /// While true, replies to REGISTER_DS are held back.
    var holdsRegistration = false
    /// The status of PROXY_OPEN.
    var proxyOpenStatus = Nfsstat4.NFS4_OK
    /// While true, replies to PROXY_OPEN are held back.
    var holdsProxyOpen = false
    var registerStatus = Nfsstat4.NFS4_OK
    /// The error statuses of the first REGISTER_DS requests.
    var registerRefusals: [Nfsstat4] = []
    var unregisterStatus = Nfsstat4.NFS4_OK
    /// Whether new connections are closed at once.
    var refusesConnections = false
    /// Whether the server lacks TLS and the block program, as other products do.
    var isStockServer = false
    /// The reply to FETCH, if it is not to be the block.
    var takeAnswer: FETCH1res?
    var locateReply = LOCATE1res.nobody
    /// The high halves of the IDs of files that peers may not cache.
    var forbidden: Set<UInt64> = []
    /// Whether KEEP says that the export has private files.
    var hasPrivateFiles = false
    /// The number of initial KEEP calls to reject.
    var keepRefusals = 0
    /// The replies to the KEEP calls after those.
    var keepAnswers: [KEEP1res] = []
    /// The corruption to apply to every block that is sent.
    var corruption: Corruption?
    /// The status of LAYOUTGET. NFS4_OK grants a layout that points to `dataServerPort`.
    var layoutStatus = Nfsstat4.NFS4_OK
    /// Overrides `layoutStatus` for a LAYOUTGET that is sent with OPEN.
    var layoutStatusInOpen: Nfsstat4?
    var returnOnClose = false
    var grantsDelegation = false
    /// The data server port that GETDEVICEINFO returns.
    var dataServerPort = 1
    /// The statuses of the next READs, in order. Later READs get NFS4_OK.
    var readStatuses: [Nfsstat4] = []
    /// The maximum number of bytes that a READ returns.
    var readLimit = Int.max
    /// Whether READ replies are held until `release` is called.
    var holdsReads = false
    /// Whether one byte of each READ reply is corrupted.
    var corrupts = false
  }

  /// An operation and the connection on which it arrived.
  struct Step: Hashable, Sendable {
    var opnum: NfsOpnum4
    var connection: ConnectionID
  }

  struct Seen: Sendable {
    var operations: [NfsOpnum4] = []
    var reads: [READ4args] = []
    var returnedLayouts: [Stateid4] = []
    var returnedDelegations: [Stateid4] = []
    var owners: Set<ClientOwner4> = []
    var connectionCount = 0
    var registrations = 0
    var unregistrations = 0
    var trustCount = 0
    var proxyOpens: [PROXY_OPEN4args] = []
    var blocks: [UInt32] = []
    /// The number of FETCH calls.
    var fetchCount = 0
    var connections: [ConnectionID: RPCConnection] = [:]
    /// The client that gets callbacks: the last one to register or to open the file.
    var client: Clientid4?
    /// REGISTER_DS and BIND_CONN_TO_SESSION.
    var steps: [Step] = []
    var keeps: [KEEP1args] = []
    var reportedCorrupt: [MemberID] = []
  }

  static let cookie: UInt64 = 0x0000_0007_0000_0001
  static let handle = NfsFh4(ByteBuffer(string: "the metadata server's handle"))
  static let dataServerHandle = NfsFh4(ByteBuffer(string: "the file, by a layout"))
  static let open = Stateid4(seqid: 1, other: StateidOther(high: 1, low: 1))
  static let layoutOther = StateidOther(high: 3, low: 3)
  static let device = Deviceid4(high: 4, low: 4)
  static let readerID: Clientid4 = 4711
  static let proxyStateid = Stateid4(seqid: 1, other: StateidOther(high: 5, low: 5))
  static let delegation = Stateid4(seqid: 1, other: StateidOther(high: 6, low: 6))

  let script: Mutex<Script>
  let seen = Mutex(Seen())
  let sessions: Mutex<SessionService>
  let layoutSeqid = Atomic<UInt32>(0)
  let signer = BlockSigner(secret: SymmetricKey(data: [UInt8](repeating: 3, count: 32)))
  private let roles: Exchgid4Flags
  private let blockCalls = Mutex<BlockCalls?>(nil)
  /// The listen port, once it is bound.
  private let listening = Atomic<Int>(0)
  private let held = Mutex<[@Sendable () -> Void]>([])

  init(script: Script, roles: Exchgid4Flags = .USE_PNFS_MDS) {
    self.script = Mutex(script)
    self.roles = roles
    sessions = Mutex(Self.service(roles, instance: 7))
    blockCalls.withLock { $0 = BlockCalls(handler: self) }
  }

  private static func service(_ roles: Exchgid4Flags, instance: UInt32) -> SessionService {
    SessionService(
      identity: ServerIdentity(
        owner: ServerOwner4(minorId: 0, majorId: [UInt8(truncatingIfNeeded: instance)]),
        scope: [1], roles: roles, implementation: nil, instance: instance, leaseSeconds: 90),
      now: { MonotonicClock.now() }, hasState: { _ in false }, onDropped: { _ in })
  }

  /// The public key that verifies its block signatures.
  var signingKey: [UInt8] { signer.publicKey }

  /// Listens on a free port of the loopback interface.
  func listen(
    on group: any EventLoopGroup,
    as credentials: NodeCredentials = TestPKI.shared.credentials(role: .mds, name: "mds", id: 1)
  ) async throws -> RPCListener {
    let listener = try await RPCListener.bind(
      host: "127.0.0.1", port: 0, group: group, service: self, limits: RPCConnectionLimits(),
      connectionLimit: 100, security: script.withLock { $0.isStockServer } ? nil : credentials,
      logger: quiet)
    listening.store(listener.localAddress?.port ?? 0, ordering: .relaxed)
    return listener
  }

  var port: Int { listening.load(ordering: .relaxed) }

  /// The handle that a layout would give to clients.
  static var routedHandle: NfsFh4 {
    var bytes = ByteBuffer(integer: cookie)
    bytes.writeImmutableBuffer(handle.bytes)
    return NfsFh4(bytes)
  }

  /// Closes all current and future connections.
  func refuse() {
    set { $0.refusesConnections = true }
    cut()
  }

  /// Closes every connection but keeps the sessions.
  func cut() { for connection in seen.withLock({ $0.connections.values }) { connection.close() } }

  /// Drops all clients and sessions, as a restart would.
  func forget() {
    let roles = roles
    sessions.withLock { $0 = Self.service(roles, instance: 8) }
  }

  func set(_ change: (inout Script) -> Void) { script.withLock { change(&$0) } }

  func count(_ opnum: NfsOpnum4) -> Int {
    seen.withLock { $0.operations.count { $0 == opnum } }
  }

  func opened(_ connection: RPCConnection) {
    seen.withLock { seen in
      seen.connections[connection.id] = connection
      seen.connectionCount += 1
    }
    if script.withLock({ $0.refusesConnections }) { return connection.close() }
    blockCalls.withLock { $0 }?.opened(connection)
  }

  func closed(_ connection: RPCConnection) {
    seen.withLock { _ = $0.connections.removeValue(forKey: connection.id) }
    _ = sessions.withLock { $0 }.connectionClosed(connection.id)
  }

  func received(_ call: RPCCall, on connection: RPCConnection) {
    if script.withLock({ $0.isFrozen }) { return }
    if call.prog == BlockProtocol.program {
      if script.withLock({ $0.isStockServer }) {
        return connection.reply(xid: call.xid, .progUnavail)
      }
      blockCalls.withLock { $0 }?.received(call, on: connection)
      return
    }
    record(call.arguments, on: connection.id)
    let sessions = sessions.withLock { $0 }
    let caller = Caller(
      principal: .sys(uid: 0, gid: 0, gids: []), address: [127, 0, 0, 1], isPrivileged: true,
      member: connection.identity.member?.id)
    switch sessions.open(call.arguments, caller: caller, connection: connection.id) {
    case .reply(let results): connection.reply(xid: call.xid, .success, results: results)
    case .garbage: connection.reply(xid: call.xid, .garbageArgs)
    case .run(let run):
      let finish = { @Sendable in
        var run = run
        self.run(&run, sessions)
        connection.reply(xid: call.xid, .success, results: sessions.close(&run))
      }
      if holds(run.decoder) { held.withLock { $0.append(finish) } } else { finish() }
    }
  }

  /// Records sessionless operations, which never reach `run`.
  private func record(_ arguments: ByteBuffer, on connection: ConnectionID) {
    var decoder = XDRDecoder(arguments)
    guard (try? CompoundArguments(from: &decoder)) != nil,
      let opnum = (try? decoder.uint32()).flatMap({ NfsOpnum4(rawValue: $0) })
    else { return }
    seen.withLock { $0.operations.append(opnum) }
    if opnum == .OP_BIND_CONN_TO_SESSION {
      seen.withLock { $0.steps.append(Step(opnum: opnum, connection: connection)) }
    }
    if opnum == .OP_EXCHANGE_ID, let arguments = try? EXCHANGE_ID4args(from: &decoder) {
      seen.withLock { _ = $0.owners.insert(arguments.clientowner) }
    }
  }

  /// Whether the script holds back the reply to these operations.
  private func holds(_ operations: XDRDecoder) -> Bool {
    var decoder = operations
    switch (try? decoder.uint32()).flatMap(NfsOpnum4.init(rawValue:)) {
    case .OP_PUTFH: return (try? PUTFH4args(from: &decoder)) != nil && holds(decoder)
    case .OP_READ: return script.withLock { $0.holdsReads }
    case .OP_REGISTER_DS: return script.withLock { $0.holdsRegistration }
    case .OP_PROXY_OPEN: return script.withLock { $0.holdsProxyOpen }
    default: return false
    }
  }

  var heldCount: Int { held.withLock { $0.count } }

  /// Sends the replies that were held back.
  func release() {
    script.withLock {
      $0.holdsReads = false
      $0.holdsProxyOpen = false
      $0.holdsRegistration = false
    }
    let finish = held.withLock { held in
      defer { held = [] }
      return held
    }
    for body in finish { body() }
  }

  private func run(_ run: inout CompoundRun, _ sessions: SessionService) {
    let script = script.withLock { $0 }
    let clientid = run.ticket?.clientid
    let connection = run.connection
    while run.remainingOperations > 0 {
      run.step { opnum, run, encoder throws(OperationFailure) in
        seen.withLock { $0.operations.append(opnum) }
        switch opnum {
        case .OP_REGISTER_DS:
          try run.run(REGISTER_DS.self, &encoder) { _ throws(Nfsstat4) in
            seen.withLock { $0.steps.append(Step(opnum: opnum, connection: connection)) }
            guard script.registerStatus == .NFS4_OK else { throw script.registerStatus }
            if let refusal = script.registerRefusals.first {
              self.script.withLock { _ = $0.registerRefusals.removeFirst() }
              throw refusal
            }
            seen.withLock { seen in
              seen.registrations += 1
              seen.client = clientid
            }
            return REGISTER_DS4resok(
              stateid: .anonymous, cookie: script.cookie, leaseTime: script.leaseSeconds,
              deviceid: Sessionid4(high: 0, low: 0), signingKey: signer.publicKey, member: 1,
              seeds: [])
          }
        case .OP_UNREGISTER_DS:
          try run.run(UNREGISTER_DS.self, &encoder) { _ throws(Nfsstat4) in
            seen.withLock { $0.unregistrations += 1 }
            guard script.unregisterStatus == .NFS4_OK else { throw script.unregisterStatus }
            return Void4()
          }
        case .OP_PROXY_OPEN:
          try run.run(PROXY_OPEN.self, &encoder) { arguments throws(Nfsstat4) in
            try proxyOpen(arguments, script)
          }
        case .OP_PROXY_SYNC:
          try run.run(PROXY_SYNC.self, &encoder) { _ throws(Nfsstat4) in
            PROXY_SYNC4resok(epoch: 1, position: 0, leaseSeconds: 0, exports: [], entries: [])
          }
        case .OP_PUTFH: try run.run(PUTFH.self, &encoder) { _ throws(Nfsstat4) in Void4() }
        case .OP_DELEGRETURN:
          try run.run(DELEGRETURN.self, &encoder) { arguments throws(Nfsstat4) in
            seen.withLock { $0.returnedDelegations.append(arguments.delegStateid) }
            return Void4()
          }
        default:
          guard try sessions.performSessionOperation(opnum, &run, &encoder) else {
            return try runFileOperation(opnum, &run, &encoder)
          }
        }
      }
    }
  }

  private func proxyOpen(
    _ arguments: PROXY_OPEN4args, _ script: Script
  ) throws(Nfsstat4) -> PROXY_OPEN4resok {
    seen.withLock { $0.proxyOpens.append(arguments) }
    guard script.proxyOpenStatus == .NFS4_OK else { throw script.proxyOpenStatus }
    return PROXY_OPEN4resok(
      fh: Self.handle, clientid: Self.readerID, proxyStateid: Self.proxyStateid,
      change: script.change, size: UInt64(script.content.count), lease: script.leaseSeconds,
      delegation: Self.delegation)
  }

  // MARK: Callbacks

  /// Sends one callback to the client and returns the status of its reply.
  func callback<Op: NfsCbOperation & SendableMetatype>(
    _ operation: Op.Type, _ arguments: Op.Arguments
  ) async throws -> Nfsstat4? {
    let sessions = sessions.withLock { $0 }
    guard let client = seen.withLock({ $0.client }),
      let ticket = sessions.withTable({ $0.takeBackSlot(client) }),
      let connection = seen.withLock({ $0.connections[ticket.connection] })
    else { return nil }
    var builder = CbCompoundBuilder(minorversion: 2)
    builder.append(
      CB_SEQUENCE.self,
      CB_SEQUENCE4args(
        sessionid: ticket.sessionid, sequenceid: ticket.sequenceid, slotid: ticket.slotid,
        highestSlotid: ticket.highestSlotid, cachethis: false, referringCallLists: []))
    builder.append(operation, arguments)
    let reply = try await connection.call(
      program: ticket.program, version: NFS4.cbVersion, procedure: NFS4.CB_COMPOUND,
      credential: ticket.credential, arguments: builder.finish(), timeout: .seconds(60)
    ).get()
    sessions.withTable { $0.releaseBackSlot(ticket, .seen) }
    return try CbCompoundResults(reply).status
  }
}
