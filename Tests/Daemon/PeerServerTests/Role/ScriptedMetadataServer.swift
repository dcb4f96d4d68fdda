import AdminAPI
import BlockCache
import ClusterNode
import ClusterRPC
import ClusterWire
import Crypto
import Logging
import NFSServer
import NFSSessions
import NFSv4
import NIOCore
import NIOPosix
import NodeIdentity
import ONCRPC
import RPC
import Support
import Swarm
import Synchronization
import TestPKI
import TestSupport
import VFS
import XDR

/// A scriptable MDS that exports one file. It can also act as another peer.
final class ScriptedMetadataServer: RPCService {
  /// The part of a block to corrupt.
  enum Corruption: CaseIterable, Sendable {
    case index, encoding, length, digest, seal, bytes, noBytes
  }

  struct Script: Sendable {
    var content: [UInt8] = []
    var change: UInt64 = 1
    var leaseSeconds: UInt32 = 30
    var epoch: UInt64 = 0
    var cookie = ScriptedMetadataServer.cookie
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
    /// The number of initial KEEP calls to reject.
    var keepRefusals = 0
    /// The replies to the KEEP calls after those.
    var keepAnswers: [KEEP1res] = []
    /// The corruption to apply to every block that is sent.
    var corruption: Corruption?
  }

  /// An operation and the connection on which it arrived.
  struct Step: Hashable, Sendable {
    var opnum: NfsOpnum4
    var connection: ConnectionID
  }

  struct Seen: Sendable {
    var registrations = 0
    var unregistrations = 0
    var trustCount = 0
    var hasCompletedReclaim = false
    var proxyOpens: [PROXY_OPEN4args] = []
    var blocks: [UInt32] = []
    /// The number of FETCH calls.
    var fetchCount = 0
    var delegReturns: [Stateid4] = []
    var connections: [ConnectionID: RPCConnection] = [:]
    var peer: Clientid4?
    /// REGISTER_DS and BIND_CONN_TO_SESSION.
    var steps: [Step] = []
    var keeps: [KEEP1args] = []
    var reportedCorrupt: [MemberID] = []
  }

  static let cookie: UInt64 = 0x0000_0007_0000_0001
  static let handle = NfsFh4(ByteBuffer(string: "the metadata server's handle"))
  static let readerID: Clientid4 = 4711
  static let proxyStateid = Stateid4(seqid: 1, other: StateidOther(high: 5, low: 5))
  static let delegation = Stateid4(seqid: 1, other: StateidOther(high: 6, low: 6))

  let script: Mutex<Script>
  let seen = Mutex(Seen())
  let sessions: SessionService
  let signer = BlockSigner(secret: SymmetricKey(data: [UInt8](repeating: 3, count: 32)))
  private let blockCalls = Mutex<BlockCalls?>(nil)
  /// The listen port, once it is bound.
  private let listening = Atomic<Int>(0)
  private let held = Mutex<[@Sendable () -> Void]>([])

  init(script: Script) {
    self.script = Mutex(script)
    sessions = SessionService(
      identity: ServerIdentity(
        owner: ServerOwner4(minorId: 0, majorId: [1]), scope: [1], roles: .USE_PNFS_MDS,
        implementation: nil, instance: 7, leaseSeconds: 90),
      now: { MonotonicClock.now() }, hasState: { _ in false }, onDropped: { _ in })
    blockCalls.withLock { $0 = BlockCalls(handler: self) }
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
    port = listener.localAddress?.port ?? 0
    return listener
  }

  var port: Int {
    get { listening.load(ordering: .relaxed) }
    set { listening.store(newValue, ordering: .relaxed) }
  }

  /// The handle that a layout would give to clients.
  static var routedHandle: NfsFh4 {
    var bytes = ByteBuffer(integer: cookie)
    bytes.writeImmutableBuffer(handle.bytes)
    return NfsFh4(bytes)
  }

