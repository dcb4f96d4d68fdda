import NFSv4
import Testing

@Suite struct CB_RECALL_SLOTTests {
  @Test("arguments match the RFC's XDR definition")
  func arguments() {
    expectWire(
      CB_RECALL_SLOT4args(targetHighestSlotid: 15),
      [
        0xf
      ])
  }
}
