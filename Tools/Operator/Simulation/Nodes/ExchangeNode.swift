import Availability
import ClusterWire
import Membership
import Placement
import Support
import Swarm

/// A peer or the MDS in a storm. It runs the daemons' `Exchange` or `OriginExchange` over simulated
/// connections and disks.
///
/// If the scenario enables `gossip`, nodes discover each other as the daemons do (see
/// `ExchangeNode+Gossip`). Otherwise the simulation is several times faster: all members are known
/// from the start, and failures are detected through broken connections. Each node then sends its
/// load directly to all others, or only to its rack in a large cluster. Only trackers and the MDS
/// know which members hold a block, as at the start of a real storm before gossip has spread.
public struct ExchangeNode: SimulatedNode {
  /// The purpose of a timer.
  public enum Timer: Sendable {
    case reader
    case tick
    /// `Swim.nextDeadline`, as it was when the timer was set.
    case swim
    /// `AnnouncementBudget.interval` has passed.
    case news
  }

  /// A request that is waiting for this node's reply.
  private struct Asked {
    var peer: Int
    var call: ExchangeCall
    var key: BlockKey
  }

  /// The peer's reader and counters, or nil on the MDS.
  public private(set) var peer: StormCounters.PeerState?
  /// The bytes of blocks that the MDS has sent.
  public private(set) var egressBytes = 0
  /// Bytes of blocks that this node received, by the nodes that sent them.
  public private(set) var bytesBySender: [Int: Int] = [:]
  /// The number of RPC calls that this node received.
  private(set) var requestCount = 0
  let node: Int
  let mds: Int
  private let files: FileSet
  private let startNanoseconds: Int64
  var exchange: Exchange?
  var origin: OriginExchange?
  private var loneReaders = LoneReaders()
  /// The large files that the MDS has left to this peer, and the blocks that it is asked for.
  private var declinedFiles: Set<Int> = []
  private var directReads: Set<Int> = []
  private var asked: [ExchangeToken: Asked] = [:]
  private var nextToken: ExchangeToken = 1
  /// The destination and size of each block upload in progress.
  private var leaving: [ExchangeToken: (peer: Int, bytes: Int)] = [:]
  private var held: [Bool]
  /// The eviction state, or nil if all blocks fit in the cache.
  private var cache: SimulatedCache?
  /// The blocks in RAM, or nil if the disk is instantaneous and never fails.
  private var recent: RecentArrivals?
  /// Nil without gossip.
  var gossip: Gossip?
  let topology: Topology
  /// The nodes that receive this node's routine load reports.
  private let others: [Int]
  /// The nodes that receive urgent reports: of a slow downloader, or of this node's receive rate
  /// after it was reported as slow.
  private var allOtherNodes: [Int] { topology.nodes.indices.filter { $0 != node } }
  private var isReportedSlow = false
  /// When the next tick is due, in nanoseconds.
  private var tickAt: Int64 = .max
  private var againAt: Int64 = .max
  /// The outstanding requests to the MDS.
  private var originCalls: [Int: ExchangeCall] = [:]
  private var rates = RateMeter()
  private var sampledAt = Instant.zero
  private var reportedCapacity = 0.0
  private var reportedReceived = 0.0
  private var reportedDownloader: MemberID?
  /// The interval at which the daemons sample their load.
  private static let sampleInterval = Duration.milliseconds(200)
  /// The peer count above which load reports go only to the sender's rack and the MDS.
  private static let broadcastPeerLimit = 64

