import NFSv4
import Testing

@Suite("CREATE")
struct CREATETests {
  @Test("each object type is encoded as its own union arm")
  func arguments() throws {
    try expectWire(
      CREATE4args(
        objtype: .lnk(Array("target".utf8)), objname: Array("n".utf8), createattrs: WireSample.fattr
      ),
      """
      00000005  !type
      00000006  !linkdata length
      7461726765740000  linkdata
      00000001  !objname length
      6e000000  objname
      00000001  !createattrs.attrmask words
      00000010  createattrs.attrmask[0]
      00000008  !createattrs.attr_vals length
      0000000000001000  size
      """)
    try expectWire(
      Createtype4.blk(Specdata4(specdata1: 8, specdata2: 1)),
      """
      00000003  !type
      00000008  specdata1
      00000001  specdata2
      """)
    try expectWire(
      Createtype4.chr(Specdata4(specdata1: 1, specdata2: 3)),
      """
      00000004  !type
      00000001  specdata1
      00000003  specdata2
      """)
    try expectWire(Createtype4.reg, "00000001  type")
    try expectWire(Createtype4.dir, "00000002  type")
    try expectWire(Createtype4.sock, "00000006  type")
    try expectWire(Createtype4.fifo, "00000007  type")
    try expectWire(Createtype4.attrdir, "00000008  type")
    try expectWire(Createtype4.namedattr, "00000009  type")
  }

  @Test("a link target longer than any file system allows is still decoded")
  func longLink() throws {
    let link = Createtype4.lnk([UInt8](repeating: 97, count: 5000))
    #expect(try Createtype4(xdr: link.xdr) == link)
  }

  @Test("an undefined object type is decoded, so that it can fail with NFS4ERR_BADTYPE")
  func undefinedType() throws {
    #expect(try Createtype4(xdr: Createtype4.undefined(77).xdr) == .undefined(77))
  }

  @Test("the result matches the RFC's XDR definition")
  func result() throws {
    try expectWire(
      CREATE4resok(cinfo: WireSample.cinfo, attrset: Bitmap4(0, 2)),
      """
      00000001  !cinfo.atomic
      0000000000000005  cinfo.before
      0000000000000006  cinfo.after
      00000002  !attrset words
      00000000  attrset[0]
      00000002  attrset[1]
      """)
  }
}
