import DequeModule
import Placement
import Support

/// Schedules the uploads of a peer or the MDS. Members take turns. For one member, nearby blocks of
/// a file go in file order; otherwise demand reads go before prefetches.
///
/// Concurrency is limited in total and more tightly per member, so that a slow downloader does not
/// delay others. Each limit grows by the number of blocks that the link sends while one block is
/// being read, so that a fast link does not wait for the disk or the processor. A stalled upload
/// uses no bandwidth and occupies no slot; otherwise crashed machines would block all others.
/// A block that is being read occupies a slot only for its own export, so that a slow file system
/// does not delay the others.
public struct UploadScheduler: Sendable {
  public struct Settings: Hashable, Sendable {
    /// The maximum number of blocks on the link. More keep the link busy; fewer reduce the latency
    /// of demand reads.
    public var slots = Policy.fields.uploadSlots.default
    /// The maximum number of blocks being sent to one member.
    public var slotsPerMember = 2
    /// The maximum number of blocks being sent to other racks.
    public var slotsFar = 1
    /// The maximum number of extra slots for blocks that are still being read. More keep more
    /// processors busy; fewer reduce the latency of demand reads.
    public var extraSlots = 16
    /// The maximum size of the blocks in the extra slots. Stalled uploads can hold as much again.
    public var extraBytes = 16 << 20
    /// The maximum number of queued uploads. Further requests are refused as busy.
    public var limit = 16_384
    /// The upload rate limit; nil for none.
    public var bytesPerSecond: Double?
    /// Whether a ``Run`` of blocks shares one slot on a fast link.
    public var formsRuns = true
    /// Whether this member relays blocks that others could send instead. If so, the time to read a
    /// block counts towards its speed, and so do uploads to other racks.
    public var isRelay = true
    public var disabled: Set<Heuristic> = []

    public init() {}
  }

  /// One requested block.
  struct Upload: Hashable, Sendable {
    /// Tokens increase, so they also give the request order.
    var token: ExchangeToken
    var key: BlockKey
    var member: MemberID
    var isDemand: Bool
    /// The estimated size on the wire.
    var bytes: Int
    /// Whether the member is in another rack. Such uploads do not measure the link of either
    /// member, because the link between the racks may be the bottleneck.
    var isFar = false
    /// Whether the block is a whole object, such as a directory or a bundle. It goes before other
    /// prefetches, because a call may begin to wait for it without a further request.
    var isShort = false
    /// How many later requests have gone before this one.
    var overtaken = 0

    var export: UInt32 { key.version.file.export }

    /// Returns whether this upload goes before one that is queued for the same member. Trackers
    /// reply out of order, so nearby blocks of a file go by index instead of by request.
    func precedes(_ other: Upload) -> Bool {
      let distance = Int(other.key.index) - Int(key.index)
      if key.version == other.key.version, abs(distance) < overtakeLimit { return distance > 0 }
      guard isDemand == other.isDemand else { return isDemand }
      return isDemand || isShort == other.isShort ? token < other.token : isShort
    }
  }

  private struct Active: Sendable {
    var upload: Upload
    var since: Instant
    /// When the upload counts as stalled; nil while the block is being read.
    var deadline: Instant?
    /// The length of the run that this block ends, or 0. Only that block occupies a slot.
    var runLength = 0
    /// Whether `speeds` knows of it.
    var isTimed = false

    /// Whether it competes with the uploads of an export.
    func competes(with export: UInt32) -> Bool {
      runLength > 0 && (deadline != nil || upload.export == export)
    }
  }

  /// Identifies one member's requests for the files of one export.
  private struct Flow: FastHashable, Sendable {
    var member: MemberID
    var export: UInt32
    var hashedWords: (UInt64, UInt64) { member.hashedWords(with: UInt64(export)) }
  }

  private struct Queue: Sendable {
    var uploads: Deque<Upload> = []
    /// The value of `startedCount` at the member's last turn, or when the queue was created.
    var turn: Int

