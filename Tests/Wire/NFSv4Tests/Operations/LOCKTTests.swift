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
    try expectWire(
      LOCK4denied(offset: 10, length: 20, locktype: .WRITE_LT, owner: WireSample.owner),
      """
      000000000000000a  offset
      0000000000000014  length
      00000002  !locktype
      1122334455667788  owner.clientid
      00000003  !owner.owner length
      6f776e00  owner.owner
      """)
    try expectRefusal(
      LOCKT.self, .NFS4ERR_DENIED,
      """
      000000000000000a  offset
      0000000000000014  length
      00000002  !locktype
      1122334455667788  owner.clientid
      00000003  !owner.owner length
      6f776e00  owner.owner
      """
    ) { encoder in
      LOCK4denied(offset: 10, length: 20, locktype: .WRITE_LT, owner: WireSample.owner)
        .encode(to: &encoder)
    }
  }

  @Test("NFS4ERR_DENIED is well formed when the conflicting lock is unknown")
  func deniedByNobody() throws {
    try expectRefusal(
      LOCKT.self, .NFS4ERR_DENIED,
      """
      0000000000000000  offset
      ffffffffffffffff  length
      00000002  !locktype
      0000000000000000  owner.clientid
      00000000  !owner.owner length
      """)
  }

  @Test("other errors contain only a status")
  func otherErrors() throws {
    try expectRefusal(LOCKT.self, .NFS4ERR_INVAL, "")
  }
}
