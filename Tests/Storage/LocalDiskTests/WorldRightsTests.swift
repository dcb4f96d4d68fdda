import Exports
import NFSv4
import NIOCore
import Testing
import XDR

@testable import Accounts
@testable import LocalDisk

@Suite struct WorldRightsTests {
  struct Row: Sendable, CustomTestStringConvertible {
    let testDescription: String
    let mode: UInt32
    let acls: [String: [UInt8]]
    let rights: WorldRights

    init(_ name: String, _ mode: UInt32, _ acls: [String: [UInt8]], _ rights: WorldRights) {
      testDescription = name
      self.mode = mode
      self.acls = acls
      self.rights = rights
    }
  }

  private static func posix(user: UInt16 = 7, group: UInt16 = 5) -> [String: [UInt8]] {
    var acl = PosixACL(mode: 0o755)
    acl.users = [PosixACL.Named(id: 1000, rights: user)]
    acl.group = group
    acl.mask = 7
    return ["system.posix_acl_access": acl.encoded]
  }

  private static func nfs4(_ entries: Nfsace4...) -> [String: [UInt8]] {
    var encoder = XDREncoder(ByteBuffer())
    encoder.array(entries) { $0.encode(to: &$1) }
    return ["system.nfs4_acl": Array(encoder.finishContiguous().readableBytesView)]
  }

  private static func allow(_ who: String) -> Nfsace4 {
    Nfsace4(
      type: ACE4.ACCESS_ALLOWED_ACE_TYPE, flag: 0, accessMask: ACE4.READ_DATA | ACE4.EXECUTE,
      who: Array(who.utf8))
  }

  private static func deny(_ mask: UInt32, flag: UInt32 = 0) -> Nfsace4 {
    Nfsace4(type: ACE4.ACCESS_DENIED_ACE_TYPE, flag: flag, accessMask: mask, who: Array("7".utf8))
  }

  private static let both: WorldRights = [.read, .execute]
  private static let everyone = allow("EVERYONE@")

  static let rows: [Row] = [
    Row("a plain file", 0o644, [:], .read),
    Row("a set-user-ID program", 0o4755, [:], both),
    Row("writable by all", 0o666, [:], .read),
    Row("only the owner may execute", 0o744, [:], .read),
    Row("an unlisted directory", 0o711, [:], .execute),
    Row("closed to the owner", 0o044, [:], []),
    Row("closed to the group", 0o604, [:], []),
    Row("closed to others", 0o640, [:], []),
    Row("a POSIX ACL that adds rights", 0o775, posix(), both),
    Row("a POSIX ACL that excludes a user", 0o775, posix(user: 0), []),
    Row("a POSIX ACL that lets a user only read", 0o775, posix(user: 4), .read),
    Row("a POSIX ACL whose mask hides a closed group", 0o775, posix(group: 0), []),
    Row("a default ACL", 0o755, ["system.posix_acl_default": []], both),
    Row("an NFSv4 ACL for everyone", 0o755, nfs4(allow("7"), everyone), both),
    Row("an NFSv4 ACL that is wider than the mode", 0o750, nfs4(everyone), []),
    Row("an NFSv4 ACL for one user", 0o777, nfs4(allow("7")), []),
    Row("an NFSv4 ACL that denies reading", 0o755, nfs4(deny(ACE4.READ_DATA), everyone), .execute),
    Row("an NFSv4 ACL that denies writing", 0o755, nfs4(deny(ACE4.WRITE_DATA), everyone), both),
    Row(
      "a denial that is only inherited", 0o755,
      nfs4(deny(ACE4.READ_DATA, flag: ACE4.INHERIT_ONLY_ACE), everyone), both),
    Row("an empty NFSv4 ACL", 0o644, nfs4(), .read),
    Row("a malformed POSIX ACL", 0o755, ["system.posix_acl_access": [1]], []),
    Row("a malformed NFSv4 ACL", 0o755, ["system.nfs4_acl": [1]], []),
    Row("an unknown kind of ACL", 0o755, ["system.richacl": []], []),
  ]

  @Test("every user has a right only if neither the mode nor an ACL withholds it", arguments: rows)
  func rights(row: Row) {
    #expect(WorldRights(mode: row.mode, acls: row.acls) == row.rights)
  }
}