    mutating func insert(_ upload: Upload) {
      var index = uploads.endIndex
      while index > 0, uploads[index - 1].overtaken < overtakeLimit,
        upload.precedes(uploads[index - 1])
      {
        index -= 1
        uploads[index].overtaken += 1
      }
      uploads.insert(upload, at: index)
    }
  }

  /// The limit on all uploads, including stalled ones, as a multiple of the number of slots.
  private static let stalledFactor = 4
  /// Runs end early when this many blocks are being uploaded, which limits their memory.
  private static let runningLimit = 64
  /// How often a request can be overtaken. Without a limit, demand reads could starve a prefetch
  /// that another reader has caught up with.
  private static let overtakeLimit = 64
  /// See `yielding`. A higher value delays the others less, and that member more.
  private static let yieldingTurns = 16
  /// The leads at which a member waits for another. A longer one is not that of the same storm.
  private static let catchUpBlocks = 8...128
  /// Smaller blocks are timed without their reading, which takes long even on a fast disk.
  private static let leastTimedReadBytes = 64 << 10
  /// Requests are refused instead of queued behind reads that have taken this long.
  private static let readLimit = Duration.seconds(5)

  var settings: Settings
  var speeds = DownloaderSpeeds()
  /// The members that cannot pass blocks on. They get only spare bandwidth and one turn in
  /// `yieldingTurns`, so that they do not take a share from a chain of others.
  private var yielding: [MemberID] = []
  /// The number and total size of the uploads that are queued or in progress.
  private(set) var count = 0
  private(set) var bytes = 0
  /// The totals of back-to-back uploads within this rack.
  private(set) var steady = SteadySending()
  private var steadySince: Instant?
  private var queues: [Flow: Queue] = [:]
  /// The part of `count` that belongs to each export.
  private var countsByExport: [UInt32: Int] = [:]
  private var active: [ExchangeToken: Active] = [:]
  /// At the MDS, the block that each member's reader last waited for.
  private var lastDemands = BoundedCache<MemberID, BlockKey>(capacity: 4096)
  private var startedCount = 0
  /// When an upload last started to a member that is not yielding.
  private var precedenceAt = Instant.zero
  /// The moving averages of the time to read a block and of its size.
  private var reading = (seconds: 0.0, bytes: 1.0)
  /// How long the last successful upload took, within the rack and to another rack.
  private var sendTime = (near: Duration.zero, far: Duration.zero)
  /// When the rate limit permits the next upload.
  private var allowedAt = Instant.zero

  init(settings: Settings) { self.settings = settings }

  /// When the next upload may start, if the rate limit is what delays it.
  func nextAllowed(now: Instant) -> Instant? {
    !queues.isEmpty && allowedAt > now ? allowedAt : nil
  }

  /// Returns the queued uploads of a chunk to other racks.
  func exports(of chunk: Chunk) -> [Upload] {
    queues.values.filter { $0.uploads.first?.isFar == true }
      .flatMap { $0.uploads.filter { chunk.contains($0.key) } }
  }

  func isQueued(for member: MemberID) -> Bool { queues.keys.contains { $0.member == member } }

  func isActive(for member: MemberID) -> Bool {
    active.values.contains { $0.upload.member == member }
  }

  /// Whether a further upload can be queued. An export may hold as many places as are free, and a
  /// member half as many, so that neither can take them all.
  func hasSpace(for upload: Upload) -> Bool {
    let queued = queues[Flow(member: upload.member, export: upload.export)]?.uploads.count ?? 0
    let free = settings.limit - count
    return countsByExport[upload.export, default: 0] < free && 2 * queued < free
  }

  /// Queues uploads, refuses those beyond the limit, and starts as many as possible.
  mutating func add(_ uploads: [Upload], now: Instant) -> [UploadDirective] {
    var refusals: [UploadDirective] = []
    for upload in uploads {
      guard hasSpace(for: upload) else {
        refusals.append(.refuse(upload.token, .busy))
        continue
      }
      account(upload, 1)
      if upload.isDemand, !settings.isRelay { lastDemands[upload.member] = upload.key }
      let flow = Flow(member: upload.member, export: upload.export)
      queues[flow, default: Queue(turn: startedCount)].insert(upload)
    }
    return refusals + start(now: now)
  }

