import NFSv4
import Testing

@Suite("RENEW")
struct RENEWTests {
  @Test("the arguments match the RFC's XDR definition")
  func arguments() throws {
    try expectWire(
      RENEW4args(clientid: 9),
      """
      0000000000000009  clientid
      """)
  }

  @Test("the result contains only a status")
  func result() throws {
    #expect(RENEW.Resok.self == Void4.self)
  }
}
