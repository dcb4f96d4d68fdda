import Support
import Testing

@testable import Linux

@Suite struct CredentialSaltTests {
  @Test("a filer sees the same groups with a salt", arguments: [0, 1, 15, 16, 20] as [UInt32])
  func invisible(count: UInt32) {
    var user = CallerIdentity(uid: 7, gid: 8, groups: Array(100..<100 + count))
    #expect(CredentialSalt.groups(of: user, now: MonotonicClock.now()) == user.groups)
    user.salt = 0
    let sent = CredentialSalt.groups(of: user, now: MonotonicClock.now()).sorted().prefix(16)
    #expect(Set(sent + [8]) == Set(user.groups.prefix(16) + [8]))
  }

  @Test("a group that the salt displaces is found", arguments: [0, 12, 13, 15, 16] as [UInt32])
  func displaced(lowerCount: UInt32) {
    let high = UInt32.max - 1
    var user = CallerIdentity(uid: 7, gid: 8, groups: [high] + Array(100..<100 + lowerCount))
    #expect(CredentialSalt.displacedGroup(of: user) == nil)
    user.salt = 0
    let sent = CredentialSalt.groups(of: user, now: MonotonicClock.now()).sorted().prefix(16)
    let isLost = user.groups.sorted().prefix(16).contains(high) && !sent.contains(high)
    #expect(isLost == (13...15).contains(lowerCount))
    #expect(CredentialSalt.displacedGroup(of: user) == (isLost ? high : nil))
  }

  @Test("a container's usual user namespace lacks the salt's groups")
  func userNamespace() {
    #expect(CredentialSalt.isMapped(by: "         0          0 4294967295"))
    #expect(!CredentialSalt.isMapped(by: "0 100000 65536"))
    #expect(CredentialSalt.isMapped(by: "0 100000 65536\n4293918720 200000 196608"))
  }

  @Test("the salt ends after its lifetime")
  func lifetime() {
    var user = CallerIdentity(uid: 7, gid: 8, groups: [])
    user.salt = 0
    let now = MonotonicClock.now() + .seconds(3600)
    let first = CredentialSalt.groups(of: user, now: now)
    #expect(CredentialSalt.groups(of: user, now: now + .seconds(60)) != first)
  }
}