  /// Removes and returns the matching uploads to a member that have not started.
  mutating func remove(of member: MemberID, where matches: (Upload) -> Bool) -> [Upload] {
    countsByExport.keys.sorted().flatMap {
      remove(Flow(member: member, export: $0), where: matches)
    }
  }

  private mutating func remove(_ flow: Flow, where matches: (Upload) -> Bool) -> [Upload] {
    let removed = queues[flow].map { Array($0.uploads).filter(matches) } ?? []
    queues[flow]?.uploads.removeAll(where: matches)
    if queues[flow]?.uploads.isEmpty == true { queues[flow] = nil }
    for upload in removed { account(upload, -1) }
    return removed
  }

  private mutating func account(_ upload: Upload, _ change: Int) {
    count = count + change
    bytes = bytes + change * upload.bytes
    let held = countsByExport[upload.export, default: 0] + change
    countsByExport[upload.export] = held > 0 ? held : nil
  }

  /// Records that a block of `bytes` has been read and is about to be sent.
  mutating func sending(_ token: ExchangeToken, bytes: Int, now: Instant) {
    guard let read = active[token], read.deadline == nil else { return }
    if let limit = settings.bytesPerSecond {
      // The estimate came from the file size that the requester claimed. A reply that only
      // describes a block is free, or a slow source would be charged twice for each block.
      let correction = bytes == 0 ? -read.upload.bytes : max(0, bytes - read.upload.bytes)
      allowedAt += .seconds(Double(correction) / limit)
    }
    if read.runLength > 0 {
      reading.seconds += ((now - read.since).inSeconds - reading.seconds) / 8
      reading.bytes += (Double(max(1, bytes) * read.runLength) - reading.bytes) / 8
    }
    let usual = read.upload.isFar ? sendTime.far : sendTime.near
    active[token]?.since = now
    active[token]?.deadline = now + max(Policy.fields.hedgeAfter.default, usual * 2)
    if settings.isRelay || !read.upload.isFar { time(token, bytes: bytes, now: now) }
  }

  private mutating func time(_ token: ExchangeToken, bytes: Int, now: Instant) {
    guard let one = active[token] else { return }
    guard !one.isTimed else { return speeds.resize(to: bytes, for: one.upload.member) }
    active[token]?.isTimed = true
    speeds.began(bytes, to: one.upload.member, isFar: one.upload.isFar, now: now)
  }

  /// Ends an upload and starts the next. `sentBytes` is 0 if it failed.
  mutating func sent(_ token: ExchangeToken, bytes sentBytes: Int, now: Instant)
    -> [UploadDirective]
  {
    guard let ended = active.removeValue(forKey: token) else { return [] }
    let upload = ended.upload
    account(upload, -1)
    if ended.isTimed { speeds.ended(sentBytes, to: upload.member) }
    if sentBytes > 0 {
      speeds.outgoing.count(sentBytes, now: now)
      let time = min(now - ended.since, Timing.recentRate)
      if upload.isFar { sendTime.far = time } else { sendTime.near = time }
    }
    if measuresLink(upload) {
      if let steadySince {
        steady.bytes += sentBytes
        steady.seconds += (now - steadySince).inSeconds
      }
      steadySince = now
    }
    if !active.values.contains(where: { measuresLink($0.upload) }) { steadySince = nil }
    // Only the end of a run frees a slot.
    return ended.runLength > 0 ? start(now: now) : []
  }

