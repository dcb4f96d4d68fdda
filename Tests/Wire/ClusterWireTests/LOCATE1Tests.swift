import ClusterWire
import TestWire
import Testing

@Suite struct LOCATE1Tests {
  @Test("arguments match the protocol's XDR definition")
  func arguments() {
    expectWire(
      LOCATE1args(
        file: Fixture.blockFile, index: 9, rank: 11, turn: 1, excluded: [1, 0x2_0000_0003]),
      Fixture.blockFileWords + [9, 11, 1, 2, 0, 1, 2, 3],
      [
        Corruption(11, 0x11, .tooLong(claimed: 0x11, limit: 16))
      ])
  }

  @Test("a result contains either a parent or LOCATE1_NOBODY")
  func results() {
    expectWire(
      LOCATE1res.parent(member: 0x1_0000_0002, rank: 250), [0, 1, 2, 250],
      [Corruption(0, 2, .badEnumeration(type: "locate1_status", value: 2))])
    expectWire(LOCATE1res.nobody, [1])
  }
}