  /// Creates the node with a given index.
  /// - Parameter pool: shared by the whole run, so that each member record is stored once.
  public init(
    _ node: Int, _ workload: Workload, settings: Exchange.Settings = Exchange.Settings(),
    originSettings: OriginExchange.Settings = OriginExchange.Settings(),
    pool: MemberRecordPool = MemberRecordPool()
  ) {
    topology = workload.scenario.topology
    self.node = node
    mds = workload.scenario.mds
    files = workload.files
    startNanoseconds = workload.readerStarts[node].wholeNanoseconds
    held = Array(repeating: false, count: files.blockCount)
    let topology = topology
    loneReaders.loadLimit = originSettings.policy.effective(\.directLoad)
    let neighbor = { Self.neighbor($0, in: topology) }
    gossip = workload.scenario.gossip.map { Gossip(settings: $0.settings, pool: pool) }
    let known = gossip == nil ? workload.scenario.peers : 0..<0
    let local = neighbor(node)
    let peerCount = workload.scenario.peers.count
    others = topology.nodes.indices.filter { other in
      let isNear = topology.nodes[other].rack == topology.nodes[node].rack
      let isRecipient =
        peerCount <= Self.broadcastPeerLimit || isNear || other == workload.scenario.mds
      return other != node && isRecipient
    }
    if node == mds {
      var origin = OriginExchange(
        local: local, availability: AvailabilityView(local: local.id), settings: originSettings)
      for other in known { origin.neighborhood.insert(neighbor(other)) }
      self.origin = origin
    } else {
      cache = SimulatedCache(topology.nodes[node].disk, for: files)
      if workload.scenario.diskMatters(at: node) { recent = RecentArrivals() }
      peer = StormCounters.PeerState(reader: workload.reader(of: node))
      var settings = settings
      if let limit = topology.nodes[node].egressBytesPerSecond {
        settings.uploads.bytesPerSecond = Double(limit)
      }
      var exchange = Exchange(
        local: local, availability: AvailabilityView(local: local.id), settings: settings)
      exchange.neighborhood.setOrigin(Self.id(of: mds), locality: neighbor(mds).locality)
      for other in known where other != node { exchange.neighborhood.insert(neighbor(other)) }
      self.exchange = exchange
    }
  }

  static func id(of node: Int) -> MemberID { MembershipNode.id(of: node) }
  static func node(of id: MemberID) -> Int { Int(id.rawValue) - 1 }

  static func neighbor(_ node: Int, in topology: Topology) -> Neighbor {
    let rack = topology.nodes[node].rack
    let locality = Locality(zone: "zone-\(topology.racks[rack].zone)", rack: "rack-\(rack)")
    return Neighbor(
      id: id(of: node), locality: topology.racks.count > 1 ? locality : Locality(),
      isServing: node != NodeNames.mds,
      cacheMiB: UInt32(clamping: (topology.nodes[node].disk.capacityBytes ?? 0) >> 20))
  }

  private func key(_ block: Int) -> BlockKey {
    let file = files.file(of: block)
    return BlockKey(
      version: FileVersion(
        file: FileID(high: UInt64(file) &* 0x9e37_79b9, low: UInt64(file)), change: 1),
      index: UInt32(files.indexInFile(block)))
  }

  private func block(_ key: BlockKey) -> Int {
    files.blocks(of: Int(key.version.file.low)).lowerBound + Int(key.index)
  }

  private func exchanged(_ key: BlockKey) -> BlockFile {
    let file = files.files[Int(key.version.file.low)]
    return BlockFile(
      version: key.version, size: UInt64(file.bytes),
      blockBytes: BlockGeometry(baseBytes: files.blockBytes).blockBytes(
        forFileOf: UInt64(file.bytes)))
  }

  public mutating func start(_ context: inout Context) {
    if peer != nil { context.setTimer(.reader, atNanoseconds: startNanoseconds) }
    // A node starts with an empty cache.
    if recent != nil { context.freeDisk(bytes: .max) }
    startGossip(&context)
  }

  public mutating func received(
    _ message: Message, from sender: Int, _ context: inout Context
  ) {
    if message.isRequest { requestCount += 1 }
    guard !receivedGossip(message, from: sender, &context) else { return }
    if origin != nil {
      receivedByOrigin(message, from: sender, &context)
    } else {
      receivedByPeer(message, from: sender, &context)
    }
  }

  // MARK: The metadata server

