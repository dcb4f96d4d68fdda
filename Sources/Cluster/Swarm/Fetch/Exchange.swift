import Availability
import ClusterWire
import Membership
import Placement
import Support

/// A peer's state machine for the block exchange. It decides where to fetch blocks and in what
/// order to upload them.
///
/// It performs no I/O: each method takes an event and returns directives for the caller to perform
/// in order. Peers and the simulator run the same code.
///
///     wanted ─▶ LOCATE at the tier's tracker ─▶ FETCH from the parent, which sends each
///                  │ "nobody"                   block as soon as it has it
///                  ▼
///               LOCATE at the next tier's tracker … ─▶ FETCH from the home, or else the MDS
///
/// After any failure, the peer excludes the source and starts again, but it prefers a source that
/// may only be busy to the MDS (see `Sources`). ``Rank`` rules out wait cycles, so every chain of
/// waits ends at a cached block or at the MDS.
public struct Exchange: Sendable {
  public struct Settings: Hashable, Sendable {
    /// The maximum number of blocks being fetched. Further blocks fail as unavailable.
    public var wantedLimit = 16_384
    /// The maximum number of other peers' requests for blocks that this peer is still fetching.
    /// Further requests are refused as busy.
    public var waiterLimit = 16_384
    /// The minimum time for which a source may be unresponsive before its blocks are requested
    /// elsewhere. The timeout grows with the source's reply time.
    public var hedgeAfter = Policy.fields.hedgeAfter.default
    public var tracker = Tracker.Settings()
    public var uploads = UploadScheduler.Settings()

    public init() {}
  }

  /// The numbers of failures that this peer has worked around.
  public struct Counts: Hashable, Sendable {
    /// Parents that failed, were unresponsive or stalled.
    public var abandonedSources = 0
    /// Trackers that did not reply to LOCATE.
    public var trackerTimeouts = 0
    /// Blocks that were demanded from the MDS because no peer had delivered them.
    public var originFallbacks = 0
    /// Requests that were refused because waiting could have closed a cycle.
    public var rankRefusals = 0
  }

  private typealias Upload = UploadScheduler.Upload

  /// The settings. Changing them does not disturb transfers in progress.
  public var settings: Settings {
    didSet {
      tracker.settings = settings.tracker
      uploads.settings = settings.uploads
    }
  }
  /// The members. Remove them with ``remove(_:now:)``.
  public var neighborhood: Neighborhood
  /// The other members' block availability, as learned by gossip.
  public var availability: AvailabilityView
  /// Whether this member is draining. It then assigns no parents and fetches no new chunks for
  /// others.
  public var isDraining = false
  /// The time that is added to timeouts while this host is short of CPU time.
  public var slack = Duration.zero
  public private(set) var counts = Counts()
  /// The number of blocks being fetched.
  public private(set) var wantedCount = 0

  private var fetches: [Chunk: ChunkFetch] = [:]
  private var waiterCount = 0
  private var sources = Sources()
  private var tracker: Tracker
  private var uploads: UploadScheduler
  private var window = FetchWindow()
  private var downloads = RecentRate()
  /// Whether this member was considered slow at the last tick.
  private var wasSlow = false
  /// When this member tried other parents, if that has not made it faster. It then keeps its
  /// parents for a minute, because each trial can cost blocks from the MDS.
  private var trialAt: Instant?
  /// Since when the download rate has been far below the usual one.
  private var lowSince: Instant?
  private var callCount: UInt64 = 0
  /// The number of blocks wanted so far.
  private var blockCount: UInt64 = 0
  /// The directives of the current event.
  private var directives: [ExchangeDirective] = []

  public init(local: Neighbor, availability: AvailabilityView, settings: Settings = Settings()) {
    self.settings = settings
    self.availability = availability
    neighborhood = Neighborhood(local: local)
    tracker = Tracker(settings: settings.tracker)
    uploads = UploadScheduler(settings: settings.uploads)
  }

  // MARK: Fetching

  /// Starts fetching blocks of a file that are not cached.
  /// - Parameter isDemand: whether a reader is waiting for the blocks, which may be wanted already.
  public mutating func want(
    _ indices: [UInt32], of file: BlockFile, isDemand: Bool, now: Instant
  ) -> [ExchangeDirective] {
    var added: [Chunk: UInt32] = [:]
    for index in indices {
      let key = BlockKey(version: file.version, index: index)
      if !add(key, of: file, isDemand: isDemand, to: &added, now: now) {
        directives.append(.fail(key, .unavailable))
      }
    }
    request(added, now: now)
    return finish()
  }