  /// Looks for slow downloaders, and starts uploads in place of stalled ones.
  /// - Parameter sendsSlowly: returns whether a member can pass on little of what it receives.
  mutating func tick(
    now: Instant, slack: Duration = .zero, sendsSlowly: (MemberID) -> Bool = { _ in false }
  ) -> [UploadDirective] {
    yielding = queues.keys.map(\.member).filter(sendsSlowly)
    if !settings.disabled.contains(.slowDownloaders) {
      let moving = active.values.filter { isProgressing($0, now) }
      speeds.check(among: Set(moving.map(\.upload.member)).count, slack: slack, now: now)
    }
    return start(now: now) + refuseStuck(now: now)
  }

  /// Refuses the uploads that wait for slots whose reads do not end.
  private mutating func refuseStuck(now: Instant) -> [UploadDirective] {
    let stuck = active.values.filter {
      $0.runLength > 0 && $0.deadline == nil && now - $0.since > Self.readLimit
    }
    guard !stuck.isEmpty else { return [] }
    let flows = queues.keys.filter { flow in
      let reads = stuck.filter { $0.upload.export == flow.export }
      return reads.count >= settings.slots
        || reads.count { $0.upload.member == flow.member } >= settings.slotsPerMember
    }
    return flows.flatMap { remove($0) { _ in true } }.map(\.token).sorted()
      .map { .refuse($0, .stalled) }
  }

  mutating func expire(now: Instant) {
    speeds.expire(now: now)
    lastDemands.expire(unusedFor: Timing.memory, now: now)
  }

  /// Whether the counters agree with the queues.
  var isConsistent: Bool {
    count == queues.values.reduce(active.count) { $0 + $1.uploads.count }
      && (count > 0 || bytes == 0)
  }

  private func measuresLink(_ upload: Upload) -> Bool {
    !upload.isFar && !speeds.isSlow(upload.member)
  }

  private func isProgressing(_ one: Active, _ now: Instant) -> Bool {
    now <= one.deadline ?? now && !speeds.isSlow(one.upload.member)
  }

  private mutating func start(now: Instant) -> [UploadDirective] {
    var directives: [UploadDirective] = []
    while allowedAt <= now, let flow = nextFlow(now) {
      let run = takeRun(of: flow)
      startedCount += 1
      if !yielding.contains(flow.member) { precedenceAt = now }
      queues[flow]?.turn = startedCount
      if queues[flow]?.uploads.isEmpty == true { queues[flow] = nil }
      for upload in run {
        active[upload.token] = Active(
          upload: upload, since: now, runLength: upload == run.last ? run.count : 0)
        if settings.isRelay, upload.bytes >= Self.leastTimedReadBytes {
          time(upload.token, bytes: upload.bytes, now: now)
        }
      }
      if let limit = settings.bytesPerSecond {
        // Idle time earns a burst of at most one period.
        allowedAt = max(allowedAt, now - Timing.ratePeriod) + .seconds(Double(run[0].bytes) / limit)
      }
      directives += run.map { .send($0.token, $0.key) }
    }
    return directives
  }

  /// Removes a flow's next upload and, on a fast link, those of the blocks that follow it.
  private mutating func takeRun(of flow: Flow) -> [Upload] {
    let isFast = settings.formsRuns && speeds.outgoing.bytesPerSecond >= Run.leastBytesPerSecond
    let formsRuns = isFast && settings.bytesPerSecond == nil && !speeds.isSlow(flow.member)
    let limitBytes = speeds.outgoing.bytesPerSecond * Run.limitSeconds
    var run: [Upload] = []
    while let upload = queues[flow]?.uploads.popFirst() {
      run.append(upload)
      guard formsRuns, !upload.isFar, active.count + run.count < Self.runningLimit,
        Double((run.count + 1) * upload.bytes) <= limitBytes,
        let next = queues[flow]?.uploads.first, Run.continues(upload.key, with: next.key)
      else { break }
    }
    return run
  }

  /// The number of extra slots that the settings allow for blocks of the requested size.
  private var extraLimit: Int {
    min(settings.extraSlots, settings.extraBytes / max(1, bytes / max(1, count)))
  }

  private func nextFlow(_ now: Instant) -> Flow? {
    guard !queues.isEmpty else { return nil }
    return countsByExport.keys.compactMap { nextFlow(of: $0, now) }.min { $0.order < $1.order }?
      .flow
  }

