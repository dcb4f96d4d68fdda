import ClusterRPC
import ClusterWire
import Logging
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import RPC
import Support
import Swarm
import Synchronization
import Telemetry
import VFS

/// The NFS service that a peer offers to clients: sessions, PUTFH and READ (RFC 8881 §13.6).
///
/// A COMPOUND runs in two phases. First the server scans it for READs without executing anything.
/// If every READ has a grant and all its blocks in RAM, the COMPOUND runs inline on the event loop.
/// Otherwise the server obtains the missing grants and blocks asynchronously and then runs the
/// whole COMPOUND without suspending, so that its grants remain valid while it replies (see
/// `GrantStore`).
///
/// A READ either returns correct data, or fails with a status that makes the Linux client drop its
/// layout and read from the MDS immediately, or has its connection closed. It never fails with
/// NFS4ERR_IO, NFS4ERR_DELAY, NFS4ERR_BAD_STATEID, NFS4ERR_EXPIRED or NFS4ERR_OPENMODE, which make
/// the client return an error, sleep, or send every READ twice.
final class DataServer: RPCService {
  struct Limits: Sendable {
    /// How long a READ may wait for its grant and blocks before the server replies anyway. A client
    /// never times out on a data server that keeps the connection open.
    var preparation = TimeAmount.seconds(6)
    /// The maximum number of bytes that one READ returns.
    var readBytes = 1 << 20
    /// The maximum number of READs in a COMPOUND. If there are more, they all fail.
    var readsPerCompound = 16
    /// How long a client may accept no reply data before the kernel resets its connection. This
    /// works even if this process is stalled.
    var silence = TimeAmount.seconds(5)
  }

  let sessions: SessionService
  let mounts: MountServer
  let grants: GrantStore
  let broker: GrantBroker
  let reader: BlockReader
  let counters: PeerCounters
  let fallbacks: ReadFallbacks
  let limits: Limits
  let problems: ProblemTracker
  private let members: BlockCalls
  private let connectionCount = Atomic<Int>(0)
  /// One grant cache per event loop.
  let recentGrants = ThreadSpecificVariable<GrantCache>()
  private let clients = ThreadSpecificVariable<ClientConnections>()

  init(
    mounts: MountServer, grants: GrantStore, broker: GrantBroker, reader: BlockReader,
    members: BlockCalls, counters: PeerCounters, limits: Limits = Limits(),
    problems: ProblemTracker, logger: Logger
  ) {
    self.mounts = mounts
    sessions = mounts.sessions
    self.grants = grants
    self.broker = broker
    self.reader = reader
    self.members = members
    self.counters = counters
    self.limits = limits
    self.problems = problems
    fallbacks = ReadFallbacks(logger: logger)
  }

  var repliesInline: Bool { true }

  /// Periodically updates `PeerCounters.backlogBytes` for the clients of one event loop.
  func watchBacklog(on loop: any EventLoop) {
    loop.scheduleTask(in: .milliseconds(500)) { [weak self] in
      guard let self else { return }
      let growth = clients.currentValue?.backlogGrowth() ?? 0
      counters.backlogBytes.wrappingAdd(growth, ordering: .relaxed)
      watchBacklog(on: loop)
    }
  }

  func opened(_ connection: RPCConnection) {
    connectionCount.wrappingAdd(1, ordering: .relaxed)
    members.opened(connection)
    // The backlog counts only the replies to clients.
    if connection.identity.member == nil {
      clients.value(making: ClientConnections.init).insert(connection)
    }
    connection.enableZeroCopy()
    connection.resetWhenStalled(for: limits.silence)
  }

  func closed(_ connection: RPCConnection) {
    connectionCount.wrappingSubtract(1, ordering: .relaxed)
    clients.currentValue?.remove(connection)
    members.closed(connection)
    sessions.connectionClosed(connection.id)
  }

  func received(_ call: RPCCall, on connection: RPCConnection) {
    if call.prog == BlockProtocol.program {
      return members.received(call, on: connection)
    }
    guard call.prog == NFS4.program else { return connection.reply(xid: call.xid, .progUnavail) }
    guard call.vers == NFS4.version else {
      return connection.reply(
        xid: call.xid, .progMismatch(low: NFS4.version, high: NFS4.version))
    }
    switch call.proc {
    case NFS4.PROC_NULL: connection.reply(xid: call.xid, .success)
    case NFS4.PROC_COMPOUND: compound(call, on: connection)
    default: connection.reply(xid: call.xid, .procUnavail)
    }
  }

