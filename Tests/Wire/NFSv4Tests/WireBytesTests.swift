import NFSv4
import Testing

@Suite("WireBytes")
struct WireBytesTests {
  @Test("lines are parsed into bytes, and each marked field into an offset")
  func lines() {
    let wire = WireBytes(
      """
      0000000000000001  cookie
      00000002  !type
      6100  a
      """)
    #expect(wire.bytes == [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 2, 0x61, 0])
    #expect(wire.strictOffsets == [8])
  }

  @Test("expectWire fails if the encoding differs from the given bytes")
  func otherBytes() {
    withKnownIssue { try expectWire(NfsFtype4.NF4DIR, "00000003  !type") }
  }
}
