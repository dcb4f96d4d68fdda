/// Resolves the node names in a scenario. The MDS is node 0, and peers are numbered from 1, rack by
/// rack and zone by zone.
struct NodeNames: Hashable, Sendable {
  /// The zone of each rack. Both are numbered from 0.
  private(set) var zoneOfRack: [Int]
  /// The rack of each peer. Both are numbered from 0.
  private(set) var rackOfPeer: [Int]

  /// Creates a layout in which all racks have the same number of peers.
  init(zoneCount: Int, racksPerZone: Int, peersPerRack: Int) {
    zoneOfRack = (0..<zoneCount * racksPerZone).map { $0 / racksPerZone }
    rackOfPeer = (0..<zoneOfRack.count * peersPerRack).map { $0 / peersPerRack }
  }

  /// Creates a layout from each peer's zone and rack names, numbered in order of appearance.
  init(peers: [(zone: String, rack: String)]) {
    var zones: [String: Int] = [:]
    var racks: [[String]: Int] = [:]
    zoneOfRack = []
    rackOfPeer = []
    for (zone, rack) in peers {
      let rackIndex = racks[[zone, rack]] ?? zoneOfRack.count
      if rackIndex == zoneOfRack.count {
        racks[[zone, rack]] = rackIndex
        zones[zone] = zones[zone] ?? zones.count
        zoneOfRack.append(zones[zone] ?? 0)
      }
      rackOfPeer.append(rackIndex)
    }
  }

  /// The node of the metadata server.
  static let mds = 0

  var peerCount: Int { rackOfPeer.count }
  var rackCount: Int { zoneOfRack.count }
  var zoneCount: Int { (zoneOfRack.max() ?? 0) + 1 }

  /// Returns the peers whose zero-based rack index satisfies `isMeant`.
  private func peers(where isMeant: (Int) -> Bool) -> [Int] {
    rackOfPeer.indices.filter { isMeant(rackOfPeer[$0]) }.map { $0 + 1 }
  }

  /// Returns the nodes for a name: `mds`, `peer-3`, `rack-1`, `zone-1`, `peers` or `all`. A rack or
  /// zone stands for its peers.
  func nodes(_ name: String) -> [Int]? {
    switch name {
    case "mds": return [Self.mds]
    case "peers": return Array(1...peerCount)
    case "all": return Array(0...peerCount)
    default: break
    }
    if let peer = Self.number(name, "peer-", peerCount) { return [peer] }
    if let rack = Self.number(name, "rack-", rackCount) { return peers { $0 == rack - 1 } }
    if let zone = Self.number(name, "zone-", zoneCount) {
      return peers { zoneOfRack[$0] == zone - 1 }
    }
    return nil
  }

  /// Returns the zero-based index of a named rack.
  func rack(_ name: String) -> Int? { Self.number(name, "rack-", rackCount).map { $0 - 1 } }

  /// The valid names, as the text after "expected" in an error message.
  var expected: String {
    "mds, peers, all, peer-1 to peer-\(peerCount), rack-1 to rack-\(rackCount), "
      + "or zone-1 to zone-\(zoneCount)"
  }

  private static func number(_ name: String, _ prefix: String, _ count: Int) -> Int? {
    guard name.hasPrefix(prefix) else { return nil }
    let digits = name.dropFirst(prefix.count)
    guard !digits.isEmpty, digits.allSatisfy({ $0.isASCII && $0.isNumber }), digits.first != "0",
      let number = Int(digits), (1...count).contains(number)
    else { return nil }
    return number
  }
}
