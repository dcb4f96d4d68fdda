import AdminAPI
import Availability
import BlockCache
import ClusterNode
import ClusterRPC
import ClusterWire
import NFSv4
import NIOCore
import RPC
import Support
import Swarm

/// Handles requests from other members.
extension BlockExchange: MemberCallHandler {
  package func received(_ call: MemberCall) {
    switch call.procedure {
    case .LOCATE: locateRequested(call)
    case .FETCH: fetchRequested(call)
    case .CANCEL: cancelRequested(call)
    case .STATUS: statusAsked(call)
    case .SYNC: syncAsked(call)
    case .HANDOFF: handoffRequested(call)
    case .BORROW:
      // Loans bypass the upload scheduler, which enforces the limit on egress.
      requester.loans.lend(call, isWilling: fileSettings.uploads.bytesPerSecond == nil) {
        [counters] in counters.sentBytes.wrappingAdd($0, ordering: .relaxed)
      }
    case .PERMIT, .WITHDRAWN, .RELAY, .ADMIT, .REVALIDATE: call.refuse()
    case .CLUSTER_INFO, .JOIN, .RENEW, .TRUST: call.refuse()
    case .NULL, .IDENTIFY, .REPORT_CORRUPT, .REPORT, .KEEP: call.refuse()
    case .GOSSIP, .MEMBERS, .PROBE, .CLIENT_STATUS, .EXPLAIN, .FILER_RIGHTS: call.refuse()
    }
  }

  /// Abandons the pending requests of a member's connection that has closed.
  package func closed(_ connection: RPCConnection) {
    guard let member = connection.identity.member?.id else { return }
    let tokens = pending.removeAll(on: connection)
    state.withLock { $0.exchange.drop(tokens, of: member) }
  }

  private func locateRequested(_ call: MemberCall) {
    guard let arguments = try? LOCATE1args(xdr: call.body),
      let file = BlockFile(arguments.file)
    else { return call.refuse() }
    let request = LocateRequest(
      file: file, index: arguments.index, rank: Rank(arguments.rank), excluded: arguments.excluded,
      turn: arguments.turn)
    gate.check(call, for: file) { [self] isAllowed in
      // A tracker may fetch and cache blocks for other peers, so it must be allowed to cache them.
      guard isAllowed, mayKeep(file.version.file) else { return call.reply(LOCATE1res.nobody) }
      let token = pending.add([call])
      step { state, now in
        state.exchange.locateRequested(
          token, by: call.member, request, isHeld: state.holdings.contains(request.key), now: now)
      }
    }
  }

  func replyToLocate(_ token: ExchangeToken, _ reply: LocateReply) {
    let result: LOCATE1res =
      switch reply {
      case .parent(let member, let rank): .parent(member: member, rank: rank.rawValue)
      case .nobody: .nobody
      }
    pending.take(token)?.reply(result)
  }

  /// Whether the MDS allows this peer to cache files from the export that contains `file`.
  func mayKeep(_ file: FileID) -> Bool {
    gate.exports?.contains(file.export) ?? false
  }

  private func fetchRequested(_ call: MemberCall) {
    guard let (request, calls) = call.fetchRequest() else { return }
    // Most requests to a home are for blocks that it lacks, and need no question to the MDS.
    guard gate.exports != nil,
      request.rank > .lowest
        || state.withLock({ request.keys.contains(where: $0.holdings.contains) })
    else {
      for call in calls { call.reply(FETCH1res.missing) }
      return
    }
    gate.check(call, for: request.file) { [self] isAllowed in
      guard isAllowed, mayKeep(request.file.version.file) else {
        for call in calls { call.reply(isAllowed ? FETCH1res.missing : .refused) }
        return
      }
      let token = pending.add(calls)
      step { state, now in
        state.exchange.fetchRequested(token, by: call.member, request, now: now) {
          [holdings = state.holdings] in holdings.contains($0)
        }
      }
    }
  }

  private func cancelRequested(_ call: MemberCall) {
    guard let arguments = try? CANCEL1args(xdr: call.body),
      let file = BlockFile(arguments.file)
    else { return call.refuse() }
    let key = BlockKey(version: file.version, index: arguments.index)
    step { state, _ in state.exchange.cancelRequested(by: call.member, key) }
    call.reply([])
  }

