import NFSv4
import Testing

@Suite("ACCESS")
struct ACCESSTests {
  @Test("the arguments match the RFC's XDR definition")
  func arguments() throws {
    try expectWire(
      ACCESS4args(access: [.READ, .EXECUTE]),
      """
      00000021  access
      """)
  }

  @Test("the result matches the RFC's XDR definition")
  func result() throws {
    try expectWire(
      ACCESS4resok(supported: [.READ, .LOOKUP], access: .READ),
      """
      00000003  supported
      00000001  access
      """)
  }
}