  /// Starts fetching blocks that a member hands off. They are requested from that member first.
  public mutating func take(
    _ indices: [UInt32], of file: BlockFile, from member: MemberID, now: Instant
  ) -> [ExchangeDirective] {
    var added: [Chunk: UInt32] = [:]
    for key in file.blocks(indices).map(\.key) {
      _ = add(key, of: file, isDemand: false, to: &added, now: now)
    }
    for chunk in added.keys.sorted() where fetches[chunk]?.call == nil {
      if probe(member, for: chunk, now: now) { added[chunk] = nil }
    }
    request(added, now: now)
    return finish()
  }

  /// Fails all wanted blocks of a version because the file has changed.
  public mutating func forget(_ version: FileVersion) -> [ExchangeDirective] {
    for chunk in chunks(where: { $0.chunk.version == version }) { fail(chunk, .versionGone) }
    return finish()
  }

  /// Handles a tracker's reply to LOCATE. `reply` is nil if there was none.
  public mutating func located(_ call: ExchangeCall, _ reply: LocateReply?, now: Instant)
    -> [ExchangeDirective]
  {
    handle(call, reply, now: now)
    return finish()
  }

  /// Handles the result of a FETCH for one block. A block is accepted even after a cancellation.
  public mutating func fetched(
    _ call: ExchangeCall, _ index: UInt32, from source: FetchSource, _ outcome: FetchOutcome,
    now: Instant
  ) -> [ExchangeDirective] {
    let chunk = call.chunk
    let key = BlockKey(version: call.chunk.version, index: index)
    switch (outcome, source) {
    case (.arrived(let bytes), _): arrived(key, bytes: bytes, from: source, by: call, now: now)
    case (.corrupt, .peer(let member)):
      directives.append(.reportCorrupt(member))
      abandon(member, .corrupt, now: now)
    case (.refused(.gone), .origin): return forget(chunk.version)
    case _ where fetches[chunk]?.call != call: break
    case (.failed, .peer(let member)):
      fetches[chunk]?.isLastResort = false
      abandon(member, .failed, now: now)
    case (.refused(let refusal), .peer(let member)):
      if refusal == .missing { availability.disproved(member, key, now: now) }
      if fetches[chunk]?.isProbing == true {
        start(chunk, now: now)
      } else {
        retry(chunk, excluding: member, now: now)
      }
    case (.refused(.elsewhere(let parent, let rank)), .origin):
      follow(parent, rank, for: chunk, now: now)
    case (.refused(.missing), .origin), (.refused(.stalled), .origin):
      fail(chunk, .unavailable, only: chunk.bit(of: index))
    case (.refused(.busy), .origin), (.failed, .origin), (.corrupt, .origin):
      cancel(chunk)
      fetches[chunk]?.attempts += 1
      enter(.backingOff(until: now + Timing.originRetry), for: chunk, now: now)
    }
    return finish()
  }

  /// Adds a block to its chunk's fetch, and to `added` if it is new.
  /// - Returns: false if too many blocks are wanted.
  private mutating func add(
    _ key: BlockKey, of file: BlockFile, isDemand: Bool, to added: inout [Chunk: UInt32],
    now: Instant
  ) -> Bool {
    let chunk = tracker.chunk(of: key)
    let bit = chunk.bit(of: key.index)
    if (fetches[chunk]?.wanted ?? 0) & bit == 0 {
      guard wantedCount < settings.wantedLimit, key.index < .max else { return false }
      // Turns start halfway through a rotation, because one that ends with a file delays the
      // reader of the next file.
      let turn = UInt64(settings.tracker.turnLength / 2) + blockCount / UInt64(chunk.blockCount)
      fetches[chunk, default: ChunkFetch(chunk, of: file, turn: UInt32(truncatingIfNeeded: turn))]
        .wanted |= bit
      added[chunk, default: 0] |= bit
      wantedCount = wantedCount + 1
      blockCount = blockCount + 1
    }
    if isDemand { fetches[chunk]?.demand(bit, now: now) }
    return true
  }

  private mutating func request(_ added: [Chunk: UInt32], now: Instant) {
    guard !added.isEmpty else { return }
    for (chunk, bits) in added.sorted(by: <) {
      guard let fetch = fetches[chunk], fetch.call != nil else {
        start(chunk, now: now)
        continue
      }
      directives += fetch.requests(for: bits, excluding: excluded(for: fetch))
    }
  }

