import NFSv4
import Testing

@Suite("SECINFO_NO_NAME")
struct SECINFO_NO_NAMETests {
  @Test("the arguments match the RFC's XDR definition")
  func arguments() throws {
    try expectWire(
      SECINFO_NO_NAME4args(style: .SECINFO_STYLE4_PARENT),
      """
      00000001  !style
      """)
  }

  @Test("the result is that of SECINFO")
  func result() {
    #expect(SECINFO_NO_NAME.Resok.self == SECINFO4resok.self)
  }
}
