import Availability
import ClusterWire
import Placement
import Support
import Testing

@testable import Swarm

/// Several peers and an MDS on a virtual clock. Messages are delivered after a short delay, and a
/// block occupies its sender's slot for a while. A peer's invariants are checked after each of its
/// events, and no request may get two replies.
final class Mesh {
  /// How a peer misbehaves.
  enum Fault: Equatable {
    /// Neither receives nor sends anything.
    case silent
    /// Replies only to STATUS, and says that no request is queued.
    case frozen
    /// Replies to FETCH with corrupt data.
    case wrong
    /// Refuses every FETCH.
    case refusing(FetchRefusal)
  }

  private typealias Asked = (member: MemberID, call: ExchangeCall, key: BlockKey)

  private static let latency = Duration.milliseconds(1)
  private static let blockTime = Duration.milliseconds(2)

  var peers: [MemberID: Exchange] = [:]
  var origin: OriginExchange
  var faults: [MemberID: Fault] = [:]
  /// Replaces every reply to LOCATE.
  var forgedReply: (() -> LocateReply)?
  private(set) var now = Instant.zero
  /// Events, latest first.
  private var events: [(at: Instant, action: (Mesh) -> Void)] = []
  private var tokens: [ExchangeToken: Asked] = [:]
  private var nextToken: ExchangeToken = 1
  private let settings: Exchange.Settings
  private let server: Neighbor
  private var held: [MemberID: Set<BlockKey>] = [:]

  /// When each peer received its latest block.
  private(set) var lastArrival: [MemberID: Instant] = [:]
  /// How many times the MDS sent each block.
  private(set) var originSends: [BlockKey: Int] = [:]
  /// How many blocks each peer sent.
  private(set) var uploads: [MemberID: Int] = [:]
  /// The number of blocks delivered to a peer that already held them.
  private(set) var duplicates = 0
  private(set) var reportedCorrupt: Set<MemberID> = []
  private(set) var failures: [BlockKey: ExchangeFailure] = [:]
  var unansweredCount: Int { tokens.count }

  init(
    _ members: [Neighbor], originLocality: Locality = Locality(),
    settings: Exchange.Settings = Exchange.Settings(),
    originSettings: OriginExchange.Settings = OriginExchange.Settings()
  ) {
    let server = Neighbor(id: mds, locality: originLocality, isServing: false)
    origin = OriginExchange(
      local: server, availability: AvailabilityView(local: mds), settings: originSettings)
    self.settings = settings
    self.server = server
    for one in members { insert(one) }
    tick()
  }

  // MARK: Test actions

  /// Adds a member with an empty cache to every member's view.
  func insert(_ one: Neighbor) {
    var exchange = Exchange(
      local: one, availability: AvailabilityView(local: one.id), settings: settings)
    exchange.neighborhood.setOrigin(mds, locality: server.locality)
    for other in origin.neighborhood.members.values {
      exchange.neighborhood.insert(other)
      peers[other.id]?.neighborhood.insert(one)
    }
    peers[one.id] = exchange
    held[one.id] = []
    origin.neighborhood.insert(one)
  }

  /// Makes every other member believe that `one` holds these blocks.
  func claim(_ one: MemberID, holds keys: [BlockKey]) throws {
    for other in peers.keys.sorted() where other != one {
      try peers[other]?.availability.learn(one, holds: keys)
    }
    try origin.availability.learn(one, holds: keys)
  }

  /// Tells a peer that a version is obsolete.
  func forget(_ version: FileVersion, by one: MemberID) {
    change(one) { peer, _ in peer.forget(version) }
  }

  /// Makes a peer's reader request blocks of a file.
  func want(_ one: MemberID, _ file: BlockFile, _ indices: Range<UInt32>, isDemand: Bool = true) {
    let wanted = indices.filter { !holds(one, file.key($0)) }
    change(one) { $0.want(wanted, of: file, isDemand: isDemand, now: $1) }
  }

  /// Removes a member from every member's view.
  func remove(_ gone: MemberID) {
    peers[gone] = nil
    held[gone] = nil
    reply(origin.remove(gone), from: mds)
    for one in peers.keys.sorted() { change(one) { $0.remove(gone, now: $1) } }
  }

  /// Whether a peer holds all of a file.
  func isComplete(_ one: MemberID, _ file: BlockFile) -> Bool {
    (0..<file.blockCount).reversed().allSatisfy { holds(one, file.key($0)) }
  }

  /// Runs until `isOver` or for at most `time`.
  func run(atMost time: Duration, until isOver: (Mesh) -> Bool = { _ in false }) {
    let end = now + time
    while let event = events.last, event.at <= end {
      if event.at > now, isOver(self) { return }
      events.removeLast()
      now = event.at
      event.action(self)
    }
    now = end
  }

  // MARK: Delivery

  private func holds(_ one: MemberID, _ key: BlockKey) -> Bool { held[one]?.contains(key) == true }

  private func schedule(after delay: Duration, _ action: @escaping (Mesh) -> Void) {
    let at = now + delay
    let place = events.firstIndex { $0.at <= at } ?? events.count
    events.insert((at: at, action: action), at: place)
  }

  private func tick() {
    for one in peers.keys.sorted() { change(one) { $0.tick(now: $1) } }
    reply(origin.tick(now: now), from: mds)
    schedule(after: Timing.tick) { $0.tick() }
  }

  private func send(
    from sender: MemberID, to receiver: MemberID, after delay: Duration = Mesh.latency,
    isStatus: Bool = false, _ deliver: @escaping (Mesh) -> Void
  ) {
    guard faults[sender] != .silent else { return }
    schedule(after: delay) { mesh in
      let fault = mesh.faults[receiver]
      guard fault != .silent, isStatus || fault != .frozen else { return }
      mesh.peers[receiver]?.heard(from: sender, at: mesh.now, byteCount: 0)
      deliver(mesh)
    }
  }

