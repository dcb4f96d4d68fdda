import BlockCache
import ClusterRPC
import ClusterWire
import Contents
import NFSv4
import NIOCore
import RPC
import Support
import Swarm

/// Handles requests from other members.
extension BlockExchange: MemberCallHandler {
  func received(_ call: MemberCall) {
    switch call.procedure {
    case .LOCATE:
      gate.check(call) {
        if $0 { self.locateRequested(call) } else { call.reply(LOCATE1res.nobody) }
      }
    case .FETCH:
      gate.check(call) {
        if $0 { self.fetchRequested(call) } else { call.reply(FETCH1res.refused) }
      }
    case .CANCEL, .PRIORITIZE: changed(call)
    case .DEADLOCK_PROBE: receivedDeadlockProbe(call)
    case .STATUS: statusAsked(call)
    case .SYNC: syncAsked(call)
    case .PERMIT, .WITHDRAWN: call.refuse()
    case .CLUSTER_INFO, .JOIN, .RENEW, .TRUST: call.refuse()
    case .NULL, .IDENTIFY, .REPORT_CORRUPT, .REPORT, .KEEP: call.refuse()
    case .GOSSIP, .MEMBERS, .PROBE, .CLIENT_STATUS: call.refuse()
    }
  }

  /// Abandons the pending requests of a member's connection that has closed.
  func closed(_ connection: RPCConnection) {
    let directives = state.withLock { state -> [ExchangeDirective] in
      let tokens = state.calls.filter { $0.value.connection.id == connection.id }.map(\.key)
      for token in tokens { state.calls[token] = nil }
      return state.exchange.abandoned(tokens, now: MonotonicClock.now())
    }
    carryOut(directives)
  }

  private func locateRequested(_ call: MemberCall) {
    guard let arguments = try? LOCATE1args(xdr: call.body),
      let file = ExchangedFile(arguments.file)
    else { return call.refuse() }
    // A tracker may fetch and cache blocks for other peers, so it must be allowed to cache them.
    guard mayKeep(file.version.file) else { return call.reply(LOCATE1res.nobody) }
    let chunk = Chunk(version: file.version, number: arguments.chunk)
    let wanted = arguments.wanted & chunk.allBits
    guard wanted != 0 else { return call.reply(LOCATE1res.nobody) }
    let request = LocateRequest(
      file: file, chunk: chunk, wanted: wanted, isDemand: arguments.isDemand,
      excluded: arguments.excluded, turn: arguments.turn)
    let directives = state.withLock { state in
      var held: UInt32 = 0
      for (offset, index) in chunk.indices.enumerated()
      where state.holdings.contains(BlockKey(version: chunk.version, index: index)) {
        held |= 1 << UInt32(offset)
      }
      state.files.insert(file)
      return state.exchange.locateRequested(
        state.token(for: call), by: call.member, request, held: held,
        now: MonotonicClock.now(), random: &state.random)
    }
    carryOut(directives)
  }

  func replyToLocate(_ token: ExchangeToken, _ reply: LocateReply) {
    guard let call = state.withLock({ $0.calls.removeValue(forKey: token) }) else { return }
    switch reply {
    case .parent(let member, let expectedIn):
      call.reply(
        LOCATE1res.parent(
          member: member,
          expectedMilliseconds: UInt32(clamping: Int(expectedIn / .milliseconds(1)))))
    case .nobody: call.reply(LOCATE1res.nobody)
    }
  }

  /// Whether the MDS allows this peer to cache files from the export that contains `file`.
  func mayKeep(_ file: FileID) -> Bool {
    cacheableExports.withLock { $0?.contains(file.export) } ?? false
  }

  private func fetchRequested(_ call: MemberCall) {
    guard let arguments = try? FETCH1args(xdr: call.body),
      let file = ExchangedFile(arguments.file)
    else { return call.refuse() }
    guard mayKeep(file.version.file) else { return call.reply(FETCH1res.missing) }
    let request = FetchRequest(
      file: file, index: arguments.index, isDemand: arguments.flags.contains(.DEMAND),
      isAssigned: arguments.flags.contains(.ASSIGNED))
    let directives = state.withLock { state in
      // The uncompressed size is an estimate. The exact size is known when the block is sent.
      let bytes = state.holdings.contains(request.key) ? file.plainBytes(of: request.index) : nil
      if bytes == nil { state.files.insert(file) }
      return state.exchange.fetchRequested(
        state.token(for: call), by: call.member, request, bytes: bytes,
        now: MonotonicClock.now(), random: &state.random)
    }
    carryOut(directives)
  }

