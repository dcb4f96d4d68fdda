import NFSv4
import Testing

@Suite("LOOKUP")
struct LOOKUPTests {
  @Test("the arguments match the RFC's XDR definition")
  func arguments() throws {
    try expectWire(
      LOOKUP4args(objname: Array("file.c".utf8)),
      """
      00000006  !objname length
      66696c652e630000  objname
      """)
  }

  @Test("the result contains only a status")
  func result() throws {
    #expect(LOOKUP.Resok.self == Void4.self)
  }

  @Test("an overlong name is decoded, so that the operation can reject it")
  func longNames() throws {
    for count in [255, 256, 4097, 1 << 20] {
      let bytes = LOOKUP4args(objname: Array(repeating: 0x61, count: count)).xdr
      #expect(try LOOKUP4args(xdr: bytes).objname.count == count)
    }
  }
}