  private func statusAsked(_ call: MemberCall) {
    guard (try? Void4(xdr: call.body)) != nil else { return call.refuse() }
    call.reply(STATUS1res(isQueued: state.withLock { $0.exchange.isQueued(for: call.member) }))
  }

  private func syncAsked(_ call: MemberCall) {
    guard let arguments = try? SYNC1(xdr: call.body),
      let request = try? SyncRequest(
        decoding: Array(arguments.message.readableBytesView))
    else { return call.refuse() }
    let response = state.withLock { $0.holdings.response(to: request) }
    call.reply(SYNC1(message: ByteBuffer(bytes: response.encoded)))
  }

  // MARK: Blocks

  /// A block that is ready to be sent.
  private typealias Outgoing = (call: MemberCall, token: ExchangeToken, block: Block1)

  /// Sends cached blocks. A block in RAM is sent from the connection's event loop, because
  /// that is cheaper than waking another thread. The send is never synchronous,
  /// because its completion starts the next one.
  func send(_ run: [(token: ExchangeToken, key: BlockKey)]) {
    var stored: [(call: MemberCall, token: ExchangeToken, key: BlockKey)] = []
    for (token, key) in run {
      guard let call = pending.take(token) else {
        threads.submit { _ in self.sent(token, bytes: 0) }
        continue
      }
      guard let block = held.recentBlock(key) else {
        stored.append((call, token, key))
        continue
      }
      if !call.isDescribeOnly, store.use(key, isLocal: false) {
        held.recent.withLock { $0.recordSent(key) }
      }
      call.connection.eventLoop.execute {
        if let ready = self.prepare(call, token, with: block, as: key) { self.write([ready]) }
      }
    }
    for part in Dictionary(grouping: stored, by: { $0.call.connection.id }).values {
      threads.submit { [self] _ in
        let keys = part.filter { !$0.call.isDescribeOnly }.map { $0.key }
        let adjacent = counters.uploads.reading { store.readAdjacent(keys) }
        let ready = part.compactMap { call, token, key -> Outgoing? in
          let block =
            adjacent[key] ?? held.recentBlock(key)
            ?? counters.uploads.reading {
              call.isDescribeOnly ? store.describe(key) : store.read(key, isLocal: false)
            }
          return prepare(call, token, with: block, as: key)
        }
        part[0].call.connection.eventLoop.execute { self.write(ready[...]) }
      }
    }
  }

  /// Returns what the call needs of a block. Without a block, it refuses the call.
  private func prepare(
    _ call: MemberCall, _ token: ExchangeToken, with block: StoredBlock?, as key: BlockKey
  ) -> Outgoing? {
    guard let whole = block?.wire(index: key.index) else {
      if store.isSilent {
        call.reply(FETCH1res.busy)
      } else {
        // The block was evicted after it was advertised.
        state.withLock { _ = $0.holdings.remove(key) }
        call.reply(FETCH1res.missing)
      }
      sent(token, bytes: 0)
      return nil
    }
    let wire = call.needed(of: whole)
    let byteCount = wire.bytes.readableBytes
    let unsentBytes = state.withLock {
      $0.exchange.sending(token, bytes: byteCount, now: MonotonicClock.now())
      return $0.exchange.unsentBytes
    }
    call.connection.keepUnsentBytesLow(min(unsentBytes, BlockLinks.unsentBytes))
    return (call, token, wire)
  }

  /// Writes blocks to one connection. Each is encrypted only when the socket has taken the one
  /// before it, so that TLS reuses a buffer that is still in the CPU cache.
  private func write(_ blocks: ArraySlice<Outgoing>) {
    guard let (call, token, block) = blocks.first else { return }
    let loop = call.connection.eventLoop
    let promise = loop.makePromise(of: Void.self)
    let byteCount = block.bytes.readableBytes
    promise.futureResult.whenComplete {
      if blocks.count > 1 { loop.execute { self.write(blocks.dropFirst()) } }
      self.sent(token, bytes: (try? $0.get()) == nil ? 0 : byteCount)
    }
    counters.sentBytes.wrappingAdd(byteCount, ordering: .relaxed)
    counters.uploads.willSend(byteCount, to: call.member, on: call.connection.channel)
    call.reply(FETCH1res.block(block), promise: promise)
  }

  private func sent(_ token: ExchangeToken, bytes: Int) {
    step { $0.exchange.sent(token, bytes: bytes, now: $1) }
  }
}