  private mutating func receivedByOrigin(
    _ message: Message, from sender: Int, _ context: inout Context
  ) {
    switch message {
    case .fetch(let call, let request):
      let token = tokens(for: request.keys, call, of: sender)
      apply(
        origin?.fetchRequested(token, by: Self.id(of: sender), request, now: context.now) ?? [],
        &context)
    case .cancel(let key):
      apply(origin?.cancelRequested(by: Self.id(of: sender), key) ?? [], &context)
    case .load(let load): setLoad(load, of: Self.id(of: sender))
    case .read(let key):
      let (file, host) = request(for: key, by: sender)
      let verdict = loneReaders.decide(file, client: UInt64(sender), host: host, now: context.now) {
        false
      }
      let byteCount = verdict == .direct ? exchanged(key).uncompressedBytes(of: key.index) : 0
      let offset = UInt64(key.index) * UInt64(exchanged(key).blockBytes)
      loneReaders.recordRead(byteCount, at: offset, of: file, host: host, now: context.now)
      egressBytes += byteCount
      context.send(.data(key, byteCount: byteCount), to: sender)
    default: return
    }
  }

  private func request(for key: BlockKey, by node: Int) -> (LoneReaders.File, HostAddress) {
    (
      LoneReaders.File(key.version.file, change: 1, size: exchanged(key).size),
      HostAddress(withUnsafeBytes(of: UInt32(node)) { Array($0) })
    )
  }

  mutating func apply(_ directives: [UploadDirective], _ context: inout Context) {
    for directive in directives {
      switch directive {
      case .send(let token, let key):
        cache?.read(key, isLocal: false, now: context.now)
        if recent?.send(key) == false {
          context.readDisk(bytes: files.storedBytes(of: block(key)), token: token)
        } else {
          send(token, &context)
        }
      case .refuse(let token, let refusal):
        guard let asked = asked.removeValue(forKey: token) else { continue }
        context.send(.refused(asked.call, asked.key, refusal), to: asked.peer, channel: 1)
      }
    }
  }

  /// Notifies all peers when the reported slow downloader changes.
  private mutating func reportSlowDownloader(_ context: inout Context) {
    let slowDownloader = load(&context).slowDownloader
    guard slowDownloader != reportedDownloader else { return }
    reportedDownloader = slowDownloader
    for other in allOtherNodes {
      context.send(.load(MemberLoad(slowDownloader: slowDownloader)), to: other)
    }
  }

  // MARK: Peers

  private mutating func receivedByPeer(
    _ message: Message, from sender: Int, _ context: inout Context
  ) {
    let now = context.now
    let member = Self.id(of: sender)
    switch message {
    case .locate(let call, let request):
      let token = tokens(for: [request.key], call, of: sender)
      let isHeld = held[block(request.key)]
      apply(
        exchange?.locateRequested(token, by: member, request, isHeld: isHeld, now: now), &context)
    case .located(let call, let reply): apply(exchange?.located(call, reply, now: now), &context)
    case .fetch(let call, let request):
      let token = tokens(for: request.keys, call, of: sender)
      let cached = request.keys.filter { held[block($0)] }
      apply(
        exchange?.fetchRequested(token, by: member, request, now: now, isHeld: cached.contains),
        &context)
    case .block(let call, let key, let storedBytes):
      arrived(key, storedBytes, from: sender, &context)
      fetched(call, key, from: sender, .arrived(bytes: storedBytes), &context)
      advance(&context)
    case .refused(let call, let key, let refusal):
      fetched(call, key, from: sender, .refused(refusal), &context)
    case .cancel(let key): apply(exchange?.cancelRequested(by: member, key), &context)
    case .handoff(let file, let indices):
      guard cache?.adopt(file.blocks(indices), now: now) != false else { return }
      let missing = file.blocks(indices).map(\.key).filter { !held[block($0)] }.map(\.index)
      apply(exchange?.take(missing, of: file, from: member, now: now), &context)
    case .status:
      context.send(.queued(exchange?.isQueued(for: member) == true), to: sender, channel: 1)
    case .queued(let isQueued):
      apply(exchange?.statusReplied(by: member, isQueued: isQueued, now: now), &context)
    case .load(let load):
      if load.slowDownloader == Self.id(of: node) {
        isReportedSlow = true
        reportedReceived = -1
      }
      setLoad(load, of: member)
      // The report may clear this node, which has no ticks once its downloaders have left.
      if gossip == nil, load.slowDownloader != nil, reportedDownloader != nil {
        sampledAt = .zero
        sendLoad(&context)
      }
    case .data(let key, let byteCount):
      endDirectRead(of: block(key), byteCount: byteCount, &context)
      advance(&context)
    case .read, .gossip, .sync, .synced: return
    }
  }