  func opened(_ connection: RPCConnection) {
    if script.withLock({ $0.refusesConnections }) { return connection.close() }
    blockCalls.withLock { $0 }?.opened(connection)
    seen.withLock { $0.connections[connection.id] = connection }
  }

  func closed(_ connection: RPCConnection) {
    seen.withLock { _ = $0.connections.removeValue(forKey: connection.id) }
    sessions.connectionClosed(connection.id)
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
    var header = XDRDecoder(call.arguments)
    if (try? CompoundArguments(from: &header)) != nil,
      (try? header.uint32()) == NfsOpnum4.OP_BIND_CONN_TO_SESSION.rawValue
    {
      let step = Step(opnum: .OP_BIND_CONN_TO_SESSION, connection: connection.id)
      seen.withLock { $0.steps.append(step) }
    }
    let caller = Caller(
      principal: .sys(uid: 0, gid: 0, gids: []), address: [127, 0, 0, 1], isPrivileged: true,
      member: connection.identity.member?.id)
    switch sessions.open(call.arguments, caller: caller, connection: connection.id) {
    case .reply(let results): connection.reply(xid: call.xid, .success, results: results)
    case .garbage: connection.reply(xid: call.xid, .garbageArgs)
    case .run(let run):
      let finish = { @Sendable in
        var run = run
        self.run(&run)
        connection.reply(xid: call.xid, .success, results: self.sessions.close(&run))
      }
      var peek = run.decoder
      let first = (try? peek.uint32()).flatMap(NfsOpnum4.init(rawValue:))
      if first == .OP_RECLAIM_COMPLETE { seen.withLock { $0.hasCompletedReclaim = true } }
      if first == .OP_REGISTER_DS, script.withLock({ $0.holdsRegistration }) {
        held.withLock { $0.append(finish) }
      } else if first == .OP_PROXY_OPEN, script.withLock({ $0.holdsProxyOpen }) {
        // Counted as it arrives, so that a test can wait for it.
        if let arguments = try? PROXY_OPEN4args(from: &peek) {
          seen.withLock { $0.proxyOpens.append(arguments) }
        }
        held.withLock { $0.append(finish) }
      } else {
        finish()
      }
    }
  }

  var heldCount: Int { held.withLock { $0.count } }

  /// Sends the replies that were held back.
  func release() {
    script.withLock {
      $0.holdsProxyOpen = false
      $0.holdsRegistration = false
    }
    let finish = held.withLock { held in
      defer { held = [] }
      return held
    }
    for body in finish { body() }
  }

