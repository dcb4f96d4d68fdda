import NFSv4
import Testing

@Suite("DELEGRETURN")
struct DELEGRETURNTests {
  @Test("the arguments match the RFC's XDR definition")
  func arguments() throws {
    try expectWire(
      DELEGRETURN4args(delegStateid: WireSample.stateid),
      """
      00000007  deleg_stateid.seqid
      0102030405060708090a0b0c  deleg_stateid.other
      """)
  }

  @Test("the result contains only a status")
  func result() throws {
    #expect(DELEGRETURN.Resok.self == Void4.self)
  }
}