  private mutating func endDirectRead(of block: Int, byteCount: Int, _ context: inout Context) {
    directReads.remove(block)
    guard byteCount > 0 else {
      declinedFiles.insert(files.file(of: block))
      return want([block], &context)
    }
    bytesBySender[mds, default: 0] += byteCount
    peer?.receivedBytes += byteCount
    peer?.receivedFromMDSBytes += byteCount
    peer?.reader.arrived(block, isCached: false)
  }

  private mutating func fetched(
    _ call: ExchangeCall, _ key: BlockKey, from sender: Int, _ outcome: FetchOutcome,
    _ context: inout Context
  ) {
    if originCalls[block(key)] == call { originCalls[block(key)] = nil }
    let source = sender == mds ? FetchSource.origin : .peer(Self.id(of: sender))
    apply(exchange?.fetched(call, key.index, from: source, outcome, now: context.now), &context)
  }

  private func node(of source: FetchSource) -> Int {
    if case .peer(let member) = source { Self.node(of: member) } else { mds }
  }

  /// Samples the node's throughput and returns its load.
  mutating func load(_ context: inout Context) -> MemberLoad {
    guard let steady = exchange?.steadySending else {
      apply(origin?.tick(now: context.now) ?? [], &context)
      return MemberLoad(slowDownloader: origin?.slowDownloader)
    }
    let (egress, capacity, received) = rates.sample(
      sentBytes: peer?.uploadedBytes ?? 0, receivedBytes: peer?.receivedBytes ?? 0, steady: steady,
      blockScale: exchange?.blockScale ?? 1, now: context.now)
    setLoad(
      MemberLoad(
        capacityBytesPerSecond: UInt64(capacity), receivedBytesPerSecond: UInt64(received),
        slowDownloader: exchange?.slowDownloader),
      of: Self.id(of: node))
    return MemberLoad(
      egressBytesPerSecond: UInt64(egress), capacityBytesPerSecond: UInt64(capacity),
      receivedBytesPerSecond: UInt64(received),
      queueMilliseconds: UInt32(clamping: Int(1000 * (exchange?.queueSeconds(at: capacity) ?? 0))),
      slowDownloader: exchange?.slowDownloader)
  }

  /// Sends this node's load to the others if it has changed. Used only without gossip.
  private mutating func sendLoad(_ context: inout Context) {
    guard context.now - sampledAt >= Self.sampleInterval else { return }
    sampledAt = context.now
    let load = load(&context)
    let capacity = Double(load.capacityBytesPerSecond)
    let slowDownloader = load.slowDownloader
    let received = Double(load.receivedBytesPerSecond)
    let isNews =
      slowDownloader != reportedDownloader || received != reportedReceived
      || abs(capacity - reportedCapacity) > 0.2 * max(capacity, reportedCapacity)
    guard isNews else { return }
    let isUrgent =
      slowDownloader != reportedDownloader || isReportedSlow && received != reportedReceived
    let recipients = isUrgent ? allOtherNodes : others
    reportedCapacity = capacity
    reportedReceived = received
    reportedDownloader = slowDownloader
    for other in recipients { context.send(.load(load), to: other, channel: 1) }
  }

  private mutating func arrived(
    _ key: BlockKey, _ storedBytes: Int, from sender: Int, _ context: inout Context
  ) {
    let block = block(key)
    let isNew = !held[block]
    if sender == mds, cache != nil {
      let file = exchanged(key)
      let isHome = home(of: Chunk(of: key)) == node
      cache?.fetched(key.index, of: file, isHome: isHome, now: context.now)
    }
    if isNew { keep(key, storedBytes, &context) }
    for due in cache?.takeHandoffs(afterStoring: storedBytes) ?? [] {
      let home = home(of: due.chunk)
      if home != node { context.send(.handoff(due.file, due.indices), to: home, channel: 1) }
    }
    bytesBySender[sender, default: 0] += storedBytes
    peer?.receivedBytes += storedBytes
    if sender == mds { peer?.receivedFromMDSBytes += storedBytes }
    if !isNew { peer?.duplicateBytes += storedBytes }
    let source = sender == mds ? ReadSource.mds : ReadSource(topology.tier(sender, node))
    peer?.reader.arrived(block, from: source)
  }