  /// Asks the next tracker for a parent or, if none is left, the MDS for the data.
  private mutating func start(_ chunk: Chunk, now: Instant) {
    guard let fetch = fetches[chunk] else { return }
    guard fetch.attempts < ChunkFetch.attemptLimit else { return fail(chunk, .unavailable) }
    let tiers = neighborhood.trackers(of: chunk, avoiding: Set(sources.skipped))
    guard fetch.rankLimit > .lowest,
      let tier = tiers.first(where: { tier in fetch.seederWithin.map { tier.reach > $0 } ?? true })
    else {
      // Trackers forget a chunk, and gossip cannot announce all of a large data set.
      if !fetch.hasProbed, let home = neighborhood.homes().home(of: chunk),
        !availability.rulesOut(home, holding: chunk.version), probe(home, for: chunk, now: now)
      {
        return
      }
      if fetch.rankLimit == .lowest, !fetch.excluded.isEmpty {
        counts.originFallbacks += fetch.wanted.nonzeroBitCount
      }
      enter(.fetchingFromOrigin, for: chunk, now: now)
      return
    }
    let call = enter(.locating(tier), for: chunk, now: now)
    let request = LocateRequest(
      file: fetch.file, index: fetch.firstWanted.index, rank: fetch.rankLimit,
      excluded: excluded(for: fetch), turn: fetch.turn)
    guard tier.trackerID == neighborhood.local else {
      return directives.append(.locate(call, at: tier.trackerID, request))
    }
    locate(call.number, by: neighborhood.local, request, isHeld: false, now: now)
  }

  /// Asks a member for a chunk in case it has it. Returns false if that member cannot be asked.
  private mutating func probe(_ member: MemberID, for chunk: Chunk, now: Instant) -> Bool {
    guard member != neighborhood.local, isUsable(member, for: chunk) else { return false }
    fetches[chunk]?.hasProbed = true
    enter(.fetching(parent: member, .lowest), for: chunk, now: now)
    return true
  }

  @discardableResult
  private mutating func enter(_ state: ChunkFetch.State, for chunk: Chunk, now: Instant)
    -> ExchangeCall
  {
    callCount += 1
    let call = ExchangeCall(chunk: chunk, number: callCount)
    fetches[chunk]?.enter(state, as: call, now: now)
    if let fetch = fetches[chunk] {
      directives += fetch.requests(for: fetch.wanted, excluding: excluded(for: fetch))
    }
    return call
  }

  private mutating func handle(_ call: ExchangeCall, _ reply: LocateReply?, now: Instant) {
    guard let fetch = fetches[call.chunk], fetch.call == call,
      case .locating(let tier) = fetch.state
    else { return }
    switch reply {
    case .parent(let parent, let rank): follow(parent, rank, for: call.chunk, now: now)
    case .nobody:
      fetches[call.chunk]?.seederWithin = tier.reach
      start(call.chunk, now: now)
    case nil: abandon(tier.trackerID, .failed, now: now)
    }
  }

  private mutating func follow(_ parent: MemberID, _ rank: Rank, for chunk: Chunk, now: Instant) {
    guard parent != neighborhood.local else { return retry(chunk, excluding: nil, now: now) }
    var isLastResort = false
    if sources.isExcused(parent), let fetch = fetches[chunk], !fetch.excluded.contains(parent) {
      // A tracker may have replied before it was told to avoid the member.
      guard fetch.source == .origin else { return retry(chunk, excluding: nil, now: now) }
      // If this host is busy, the next seeder will probably pause too.
      let isBusy = slack > .zero || sources.hasPaused(now: now)
      isLastResort = isOnlyHolder(parent, for: fetch, orSeeder: isBusy)
    }
    guard isLastResort || isUsable(parent, for: chunk) else {
      return retry(chunk, excluding: parent, now: now)
    }
    enter(.fetching(parent: parent, rank), for: chunk, now: now)
    fetches[chunk]?.isLastResort = isLastResort
  }

  /// Returns whether to wait for a member rather than ask the MDS, because only it has the rest of
  /// a file. Replacing a seeder repeats only its lead, whereas a whole storm would wait for it.
  /// - Parameter orSeeder: whether to wait for a seeder too.
  private func isOnlyHolder(_ member: MemberID, for fetch: ChunkFetch, orSeeder: Bool = false)
    -> Bool
  {
    let hasAlternative = availability.holders(of: fetch.firstWanted).contains {
      $0 != member && neighborhood.isServing($0) && isUsable($0, for: fetch.chunk)
    }
    return !hasAlternative
      && (orSeeder || availability.holders(of: fetch.beyondLead).contains(member))
  }

