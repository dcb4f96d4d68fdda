import NFSv4
import Testing

@Suite("LOCKT")
struct LOCKTTests {
  @Test("the arguments match the RFC's XDR definition")
  func arguments() throws {
    try expectWire(
      LOCKT4args(locktype: .READ_LT, offset: 1, length: 2, owner: WireSample.owner),
      """
      00000001  !locktype
      0000000000000001  offset
      0000000000000002  length
      1122334455667788  owner.clientid
      00000003  !owner.owner length
      6f776e00  owner.owner
      """)
  }

  @Test("the result contains only a status")
  func result() throws {
    #expect(LOCKT.Resok.self == Void4.self)
  }

  @Test("NFS4ERR_DENIED includes the conflicting lock")
  func denied() throws {
    try LOCKTests.expectDenial(of: LOCKT.self)
  }

  @Test("NFS4ERR_DENIED is well formed when the conflicting lock is unknown")
  func deniedByNobody() throws {
    try expectRefusal(LOCKT.self, .NFS4ERR_DENIED, LOCKTests.unknownLock)
  }

  @Test("other errors contain only a status")
  func otherErrors() throws {
    try expectRefusal(LOCKT.self, .NFS4ERR_INVAL, "")
  }
}
