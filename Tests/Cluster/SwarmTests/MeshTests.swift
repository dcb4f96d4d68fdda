import ClusterWire
import Placement
import Support
import Testing

@testable import Swarm

/// Several peers and the MDS exchanging messages on a virtual clock.
@Suite struct MeshTests {
  private func members(_ count: UInt64) -> [Neighbor] { (1...count).map { neighbor($0) } }

  /// Makes every peer want the whole file at the same time.
  private func storm(_ mesh: Mesh, _ file: BlockFile) {
    for one in mesh.peers.keys.sorted() { mesh.want(one, file, 0..<file.blockCount) }
  }

  @Test(
    "peers that start together get every block, and the MDS sends each block once",
    arguments: [2, 3, 8, 24] as [UInt64], [1, 2, 3] as [UInt64])
  func storm(count: UInt64, seed: UInt64) {
    let file = exchanged(seed * 31, blocks: 23)
    let mesh = Mesh(members(count))
    storm(mesh, file)
    mesh.run(atMost: .seconds(10), until: isDone(file))
    #expect(isDone(file)(mesh))
    #expect(mesh.originSends.count == 23 && mesh.originSends.values.allSatisfy { $0 == 1 })
    #expect(mesh.duplicates == 0 && mesh.failures.isEmpty && mesh.reportedCorrupt.isEmpty)
    #expect(mesh.peers.values.allSatisfy { $0.wantedCount == 0 })
  }

  @Test("the MDS sends no block twice when peers start one after another")
  func rolling() {
    let file = exchanged(5, blocks: 16)
    let mesh = Mesh(members(10))
    for one in mesh.peers.keys.sorted() {
      mesh.want(one, file, 0..<16)
      mesh.run(atMost: .milliseconds(30))
    }
    mesh.run(atMost: .seconds(10), until: isDone(file))
    #expect(isDone(file)(mesh) && mesh.originSends.values.allSatisfy { $0 == 1 })
  }

  @Test("a late reader in a warm cluster fetches nothing from the MDS")
  func latecomer() {
    let file = exchanged(5, blocks: 32)
    let mesh = Mesh(members(9))
    for one in mesh.peers.keys.sorted() where one != member(9) { mesh.want(one, file, 0..<32) }
    mesh.run(atMost: .seconds(10), until: isDone(file, [member(9)]))
    mesh.run(atMost: .seconds(30))
    let before = mesh.originSends
    mesh.want(member(9), file, 0..<32)
    mesh.run(atMost: .seconds(10), until: isDone(file))
    #expect(mesh.isComplete(member(9), file) && mesh.originSends == before)
  }

  @Test("a block enters a rack about once")
  func racks() {
    let places = (1...12).map { neighbor(UInt64($0), rack: $0 <= 6 ? "near" : "far") }
    let file = exchanged(5, blocks: 24)
    let mesh = Mesh(places, originLocality: Locality(rack: "near"))
    storm(mesh, file)
    mesh.run(atMost: .seconds(10), until: isDone(file))
    #expect(isDone(file)(mesh) && mesh.originSends.values.allSatisfy { $0 == 1 })
    // Eleven of twelve peers download from a peer, and those in the far rack from each other.
    let sent = mesh.uploads.filter { $0.key.rawValue <= 6 }.values.reduce(0, +)
    #expect(sent >= 5 * 24 + 24 && sent <= 5 * 24 + 30, "\(sent)")
  }

  @Test("the same input gives the same history")
  func deterministic() {
    let file = exchanged(5, blocks: 20)
    let runs = (0..<3).map { _ in
      let mesh = Mesh(members(12))
      storm(mesh, file)
      mesh.run(atMost: .seconds(10), until: isDone(file))
      return (mesh.lastArrival, mesh.uploads)
    }
    #expect(runs.allSatisfy { $0.0 == runs[0].0 && $0.1 == runs[0].1 })
  }

  @Test(
    "an unresponsive peer stalls others only until it is detected",
    arguments: UInt64(1)...6)
  func silent(number: UInt64) {
    let file = exchanged(7, blocks: 40)
    let mesh = Mesh(members(6))
    storm(mesh, file)
    mesh.run(atMost: .milliseconds(40))
    mesh.faults[member(number)] = .silent
    let start = mesh.now
    mesh.run(atMost: .seconds(10), until: isDone(file, [member(number)]))
    #expect(isDone(file, [member(number)])(mesh))
    // Allow for the detection and for one or two unanswered LOCATE calls.
    #expect(mesh.now - start <= .milliseconds(1550), "\(mesh.now - start)")
    #expect(mesh.failures.isEmpty)
  }