  private func compound(_ call: RPCCall, on connection: RPCConnection) {
    let caller: Caller
    do throws(AuthStat) {
      caller = Caller(
        principal: try connection.authenticator.principal(for: call.cred),
        address: connection.remoteHost,
        isPrivileged: members.isPrivileged(connection), member: connection.identity.member?.id,
        transport: connection.identity.transport)
    } catch {
      return connection.reply(xid: call.xid, .authError(error))
    }
    switch sessions.open(call.arguments, caller: caller, connection: connection.id) {
    case .reply(let results): connection.reply(xid: call.xid, .success, results: results)
    case .garbage: connection.reply(xid: call.xid, .garbageArgs)
    case .run(let run) where mounts.handles(run): mounts.start(run, xid: call.xid, on: connection)
    case .run(let run):
      let began = MonotonicClock.now()
      var plans = ReadPlan.lookAhead(run.decoder, operations: run.remainingOperations)
      if prepareFromMemory(&plans, run) {
        sendReply(run, plans, xid: call.xid, on: connection, began: began)
      } else {
        PendingCall(
          server: self, run: run, plans: plans, xid: call.xid, credential: call.cred,
          connection: connection, began: began
        ).start()
      }
    }
  }

  /// Fills in the grants and blocks that are already in memory.
  /// - Returns: whether the COMPOUND can run without waiting.
  private func prepareFromMemory(_ plans: inout [ReadPlan], _ run: CompoundRun) -> Bool {
    guard !plans.isEmpty else { return true }
    guard plans.count <= limits.readsPerCompound else {
      for index in plans.indices { plans[index].refuse(.unsupportedCall) }
      return true
    }
    let now = MonotonicClock.now()
    var isComplete = true
    for index in plans.indices {
      guard let handle = plans[index].handle, let ticket = run.ticket,
        check(handle) == .NFS4_OK
      else { continue }
      let key = GrantKey(
        client: ticket.clientid, stateid: plans[index].arguments.stateid.other, handle: handle,
        principal: run.caller.principal, isPrivileged: run.caller.isPrivileged)
      plans[index].key = key
      guard
        let grant = grants.grant(for: key, now: now)
          ?? broker.signedGrant(
            for: key, from: run.caller.address,
            over: run.caller.transport ?? .plain, now: now)
      else {
        isComplete = false
        continue
      }
      plans[index].grant = grant
      if !takeFromMemory(&plans[index], grant) { isComplete = false }
    }
    return isComplete
  }

  /// Fills in the blocks that are in RAM and starts read-ahead.
  /// - Returns: whether all blocks were in RAM.
  func takeFromMemory(_ plan: inout ReadPlan, _ grant: Grant) -> Bool {
    let range = plan.blockRange(
      size: grant.file.size, blockBytes: reader.blockBytes, limitBytes: limits.readBytes)
    guard let range else { return true }
    plan.firstBlock = range.lowerBound
    plan.blocks = range.map { reader.inMemory($0, of: grant.file) }
    let count = plan.byteCount(size: grant.file.size, limitBytes: limits.readBytes)
    let bytes = plan.arguments.offset..<plan.arguments.offset + UInt64(count)
    plan.sparse = recordAccess(bytes, grant) ? bytes : nil
    return !plan.blocks.contains { $0 == nil }
  }

  /// Records an access and prefetches the blocks that the reader is likely to need next.
  /// - Returns: whether the access is sparse.
  @discardableResult
  func recordAccess(_ bytes: Range<UInt64>, _ grant: Grant) -> Bool {
    let advice = reader.advise(bytes, of: grant.file, client: grant.clientid)
    if !advice.prefetch.isEmpty {
      // Defer the prefetch so that the current reply is sent first.
      MultiThreadedEventLoopGroup.currentEventLoop?.execute { [reader] in
        reader.prefetch(advice.prefetch, of: grant.file)
      }
    }
    return advice.isSparse
  }