  private func run(_ run: inout CompoundRun) {
    let script = script.withLock { $0 }
    let (clientid, connection) = (run.ticket?.clientid, run.connection)
    while run.remainingOperations > 0 {
      run.step { opnum, run, encoder throws(OperationFailure) in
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
              seen.peer = clientid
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
            seen.withLock { $0.delegReturns.append(arguments.delegStateid) }
            return Void4()
          }
        default:
          guard try sessions.performSessionOperation(opnum, &run, &encoder) else {
            return try run.refuse(opnum)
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

  private func kept(_ call: MemberCall) {
    guard let arguments = try? KEEP1args(xdr: call.body) else { return call.refuse() }
    seen.withLock { $0.keeps.append(arguments) }
    let (isRefused, scripted) = script.withLock { script -> (Bool, KEEP1res?) in
      if script.keepRefusals > 0 {
        script.keepRefusals -= 1
        return (true, nil)
      }
      return (false, script.keepAnswers.isEmpty ? nil : script.keepAnswers.removeFirst())
    }
    if isRefused { return call.refuse() }
    if let scripted { return call.reply(scripted) }
    call.reply(rules(for: arguments.files))
  }

  private func rules(for files: [UInt64]) -> KEEP1res {
    let forbidden = script.withLock { $0.forbidden }
    return KEEP1res(
      rules: forbidden.isEmpty ? 1 : 2, forbidden: files.filter(forbidden.contains),
      exports: [FileID(hashing: Self.handle.bytes).export])
  }

  private func taken(_ arguments: FETCH1args) -> FETCH1res {
    let script = script.withLock { $0 }
    if !arguments.isDescribeOnly { seen.withLock { $0.blocks.append(arguments.index) } }
    if let answer = script.takeAnswer { return answer }
    guard arguments.file.change == script.change, let file = ExchangedFile(arguments.file) else {
      return .gone
    }
    let start = Int(arguments.index) * file.blockBytes
    guard start < script.content.count else { return .refused }
    let end = min(start + file.blockBytes, script.content.count)
    let plain = ByteBuffer(bytes: script.content[start..<end])
    let key = BlockKey(version: file.version, index: arguments.index)
    guard let manifest = signer.sign([BlockSigner.digest(of: plain)], from: key),
      let block = StoredBlock.compressing(plain).attaching(manifest).wire(index: key.index)
    else { return .busy }
    return .block(Self.spoilt(block, script.corruption))
  }

  private static func spoilt(_ block: Block1, _ corruption: Corruption?) -> Block1 {
    var block = block
    switch corruption {
    case nil: break
    case .index: block.index += 1
    case .encoding: block.encoding = 7
    case .length: block.uncompressedBytes -= 1
    case .digest: block.manifest.digests[0][0] ^= 1
    case .seal: block.manifest.signature[0] ^= 1
    case .bytes:
      var bytes = Array(block.bytes.readableBytesView)
      bytes[bytes.count - 1] ^= 1
      block.bytes = ByteBuffer(bytes: bytes)
    case .noBytes: block.bytes = ByteBuffer()
    }
    return block
  }

  // MARK: Callbacks

  /// Sends one callback to the peer and returns its results.
  func callback<Op: NfsCbOperation & SendableMetatype>(
    _ operation: Op.Type, _ arguments: Op.Arguments
  ) async throws -> CbCompoundResults? {
    guard let peer = seen.withLock({ $0.peer }),
      let ticket = sessions.withTable({ $0.takeBackSlot(peer) }),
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
    return try CbCompoundResults(reply)
  }
}

extension ScriptedMetadataServer: MemberCallHandler {
  func received(_ call: MemberCall) {
    switch call.procedure {
    case .FETCH:
      guard var arguments = try? FETCH1args(xdr: call.body) else { return call.refuse() }
      seen.withLock { $0.fetchCount += 1 }
      for part in call.split(Int(arguments.count)) {
        switch taken(arguments) {
        case .block(let block): part.reply(FETCH1res.block(part.needed(of: block)))
        case let refusal: part.reply(refusal)
        }
        arguments.index += 1
      }
    case .LOCATE: call.reply(script.withLock { $0.locateReply })
    case .STATUS: call.reply(STATUS1res(isQueued: false))
    case .REPORT_CORRUPT:
      if let arguments = try? REPORT_CORRUPT1args(xdr: call.body) {
        seen.withLock { $0.reportedCorrupt.append(arguments.member) }
      }
      call.reply([])
    case .CANCEL: call.reply([])
    case .KEEP: kept(call)
    case .REPORT:
      let json = ByteBuffer(bytes: (try? ReportReply(intervalSeconds: 2).json()) ?? [])
      call.reply(REPORT1reply(jobs: REPORT1(json: json), rules: rules(for: [])))
    case .TRUST:
      // Nothing changes, so a call that waits for the next version gets no reply.
      guard (try? TRUST1args(xdr: call.body))?.version == 0 else { return }
      var reply = TRUST1res(version: 1, gossipKeys: [[UInt8](repeating: 7, count: 32)])
      reply.epoch = script.withLock { $0.epoch }
      seen.withLock { $0.trustCount += 1 }
      call.reply(reply)
    default: call.refuse()
    }
  }
}
