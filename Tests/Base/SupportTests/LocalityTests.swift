import Support
import Testing

@Suite struct LocalityTests {
  @Test(
    "distance compares the labels that both sides have, from zone to node",
    arguments: [
      (Locality(), Locality(), Distance.elsewhere),
      (Locality(node: "n"), Locality(node: "n"), .sameNode),
      (Locality(rack: "r"), Locality(rack: "r"), .sameRack),
      (Locality(zone: "z"), Locality(zone: "z"), .sameZone),
      (Locality(zone: "z"), Locality(), .elsewhere),
      (
        Locality(zone: "z", rack: "r", node: "n"), Locality(zone: "z", rack: "r", node: "n"),
        .sameNode
      ),
      (Locality(zone: "z", rack: "r", node: "n"), Locality(zone: "z", rack: "r"), .sameRack),
      (Locality(zone: "z", rack: "r"), Locality(zone: "z", rack: "s"), .sameZone),
      // Equal rack names in different zones are different racks; likewise nodes in different racks.
      (Locality(zone: "y", rack: "r"), Locality(zone: "z", rack: "r"), .elsewhere),
      (Locality(zone: "y", node: "n"), Locality(zone: "z", node: "n"), .elsewhere),
      (Locality(rack: "r", node: "n"), Locality(rack: "s", node: "n"), .elsewhere),
      // If one side has no zone label, the rack name decides.
      (Locality(zone: "z", rack: "r"), Locality(rack: "r"), .sameRack),
    ])
  func distance(client: Locality, server: Locality, expected: Distance) {
    #expect(Distance(from: client, to: server) == expected)
    #expect(Distance(from: server, to: client) == expected)
  }

  @Test("distances are ordered from near to far")
  func order() {
    let all: [Distance] = [.sameAddress, .sameNode, .sameRack, .sameZone, .elsewhere]
    #expect(all.sorted() == all)
  }
}