  private mutating func home(of chunk: Chunk) -> Int {
    exchange?.neighborhood.homes().home(of: chunk).map(Self.node(of:)) ?? node
  }

  private mutating func keep(_ key: BlockKey, _ storedBytes: Int, _ context: inout Context) {
    let new = block(key)
    held[new] = true
    gossip?.holdings.insert(key)
    for gone in cache?.insert(key, storedBytes: storedBytes, now: context.now).map(block) ?? [] {
      if recent != nil { context.freeDisk(bytes: files.storedBytes(of: gone)) }
      lose(gone)
    }
    guard let lost = recent?.insert(key, storedBytes: storedBytes) else { return }
    context.writeDisk(bytes: storedBytes, token: UInt64(new))
    for key in lost { lose(block(key)) }
  }

  private mutating func lose(_ block: Int) {
    held[block] = false
    let key = key(block)
    gossip?.holdings.remove(key)
    peer?.reader.evicted(block)
  }

  public mutating func diskDone(_ completion: DiskCompletion, _ context: inout Context) {
    switch completion.operation {
    case .read: send(completion.token, &context)
    case .write:
      let key = key(Int(completion.token))
      if completion.succeeded { recent?.written(key) }
    }
  }

  /// Replies to a FETCH with its block.
  private mutating func send(_ token: ExchangeToken, _ context: inout Context) {
    guard let asked = asked.removeValue(forKey: token) else {
      return left(token, bytes: 0, &context)
    }
    let bytes = files.storedBytes(of: block(asked.key))
    peer?.uploadedBytes += bytes
    if node == mds {
      let (file, host) = request(for: asked.key, by: asked.peer)
      loneReaders.recordFetch(bytes, of: file, host: host, now: context.now)
      egressBytes += bytes
    }
    leaving[token] = (asked.peer, bytes)
    origin?.sending(token, bytes: bytes, now: context.now)
    exchange?.sending(token, bytes: bytes, now: context.now)
    context.send(.block(asked.call, asked.key, storedBytes: bytes), to: asked.peer, token: token)
  }

  mutating func apply(_ directives: [ExchangeDirective]?, _ context: inout Context) {
    for directive in directives ?? [] {
      switch directive {
      case .locate(let call, let trackerID, let request):
        context.send(.locate(call, request), to: Self.node(of: trackerID), channel: 1)
      case .fetch(let call, let source, let request):
        if source == .origin { for key in request.keys { originCalls[block(key)] = call } }
        context.send(.fetch(call, request), to: node(of: source), channel: 1)
      case .cancel(let file, let index, let source):
        let key = BlockKey(version: file.version, index: index)
        context.send(.cancel(key), to: node(of: source), channel: 1)
      case .askStatus(let member): context.send(.status, to: Self.node(of: member), channel: 1)
      case .replyToLocate(let token, let reply):
        guard let asked = asked.removeValue(forKey: token) else { continue }
        context.send(.located(asked.call, reply), to: asked.peer, channel: 1)
      case .upload(let upload): apply([upload], &context)
      case .fail(let key, _):
        let block = block(key)
        peer?.reader.failed(block)
        context.setTimer(.reader, after: .milliseconds(100))
      case .reportCorrupt, .reroute: continue
      }
    }
    // The deadline is rounded up, so that it has passed when the timer fires.
    if let due = exchange?.nextDeadline(now: context.now)?.wholeNanoseconds, due + 1 < tickAt {
      tickAt = due + 1
      context.setTimer(.tick, atNanoseconds: tickAt)
    }
  }

  public func listenedTo(at timer: Timer) -> [Int] {
    guard case .tick = timer else { return [] }
    return exchange?.awaitedMembers.sorted().map(Self.node(of:)) ?? []
  }

  public mutating func timer(_ timer: Timer, _ context: inout Context) {
    switch timer {
    case .reader:
      againAt = .max
      advance(&context)
    case .swim: tickSwim(&context)
    case .news: announce(&context)
    case .tick:
      guard context.nowNanoseconds >= tickAt else { return }
      tickAt = .max
      if let broken = exchange?.brokenInvariant { preconditionFailure("node \(node): \(broken)") }
      for heard in context.heard {
        exchange?.heard(
          from: Self.id(of: heard.node), at: heard.at, byteCount: UInt64(heard.byteCount))
      }
      if gossip == nil { sendLoad(&context) }
      apply(exchange?.tick(now: context.now), &context)
    }
  }

