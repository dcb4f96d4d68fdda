import Placement
import Support
import Testing

@testable import Swarm

@Suite struct NeighborhoodTests {
  /// Two zones, each with two racks of three members. Members 1 to 3 are in the first rack.
  private let places: [Neighbor] = (0..<12).map { index in
    neighbor(
      UInt64(index + 1), zone: index < 6 ? "east" : "west", rack: "r\(index / 3)")
  }
  private let flat = (1...8).map { neighbor(UInt64($0)) }
  private let chunks = (0..<200).map { chunk(1, UInt32($0)) }

  private func trackerID(_ chunk: Chunk, _ members: [Neighbor], local: UInt64 = 99) -> MemberID? {
    var view = Neighborhood(local: local, of: members + [neighbor(99, isServing: false)])
    return view.trackers(of: chunk, avoiding: []).last?.trackerID
  }

  @Test("a lone peer is its own tracker")
  func alone() {
    var view = Neighborhood(local: neighbor(1))
    #expect(view.trackers(of: chunk(1)).map(\.trackerID) == [member(1)])
  }

  @Test("likely parents are 16 serving members, also after membership changes")
  func likelyParents() throws {
    var view = Neighborhood(local: 1, of: (1...40).map { neighbor($0, isServing: $0 != 2) })
    let likely = view.likelyParents()
    #expect(likely.count == 16 && !likely.contains(member(1)) && !likely.contains(member(2)))
    view.remove(try #require(likely.first))
    let others = view.likelyParents()
    #expect(others.count == 16 && others.starts(with: likely.dropFirst()))
  }

  @Test("members of the same rack are the most likely parents")
  func likelyParentsInRack() {
    var view = Neighborhood(local: 5, of: places)
    let likely = view.likelyParents()
    #expect(Set(likely.prefix(2)) == [member(4), member(6)] && likely.count == 11)
  }

  @Test("all members find the same tracker")
  func agreement() throws {
    for chunk in chunks {
      let trackerID = try #require(self.trackerID(chunk, flat))
      for one in flat {
        var view = Neighborhood(local: one.id.rawValue, of: flat.reversed())
        let found = view.trackers(of: chunk, avoiding: [])
        #expect(found.map(\.trackerID) == [trackerID])
      }
    }
  }

  @Test("a chunk has a zone tracker and a cluster tracker, which are asked in that order")
  func tiers() throws {
    var zoneHomes: [Chunk: Set<MemberID>] = [:]
    for one in places {
      var view = Neighborhood(local: one.id.rawValue, of: places)
      view.setOrigin(mds, locality: Locality(zone: "south"))
      for chunk in chunks {
        let path = view.trackers(of: chunk, avoiding: [])
        #expect(path.map(\.reach) == path.map(\.reach).sorted())
        #expect(Set(path.map(\.trackerID)).count == path.count)
        #expect(!path.dropFirst().contains { $0.trackerID == one.id })
        #expect(path.last?.reach == .elsewhere)
        for tier in path { #expect(view.distance(to: tier.trackerID) <= tier.reach) }
        if path.first?.reach == .sameZone, one.locality.zone == "east" {
          zoneHomes[chunk, default: []].insert(try #require(path.first?.trackerID))
        }
      }
    }
    #expect(!zoneHomes.isEmpty)
    #expect(zoneHomes.values.allSatisfy { $0.count == 1 }, "a zone agrees on its tracker")
  }

  @Test("in the MDS's tier, the tracker is one of the members nearest to the MDS")
  func originTier() {
    for one in places {
      var view = Neighborhood(local: one.id.rawValue, of: places)
      view.setOrigin(mds, locality: Locality(zone: "east", rack: "r1"))
      for chunk in chunks {
        let path = view.trackers(of: chunk, avoiding: [])
        guard let last = path.last else { continue }
        if one.locality.zone == "west", last.reach == .elsewhere {
          #expect([4, 5, 6].map(member).contains(last.trackerID))
        }
        // Members of the MDS's zone never ask a tracker in the other zone.
        if one.locality.zone == "east" {
          #expect(path.allSatisfy { $0.trackerID.rawValue <= 6 })
        }
      }
    }
  }

  @Test("if the MDS's rack has no peers, trackers are chosen from its zone")
  func originZone() {
    var view = Neighborhood(local: 7, of: places)
    view.setOrigin(mds, locality: Locality(zone: "east", rack: "other"))
    for chunk in chunks {
      let last = view.trackers(of: chunk, avoiding: []).last
      #expect(last?.reach == .elsewhere && (last?.trackerID.rawValue ?? 99) <= 6)
    }
  }

  @Test("only a departed member's chunks change tracker, and they return when it rejoins")
  func minimalMovement() {
    var view = Neighborhood(local: 99, of: flat + [neighbor(99, isServing: false)])
    let before = chunks.map { view.trackers(of: $0, avoiding: []).first?.trackerID }
    view.remove(member(3))
    for (chunk, previous) in zip(chunks, before) {
      let trackerID = view.trackers(of: chunk, avoiding: []).first?.trackerID
      #expect(previous == member(3) ? trackerID != previous : trackerID == previous)
    }
    view.insert(neighbor(3))
    #expect(chunks.map { view.trackers(of: $0, avoiding: []).first?.trackerID } == before)
  }

  @Test("a skipped tracker is replaced without moving other chunks")
  func avoided() {
    var view = Neighborhood(local: 99, of: flat + [neighbor(99, isServing: false)])
    var without = view
    without.remove(member(3))
    for chunk in chunks {
      let trackerID = view.trackers(of: chunk, avoiding: [member(3)]).first?.trackerID
      #expect(trackerID == without.trackers(of: chunk, avoiding: []).first?.trackerID)
    }
  }

  @Test("a peer is its own tracker if all others are skipped")
  func allAvoided() {
    var view = Neighborhood(local: 1, of: flat)
    let others = Set(flat.map(\.id)).subtracting([member(1)])
    for chunk in chunks {
      #expect(view.trackers(of: chunk, avoiding: others).map(\.trackerID) == [member(1)])
    }
  }

  @Test("a member that does not serve is never a tracker")
  func notServing() {
    let members = flat.map { neighbor($0.id.rawValue, isServing: $0.id.rawValue % 2 == 0) }
    for chunk in chunks { #expect((trackerID(chunk, members)?.rawValue ?? 1) % 2 == 0) }
  }

  @Test("a member that sends slowly stays a tracker, so that its records of chains are not lost")
  func slowSender() {
    var view = Neighborhood(local: 99, of: flat + [neighbor(99, isServing: false)])
    func trackers() -> [MemberID?] {
      (0..<100).map { view.trackers(of: chunk(1, $0 * Chunk.chunksPerGroup)).first?.trackerID }
    }
    let before = trackers()
    view.setLoad(member(2), capacity: 1e6, received: 1e7, queueSeconds: 0)
    #expect(view.sendsSlowly(member(2)), "its own download rate is the only comparison")
    #expect(!view.canFeed(member(2)) && trackers() == before)
  }

  @Test("small differences in capacity do not change trackers")
  func coarse() {
    var view = Neighborhood(local: 99, of: flat + [neighbor(99, isServing: false)])
    let before = chunks.map { view.trackers(of: $0, avoiding: []).first?.trackerID }
    for (index, one) in flat.enumerated() {
      view.setLoad(one.id, capacity: 10_000_000 + Double(index) * 500_000, queueSeconds: 1)
    }
    #expect(chunks.map { view.trackers(of: $0, avoiding: []).first?.trackerID } == before)
  }

  @Test(
    "impossible load values are clamped",
    arguments: [-1, .infinity, -.infinity, .nan, .greatestFiniteMagnitude] as [Double])
  func absurdLoad(value: Double) {
    var view = Neighborhood(local: 99, of: flat + [neighbor(99, isServing: false)])
    for one in flat { view.setLoad(one.id, capacity: value, queueSeconds: value) }
    #expect(view.time(toSend: blockBytes) > Duration.zero)
    for one in view.members.values {
      #expect(one.capacityBytesPerSecond >= 0)
      #expect(one.queueSeconds >= 0 && one.queueSeconds <= 60)
    }
    for chunk in chunks { #expect(!view.trackers(of: chunk, avoiding: []).isEmpty) }
  }

  @Test("updating a member keeps its known load")
  func loadStays() {
    var view = Neighborhood(local: 1, of: flat)
    view.setLoad(member(2), capacity: 5_000_000, queueSeconds: 3)
    view.insert(neighbor(2, rack: "r"))
    #expect(view.members[member(2)]?.capacityBytesPerSecond == 5_000_000)
    #expect(view.members[member(2)]?.queueSeconds == 3)
    #expect(view.members[member(2)]?.locality.rack == "r")
  }

  @Test("only a link far below the median counts as slow, in proportion to the gap")
  func slowness() throws {
    var view = Neighborhood(local: 99, of: flat + [neighbor(99, isServing: false)])
    for one in flat { view.setLoad(one.id, capacity: 8_388_608, queueSeconds: 0) }
    view.setLoad(member(2), capacity: 6_000_000, queueSeconds: 0)
    view.setLoad(member(3), capacity: 524_288, queueSeconds: 0)
    view.setLoad(member(4), capacity: 1, queueSeconds: 0)
    let slowness = try (1...4).map { view.slowness(of: try #require(view.members[member($0)])) }
    #expect(slowness == [1, 1, 16, 64])
    #expect(view.slowness(of: neighbor(50)) == 1, "nothing is known of its link")
  }

  @Test("unknown members have no load and are at the maximum distance")
  func unknown() {
    var view = Neighborhood(local: 1, of: places)
    view.setLoad(member(77), capacity: 5, queueSeconds: 5)
    #expect(view.members[member(77)] == nil)
    #expect(view.distance(to: member(77)) == .elsewhere)
    #expect(view.distance(from: member(77), to: member(77)) == .sameAddress)
    view.remove(member(77))
    #expect(view.members.count == places.count)
  }

  @Test("a member cannot remove itself")
  func ownStays() {
    var view = Neighborhood(local: 1, of: flat)
    view.remove(member(1))
    #expect(view.members[member(1)] != nil)
  }

  @Test("a member that moves to another zone uses that zone's trackers")
  func moves() {
    var view = Neighborhood(local: 1, of: places)
    view.insert(neighbor(1, zone: "west", rack: "r3"))
    #expect(view.locality == Locality(zone: "west", rack: "r3"))
    #expect(view.distance(to: member(2)) == .elsewhere)
    #expect(view.distance(to: member(12)) == .sameRack)
    for chunk in chunks {
      guard let first = view.trackers(of: chunk, avoiding: []).first, first.reach == .sameZone
      else { continue }
      #expect(first.trackerID.rawValue >= 7)
    }
  }
}