  private func isUsable(_ member: MemberID, for chunk: Chunk) -> Bool {
    neighborhood.members[member] != nil && !sources.isSkipped(member)
      && fetches[chunk]?.excluded.contains(member) == false
  }

  private mutating func arrived(
    _ key: BlockKey, bytes: Int, from source: FetchSource, by call: ExchangeCall, now: Instant
  ) {
    uploads.speeds.incoming.count(bytes, now: now)
    downloads.bytes &+= bytes
    let chunk = tracker.chunk(of: key)
    let bit = chunk.bit(of: key.index)
    let isWanted = (fetches[chunk]?.wanted ?? 0) & bit != 0
    if case .peer(let id) = source { sources.arrived(from: id, isWanted: isWanted, now: now) }
    guard isWanted, let fetch = fetches[chunk] else { return }
    window.record(blockBytes: fetch.file.blockBytes, now: now)
    if fetch.call == call {
      window.record(latency: now - fetch.since, now: now)
    } else if fetch.wanted == bit {
      cancel(chunk)
    }
    let waiting = remove(bit, from: chunk, now: now)
    if !waiting.isEmpty || uploads.count > 0 { emit(uploads.add(waiting, now: now)) }
  }

  /// Removes blocks from a fetch and returns the requests that waited for them.
  private mutating func remove(_ bits: UInt32, from chunk: Chunk, now: Instant?) -> [Upload] {
    let waiting = release(chunk) { bits & chunk.bit(of: $0.key.index) != 0 }
    wantedCount -= bits.nonzeroBitCount
    fetches[chunk]?.remove(bits, now: now)
    if fetches[chunk]?.wanted == 0 { fetches[chunk] = nil }
    return waiting
  }

  // MARK: Failures

  /// The peers whose replies are outstanding. The caller needs to call `heard` only for these.
  public var awaitedMembers: Set<MemberID> {
    Set(fetches.values.lazy.compactMap(\.awaited)).subtracting([neighborhood.local])
  }

  /// Returns whether a block is expected from a peer. An unresponsive one is abandoned within
  /// seconds.
  public func awaitsPeer(for key: BlockKey) -> Bool {
    fetches[tracker.chunk(of: key)]?.awaited != nil
  }

  /// Records when data of any kind last arrived from a member, and the total bytes so far.
  public mutating func heard(from member: MemberID, at time: Instant, byteCount: UInt64) {
    sources.heard(from: member, at: time, byteCount: byteCount)
  }

  /// Handles a reply to STATUS. `isQueued` is nil if there was none.
  public mutating func statusReplied(by member: MemberID, isQueued: Bool?, now: Instant)
    -> [ExchangeDirective]
  {
    if !sources.probeEnded(by: member, isQueued: isQueued, now: now) {
      abandon(member, .failed, now: now)
    }
    return finish()
  }

  /// Handles a member to which no connection can be made.
  public mutating func disconnected(from member: MemberID, now: Instant) -> [ExchangeDirective] {
    sources.forget(member)
    abandon(member, .lost, now: now)
    return finish()
  }

  /// Removes a member that failed or left. Blocks requested from it are requested elsewhere, and
  /// its own requests are refused.
  public mutating func remove(_ id: MemberID, now: Instant) -> [ExchangeDirective] {
    neighborhood.remove(id)
    availability.forget(id)
    sources.forget(id)
    refuse(requests(of: id, in: fetches.keys.sorted()) { _ in true }, .busy)
    if awaitedMembers.contains(id) { abandon(id, .lost, now: now) }
    return finish()
  }

  /// Returns the latest time at which `tick` must be called, or nil if nothing is in progress.
  public func nextDeadline(now: Instant) -> Instant? {
    guard !fetches.isEmpty || uploads.count > 0 else { return tracker.nextDeadline }
    let regular = now + Timing.tick
    return min(regular, tracker.nextDeadline ?? regular, uploads.nextAllowed(now: now) ?? regular)
  }

  /// Runs the timers.
  /// - Parameter lateness: how much later than intended this call is.
  public mutating func tick(now: Instant, lateness: Duration = .zero) -> [ExchangeDirective] {
    if lateness > Timing.tick { sources.resumedAt = now }
    sources.endBackoffs(now: now)
    emit(uploads.tick(now: now, slack: slack, sendsSlowly: neighborhood.sendsSlowly))
    deliver(tracker.tick(in: neighborhood, now: now), now: now)
    checkSources(now: now)
    bypassSlowMembers(now: now)
    let rate = uploads.speeds.incoming.bytesPerSecond
    func isDue(_ fetch: ChunkFetch) -> Bool {
      fetch.isDue(now, slack: slack, bytesPerSecond: rate, deliveredAt: sources.deliveredAt)
    }
    for chunk in chunks(where: isDue) where fetches[chunk].map(isDue) == true {
      if let member = fetches[chunk]?.awaited {
        abandon(member, .overdue, now: now)
      } else {
        start(chunk, now: now)
      }
    }
    return finish()
  }