  /// Checks that a filehandle belongs to the current registration. A data server filehandle is the
  /// registration's 8-byte routing cookie, possibly a `SignedGrant`, and the MDS filehandle.
  func check(_ handle: NfsFh4) -> Nfsstat4 {
    guard handle.bytes.readableBytes > 8, handle.bytes.readableBytes <= NFS4.FHSIZE else {
      return .NFS4ERR_BADHANDLE
    }
    return grants.isRoutedHere(handle) ? .NFS4_OK : .NFS4ERR_STALE
  }

  // MARK: Replying

  /// Runs a prepared COMPOUND and replies, without suspending, on the connection's event loop.
  /// - Parameter began: the time at which the COMPOUND arrived.
  func sendReply(
    _ run: CompoundRun, _ plans: [ReadPlan], xid: UInt32, on connection: RPCConnection,
    began: Instant
  ) {
    var run = run
    var (nextPlan, readBytes, reads) = (0, 0, SourceCounts())
    var currentHandle: NfsFh4?
    while run.remainingOperations > 0 {
      run.step { opnum, run, encoder throws(OperationFailure) in
        switch opnum {
        case .OP_PUTFH:
          try run.run(PUTFH.self, &encoder) { arguments throws(Nfsstat4) in
            let status = check(arguments.object)
            if status == .NFS4ERR_STALE { fallbacks.record(.outdatedLayout) }
            guard status == .NFS4_OK else { throw status }
            currentHandle = arguments.object
            return Void4()
          }
        case .OP_READ:
          try run.run(READ.self, &encoder) { arguments throws(Nfsstat4) in
            guard currentHandle != nil else { throw .NFS4ERR_NOFILEHANDLE }
            guard nextPlan < plans.count, plans[nextPlan].arguments == arguments else {
              fallbacks.record(.unsupportedCall)
              throw .NFS4ERR_PNFS_NO_LAYOUT
            }
            defer { nextPlan += 1 }
            return try result(of: plans[nextPlan], addingTo: &readBytes, &reads)
          }
        case .OP_WRITE, .OP_COMMIT:
          // This status makes the Linux client send the operation to the MDS instead.
          try run.refuse(opnum, .NFS4ERR_PNFS_NO_LAYOUT)
        default:
          guard try sessions.performSessionOperation(opnum, &run, &encoder) else {
            return try run.refuse(opnum)
          }
        }
      }
    }
    // Only a grant proves that the export in a client's filehandle exists.
    run.meter.exportID = plans.last?.grant?.file.id.export ?? 0
    run.meter.readBytes = readBytes
    let results = sessions.close(&run)
    connection.reply(xid: xid, .success, results: results)
    if reads.total > 0 { counters.took(MonotonicClock.now() - began, reads: reads) }
  }

  private func result(
    of plan: ReadPlan, addingTo readBytes: inout Int, _ reads: inout SourceCounts
  ) throws(Nfsstat4) -> READ4resok {
    switch plan.outcome(blockBytes: reader.blockBytes, limitBytes: limits.readBytes) {
    case .refused(let status):
      counters.refused(status)
      fallbacks.record(plan.refusal?.reason ?? .blockUnavailable)
      throw status
    case .data(let slices, let eof):
      guard let file = plan.grant?.file else { throw .NFS4ERR_PNFS_NO_LAYOUT }
      var bytes = SourceCounts()
      var start = Int(plan.arguments.offset % UInt64(reader.blockBytes))
      for (position, slice) in slices.enumerated() {
        let (index, count) = (plan.firstBlock + UInt32(position), slice.readableBytes)
        bytes +=
          plan.parts.contains(position)
          ? SourceCounts(mds: count) : reader.deliver(start..<start + count, of: index, in: file)
        reader.recordRead(count, of: index, in: file)
        start = 0
      }
      readBytes += bytes.total
      // A READ that waited for the same bytes as another one does not have the latency of RAM.
      reads[max(bytes.farthest, plan.awaited)] += 1
      counters.replied(bytes)
      counters.read(bytes.total, of: file.handle)
      return READ4resok(eof: eof, data: slices)
    }
  }
}

extension DataServer {
  var tableSizes: [TableSize] {
    let local: [TableSize] = [
      TableSize("connections", connectionCount.load(ordering: .relaxed)),
      TableSize("grants", grants.count),
    ]
    let parts: [[TableSize]] = [
      sessions.withTable { $0.tableSizes }, broker.tableSizes, reader.tableSizes,
      mounts.tableSizes, sessions.traffic.tableSizes,
    ]
    return local + parts.joined()
  }
}
