import Placement
import Support
import Testing

private func candidate(_ id: UInt64, _ address: UInt8, _ locality: Locality = Locality())
  -> Candidate
{
  Candidate(id: id, addresses: [[10, 0, 0, address]], locality: locality)
}

private func client(_ host: UInt8, _ locality: Locality = Locality()) -> ClientLocation {
  ClientLocation(address: [10, 0, 0, host], locality: locality)
}

@Suite struct RankingTests {
  @Test("an empty candidate list has no best candidate")
  func none() {
    #expect(Ranking.best([], for: client(1)) == nil)
    #expect(Ranking.ranked([], for: client(1)).isEmpty)
  }

  @Test("data servers are ranked by same address, then node, rack, zone and the rest")
  func nearestFirst() {
    let here = Locality(zone: "z", rack: "r", node: "n")
    let candidates = [
      candidate(5, 5), candidate(4, 4, Locality(zone: "z")),
      candidate(3, 3, Locality(zone: "z", rack: "r")), candidate(2, 2, here), candidate(1, 1),
    ]
    let ranked = Ranking.ranked(candidates, for: client(1, here))
    #expect(ranked.map(\.id) == [1, 2, 3, 4, 5])
    #expect(
      ranked.map(\.distance) == [.sameAddress, .sameNode, .sameRack, .sameZone, .elsewhere])
  }

  @Test("any of a data server's addresses counts, and IPv4 is not IPv6")
  func anyAddress() {
    var two = candidate(1, 1)
    two.addresses.append([10, 0, 0, 9])
    #expect(Ranking.distance(from: client(9), to: two) == .sameAddress)
    let six = ClientLocation(
      address: HostAddress(Array(repeating: 0, count: 12) + [10, 0, 0, 9]), locality: Locality())
    #expect(Ranking.distance(from: six, to: two) == nil)
  }

  @Test("a data server with only the other IP version is not ranked")
  func reachable() {
    let near = Locality(node: "n")
    let six = Candidate(
      id: 6, addresses: [HostAddress(Array(repeating: 6, count: 16))], locality: near)
    var both = candidate(4, 4)
    #expect(Ranking.ranked([six, both], for: client(1, near)).map(\.id) == [4])
    #expect(Ranking.best([six], for: client(1, near)) == nil)
    both.addresses.append(HostAddress(Array(repeating: 7, count: 16)))
    let place = ClientLocation(
      address: HostAddress(Array(repeating: 1, count: 16)), locality: Locality())
    #expect(Set(Ranking.ranked([six, both], for: place).map(\.id)) == [4, 6])
  }

  @Test("a client behind the same NAT address as a data server counts as on its node")
  func translated() {
    var near = candidate(1, 1)
    near.origin = [10, 244, 3, 0]
    let place = ClientLocation(address: [10, 244, 3, 0], locality: Locality())
    #expect(Ranking.distance(from: place, to: near) == .sameNode)
    #expect(Ranking.distance(from: client(7), to: near) == .elsewhere)
    near.origin = [10, 0, 0, 1]
    #expect(Ranking.distance(from: client(1), to: near) == .sameAddress)
  }

  @Test("the order of the candidates does not matter")
  func orderIndependent() {
    let candidates = (1...20).map { candidate(UInt64($0), UInt8($0)) }
    let ranked = Ranking.ranked(candidates, for: client(200))
    #expect(Ranking.ranked(candidates.reversed(), for: client(200)) == ranked)
  }

  @Test("a client keeps its data server when other candidates leave")
  func stable() throws {
    let candidates = (1...20).map { candidate(UInt64($0), UInt8($0)) }
    for host: UInt8 in 100..<150 {
      let best = try #require(Ranking.best(candidates, for: client(host)))
      for gone in candidates where gone.id != best.id {
        let left = candidates.filter { $0.id != gone.id }
        #expect(Ranking.best(left, for: client(host)) == best)
      }
    }
  }

  @Test("the less busy of the top two wins if the difference exceeds the hysteresis")
  func hysteresis() throws {
    var candidates = [candidate(1, 1), candidate(2, 2)]
    let best = try #require(Ranking.best(candidates, for: client(9)))
    let place = try #require(candidates.firstIndex { $0.id == best.id })
    candidates[place].queueSeconds = 0.3
    #expect(Ranking.best(candidates, for: client(9)) != best)
    let patient = Ranking.ranked(candidates, for: client(9), hysteresis: .milliseconds(400))
    #expect(patient.first == best)
  }

  @Test("clients are spread evenly over equal candidates")
  func spread() {
    let candidates = (1...4).map { candidate(UInt64($0), UInt8($0)) }
    var counts: [UInt64: Int] = [:]
    for high: UInt8 in 0..<10 {
      for low: UInt8 in 10..<110 {
        let place = ClientLocation(address: [10, 1, high, low], locality: Locality())
        counts[Ranking.best(candidates, for: place)?.id ?? 0, default: 0] += 1
      }
    }
    #expect(counts.count == 4)
    #expect(counts.values.allSatisfy { (150...350).contains($0) }, "\(counts)")
  }
}
