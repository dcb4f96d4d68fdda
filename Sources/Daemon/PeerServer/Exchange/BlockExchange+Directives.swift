import BlockCache
import ClusterRPC
import ClusterWire
import Logging
import NFSState
import NFSv4
import NIOCore
import Support
import Swarm
import XDR

/// Executes the directives of the `Exchange` state machine.
extension BlockExchange {
  func carryOut(_ directives: [ExchangeDirective]) {
    for directive in directives {
      switch directive {
      case .locate(let call, let trackerID, let request): locate(call, at: trackerID, request)
      case .take(let call, let member, let request): take(call, from: member, request)
      case .readOrigin(let call, let request): readOrigin(call, request)
      case .cancel(let key, let member): say(.CANCEL, key, to: member)
      case .prioritize(let key, let member): say(.PRIORITIZE, key, to: member)
      case .deadlockProbe(let key, let initiator, let member):
        deadlockProbe(key, initiator, at: member)
      case .prioritizeAtOrigin(let key): say(.PRIORITIZE, key, to: Self.originLink)
      case .cancelAtOrigin(let key): say(.CANCEL, key, to: Self.originLink)
      case .askStatus(let call, let member): askStatus(call, of: member)
      case .replyToLocate(let token, let reply): replyToLocate(token, reply)
      case .send(let token, let key, _): send(token, key)
      case .refuse(let token, let refusal): refuse(token, refusal)
      case .fail(let key, let failure): fail(key, failure)
      case .reportCorrupt(let member): reportCorrupt(member)
      }
    }
    // Tick even without directives, because a request or reply may have been deferred.
    keepTicking()
  }

  // MARK: Outgoing requests

  private func locate(_ call: ExchangeCall, at trackerID: MemberID, _ request: LocateRequest) {
    var arguments = LOCATE1args(
      file: request.file.wire, chunk: request.chunk.number, wanted: request.wanted,
      isDemand: request.isDemand, excluded: request.excluded)
    arguments.turn = request.turn
    links.call(trackerID, .LOCATE, arguments, timeout: Self.locateTimeout) { result in
      let reply: LocateReply? =
        switch Self.opened(result, LOCATE1res.self) {
        case .parent(let member, let milliseconds):
          .parent(member, expectedIn: .milliseconds(Int64(milliseconds)))
        case .nobody: .nobody
        case nil: nil
        }
      self.carryOut(
        self.change { exchange, random, now in
          exchange.located(call, reply, now: now, random: &random)
        })
    }
  }

  private func take(
    _ call: ExchangeCall, from member: MemberID, _ request: FetchRequest
  ) {
    var flags: FETCH1args.Flags = request.isDemand ? .DEMAND : []
    if request.isAssigned { flags.insert(.ASSIGNED) }
    let arguments = FETCH1args(file: request.file.wire, index: request.index, flags: flags)
    take(request.key, from: member, arguments) { taken in
      let outcome = self.outcome(taken, request.file, request.index, from: .peer(member))
      self.carryOut(
        self.change { exchange, random, now in
          exchange.taken(call, outcome, now: now, random: &random)
        })
    }
  }

  private func readOrigin(_ call: ExchangeCall, _ request: OriginRequest) {
    var flags: FETCH1args.Flags = request.isDemand ? .DEMAND : []
    if request.refusesRedirect { flags.insert(.NO_REDIRECT) }
    if request.isHedge { flags.insert(.HEDGE) }
    let arguments = FETCH1args(
      file: request.file.wire, index: request.index, flags: flags,
      waiting: UInt32(clamping: request.waiting), excluded: request.excluded)
    take(request.key, from: Self.originLink, arguments) { taken in
      let outcome: OriginOutcome =
        switch taken.reply {
        case .block:
          // The MDS is trusted, so a block that fails verification was corrupted in transit.
          self.outcome(taken, request.file, request.index, from: .origin) == .arrived
            ? .arrived : .failed
        case .elsewhere(let member): .elsewhere(member)
        case .busy: .busy
        case .gone: .gone
        case .missing, .refused: .refused
        case nil: .failed
        }
      if outcome == .gone { self.versionGone(request.file) }
      self.carryOut(
        self.change { exchange, random, now in
          exchange.originReplied(call, outcome, now: now, random: &random)
        })
    }
  }

  private func askStatus(_ call: ExchangeCall, of member: MemberID) {
    links.call(member, .STATUS, Void4(), timeout: Self.locateTimeout) { result in
      let progress = Self.opened(result, STATUS1res.self)?.progress
      self.carryOut(
        self.change { exchange, random, now in
          exchange.statusReplied(call, progress: progress, now: now, random: &random)
        })
    }
  }

  private func say(_ procedure: BlockProtocol.Procedure, _ key: BlockKey, to member: MemberID) {
    guard let file = state.withLock({ $0.files[key.version] }) else { return }
    links.call(
      member, procedure, CANCEL1args(file: file.wire, index: key.index),
      timeout: Self.locateTimeout
    ) { _ in }
  }