  /// Discards old measurements and assignments. Call it about once a second.
  public mutating func expire(now: Instant) {
    sources.expire(now: now)
    tracker.expire(in: neighborhood, now: now)
    uploads.speeds.resolve(in: neighborhood)
    uploads.expire(now: now)
    neighborhood.ageReports(slack: slack, now: now)
    neighborhood.expire(now: now)
  }

  private mutating func checkSources(now: Instant) {
    let oldest = Dictionary(
      fetches.values.compactMap { fetch in fetch.awaited.map { ($0, fetch.since) } },
      uniquingKeysWith: min)
    for (member, since) in oldest.sorted(by: <) where member != neighborhood.local {
      let least = settings.hedgeAfter + slack
      sources.sample(member, slack: slack, now: now)
      switch sources.check(member, since: since, least: least, now: now) {
      case .wait: break
      case .probe: directives.append(.askStatus(of: member))
      case .unresponsive: abandon(member, .unresponsive, now: now)
      case .stalled: abandon(member, .failed, now: now)
      }
    }
  }

  /// Moves slow members, including this one, to the end of their chain. Only the last member has
  /// bandwidth to spare for them. A member that only its parent reports tries another parent,
  /// which shows which of the two is slow (see `DownloaderSpeeds`).
  private mutating func bypassSlowMembers(now: Instant) {
    uploads.speeds.resolve(in: neighborhood)
    neighborhood.ageReports(slack: slack, now: now)
    downloads.sample(now: now, slack: slack)
    let isSlow = neighborhood.isSeenToBeSlow(neighborhood.local)
    if !isSlow { wasSlow = false }
    let isLow = downloads.bytesPerSecond.map(neighborhood.isLow)
    lowSince = isLow == true ? lowSince ?? now : nil
    if isSlow, !wasSlow, isLow == true {
      wasSlow = true
      for chunk in chunks(where: \.isMovable) {
        // The rank can rise only after the waiters have left.
        refuse(release(chunk) { _ in true }, .busy)
        fetches[chunk]?.seederWithin = nil
        retry(chunk, excluding: neighborhood.local, now: now)
      }
    }
    if isLow == false || now - (trialAt ?? now) > Timing.memory { trialAt = nil }
    let mayTry = now - (trialAt ?? now) < Timing.ratePeriod * 2
    for member in awaitedMembers.sorted() {
      let isKnown = neighborhood.isSeenToBeSlow(member) || neighborhood.sendsSlowly(member)
      let isSuspect = mayTry && isStarved(by: member, now: now)
      guard isKnown || isSuspect else { continue }
      // A member that has lost a network is slow on the other one, and so would the MDS be.
      let keepsHolder =
        now - (lowSince ?? now) < Timing.busyLimit || sources.hasFailed(member, now: now)
      let movable = chunks {
        $0.source == .peer(member) && $0.isMovable
          && !(keepsHolder && isOnlyHolder(member, for: $0))
      }
      if isSuspect, !movable.isEmpty { trialAt = trialAt ?? now }
      for chunk in movable where isSuspect || !isOnTrial(member, for: chunk, now: now) {
        retry(chunk, excluding: member, now: now)
      }
    }
  }

  /// Whether a parent has reported that its uploads to this member are slow, and that is not
  /// because other sources use this member's link. A silent parent is left to `checkSources`.
  private func isStarved(by member: MemberID, now: Instant) -> Bool {
    guard neighborhood.isSlowPath(from: member, to: neighborhood.local),
      sources.isSending(member, now: now),
      let total = downloads.bytesPerSecond, let rate = sources.bytesPerSecond(from: member)
    else { return false }
    let sourceCount = Set(fetches.values.compactMap(\.source)).count
    return neighborhood.isLow(bytesPerSecond: min(total, rate * Double(sourceCount)))
  }

  /// Whether a member that counts as slow still has time to deliver a chunk from its cache. One
  /// pause can cause that reputation, and the only other source may be the MDS.
  private func isOnTrial(_ member: MemberID, for chunk: Chunk, now: Instant) -> Bool {
    guard let fetch = fetches[chunk], now - fetch.since < settings.hedgeAfter + slack else {
      return false
    }
    let index = chunk.firstIndex + UInt32(fetch.wanted.trailingZeroBitCount)
    return availability.holders(of: BlockKey(version: chunk.version, index: index)).contains(member)
  }

