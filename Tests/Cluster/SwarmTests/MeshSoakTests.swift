import Placement
import Support
import TestSupport
import Testing

@testable import Swarm

/// Peers that fail, lie and restart while the others read.
@Suite struct MeshSoakTests {
  private let members = (1...8).map { neighbor(UInt64($0)) }

  @Test(
    "the other peers get every block despite any faults in two of eight",
    arguments: UInt64(1)...scaled(10, full: 40))
  func faults(seed: UInt64) {
    var random = SplitMix64(seed: seed)
    let file = exchanged(seed, blocks: 24)
    let mesh = Mesh(members)
    for one in mesh.peers.keys.sorted() {
      mesh.want(one, file, 0..<24, isDemand: Bool.random(using: &random))
      mesh.run(atMost: .milliseconds(Int.random(in: 0...6, using: &random)))
    }
    let bad = Set((1...8).shuffled(using: &random).prefix(2).map { member($0) })
    for one in bad.sorted() {
      mesh.run(atMost: .milliseconds(Int.random(in: 0...30, using: &random)))
      switch Int.random(in: 0..<6, using: &random) {
      case 0: mesh.faults[one] = .silent
      case 1: mesh.faults[one] = .frozen
      case 2: mesh.faults[one] = .wrong
      case 3: mesh.faults[one] = .refusing(.missing)
      case 4: mesh.faults[one] = .refusing(.busy)
      default: mesh.remove(one)
      }
    }
    // Prefetches finally become demand reads.
    for one in mesh.peers.keys.sorted() { mesh.want(one, file, 0..<24) }
    mesh.run(atMost: .seconds(20), until: isDone(file, bad))
    #expect(isDone(file, bad)(mesh), "seed \(seed)")
    #expect(mesh.now < .seconds(5), "seed \(seed): \(mesh.now)")
    #expect(mesh.failures.isEmpty && mesh.reportedCorrupt.isSubset(of: bad), "seed \(seed)")
    let sends = mesh.originSends.values.reduce(0, +)
    #expect(sends <= 24 * 4, "seed \(seed): the metadata server sent \(sends) blocks")
  }

  @Test("a peer that announces blocks it lacks costs only one failed request")
  func boaster() throws {
    let file = exchanged(7, blocks: 24)
    let mesh = Mesh(members)
    try mesh.claim(member(3), holds: (0..<24).map(file.key))
    mesh.faults[member(3)] = .refusing(.missing)
    for one in mesh.peers.keys.sorted() { mesh.want(one, file, 0..<24) }
    mesh.run(atMost: .seconds(10), until: isDone(file, [member(3)]))
    #expect(isDone(file, [member(3)])(mesh) && mesh.now < .seconds(2), "\(mesh.now)")
    #expect(mesh.failures.isEmpty)
  }

  @Test("a peer that restarts with an empty cache gets every block and stalls no other")
  func flaps() {
    let file = exchanged(7, blocks: 40)
    let mesh = Mesh(members)
    for one in mesh.peers.keys.sorted() { mesh.want(one, file, 0..<40) }
    for _ in 0..<10 {
      mesh.run(atMost: .milliseconds(12))
      mesh.remove(member(5))
      mesh.run(atMost: .milliseconds(12))
      mesh.insert(neighbor(5))
      mesh.want(member(5), file, 0..<40)
    }
    mesh.run(atMost: .seconds(10), until: isDone(file, []))
    #expect(isDone(file, [])(mesh) && mesh.failures.isEmpty)
    #expect(mesh.now < .seconds(3), "\(mesh.now)")
  }

  @Test("a peer that drops a file midway does not keep others from getting it")
  func givesUp() {
    let file = exchanged(7, blocks: 40)
    for number: UInt64 in 1...8 {
      let mesh = Mesh(members)
      for one in mesh.peers.keys.sorted() { mesh.want(one, file, 0..<40) }
      mesh.run(atMost: .milliseconds(20))
      mesh.forget(file.version, by: member(number))
      #expect(mesh.peers[member(number)]?.wantedCount == 0)
      #expect(mesh.failures.values.allSatisfy { $0 == .versionGone })
      mesh.run(atMost: .seconds(10), until: isDone(file, [member(number)]))
      #expect(isDone(file, [member(number)])(mesh) && mesh.now < .seconds(2), "\(mesh.now)")
    }
  }

  @Test("rate-limited peers distribute the file without exceeding their limits")
  func limitedEgress() {
    let file = exchanged(7, blocks: 8)
    var settings = Exchange.Settings()
    settings.uploads.bytesPerSecond = Double(blockBytes) * 20
    let mesh = Mesh(members, settings: settings)
    for one in mesh.peers.keys.sorted() { mesh.want(one, file, 0..<8) }
    mesh.run(atMost: .seconds(20), until: isDone(file, []))
    #expect(isDone(file, [])(mesh) && mesh.failures.isEmpty)
    // Allow for a burst of half a second's worth, and for one block of overdraft.
    for sent in mesh.uploads.values {
      #expect(Double(sent) <= 20 * mesh.now.sinceOrigin.inSeconds + 11)
    }
  }

  @Test(
    "a member that lies about its load and another's slowness blocks no download",
    arguments: [(capacity: 1e18, queueSeconds: 0.0), (1, 1e9), (.infinity, -1), (0, .nan)])
  func loadLiar(capacity: Double, queueSeconds: Double) {
    let file = exchanged(7, blocks: 40)
    let mesh = Mesh(members)
    for one in mesh.peers.keys.sorted() {
      for other in members {
        mesh.peers[one]?.neighborhood.setLoad(other.id, capacity: 1e8, queueSeconds: 0)
      }
      mesh.peers[one]?.neighborhood.setLoad(
        member(3), capacity: capacity, received: capacity, queueSeconds: queueSeconds,
        slowDownloader: member(4))
    }
    for one in mesh.peers.keys.sorted() { mesh.want(one, file, 0..<40) }
    mesh.run(atMost: .seconds(10), until: isDone(file, []))
    #expect(isDone(file, [])(mesh) && mesh.failures.isEmpty)
    #expect(mesh.originSends.values.allSatisfy { $0 == 1 })
  }

  @Test(
    "no wait cycle forms even if trackers assign arbitrary parents and ranks",
    arguments: UInt64(1)...24)
  func arbitraryTrackers(seed: UInt64) {
    var random = SplitMix64(seed: seed)
    let ranks: [UInt32] = seed % 3 == 0 ? [7] : [0, 1, 2, 3, 4, 5, 6, 0x100_0001, .max]
    let file = exchanged(seed, blocks: 12)
    let mesh = Mesh(members)
    mesh.forgedReply = {
      let parent = member(UInt64.random(in: 1...8, using: &random))
      return LocateReply.parent(parent, Rank(ranks.randomElement(using: &random) ?? 0))
    }
    // Prefetches have no time limit, so a cycle would last forever.
    for one in mesh.peers.keys.sorted() { mesh.want(one, file, 0..<12, isDemand: false) }
    mesh.run(atMost: .seconds(1))
    #expect(isDone(file, [])(mesh) && mesh.failures.isEmpty)
    #expect(mesh.unansweredCount == 0)
    #expect(mesh.peers.values.allSatisfy { $0.counts.abandonedSources == 0 })
  }
}
