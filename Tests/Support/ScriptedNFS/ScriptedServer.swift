import ClusterNode
import ClusterRPC
import ClusterWire
import Crypto
import NFSv4
import NIOCore
import NodeIdentity
import ONCRPC
import RPC
import Support
import Synchronization
import TestPKI
import TestSupport
import XDR

@testable import ScriptedFilers

/// A scriptable server of one file. It acts as an MDS, a data server or another peer.
///
/// A strict ``ScriptedNFSv4Server`` runs its COMPOUNDs. This class records them, and adds layouts,
/// the peers' operations and the block program.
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
  private let nfs: Mutex<ScriptedNFSv4Server>
  let layoutSeqid = Atomic<UInt32>(0)
  let signer = BlockSigner(secret: SymmetricKey(data: [UInt8](repeating: 3, count: 32)))
  private let blockCalls = Mutex<BlockCalls?>(nil)
  /// The listen port, once it is bound.
  private let listening = Atomic<Int>(0)
  private let held = Mutex<[@Sendable () -> Void]>([])

  init(script: Script, roles: Exchgid4Flags = .USE_PNFS_MDS) {
    self.script = Mutex(script)
    nfs = Mutex(Self.server(roles))
    blockCalls.withLock { $0 = BlockCalls(handler: self) }
  }

  private static func server(_ roles: Exchgid4Flags) -> ScriptedNFSv4Server {
    var server = ScriptedNFSv4Server()
    server.isStrict = true
    server.roles = roles
    server.name = [7]
    server.scope = [1]
    server.operationLimit = 64
    server.slotLimit = 64
    server.leaseSeconds = 90
    server.transferBytes = Int(UInt32.max)
    server.corruptsLaterReads = false
    server.grantsDelegations = false
    server.reportedAttributes = Bitmap4(attributes: [FATTR4.SIZE, FATTR4.LEASE_TIME])
    // Every caller counts as a user who may only read the file.
    server.tree.user = AuthsysParms(uid: 1, gid: 1)
    let node = server.tree.add("file", .init(mode: 0o444))
    server.onlyFile = .init(node: node, handle: handle, open: open, delegation: delegation)
    return server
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
    nfs.withLock { server in
      server.restart(hasGrace: false)
      server.name = [8]
    }
  }

  /// Drops all clients and sessions, as the end of their leases would.
  func expireClients() { nfs.withLock { $0.restart(hasGrace: false) } }

  var clientCount: Int { nfs.withLock { $0.clients.count } }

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
    nfs.withLock { $0.closed(connection.id) }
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
    let started = try? nfs.withLock { server in
      let compound = try server.start(call.arguments, on: connection.id, hook: intercept)
      server.hold(compound)
      return compound
    }
    guard let compound = started else { return connection.reply(xid: call.xid, .garbageArgs) }
    let finish = { @Sendable in
      guard let reply = try? self.finish(compound) else {
        return connection.reply(xid: call.xid, .garbageArgs)
      }
      connection.reply(xid: call.xid, .success, results: [reply])
    }
    let isHeld = compound.sequence != nil && compound.hasMore && holds(compound.input)
    if isHeld { held.withLock { $0.append(finish) } } else { finish() }
  }

  /// Runs the rest of a COMPOUND as the script says now.
  private func finish(_ compound: ScriptedCompound) throws -> ByteBuffer {
    let script = script.withLock { $0 }
    return try nfs.withLock { server in
      if let file = server.onlyFile { server.tree.nodes[file.node].content = script.content }
      server.forcesDelegations = script.grantsDelegation
      server.shortBytes = script.readLimit
      server.corruptsFirstByte = script.corrupts
      return try server.finish(compound, hook: intercept)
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

  /// Records an operation, and answers it unless it returns nil.
  private func intercept(_ opnum: NfsOpnum4, _ compound: inout ScriptedCompound) throws
    -> (any XDRCodable)?
  {
    seen.withLock { $0.operations.append(opnum) }
    let script = script.withLock { $0 }
    let (client, step) = (compound.client, Step(opnum: opnum, connection: compound.connection))
    switch opnum {
    case .OP_SEQUENCE, .OP_CREATE_SESSION, .OP_DESTROY_SESSION, .OP_DESTROY_CLIENTID,
      .OP_RECLAIM_COMPLETE:
      break
    case .OP_EXCHANGE_ID:
      let owner = try compound.peek(EXCHANGE_ID.self).clientowner
      seen.withLock { _ = $0.owners.insert(owner) }
    case .OP_BIND_CONN_TO_SESSION: seen.withLock { $0.steps.append(step) }
    case .OP_REGISTER_DS:
      return try compound.answer(REGISTER_DS.self) { _ in
        seen.withLock { $0.steps.append(step) }
        return try register(client, script)
      }
    case .OP_UNREGISTER_DS:
      return try compound.answer(UNREGISTER_DS.self) { _ in
        seen.withLock { $0.unregistrations += 1 }
        guard script.unregisterStatus == .NFS4_OK else { throw script.unregisterStatus }
        return Void4()
      }
    case .OP_PROXY_OPEN: return try compound.answer(PROXY_OPEN.self) { try proxyOpen($0, script) }
    case .OP_PROXY_SYNC:
      return try compound.answer(PROXY_SYNC.self) { _ in
        PROXY_SYNC4resok(epoch: 1, position: 0, leaseSeconds: 0, exports: [], entries: [])
      }
    default: return try interceptFileOperation(opnum, &compound)
    }
    return nil
  }

  private func register(_ client: Clientid4?, _ script: Script) throws(Nfsstat4)
    -> REGISTER_DS4resok
  {
    guard script.registerStatus == .NFS4_OK else { throw script.registerStatus }
    if let refusal = script.registerRefusals.first {
      self.script.withLock { _ = $0.registerRefusals.removeFirst() }
      throw refusal
    }
    seen.withLock { seen in
      seen.registrations += 1
      seen.client = client
    }
    return REGISTER_DS4resok(
      stateid: .anonymous, cookie: script.cookie, leaseTime: script.leaseSeconds,
      deviceid: Sessionid4(high: 0, low: 0), signingKey: signer.publicKey, member: 1, seeds: [])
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
    guard let client = seen.withLock({ $0.client }),
      let callback = nfs.withLock({ $0.callback(operation, arguments, to: client) })
    else { return nil }
    defer { nfs.withLock { $0.answered(callback) } }
    guard let connection = seen.withLock({ $0.connections[callback.connection] }) else {
      return nil
    }
    return try await CbCompoundResults(callback.send(on: connection).get()).status
  }
}
