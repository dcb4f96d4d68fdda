import NFSv4
import Testing

@Suite struct DESTROY_CLIENTIDTests {
  @Test("arguments match the RFC's XDR definition")
  func arguments() {
    expectWire(
      DESTROY_CLIENTID4args(clientid: 0x1_0000_0002),
      [
        1, 2,
      ])
  }
}