  /// Skips a member for a while, and repeats the requests to it elsewhere.
  private mutating func abandon(_ member: MemberID, _ fault: Sources.Fault, now: Instant) {
    let isFirst = sources.skip(member, fault, now: now)
    if isFirst, fault == .unresponsive { directives.append(.reroute(member)) }
    let isExcused = sources.isExcused(member)
    let chunks = chunks { $0.awaited == member && !(isExcused && $0.isLastResort) }
    if chunks.contains(where: { fetches[$0]?.source != nil }) { counts.abandonedSources += 1 }
    if chunks.contains(where: { fetches[$0]?.source == nil }) { counts.trackerTimeouts += 1 }
    for chunk in chunks { retry(chunk, excluding: isExcused ? nil : member, now: now) }
  }

  private mutating func retry(_ chunk: Chunk, excluding member: MemberID?, now: Instant) {
    cancel(chunk)
    fetches[chunk]?.attempts += 1
    if let member { fetches[chunk]?.excluded.append(member) }
    start(chunk, now: now)
  }

  private mutating func cancel(_ chunk: Chunk) {
    guard let fetch = fetches[chunk], let source = fetch.source else { return }
    if case .peer(let parent) = source, neighborhood.members[parent] == nil { return }
    directives.append(.cancel(fetch.file, index: chunk.firstIndex, at: source))
  }

  private mutating func fail(_ chunk: Chunk, _ failure: ExchangeFailure, only: UInt32 = .max) {
    let bits = (fetches[chunk]?.wanted ?? 0) & only
    if case .peer = fetches[chunk]?.source { cancel(chunk) }
    refuse(remove(bits, from: chunk, now: nil), .missing)
    for index in chunk.runs(in: bits).joined() {
      directives.append(.fail(BlockKey(version: chunk.version, index: index), failure))
    }
  }

  /// The MDS is not told of excused members, so that it names one instead of sending its blocks.
  private func excluded(for fetch: ChunkFetch) -> [MemberID] {
    let others = sources.skipped.filter {
      !fetch.excluded.contains($0) && !(fetch.source == .origin && sources.isExcused($0))
    }.sorted()
    return (others + fetch.excluded).suffix(LocateRequest.excludedLimit)
  }

  // MARK: Serving

  /// Handles a LOCATE as the chunk's tracker.
  /// - Parameter isHeld: whether the requested block is cached here.
  public mutating func locateRequested(
    _ token: ExchangeToken, by requester: MemberID, _ request: LocateRequest, isHeld: Bool,
    now: Instant
  ) -> [ExchangeDirective] {
    guard !isDraining, neighborhood.isServing(neighborhood.local),
      requester != neighborhood.local, neighborhood.members[requester] != nil,
      request.index < request.file.blockCount
    else { return [.replyToLocate(token, .nobody)] }
    locate(token, by: requester, request, isHeld: isHeld, now: now)
    return finish()
  }

  /// Handles a FETCH, whose blocks have consecutive tokens from `token` on. A tracker has made this
  /// member the parent, so it fetches the blocks that it lacks.
  public mutating func fetchRequested(
    _ token: ExchangeToken, by requester: MemberID, _ request: FetchRequest, now: Instant,
    isHeld: (BlockKey) -> Bool
  ) -> [ExchangeDirective] {
    var added: [Chunk: UInt32] = [:]
    var held: [Upload] = []
    for upload in request.uploads(from: token, to: requester, isFar: neighborhood.isFar(requester))
    {
      let key = upload.key
      let chunk = tracker.chunk(of: upload.key)
      if isHeld(key) {
        held.append(upload)
      } else if key.index >= request.file.blockCount || request.rank == .lowest
        || isDraining && fetches[chunk] == nil
      {
        refuse([upload], .missing)
      } else if fetches[chunk]?.rank ?? .lowest >= request.rank {
        counts.rankRefusals += 1
        refuse([upload], .busy)
      } else if waiterCount < settings.waiterLimit,
        add(key, of: request.file, isDemand: request.isDemand, to: &added, now: now)
      {
        fetches[chunk]?.admit(ChunkFetch.Waiter(upload: upload, rank: request.rank))
        waiterCount += 1
      } else {
        refuse([upload], .busy)
      }
    }
    if request.rank > .lowest, let key = request.keys.first {
      handOverExport(of: tracker.chunk(of: key), to: requester)
    }
    emit(uploads.add(held, now: now))
    self.request(added, now: now)
    return finish()
  }

