import NFSv4
import Testing

@Suite("OPENATTR")
struct OPENATTRTests {
  @Test("the arguments match the RFC's XDR definition")
  func arguments() throws {
    try expectWire(
      OPENATTR4args(createdir: true),
      """
      00000001  !createdir
      """)
  }

  @Test("the result contains only a status")
  func result() throws {
    #expect(OPENATTR.Resok.self == Void4.self)
  }
}
