import NFSv4
import Testing

@Suite struct CB_WANTS_CANCELLEDTests {
  @Test("arguments match the RFC's XDR definition")
  func arguments() {
    expectWire(
      CB_WANTS_CANCELLED4args(
        contendedWantsCancelled: true, resourcedWantsCancelled: false),
      [
        1, 0,
      ],
      [
        Corruption(0, 2, .badBoolean(2)),
        Corruption(1, 2, .badBoolean(2)),
      ])
  }
}