  /// Handles CANCEL and PRIORITIZE for a pending request.
  private func changed(_ call: MemberCall) {
    guard let arguments = try? CANCEL1args(xdr: call.body),
      let file = ExchangedFile(arguments.file)
    else { return call.refuse() }
    let key = BlockKey(version: file.version, index: arguments.index)
    let member = call.member
    let directives = change { exchange, _, now in
      call.procedure == .PRIORITIZE
        ? exchange.prioritizeRequested(by: member, key, now: now)
        : exchange.cancelRequested(by: member, key)
    }
    carryOut(directives)
    call.reply([])
  }

  private func statusAsked(_ call: MemberCall) {
    guard (try? Void4(xdr: call.body)) != nil else { return call.refuse() }
    let now = MonotonicClock.now()
    call.reply(STATUS1res(progress: state.withLock { $0.exchange.status(now: now) }))
  }

  private func receivedDeadlockProbe(_ call: MemberCall) {
    guard let arguments = try? DEADLOCK_PROBE1args(xdr: call.body),
      let file = ExchangedFile(arguments.file)
    else { return call.refuse() }
    let key = BlockKey(version: file.version, index: arguments.index)
    carryOut(
      change { exchange, _, now in
        exchange.receivedDeadlockProbe(key, arguments.initiator, now: now)
      })
    call.reply([])
  }

  private func syncAsked(_ call: MemberCall) {
    guard let arguments = try? SYNC1(xdr: call.body),
      let request = try? AntiEntropyRequest(
        decoding: Array(arguments.message.readableBytesView))
    else { return call.refuse() }
    let response = state.withLock { $0.holdings.response(to: request) }
    call.reply(SYNC1(message: ByteBuffer(bytes: response.encoded)))
  }

  // MARK: Blocks

  /// Sends a cached block. A block in RAM is sent from the connection's event loop, because
  /// that is cheaper than waking another thread. The send is never synchronous,
  /// because its completion starts the next one.
  func send(_ token: ExchangeToken, _ key: BlockKey) {
    guard let call = state.withLock({ $0.calls.removeValue(forKey: token) }) else {
      return threads.submit { _ in self.sent(token, bytes: 0) }
    }
    guard let block = recentBlock(key) else {
      return threads.submit { _ in self.sendBlock(call, token, with: self.held(key), as: key) }
    }
    if store.contains(key) { recent.withLock { $0.noteSent(key) } }
    call.connection.eventLoop.execute { self.sendBlock(call, token, with: block, as: key) }
  }

  private func sendBlock(
    _ call: MemberCall, _ token: ExchangeToken, with block: StoredBlock?, as key: BlockKey
  ) {
    guard let whole = block?.wire(index: key.index) else {
      if store.isSilent {
        call.reply(FETCH1res.busy)
        return sent(token, bytes: 0)
      }
      // The block was evicted after it was advertised.
      state.withLock { _ = $0.holdings.remove(key) }
      call.reply(FETCH1res.missing)
      return sent(token, bytes: 0)
    }
    let promise = call.connection.eventLoop.makePromise(of: Void.self)
    let wire = call.needed(of: whole)
    let byteCount = wire.bytes.readableBytes
    promise.futureResult.whenComplete { _ in self.sent(token, bytes: byteCount) }
    counters.sentBytes.wrappingAdd(byteCount, ordering: .relaxed)
    call.reply(FETCH1res.block(wire), promise: promise)
  }

  /// Returns a recently received block in its stored form.
  func recentBlock(_ key: BlockKey) -> StoredBlock? { recent.withLock { $0[key] } }

  /// Returns a block in its stored form, from RAM or disk.
  private func held(_ key: BlockKey) -> StoredBlock? {
    recentBlock(key) ?? store.read(key)
  }

  /// Returns a decompressed block from RAM or disk. Call it only on a thread that may block.
  func decompressedHeld(_ key: BlockKey) -> ByteBuffer? {
    (try? recentBlock(key)?.decompressed()) ?? store.readPlain(key)
  }

  private func sent(_ token: ExchangeToken, bytes: Int) {
    carryOut(change { exchange, _, now in exchange.sent(token, bytes: bytes, now: now) })
  }

  func refuse(_ token: ExchangeToken, _ refusal: FetchRefusal) {
    guard let call = state.withLock({ $0.calls.removeValue(forKey: token) }) else { return }
    call.reply(refusal == .busy ? FETCH1res.busy : FETCH1res.missing)
  }
}

extension BlockExchange.State {
  mutating func token(for call: MemberCall) -> ExchangeToken {
    defer { nextToken &+= 1 }
    calls[nextToken] = call
    return nextToken
  }
}