  private func register(_ keys: [BlockKey], _ call: ExchangeCall, by one: MemberID) -> ExchangeToken
  {
    let first = nextToken
    for key in keys {
      tokens[nextToken] = (member: one, call: call, key: key)
      nextToken += 1
    }
    return first
  }

  private func take(_ token: ExchangeToken) -> Asked? {
    if tokens[token] == nil { Issue.record("request \(token) got a second reply") }
    return tokens.removeValue(forKey: token)
  }

  private func change(_ one: MemberID, _ event: (inout Exchange, Instant) -> [ExchangeDirective]) {
    guard var peer = peers.removeValue(forKey: one) else { return }
    let directives = event(&peer, now)
    if let broken = peer.brokenInvariant { Issue.record("\(one) at \(now): \(broken)") }
    peers[one] = peer
    for directive in directives { apply(directive, of: one) }
  }

  private func apply(_ directive: ExchangeDirective, of one: MemberID) {
    switch directive {
    case .locate(let call, let other, let request):
      send(from: one, to: other) { mesh in
        let token = mesh.register([request.key], call, by: one)
        let isHeld = mesh.holds(other, request.key)
        mesh.change(other) { $0.locateRequested(token, by: one, request, isHeld: isHeld, now: $1) }
      }
    case .fetch(let call, let source, let request):
      send(from: one, to: source.id) { $0.serve(call, request, by: one, at: source.id) }
    case .cancel(let file, let index, let source):
      send(from: one, to: source.id) { mesh in
        let key = file.key(index)
        if source == .origin { mesh.reply(mesh.origin.cancelRequested(by: one, key), from: mds) }
        mesh.change(source.id) { peer, _ in peer.cancelRequested(by: one, key) }
      }
    case .askStatus(let other):
      send(from: one, to: other, isStatus: true) { mesh in
        let isQueued: Bool? =
          mesh.faults[other] == .frozen ? false : mesh.peers[other]?.isQueued(for: one)
        mesh.send(from: other, to: one) { mesh in
          mesh.change(one) { $0.statusReplied(by: other, isQueued: isQueued, now: $1) }
        }
      }
    case .replyToLocate(let token, let honest):
      guard let asked = take(token) else { return }
      let answer = forgedReply?() ?? honest
      send(from: one, to: asked.member) { mesh in
        mesh.change(asked.member) { $0.located(asked.call, answer, now: $1) }
      }
    case .upload(let upload): reply([upload], from: one)
    case .fail(let key, let failure): failures[key] = failure
    case .reportCorrupt(let other): reportedCorrupt.insert(other)
    case .reroute: break
    }
  }

  private func serve(
    _ call: ExchangeCall, _ request: FetchRequest, by one: MemberID, at source: MemberID
  ) {
    let token = register(request.keys, call, by: one)
    if source == mds {
      reply(origin.fetchRequested(token, by: one, request, now: now), from: mds)
    } else if case .refusing(let refusal) = faults[source] {
      for token in token..<nextToken { answer(token, .refused(refusal), from: source) }
    } else if faults[source] == .wrong {
      for token in token..<nextToken { answer(token, .corrupt, from: source) }
    } else {
      change(source) { peer, now in
        peer.fetchRequested(token, by: one, request, now: now) { self.holds(source, $0) }
      }
    }
  }

  private func reply(_ directives: [UploadDirective], from one: MemberID) {
    for case .refuse(let token, let refusal) in directives {
      answer(token, .refused(refusal), from: one)
    }
    for case .send(let token, let key) in directives {
      if tokens[token]?.key != key { Issue.record("request \(token) got another block") }
      if one == mds {
        originSends[key, default: 0] += 1
        origin.sending(token, bytes: blockBytes, now: now)
      } else {
        if !holds(one, key) { Issue.record("\(one) sent a block that it lacks") }
        uploads[one, default: 0] += 1
        peers[one]?.sending(token, bytes: blockBytes, now: now)
      }
      schedule(after: Mesh.blockTime) { mesh in
        if one == mds {
          mesh.reply(mesh.origin.sent(token, bytes: blockBytes, now: mesh.now), from: mds)
        }
        mesh.change(one) { $0.sent(token, bytes: blockBytes, now: $1) }
      }
      let outcome: FetchOutcome = faults[one] == .wrong ? .corrupt : .arrived(bytes: blockBytes)
      answer(token, outcome, from: one, after: Mesh.blockTime)
    }
  }

  private func answer(
    _ token: ExchangeToken, _ outcome: FetchOutcome, from one: MemberID,
    after delay: Duration = .zero
  ) {
    guard let asked = take(token) else { return }
    let source: FetchSource = one == mds ? .origin : .peer(one)
    send(from: one, to: asked.member, after: delay + Mesh.latency) { mesh in
      if case .arrived = outcome {
        if mesh.held[asked.member]?.insert(asked.key).inserted == false { mesh.duplicates += 1 }
        mesh.lastArrival[asked.member] = mesh.now
      }
      mesh.change(asked.member) {
        $0.fetched(asked.call, asked.key.index, from: source, outcome, now: $1)
      }
    }
  }
}

/// Returns the condition that every peer, except those in `but`, has the whole file.
func isDone(_ file: BlockFile, _ but: Set<MemberID> = []) -> (Mesh) -> Bool {
  { mesh in mesh.peers.keys.allSatisfy { but.contains($0) || mesh.isComplete($0, file) } }
}