  public mutating func sent(_ token: UInt64, to peer: Int, _ context: inout Context) {
    guard let bytes = leaving.removeValue(forKey: token)?.bytes else { return }
    left(token, bytes: bytes, &context)
  }

  /// Completes an upload. `bytes` is 0 if the upload was aborted.
  private mutating func left(_ token: ExchangeToken, bytes: Int, _ context: inout Context) {
    guard origin != nil else {
      return apply(exchange?.sent(token, bytes: bytes, now: context.now), &context)
    }
    apply(origin?.sent(token, bytes: bytes, now: context.now) ?? [], &context)
    if gossip == nil { reportSlowDownloader(&context) }
  }

  public mutating func disconnected(_ sender: Int, _ context: inout Context) {
    abandonPull(from: sender, now: context.now)
    let tokens = asked.filter { $0.value.peer == sender }.map(\.key).sorted()
    for token in tokens { asked[token] = nil }
    exchange?.drop(Set(tokens), of: Self.id(of: sender))
    for token in leaving.filter({ $0.value.peer == sender }).keys.sorted() {
      leaving[token] = nil
      left(token, bytes: 0, &context)
    }
    guard sender != mds else {
      for block in directReads.sorted() { endDirectRead(of: block, byteCount: 0, &context) }
      for (block, call) in originCalls.sorted(by: { $0.key < $1.key }) {
        fetched(call, key(block), from: mds, .failed, &context)
      }
      return
    }
    apply(
      exchange?.disconnected(from: Self.id(of: sender), now: context.now),
      &context)
  }

  public func account(ofNeeded other: Int) -> String {
    guard let exchange else { return "origin: \(origin?.waitingCount ?? 0) waiting" }
    return exchange.account(of: key(other)) + (held[other] ? "; HELD" : "")
  }

  /// Records a request, and returns the first of its consecutive tokens.
  private mutating func tokens(for keys: [BlockKey], _ call: ExchangeCall, of peer: Int)
    -> ExchangeToken
  {
    for (token, key) in zip(nextToken..., keys) {
      asked[token] = Asked(peer: peer, call: call, key: key)
    }
    defer { nextToken += UInt64(keys.count) }
    return nextToken
  }

  /// Reads cached blocks and fetches the others, with one call for each run within a file.
  private mutating func want(_ blocks: [Int], _ context: inout Context) {
    var missing: ArraySlice<BlockKey> = []
    for block in blocks {
      let key = key(block)
      guard held[block] else {
        let file = files.file(of: block)
        if loneReaders.loadLimit == 0 || files.files[file].bytes < LoneReaders.fileBytes
          || declinedFiles.contains(file)
        {
          missing.append(key)
        } else if directReads.insert(block).inserted {
          context.send(.read(key), to: mds, channel: 1)
        }
        continue
      }
      cache?.read(key, now: context.now)
      peer?.reader.arrived(block, from: .cache)
      context.setTimer(.reader, after: .zero)
    }
    while let first = missing.first {
      let indices = missing.prefix { $0.version == first.version }.map(\.index)
      missing = missing.dropFirst(indices.count)
      let file = exchanged(first)
      apply(exchange?.want(indices, of: file, isDemand: false, now: context.now), &context)
    }
  }

  private mutating func advance(_ context: inout Context) {
    if let window = exchange?.windowBytes { peer?.reader.windowBytes = window }
    guard let needs = peer?.reader.advance(nowNanoseconds: context.nowNanoseconds) else { return }
    want(needs.blocks, &context)
    if let block = peer?.reader.neededBlock, !directReads.contains(block) {
      let key = key(block)
      let file = exchanged(key)
      apply(
        exchange?.want(
          [key.index], of: file, isDemand: true, now: context.now), &context)
    }
    if let moment = needs.againAtNanoseconds, moment < againAt {
      againAt = moment
      context.setTimer(.reader, atNanoseconds: moment)
    }
  }
}
