import BlockCache
import ClusterNode
import ClusterRPC
import ClusterWire
import Logging
import NFSv4
import NIOCore
import Support
import Swarm
import XDR

/// Executes the directives of the `Exchange` state machine.
extension BlockExchange {
  func apply(_ directives: [ExchangeDirective]) {
    var sends: [UploadDirective] = []
    for directive in directives {
      switch directive {
      case .locate(let call, let trackerID, let request): locate(call, at: trackerID, request)
      case .fetch(let call, let source, let request): fetch(call, from: source, request)
      case .cancel(let file, let index, let source):
        let arguments = CANCEL1args(file: file.wire, index: index)
        let stripe = requester.stripe(of: index, in: file)
        links.call(source.link, .CANCEL, arguments, stripe: stripe, timeout: Self.locateTimeout) {
          _ in
        }
      case .askStatus(let member): askStatus(of: member)
      case .reroute(let member): links.reroute(member)
      case .replyToLocate(let token, let reply): replyToLocate(token, reply)
      case .upload(.send(let token, let key)): sends.append(.send(token, key))
      case .upload(.refuse(let token, let refusal)):
        pending.take(token)?.reply(refusal.wire)
      case .fail(let key, let failure): fail(key, failure)
      case .reportCorrupt(let member): reportCorrupt(member)
      }
    }
    Run.all(in: sends).forEach(send)
  }

  // MARK: Outgoing requests

  private func locate(_ call: ExchangeCall, at trackerID: MemberID, _ request: LocateRequest) {
    let arguments = LOCATE1args(
      file: request.file.wire, index: request.index, rank: request.rank.rawValue,
      turn: request.turn, excluded: request.excluded)
    links.call(trackerID, .LOCATE, arguments, timeout: Self.locateTimeout) { result in
      let reply: LocateReply? =
        switch Self.opened(result, LOCATE1res.self) {
        case .parent(let member, let rank): .parent(member, Rank(rank))
        case .nobody: .nobody
        case nil: nil
        }
      if reply == nil { self.callFailed(to: trackerID) }
      self.step { $0.exchange.located(call, reply, now: $1) }
    }
  }

  private func fetch(_ call: ExchangeCall, from source: FetchSource, _ request: FetchRequest) {
    let stripe = requester.stripe(of: request.indices.lowerBound, in: request.file)
    let now = MonotonicClock.now()
    requester.send(request, to: source.link, stripe: stripe, verifier: verifier) { index, fetched in
      let outcome = self.outcome(fetched, request.file, index, from: source, requestedAt: now)
      if outcome == .refused(.gone), source == .origin { self.onVersionGone(request.file) }
      if outcome == .failed, case .peer(let member) = source { self.callFailed(to: member) }
      self.step { $0.exchange.fetched(call, index, from: source, outcome, now: $1) }
    }
  }

  private func askStatus(of member: MemberID) {
    links.call(member, .STATUS, Void4(), timeout: Self.locateTimeout) { result in
      let isQueued = Self.opened(result, STATUS1res.self)?.isQueued
      if isQueued == nil { self.callFailed(to: member) }
      self.step { $0.exchange.statusReplied(by: member, isQueued: isQueued, now: $1) }
    }
  }

