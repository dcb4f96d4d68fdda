import NFSv4
import Testing

@Suite("DELEGPURGE")
struct DELEGPURGETests {
  @Test("the arguments match the RFC's XDR definition")
  func arguments() throws {
    try expectWire(
      DELEGPURGE4args(clientid: 9),
      """
      0000000000000009  clientid
      """)
  }

  @Test("the result contains only a status")
  func result() throws {
    #expect(DELEGPURGE.Resok.self == Void4.self)
  }
}
