import NFSv4
import Testing

@Suite("LOCK")
struct LOCKTests {
  /// The denial of LOCK or LOCKT when the conflicting lock is unknown.
  static let unknownLock = """
    0000000000000000  offset
    ffffffffffffffff  length
    00000002  !locktype
    0000000000000000  owner.clientid
    00000000  !owner.owner length
    """

  /// Checks the encoding of a conflicting lock, alone and as the denial of LOCK or LOCKT.
  static func expectDenial<Op: NfsOperation>(of operation: Op.Type) throws {
    let lock = LOCK4denied(offset: 10, length: 20, locktype: .WRITE_LT, owner: WireSample.owner)
    let wire = """
      000000000000000a  offset
      0000000000000014  length
      00000002  !locktype
      1122334455667788  owner.clientid
      00000003  !owner.owner length
      6f776e00  owner.owner
      """
    try expectWire(lock, wire)
    try expectRefusal(operation, .NFS4ERR_DENIED, wire) { lock.encode(to: &$0) }
  }

  @Test("a new lock owner is encoded with its open stateid")
  func newOwner() throws {
    try expectWire(
      LOCK4args(
        locktype: .READW_LT, reclaim: true, offset: 1, length: .max,
        locker: .openOwner(
          OpenToLockOwner4(
            openSeqid: 4, openStateid: WireSample.stateid, lockSeqid: 5, lockOwner: WireSample.owner
          ))),
      """
      00000003  !locktype
      00000001  !reclaim
      0000000000000001  offset
      ffffffffffffffff  length
      00000001  !new_lock_owner
      00000004  open_seqid
      00000007  open_stateid.seqid
      0102030405060708090a0b0c  open_stateid.other
      00000005  lock_seqid
      1122334455667788  lock_owner.clientid
      00000003  !lock_owner.owner length
      6f776e00  lock_owner.owner
      """)
  }

  @Test("an existing lock owner is encoded with its lock stateid")
  func existingOwner() throws {
    try expectWire(
      LOCK4args(
        locktype: .WRITE_LT, reclaim: false, offset: 1, length: 2,
        locker: .lockOwner(ExistLockOwner4(lockStateid: WireSample.stateid, lockSeqid: 5))),
      """
      00000002  !locktype
      00000000  !reclaim
      0000000000000001  offset
      0000000000000002  length
      00000000  !new_lock_owner
      00000007  lock_stateid.seqid
      0102030405060708090a0b0c  lock_stateid.other
      00000005  lock_seqid
      """)
  }

  @Test("the result matches the RFC's XDR definition")
  func result() throws {
    try expectWire(
      LOCK4resok(lockStateid: WireSample.stateid),
      """
      00000007  lock_stateid.seqid
      0102030405060708090a0b0c  lock_stateid.other
      """)
  }

  @Test("NFS4ERR_DENIED includes the conflicting lock")
  func denied() throws {
    try Self.expectDenial(of: LOCK.self)
  }

  @Test("NFS4ERR_DENIED is well formed when the conflicting lock is unknown")
  func deniedByNobody() throws {
    try expectRefusal(LOCK.self, .NFS4ERR_DENIED, Self.unknownLock)
  }

  @Test("other errors contain only a status")
  func otherErrors() throws {
    try expectRefusal(LOCK.self, .NFS4ERR_INVAL, "")
  }
}