  private func callFailed(to member: MemberID) {
    if links.isUnreachable(member) { step { $0.exchange.disconnected(from: member, now: $1) } }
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

  /// Converts a FETCH reply to an outcome. A block is verified and cached.
  private func outcome(
    _ fetched: BlockRequester.Fetched, _ file: BlockFile, _ index: UInt32,
    from source: FetchSource, requestedAt: Instant
  ) -> FetchOutcome {
    switch fetched.reply {
    case .block(let wire):
      let key = BlockKey(version: file.version, index: index)
      guard let verifier else { return .failed }
      // Do not check the length against the file size. The digest covers the length, whereas the
      // size may come from another member and must not get an honest sender reported as corrupt.
      let isHashed = source == .origin && !fetched.isAssembled
      guard let (block, plain) = verifier.open(wire, as: key, isHashed: isHashed) else {
        counters.fetchErrors.wrappingAdd(1, ordering: .relaxed)
        return .corrupt
      }
      count(fetched.received.bytes, from: source)
      counters.fetchedBlockBytes.wrappingAdd(fetched.received.uncompressedBytes, ordering: .relaxed)
      counters.reusedBytes.wrappingAdd(
        max(0, block.uncompressedBytes - fetched.received.uncompressedBytes), ordering: .relaxed)
      var sender = source
      var byteCount = fetched.received.bytes
      if let (lender, borrowedBytes) = fetched.borrowed {
        count(borrowedBytes, from: .peer(lender))
        if borrowedBytes > byteCount { sender = .peer(lender) }
        byteCount += borrowedBytes
      }
      requester.arrived(wire, of: file, isBorrowed: fetched.borrowed != nil)
      if source == .origin { findHome(for: key, of: file) }
      keep(
        block, plain, key, of: file, from: sender, byteCount: byteCount, requestedAt: requestedAt)
      handOff(afterStoring: block.recordBytes)
      return .arrived(bytes: fetched.received.bytes)
    case .elsewhere(let member, let rank): return .refused(.elsewhere(member, Rank(rank)))
    case .gone: return .refused(.gone)
    case .missing, .refused: return .refused(.missing)
    case .busy: return .refused(.busy)
    case .stalled: return .refused(.stalled)
    case .loan, nil: return .failed
    }
  }

  private func count(_ byteCount: Int, from sender: FetchSource) {
    switch sender {
    case .peer(let member):
      let (isFar, locality) = state.withLock { state in
        (
          state.exchange.neighborhood.isFar(member),
          state.exchange.neighborhood.members[member]?.locality
        )
      }
      counters.taken(byteCount, from: locality)
      if isFar { counters.farBytes.wrappingAdd(byteCount, ordering: .relaxed) }
    case .origin: counters.fetchedBytes.wrappingAdd(byteCount, ordering: .relaxed)
    }
  }

  /// - Parameter byteCount: the bytes that `sender` sent, or 0 if the cache had all the data.
  private func keep(
    _ block: StoredBlock, _ plain: ByteBuffer, _ key: BlockKey, of file: BlockFile,
    from sender: FetchSource, byteCount: Int, requestedAt: Instant
  ) {
    defer { gate.recordCached(key.version.file, requestedAt: requestedAt) }
    let source = byteCount > 0 ? sender.blockSource : .disk
    // Record the source before a READ can find the block. A duplicate does not count again.
    if !state.withLock({ $0.holdings.contains(key) }) {
      held.undelivered.withLock { $0.arrived(key, byteCount: plain.readableBytes, from: source) }
    }
    let isToBeWritten = held.insert(block, for: key, requestedAt: requestedAt)
    // Complete the waiters before starting the disk write.
    defer { if isToBeWritten { store.scheduleWriterSoon() } }
    let (isNew, wantedAt) = state.withLock { ($0.holdings.insert(key), loads.endFetch(key)) }
    if !isNew { counters.duplicateBytes.wrappingAdd(byteCount, ordering: .relaxed) }
    if reads.isOn {
      let now = MonotonicClock.now()
      reads.add(
        ReadLog.Arrival(
          key: key, handle: Array(file.objectID.wire.readableBytesView), size: file.size,
          blockBytes: file.blockBytes,
          source: byteCount > 0 ? sender.logged : .here,
          use: wantedAt == nil ? .others : loads.isDemand(key) ? .waited : .ahead,
          wantedAt: wantedAt ?? now), now: now)
    }
    guard wantedAt != nil else { return }
    memory.insert(plain, for: key)
    loads.finish(key, .success(LoadedBlock(bytes: plain, source: source)))
  }

  /// Fails a block's load if it waits for the network.
  func fail(_ key: BlockKey, _ failure: ExchangeFailure) {
    guard loads.endFetch(key) != nil else { return }
    switch failure {
    case .versionGone: loads.finish(key, .failure(.versionGone))
    case .unavailable: loads.finish(key, .failure(.unavailable))
    }
  }
}

extension FetchSource {
  fileprivate var link: MemberID {
    if case .peer(let member) = self { member } else { BlockLinks.originLink }
  }

  fileprivate var blockSource: BlockSource { self == .origin ? .mds : .peer }

  fileprivate var logged: ReadLog.Source {
    if case .peer(let member) = self { .peer(member) } else { .mds }
  }
}
