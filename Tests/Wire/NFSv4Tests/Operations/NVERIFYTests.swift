import NFSv4
import Testing

@Suite("NVERIFY")
struct NVERIFYTests {
  @Test("the arguments match the RFC's XDR definition")
  func arguments() throws {
    try expectWire(
      NVERIFY4args(objAttributes: WireSample.fattr),
      """
      00000001  !obj_attributes.attrmask words
      00000010  obj_attributes.attrmask[0]
      00000008  !obj_attributes.attr_vals length
      0000000000001000  size
      """)
  }

  @Test("the result contains only a status")
  func result() throws {
    #expect(NVERIFY.Resok.self == Void4.self)
  }
}
