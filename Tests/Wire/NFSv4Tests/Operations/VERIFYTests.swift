import NFSv4
import Testing

@Suite("VERIFY")
struct VERIFYTests {
  @Test("the arguments match the RFC's XDR definition")
  func arguments() throws {
    try expectWire(
      VERIFY4args(objAttributes: WireSample.fattr),
      """
      00000001  !obj_attributes.attrmask words
      00000010  obj_attributes.attrmask[0]
      00000008  !obj_attributes.attr_vals length
      0000000000001000  size
      """)
  }

  @Test("the result contains only a status")
  func result() throws {
    #expect(VERIFY.Resok.self == Void4.self)
  }
}
