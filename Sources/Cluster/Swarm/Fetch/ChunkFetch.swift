import ClusterWire
import Support

/// The blocks of one chunk that a peer is fetching, and the requests of other peers that wait for
/// them. All blocks of a chunk come from one source at a time.
struct ChunkFetch: Sendable {
  enum State: Hashable, Sendable {
    case locating(TierTracker)
    case fetching(parent: MemberID, Rank)
    case fetchingFromOrigin
    case backingOff(until: Instant)
  }

  /// Another peer's request for a block that has not arrived yet.
  struct Waiter: Sendable {
    var upload: UploadScheduler.Upload
    var rank: Rank
  }

  /// The number of attempts after which the MDS must send the data itself.
  private static let peerAttempts = 6
  /// The number of attempts after which the blocks fail as unavailable.
  static let attemptLimit = 12

  let chunk: Chunk
  let file: BlockFile
  /// See `LocateRequest.turn`.
  let turn: UInt32
  /// The missing blocks, and those among them that a reader is waiting for. Bit i is block i.
  var wanted: UInt32 = 0
  private var demanded: UInt32 = 0
  /// When a reader began to wait or last got a block.
  private var demandedAt = Instant.zero
  /// The number of sources that were tried and dropped.
  var attempts = 0
  var excluded: [MemberID] = []
  /// The widest tier whose tracker has made this peer its seeder.
  var seederWithin: Distance?
  /// Whether a member has been asked without a tracker's assignment: the chunk's home, or the one
  /// that hands it off. Such a request has the lowest rank, so it gets only blocks that are cached.
  var hasProbed = false
  /// Whether the parent was skipped when the MDS named it. No other peer has the blocks then.
  var isLastResort = false
  /// When the state was entered.
  private(set) var since = Instant.zero
  private(set) var state = State.backingOff(until: .zero)
  private(set) var call: ExchangeCall?
  private(set) var waiters: [Waiter] = []

  init(_ chunk: Chunk, of file: BlockFile, turn: UInt32) {
    self.chunk = chunk
    self.file = file
    self.turn = turn
  }

  /// Where the blocks were requested, if they were.
  var source: FetchSource? {
    switch state {
    case .fetching(let parent, _): .peer(parent)
    case .fetchingFromOrigin: .origin
    case .locating, .backingOff: nil
    }
  }

  /// The peer whose reply is outstanding.
  var awaited: MemberID? {
    switch state {
    case .locating(let tier): tier.trackerID
    case .fetching(let parent, _): parent
    case .fetchingFromOrigin, .backingOff: nil
    }
  }

  /// A later block that a seeder would hardly have yet: 32 MiB further, or the file's last one.
  var beyondLead: BlockKey {
    let index = Int(chunk.firstIndex) + (32 << 20) / max(1, file.blockBytes)
    return BlockKey(
      version: chunk.version, index: UInt32(clamping: min(index, Int(file.blockCount) - 1)))
  }

  /// The first block that is missing.
  var firstWanted: BlockKey {
    BlockKey(version: chunk.version, index: chunk.firstIndex + UInt32(wanted.trailingZeroBitCount))
  }

  /// The current rank. A fetch without a parent waits for no other peer's blocks.
  var rank: Rank { if case .fetching(_, let rank) = state { rank } else { .lowest } }

  var isProbing: Bool { if case .fetching(_, .lowest) = state { hasProbed } else { false } }

  /// The highest rank that the next attempt may have.
  var rankLimit: Rank {
    guard attempts < Self.peerAttempts else { return .lowest }
    return waiters.lazy.map { $0.rank + -1 }.min() ?? .highest
  }

  /// Starts an attempt. A rank is lowered to `rankLimit`, whatever the tracker assigned.
  mutating func enter(_ next: State, as call: ExchangeCall, now: Instant) {
    state = next
    self.call = call
    since = now
    isLastResort = false
    if case .fetching(let parent, let rank) = next {
      state = .fetching(parent: parent, min(rank, rankLimit))
    }
  }

  /// Whether the fetch may still be moved for the sake of speed.
  var isMovable: Bool { attempts < Self.peerAttempts - 1 }

  /// Returns whether the back-off has ended, or a reader has waited too long for the parent.
  /// - Parameters:
  ///   - bytesPerSecond: the download rate; 0 if it is unknown.
  ///   - deliveredAt: returns when a member last sent a block that was wanted.
  func isDue(
    _ now: Instant, slack: Duration, bytesPerSecond: Double, deliveredAt: (MemberID) -> Instant?
  ) -> Bool {
    if case .backingOff(let until) = state { return now >= until }
    guard awaited != nil, demanded != 0 else { return false }
    let limit = waitLimit(at: bytesPerSecond) + slack
    let waited = now - max(since, demandedAt)
    guard waited >= limit else { return false }
    guard case .fetching(let parent, _) = state, let last = deliveredAt(parent) else { return true }
    return now - last >= limit || waited >= Timing.queueLimit + slack
  }

  /// Large blocks on a slow link need longer than `Timing.waitLimit` to pass through a chain.
  private func waitLimit(at bytesPerSecond: Double) -> Duration {
    guard case let scale = file.blockBytes >> 18, scale > 1, bytesPerSecond >= 1 else {
      return Timing.waitLimit
    }
    let chain = Duration.seconds(Double(Sections.sizeLimit * file.blockBytes) / bytesPerSecond)
    return min(max(chain, Timing.waitLimit), Timing.waitLimit * scale)
  }

  var brokenInvariant: String? {
    if wanted == 0 || call == nil { return "a fetch is idle: \(self)" }
    if waiters.contains(where: { $0.rank <= rank }) { return "a waiter ranks too low: \(self)" }
    let isStranded = waiters.contains { wanted & chunk.bit(of: $0.upload.key.index) == 0 }
    return isStranded ? "a request waits for a block that is not wanted: \(self)" : nil
  }

  /// Records that a reader is waiting for blocks.
  mutating func demand(_ bits: UInt32, now: Instant) {
    if demanded == 0 { demandedAt = now }
    demanded |= bits
  }

  /// Removes blocks that have arrived or failed.
  mutating func remove(_ bits: UInt32, now: Instant?) {
    wanted = wanted & ~bits
    demanded = demanded & ~bits
    demandedAt = now ?? demandedAt
  }

  mutating func admit(_ waiter: Waiter) {
    precondition(rank < waiter.rank, "the wait could close a cycle")
    waiters.append(waiter)
  }

  /// Removes and returns the matching waiters.
  mutating func release(where matches: (UploadScheduler.Upload) -> Bool) -> [UploadScheduler.Upload]
  {
    guard !waiters.isEmpty else { return [] }
    defer { waiters.removeAll { matches($0.upload) } }
    return waiters.map(\.upload).filter(matches)
  }

  /// Returns the FETCH calls for some blocks, one for each consecutive run.
  func requests(for bits: UInt32, excluding excluded: [MemberID]) -> [ExchangeDirective] {
    guard let source, let call else { return [] }
    return chunk.runs(in: bits).map { run in
      // A request that has been moved twice is urgent too, so that it is not handed over again.
      let isDemand = demanded & bits != 0 || attempts >= 2 && source != .origin
      var request = FetchRequest(file: file, indices: run, isDemand: isDemand, rank: rank)
      if source == .origin {
        request.rank = rankLimit
        request.excluded = excluded
      }
      return .fetch(call, from: source, request)
    }
  }
}