  private func nextFlow(of export: UInt32, _ now: Instant)
    -> (flow: Flow, order: (Int, ExchangeToken))?
  {
    let extra = Int(
      min(Double(extraLimit), speeds.outgoing.bytesPerSecond * reading.seconds / reading.bytes))
    // This runs several times for each block, and a large MDS has hundreds in progress.
    var started = (members: [MemberID](), far: 0)
    var moving = (all: 0, far: 0, yielding: 0)
    started.members.reserveCapacity(active.count)
    for (_, one) in active where one.competes(with: export) {
      started.members.append(one.upload.member)
      if one.upload.isFar { started.far += 1 }
      guard isProgressing(one, now) else { continue }
      moving.all += 1
      if one.upload.isFar { moving.far += 1 }
      if yielding.contains(one.upload.member) { moving.yielding += 1 }
    }
    let limit = Self.stalledFactor * settings.slots + 2 * extra
    guard moving.all < settings.slots + extra, started.members.count < limit else { return nil }
    // If the link between racks fails, all its uploads stall. Some slots remain for this rack.
    let hasFarSlot = moving.far < settings.slotsFar + extra && started.far < limit - settings.slots
    // The uploads of a chain have gaps even on a full link, because sockets buffer them.
    let isUncontested =
      moving.all == moving.yielding
      && (speeds.isBusy == nil || now - precedenceAt > Timing.ratePeriod / 2)
    let hasSpareBandwidth = isUncontested || speeds.isBusy == false
    var best: (flow: Flow, order: (Int, ExchangeToken))?
    for (flow, queue) in queues where flow.export == export {
      guard let first = queue.uploads.first, !first.isFar || hasFarSlot,
        best.map({ (queue.turn, first.token) < $0.order }) ?? true
      else { continue }
      let yields = yielding.contains(flow.member) || isAhead(first, now)
      let order = (queue.turn + (yields ? Self.yieldingTurns : 0), first.token)
      guard order.0 <= startedCount || hasSpareBandwidth else { continue }
      let slots = min(settings.slotsPerMember, first.isFar ? settings.slotsFar : .max) + extra
      if best.map({ order < $0.order }) ?? true,
        started.members.count(where: { $0 == flow.member }) < slots
      {
        best = (flow, order)
      }
    }
    return best
  }

  /// Whether another seeder is receiving a slightly earlier part of the same file, and should catch
  /// up first. All readers of a storm need that part sooner. Between peers, such delays would add
  /// up over the racks of a tree.
  private func isAhead(_ upload: Upload, _ now: Instant) -> Bool {
    guard !settings.isRelay, !upload.isDemand, !settings.disabled.contains(.fileOrder) else {
      return false
    }
    // A member whose reader is beyond that part has its own slice of the file.
    let position = lastDemands[upload.member].map {
      $0.version == upload.key.version ? $0.index : 0
    }
    return active.values.contains { one in
      let other = one.upload
      return other.key.version == upload.key.version && other.member != upload.member
        && Self.catchUpBlocks.contains(Int(upload.key.index) - Int(other.key.index))
        && position ?? 0 <= other.key.index
        && !yielding.contains(other.member) && isProgressing(one, now)
    }
  }

  var tableSizes: [TableSize] {
    [TableSize("uploads", count), TableSize("slow_downloaders", speeds.count)]
      + (settings.isRelay ? [] : [TableSize("reader_positions", lastDemands.count)])
  }
}

extension FetchRequest {
  /// Returns one upload per block, with consecutive tokens.
  func uploads(from token: ExchangeToken, to member: MemberID, isFar: Bool)
    -> [UploadScheduler.Upload]
  {
    zip(token..., keys).map { token, key in
      UploadScheduler.Upload(
        token: token, key: key, member: member, isDemand: isDemand,
        bytes: file.uncompressedBytes(of: key.index), isFar: isFar)
    }
  }
}