  private func deadlockProbe(_ key: BlockKey, _ initiator: MemberID, at member: MemberID) {
    guard let file = state.withLock({ $0.files[key.version] }) else { return }
    links.call(
      member, .DEADLOCK_PROBE,
      DEADLOCK_PROBE1args(file: file.wire, index: key.index, initiator: initiator),
      timeout: Self.locateTimeout
    ) { _ in }
  }

  private func reportCorrupt(_ member: MemberID) {
    counters.corruptionReports.wrappingAdd(1, ordering: .relaxed)
    logger.warning(
      """
      a peer sent a block that failed verification and will be skipped for a while; check its \
      disk and memory
      """,
      metadata: ["member": "\(member)"])
    links.call(
      Self.originLink, .REPORT_CORRUPT, REPORT_CORRUPT1args(member: member),
      timeout: .seconds(5)
    ) { _ in }
  }

  static func opened<Reply: XDRCodable>(
    _ result: Result<ByteBuffer, LinkError>, _ type: Reply.Type
  ) -> Reply? {
    guard case .success(let body) = result else { return nil }
    return try? Reply(xdr: body)
  }

  // MARK: Arrivals

  private enum Sender {
    case peer(MemberID)
    case origin
    /// No data was transferred, because the block is unchanged from a cached version.
    case nobody

    var source: BlockSource {
      switch self {
      case .nobody: .disk
      case .peer: .peer
      case .origin: .mds
      }
    }

    var logged: ReadLog.Source {
      switch self {
      case .nobody: .here
      case .peer(let member): .peer(member)
      case .origin: .mds
      }
    }
  }

  /// Converts a FETCH reply to an outcome. A block is verified and cached.
  private func outcome(
    _ taken: Taken, _ file: ExchangedFile, _ index: UInt32, from sender: Sender
  ) -> FetchOutcome {
    switch taken.reply {
    case .block(let wire):
      let key = BlockKey(version: file.version, index: index)
      guard let verifier = state.withLock({ $0.verifier }) else { return .failed }
      // Do not check the length against the file size. The digest covers the length, whereas the
      // size may come from another member and must not get an honest sender reported as corrupt.
      guard let (block, plain) = verifier.open(wire, as: key) else {
        counters.fetchErrors.wrappingAdd(1, ordering: .relaxed)
        return .wrong
      }
      keep(block, plain, key, of: file, from: taken.isUnchanged ? .nobody : sender)
      return .arrived
    case .missing, .elsewhere, .gone, .refused: return .refused(.missing)
    case .busy: return .refused(.busy)
    case nil: return .failed
    }
  }

  private func keep(
    _ block: StoredBlock, _ plain: ByteBuffer, _ key: BlockKey, of file: ExchangedFile,
    from sender: Sender
  ) {
    var byteCount = block.bytes.readableBytes
    switch sender {
    case .nobody: byteCount = 0
    case .peer(let member):
      let (isFar, locality) = state.withLock { state in
        (
          state.exchange.isFar(member),
          state.exchange.neighborhood.members[member]?.locality
        )
      }
      counters.taken(byteCount, from: locality)
      if isFar { counters.farBytes.wrappingAdd(byteCount, ordering: .relaxed) }
    case .origin: counters.fetchedBytes.wrappingAdd(byteCount, ordering: .relaxed)
    }
    let gone = recent.withLock { $0.insert(block, for: key) }
    let isToBeWritten = store.offer(block, for: key)
    forget(gone)
    // Complete the waiter before starting the disk write.
    defer { if isToBeWritten { store.scheduleWriterSoon() } }
    let (waiter, isNew) = state.withLock { state in
      let isNew = state.holdings.insert(key)
      return (state.waiting.removeValue(forKey: key), isNew)
    }
    if !isNew { counters.duplicateBytes.wrappingAdd(byteCount, ordering: .relaxed) }
    if reads.isOn {
      let now = MonotonicClock.now()
      reads.add(
        ReadLog.Arrival(
          key: key, handle: file.handle, size: file.size, source: sender.logged,
          use: waiter.map { $0.isDemand ? .waited : .ahead } ?? .others,
          wantedAt: waiter?.since ?? now), now: now)
    }
    guard let waiter else { return }
    memory.insert(plain, for: key)
    waiter.completion(.success(LoadedBlock(bytes: plain, source: sender.source)))
  }

  private func fail(_ key: BlockKey, _ failure: ExchangeFailure) {
    guard let waiter = state.withLock({ $0.waiting.removeValue(forKey: key) }) else { return }
    switch failure {
    case .versionGone: waiter.completion(.failure(.versionGone))
    case .unavailable: waiter.completion(.failure(.unavailable))
    }
  }

  private func versionGone(_ file: ExchangedFile) {
    onVersionGone(
      BlockFile(
        handle: NfsFh4(ByteBuffer(bytes: file.handle)), change: file.version.change,
        size: file.size, blockBytes: file.blockBytes))
  }
}