  @Test("a stalled peer delays others only briefly", arguments: UInt64(1)...6)
  func frozen(number: UInt64) {
    let file = exchanged(7, blocks: 40)
    let mesh = Mesh(members(6))
    storm(mesh, file)
    mesh.run(atMost: .milliseconds(40))
    mesh.faults[member(number)] = .frozen
    let start = mesh.now
    mesh.run(atMost: .seconds(10), until: isDone(file, [member(number)]))
    #expect(isDone(file, [member(number)])(mesh))
    #expect(
      mesh.now - start <= .milliseconds(2200),
      "\(mesh.now - start)")
    #expect(mesh.failures.isEmpty)
  }

  @Test("the others get every block whichever peer dies", arguments: UInt64(1)...6)
  func dies(number: UInt64) {
    let file = exchanged(7, blocks: 40)
    let mesh = Mesh(members(6))
    storm(mesh, file)
    mesh.run(atMost: .milliseconds(30))
    mesh.remove(member(number))
    mesh.run(atMost: .seconds(10), until: isDone(file))
    #expect(isDone(file)(mesh) && mesh.failures.isEmpty)
    #expect(mesh.now < .milliseconds(1500), "\(mesh.now)")
  }

  @Test("a peer that sends corrupt data is detected, and all readers get correct data")
  func wrong() {
    let file = exchanged(7, blocks: 40)
    var foundCount = 0
    for number: UInt64 in 1...6 {
      let mesh = Mesh(members(6))
      mesh.faults[member(number)] = .wrong
      storm(mesh, file)
      mesh.run(atMost: .seconds(10), until: isDone(file))
      #expect(isDone(file)(mesh) && mesh.failures.isEmpty)
      #expect(mesh.reportedCorrupt.isSubset(of: [member(number)]))
      foundCount += mesh.reportedCorrupt.count
    }
    // The last member of the chain uploads nothing, so it is not detected.
    #expect(foundCount >= 5)
  }

  @Test("the others get every block if one peer refuses all requests")
  func refusing() {
    let file = exchanged(7, blocks: 40)
    for refusal in [FetchRefusal.missing, .busy] {
      for number: UInt64 in 1...6 {
        let mesh = Mesh(members(6))
        mesh.faults[member(number)] = .refusing(refusal)
        storm(mesh, file)
        mesh.run(atMost: .seconds(10), until: isDone(file))
        #expect(isDone(file)(mesh) && mesh.failures.isEmpty)
        #expect(mesh.now < .seconds(2), "\(mesh.now)")
      }
    }
  }

  @Test("a peer reads everything from the MDS if all other peers refuse")
  func allRefuse() {
    let file = exchanged(7, blocks: 12)
    let mesh = Mesh(members(6))
    for number: UInt64 in 2...6 { mesh.faults[member(number)] = .refusing(.busy) }
    storm(mesh, file)
    mesh.run(atMost: .seconds(20), until: { $0.isComplete(member(1), file) })
    #expect(mesh.isComplete(member(1), file) && mesh.failures.isEmpty)
  }

  @Test("an MDS with a single upload slot is sufficient")
  func narrowOrigin() {
    let file = exchanged(7, blocks: 40)
    var originSettings = OriginExchange.Settings()
    originSettings.uploads.slots = 1
    originSettings.uploads.slotsPerMember = 1
    let mesh = Mesh(members(8), originSettings: originSettings)
    storm(mesh, file)
    mesh.run(atMost: .seconds(10), until: isDone(file))
    #expect(isDone(file)(mesh) && mesh.originSends.values.allSatisfy { $0 == 1 })
  }

  @Test("prefetched blocks arrive, and only once if a reader then asks for them")
  func ahead() {
    let file = exchanged(7, blocks: 40)
    let mesh = Mesh(members(8))
    for one in mesh.peers.keys.sorted() { mesh.want(one, file, 0..<40, isDemand: false) }
    mesh.run(atMost: .milliseconds(10))
    storm(mesh, file)
    mesh.run(atMost: .seconds(10), until: isDone(file))
    #expect(isDone(file)(mesh) && mesh.duplicates == 0)
    #expect(mesh.originSends.values.allSatisfy { $0 == 1 })
  }

  @Test("no state remains after all transfers have finished")
  func nothingLeft() {
    let file = exchanged(7, blocks: 40)
    let mesh = Mesh(members(8))
    storm(mesh, file)
    mesh.run(atMost: .seconds(5))
    for peer in mesh.peers.values {
      #expect(peer.wantedCount == 0 && peer.waitingCount == 0)
      #expect(peer.nextDeadline(now: mesh.now) == nil)
    }
    #expect(mesh.origin.waitingCount == 0 && mesh.unansweredCount == 0)
    var tables: [TableSize] = []
    for var peer in mesh.peers.values {
      peer.expire(now: .seconds(70))
      tables += peer.tableSizes
    }
    mesh.origin.expire(now: .seconds(70))
    let left = (tables + mesh.origin.tableSizes).filter { $0.entries > 0 }
    #expect(Set(left.map(\.name)) == ["neighbors"])
  }

  @Test("with trackers in several zones, the MDS sends each block once", arguments: UInt64(1)...4)
  func zones(number: UInt64) {
    let places = (UInt64(1)...12).map { neighbor($0, zone: "z\($0 % 3)", rack: "r\($0 % 6)") }
    let file = exchanged(number, blocks: 16)
    let mesh = Mesh(places, originLocality: Locality(zone: "z0", rack: "r0"))
    storm(mesh, file)
    mesh.run(atMost: .seconds(10), until: isDone(file))
    #expect(isDone(file)(mesh) && mesh.originSends.values.allSatisfy { $0 == 1 })
    #expect(mesh.peers.values.allSatisfy { $0.counts.rankRefusals == 0 })
  }
}
