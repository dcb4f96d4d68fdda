import NFSv4
import Testing

@Suite struct RECLAIM_COMPLETETests {
  @Test("arguments match the RFC's XDR definition")
  func arguments() {
    expectWire(
      RECLAIM_COMPLETE4args(oneFs: true),
      [
        1
      ],
      [
        Corruption(0, 2, .badBoolean(2))
      ])
  }
}