  /// Refuses another rack's prefetch of a chunk that a member of this rack has just requested, so
  /// that the tracker assigns that member instead. This link would otherwise carry two streams, and
  /// halve the rate of everything downstream.
  private mutating func handOverExport(of chunk: Chunk, to member: MemberID) {
    guard !neighborhood.isFar(member),
      neighborhood.takesOverExports(member, settings.tracker.disabled)
    else { return }
    let waiting = fetches[chunk]?.waiters.map(\.upload).filter(\.isFar) ?? []
    let exports = waiting + uploads.exports(of: chunk)
    // A chunk that has begun to leave would cross the link between the racks twice.
    guard exports.count == chunk.blockCount, let importer = exports.first?.member,
      exports.allSatisfy({ $0.member == importer && !$0.isDemand })
    else { return }
    refuse(requests(of: importer, in: [chunk]) { chunk.contains($0.key) }, .busy)
  }

  /// Returns the reply to STATUS: whether a member's requests are waiting here for a parent, a
  /// block or an upload slot. It is false during an upload, when the member should be seeing data.
  public func isQueued(for member: MemberID) -> Bool {
    guard !uploads.isActive(for: member) else { return false }
    return uploads.isQueued(for: member) || tracker.isDeferred(for: member)
      || fetches.values.contains { $0.waiters.contains { $0.upload.member == member } }
  }

  /// Handles CANCEL for the chunk that contains `key`. Uploads that have started continue.
  public mutating func cancelRequested(by requester: MemberID, _ key: BlockKey)
    -> [ExchangeDirective]
  {
    uploads.speeds.left(requester)
    let chunk = tracker.chunk(of: key)
    refuse(requests(of: requester, in: [chunk]) { chunk.contains($0.key) }, .busy)
    return finish()
  }

  /// Drops a member's FETCH requests that arrived on a connection that has closed.
  public mutating func drop(_ tokens: Set<ExchangeToken>, of member: MemberID) {
    guard !tokens.isEmpty else { return }
    _ = requests(of: member, in: Array(fetches.keys)) { tokens.contains($0.token) }
  }

  /// Reports that a block of `bytes` has been read and is about to be sent.
  public mutating func sending(_ token: ExchangeToken, bytes: Int, now: Instant) {
    uploads.sending(token, bytes: bytes, now: now)
  }

  /// Reports that an upload has ended. `bytes` is 0 if it failed.
  public mutating func sent(_ token: ExchangeToken, bytes: Int, now: Instant)
    -> [ExchangeDirective]
  {
    uploads.sent(token, bytes: bytes, now: now).map { .upload($0) }
  }

  /// Forgets the holders of a version that an operator has evicted. If they were still assigned as
  /// parents, they would have to fetch the blocks again.
  public mutating func forgetHolders(of version: FileVersion) { tracker.forget(version) }

  private mutating func locate(
    _ token: ExchangeToken, by requester: MemberID, _ request: LocateRequest, isHeld: Bool,
    now: Instant
  ) {
    neighborhood.localBytesPerSecond = uploads.speeds.bytesPerSecond
    let query = Tracker.Query(token: token, requester: requester, request: request, since: now)
    let local = isHeld ? [neighborhood.local] : []
    let replies = tracker.locate(query, in: &neighborhood) { [availability] in
      local + availability.holders(of: request.key)
    }
    deliver(replies, now: now)
  }

  private mutating func deliver(_ replies: [Tracker.Reply], now: Instant) {
    for (query, reply) in replies {
      if query.requester == neighborhood.local {
        let call = ExchangeCall(chunk: tracker.chunk(of: query.request.key), number: query.token)
        handle(call, reply, now: now)
      } else {
        directives.append(.replyToLocate(query.token, reply))
      }
    }
  }

  /// Removes and returns a member's matching requests, whether they wait for a block or a slot.
  private mutating func requests(
    of member: MemberID, in chunks: [Chunk], where matches: (Upload) -> Bool
  ) -> [Upload] {
    uploads.remove(of: member, where: matches)
      + chunks.flatMap { release($0) { $0.member == member && matches($0) } }
  }

  private mutating func release(_ chunk: Chunk, where matches: (Upload) -> Bool) -> [Upload] {
    let released = fetches[chunk]?.release(where: matches) ?? []
    waiterCount -= released.count
    return released
  }

  private mutating func refuse(_ uploads: [Upload], _ refusal: FetchRefusal) {
    emit(uploads.map { .refuse($0.token, refusal) })
  }

