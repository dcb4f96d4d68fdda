import NFSSessions
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import RPC
import VFS
import Support

/// A COMPOUND whose READs are waiting for grants or blocks. It obtains them asynchronously and
/// replies when all have arrived or the timeout expires. It is confined to the connection's event
/// loop.
///
///     for each READ: request grant ─▶ load blocks ─▶ ready
///     all READs ready, or timeout ─▶ recheck grants ─▶ reply
///
/// After a timeout, the outstanding requests continue and benefit the next READ.
final class PendingCall: @unchecked Sendable {
  // All state is accessed only on `loop`. Every entry point asserts this.
  private let server: DataServer
  private let run: CompoundRun
  private var plans: [ReadPlan]
  private let xid: UInt32
  private let credential: OpaqueAuth
  private let connection: RPCConnection
  private let began: Instant
  private var outstanding = 0
  private var hasReply = false
  private var timer: Scheduled<Void>?

  private var loop: any EventLoop { connection.eventLoop }
  private var hasLease: Bool { server.grants.lease.isValid(now: MonotonicClock.now()) }

  init(
    server: DataServer, run: CompoundRun, plans: [ReadPlan], xid: UInt32, credential: OpaqueAuth,
    connection: RPCConnection, began: Instant
  ) {
    self.server = server
    self.run = run
    self.plans = plans
    self.xid = xid
    self.credential = credential
    self.connection = connection
    self.began = began
  }

  func start() {
    loop.assertInEventLoop()
    timer = loop.scheduleTask(in: server.limits.preparation) { self.timeIsUp() }
    outstanding = 1
    for index in plans.indices {
      guard let key = plans[index].key, plans[index].refusal == nil else { continue }
      if plans[index].grant == nil {
        askForGrant(index, key)
      } else {
        load(index)
      }
    }
    finished()
  }

  private func askForGrant(_ index: Int, _ key: GrantKey) {
    let client = server.sessions.withTable { $0.client(key.client)?.owner }
    guard let client, let handle = plans[index].handle else {
      plans[index].refuse(.noGrant)
      return
    }
    // Copy the filehandle, so that the long-lived key does not retain the receive buffer.
    let localKey = GrantKey(
      client: key.client, stateid: key.stateid, handle: key.handle.detached(),
      principal: key.principal, isPrivileged: key.isPrivileged)
    plans[index].key = localKey
    let stateid = plans[index].arguments.stateid
    let (from, cred) = (fromAddress, credential.xdr)
    outstanding += 1
    server.broker.acquire(
      localKey,
      asking: PROXY_OPEN4args(
        fh: handle.detached(), stateid: stateid, access: 1, client: client, cred: cred,
        from: from)
    ) { outcome in
      self.onLoop { self.granted(index, outcome) }
    }
  }

  /// The client's address, by which the MDS applies `clients` and `secure`. Port 0 stands for a
  /// connection that is privileged because it comes from a member.
  private var fromAddress: Netaddr4 {
    let isExempt = run.caller.isPrivileged && !connection.identity.hasReservedPort
    let port = isExempt ? 0 : UInt16(clamping: connection.remoteAddress?.port ?? .max)
    return Uaddr(host: connection.remoteHost, port: port)?.netaddr
      ?? Netaddr4(netid: Netaddr4.tcp, addr: Array("0.0.0.0.255.255".utf8))
  }

  private func granted(_ index: Int, _ outcome: GrantBroker.Outcome) {
    guard !hasReply else { return }
    switch outcome {
    case .failure(let status):
      plans[index].refuse(hasLease ? .noGrant : .noLease, status)
      // If only some exports are secure, only the MDS knows the reason, and reports it.
      if status == .NFS4ERR_ACCESS, !run.caller.isPrivileged,
        server.sessions.withTable({ $0.secureExports }) == .SECURE1_ALL
      {
        server.problems.reportUnprivileged(run.caller, using: "READ")
      } else if status == .NFS4ERR_ACCESS, let handle = plans[index].handle {
        server.problems.logger.audit(.openRefused, by: run.caller, handle: handle)
      }
    case .success(let grant):
      plans[index].grant = grant
      if !server.takeFromMemory(&plans[index], grant) { load(index) }
    }
    finished()
  }

  private func load(_ index: Int) {
    guard let grant = plans[index].grant else { return }
    let (blocks, first) = (plans[index].blocks, plans[index].firstBlock)
    let missing = blocks.indices.filter { blocks[$0] == nil }.map { first + UInt32($0) }
    outstanding += missing.count
    server.reader.load(missing, of: grant.file, sparse: plans[index].sparse) { block, result in
      self.onLoop { self.loaded(index, Int(block - first), result) }
    }
  }

  private func loaded(_ index: Int, _ blockOffset: Int, _ result: Result<LoadedBlock, BlockFailure>)
  {
    guard !hasReply else { return }
    switch result {
    case .success(let block):
      plans[index].blocks[blockOffset] = block.bytes
      plans[index].awaited = max(plans[index].awaited, block.source)
      if let offset = block.partOffset {
        plans[index].parts.append(blockOffset)
        if blockOffset == 0 { plans[index].omittedBytes = offset }
      }
    case .failure(.versionGone): plans[index].refuse(.fileChanged)
    case .failure(.unavailable): plans[index].refuse(.blockUnavailable)
    }
    finished()
  }

  private func onLoop(_ body: @escaping @Sendable () -> Void) {
    // Always enqueue, even from this loop. A synchronous completion would otherwise re-enter the
    // method that issued the request.
    loop.execute(body)
  }

  private func finished() {
    loop.assertInEventLoop()
    outstanding -= 1
    if outstanding == 0 { sendReply() }
  }

  private func timeIsUp() {
    guard !hasReply else { return }
    server.counters.timedOut.wrappingAdd(1, ordering: .relaxed)
    for index in plans.indices where plans[index].grant == nil || plans[index].blocks.contains(nil)
    {
      plans[index].refuse(.timeout)
    }
    sendReply()
  }

  private func sendReply() {
    guard !hasReply else { return }
    hasReply = true
    timer?.cancel()
    let now = MonotonicClock.now()
    for index in plans.indices {
      guard plans[index].refusal == nil, let key = plans[index].key else { continue }
      // The grant may have been revoked while the blocks were loading.
      guard let grant = plans[index].grant, server.grants.holds(grant, for: key, now: now) else {
        plans[index].refuse(hasLease ? .grantEnded : .noLease)
        continue
      }
    }
    // One block usually completes several READs, so batch their replies.
    connection.cork()
    server.sendReply(run, plans, xid: xid, on: connection, began: began)
    plans = []
  }
}
