import NFSv4
import Testing

@Suite("DEALLOCATE")
struct DEALLOCATETests {
  @Test("the arguments match the RFC's XDR definition")
  func arguments() throws {
    try expectWire(
      DEALLOCATE4args(stateid: WireSample.stateid, offset: 1, length: 2),
      """
      00000007  stateid.seqid
      0102030405060708090a0b0c  stateid.other
      0000000000000001  offset
      0000000000000002  length
      """)
  }

  @Test("the result contains only a status")
  func result() throws {
    #expect(DEALLOCATE.Resok.self == Void4.self)
  }
}