  private mutating func emit(_ replies: [UploadDirective]) {
    directives += replies.map { .upload($0) }
  }

  private mutating func finish() -> [ExchangeDirective] {
    defer { directives = [] }
    return directives
  }

  /// Returns the chunks of the matching fetches, in the order in which they were wanted.
  private func chunks(where matches: (ChunkFetch) -> Bool) -> [Chunk] {
    fetches.values.filter(matches).map { ($0.turn, $0.chunk) }.sorted(by: <).map(\.1)
  }

  // MARK: Measurements

  /// The number of bytes that a sequential reader should have in flight.
  public var windowBytes: Int { window.bytes(at: uploads.speeds.incoming.bytesPerSecond) }
  /// How many times larger than 256 KiB the recently fetched blocks are, at least 1.
  public var blockScale: Int { window.blockScale }
  /// The best recent download rate; 0 while it is unknown.
  public var receivedBytesPerSecond: Double { uploads.speeds.incoming.bytesPerSecond }
  /// A member that downloads from this one many times more slowly than others do.
  public var slowDownloader: MemberID? { resolvedSpeeds.slowest }
  /// How many unsent bytes a socket should take: enough to keep the link busy while this process
  /// waits for a processor. More would make a slow upload look fast at first.
  public var unsentBytes: Int {
    let bytes = uploads.speeds.outgoing.bytesPerSecond * Timing.tick.inSeconds
    return max(64 << 10, Int(min(bytes, 0x1p30).powerOfTwoBelow))
  }
  /// The number of blocks that other peers have requested and not yet received.
  public var waitingCount: Int { waiterCount + uploads.count }
  /// The number of uploads of cached blocks that are queued or in progress.
  public var queuedCount: Int { uploads.count }
  /// The totals of back-to-back uploads within this rack, used to estimate the link's capacity.
  public var steadySending: SteadySending {
    var steady = uploads.steady
    steady.slowUplink = resolvedSpeeds.slowUplink
    return steady
  }

  /// A member that all its downloaders have left has no more ticks, but still learns who was slow.
  private var resolvedSpeeds: DownloaderSpeeds {
    var speeds = uploads.speeds
    speeds.resolve(in: neighborhood)
    return speeds
  }

  /// Returns the seconds needed to drain the upload queue at `bytesPerSecond`, or at the configured
  /// rate limit if that is lower.
  public func queueSeconds(at bytesPerSecond: Double) -> Double {
    let rate = min(bytesPerSecond, settings.uploads.bytesPerSecond ?? .infinity)
    return rate > 0 ? Double(uploads.bytes) / rate : 0
  }

  /// Returns a sample of the tracker's parent assignments since the last call.
  public mutating func takeDecisions() -> [Decision] { tracker.decisions.take() }

  /// Returns the periods since the last call in which uploads were slow.
  public mutating func takeSlowUploads() -> [SlowUpload] { uploads.speeds.takeSlowUploads() }

  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    let local = [
      TableSize("wanted_blocks", wantedCount), TableSize("wanted_chunks", fetches.count),
      TableSize("parked_requests", waiterCount),
    ]
    return local + sources.tableSizes + tracker.tableSizes + neighborhood.tableSizes
      + uploads.tableSizes + availability.tableSizes
  }

  /// Describes on one line how the fetch of a block stands, for diagnostics.
  public func account(of key: BlockKey) -> String {
    guard let fetch = fetches[tracker.chunk(of: key)] else { return "not wanted" }
    return "\(fetch.state); \(fetch.attempts) failed attempts; excluded: \(fetch.excluded); "
      + "waiting: \(fetch.waiters.map(\.upload.member))"
  }

  /// For each chunk, the parent that this peer waits for and the peers that wait for this one.
  public var waits: [Chunk: (parent: MemberID, waiters: [MemberID])] {
    fetches.compactMapValues { fetch in
      guard case .peer(let parent) = fetch.source else { return nil }
      return (parent, fetch.waiters.map(\.upload.member))
    }
  }

  /// A description of an invariant that does not hold, or nil. The simulator checks it regularly.
  public var brokenInvariant: String? {
    if let broken = fetches.values.lazy.compactMap(\.brokenInvariant).first { return broken }
    guard wantedCount == fetches.values.reduce(0, { $0 + $1.wanted.nonzeroBitCount }),
      waiterCount == fetches.values.reduce(0, { $0 + $1.waiters.count }), uploads.isConsistent
    else { return "a counter disagrees with its table" }
    return directives.isEmpty ? nil : "directives were not returned"
  }
}
