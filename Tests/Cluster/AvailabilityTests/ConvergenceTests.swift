import Support
import Testing

@testable import Availability

/// Eight nodes that gossip over a network that loses, delays, duplicates and reorders, and repair
/// their views by SYNC.
private struct Cluster {
  static let size = 8

  let pendingLimit: Int
  var generator: SplitMix64
  var holdings: [Holdings]
  var views: [AvailabilityView]
  /// The reference model of the blocks that each node holds.
  var truth: [[FileVersion: Set<UInt32>]]
  /// The payloads in transit.
  var flying: [(from: Int, to: Int, bytes: [UInt8])] = []
  var now = Instant.zero
  var lifetimes: UInt64 = 0
  var pulls = 0

  init(seed: UInt64, pendingLimit: Int) {
    self.pendingLimit = pendingLimit
    generator = SplitMix64(seed: seed)
    holdings = (0..<Self.size).map { Holdings(generation: UInt64($0), pendingLimit: pendingLimit) }
    views = (0..<Self.size).map { AvailabilityView(local: MemberID(rawValue: UInt64($0))) }
    truth = Array(repeating: [:], count: Self.size)
  }

  func id(_ node: Int) -> MemberID { MemberID(rawValue: UInt64(node)) }

  mutating func random(_ count: Int) -> Int { Int.random(in: 0..<count, using: &generator) }

  mutating func step() throws {
    now += .milliseconds(50)
    for node in 0..<Self.size {
      for _ in 0..<random(6) { change(node) }
      if random(3) == 0 { gossip(node) }
    }
    try deliver()
    if random(4) == 0 { try synchronise(random(Self.size)) }
    if random(200) == 0 { restart(random(Self.size)) }
    if random(150) == 0 { lose(random(Self.size)) }
  }

  private mutating func change(_ node: Int) {
    let version = version(UInt64(random(12)), change: UInt64(random(2)))
    let first = UInt32(random(random(2) == 0 ? 70 : 3000))
    for index in first..<(first + UInt32(random(10))) {
      let key = BlockKey(version: version, index: index)
      if random(100) < 60 {
        holdings[node].insert(key)
        truth[node][version, default: []].insert(index)
      } else {
        holdings[node].remove(key)
        truth[node][version]?.remove(index)
      }
    }
    guard random(60) == 0 else { return }
    holdings[node].removeVersion(version)
    truth[node][version] = nil
  }

  private mutating func gossip(_ node: Int) {
    let delta = holdings[node].takeDelta(limitBytes: 100 + random(800))
    let payload = delta ?? (random(4) == 0 ? holdings[node].reminder : nil)
    guard let bytes = payload else { return }
    for other in 0..<Self.size where other != node && random(100) < 80 {
      flying.append((node, other, bytes))
      if random(20) == 0 { flying.append((node, other, bytes)) }
    }
  }

  /// Delivers some of the payloads in transit, in random order.
  private mutating func deliver() throws {
    flying.shuffle(using: &generator)
    let later = flying.count / 3
    for (from, to, bytes) in flying.dropFirst(later) {
      try views[to].apply(bytes, from: id(from), now: now)
    }
    flying.removeLast(flying.count - later)
  }

  /// Runs one node's due pulls over an unreliable connection while the owner keeps changing.
  private mutating func synchronise(_ node: Int) throws {
    for member in views[node].needsSync(now: now, limit: 2) {
      guard var pull = views[node].beginPull(from: member, now: now) else { continue }
      pulls += 1
      let owner = Int(member.rawValue)
      while let request = pull.request {
        guard random(30) > 0 else {
          views[node].end(&pull, now: now)
          break
        }
        let answer = holdings[owner].response(to: try SyncRequest(decoding: request.encoded))
        if random(4) == 0 { change(owner) }
        if random(4) == 0, let bytes = holdings[owner].takeDelta(limitBytes: 500) {
          try views[node].apply(bytes, from: member, now: now)
        }
        let decoded = try SyncResponse(decoding: answer.encoded)
        try views[node].receive(decoded, in: &pull, now: now)
      }
    }
  }

  /// Restarts a node with its disk contents, unnoticed by the others.
  private mutating func restart(_ node: Int) {
    lifetimes += 1
    holdings[node] = Holdings(
      generation: 5000 + lifetimes, pendingLimit: pendingLimit)
    let blocks = truth[node].flatMap { version, indices in
      indices.map { BlockKey(version: version, index: $0) }
    }
    holdings[node].load(blocks)
  }

  /// Makes a node declare a random other node dead.
  private mutating func lose(_ node: Int) { views[node].forget(id(random(Self.size))) }

  /// Sends all pending changes without loss and runs one round of pulls.
  mutating func settle() throws {
    for node in 0..<Self.size {
      while let bytes = holdings[node].takeDelta(limitBytes: 900) {
        for other in 0..<Self.size where other != node { flying.append((node, other, bytes)) }
      }
    }
    while !flying.isEmpty { try deliver() }
    for node in 0..<Self.size {
      for other in 0..<Self.size where other != node {
        let reminder = AvailabilityDelta(summary: holdings[other].summary).encoded
        try views[node].apply(reminder, from: id(other), now: now)
      }
      for member in views[node].needsSync(now: now + .seconds(60)) {
        try views[node].pull(member, from: holdings[Int(member.rawValue)], now: now + .seconds(60))
      }
    }
  }
}

@Suite struct ConvergenceTests {
  @Test("all views converge to the cached blocks despite any losses", arguments: 1...12)
  func converges(seed: UInt64) throws {
    var cluster = Cluster(seed: seed, pendingLimit: seed % 3 == 0 ? 6 : 4096)
    for _ in 0..<120 { try cluster.step() }
    try cluster.settle()
    #expect(cluster.pulls > 0)
    for node in 0..<Cluster.size {
      let truth = cluster.truth[node].filter { !$0.value.isEmpty }
      #expect(Set(cluster.holdings[node].versions) == Set(truth.keys))
      for other in 0..<Cluster.size where other != node {
        let view = cluster.views[other]
        let id = cluster.id(node)
        #expect(view.isExact)
        for (version, indices) in truth {
          #expect(view.held(version, by: id).indices == indices.sorted())
        }
        // The view is exact, so the next comparison takes one small response.
        let sizes = try cluster.views[other].pull(id, from: cluster.holdings[node])
        #expect(sizes == [25])
      }
    }
  }
}
