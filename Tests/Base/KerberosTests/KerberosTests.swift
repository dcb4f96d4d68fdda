import Kerberos
import NIOCore
import Telemetry
import Testing

/// What can be tested without a realm. `ProcessTests.KerberosTests` has a real KDC.
@Suite struct KerberosTests {
  @Test("a missing keytab is named, and accepts no ticket")
  func missingKeytab() {
    let keytab = Keytab(path: "/nonexistent/keytab")
    let problem = #expect(throws: Problem.self) { try keytab.serviceKey(host: nil) }
    #expect(problem?.kind == "kerberos_keytab_unusable" && problem?.subject == keytab.path)
    #expect(throws: GSSError.self) { try SecurityContext.accept(ByteBuffer(), keytab: keytab) }
  }

  @Test("a principal that is named root does not become root")
  func root() throws {
    let realm = try #require(IDMap.domain).uppercased()
    #expect(
      try IDMap.user(ofPrincipal: Array("root@\(realm)".utf8), keytab: Keytab(path: nil)) == nil)
  }

  @Test("an owner's name maps back to its ID only in this host's domain", arguments: [false, true])
  func owners(isGroup: Bool) throws {
    let root = Array("root@\(try #require(IDMap.domain))".utf8)
    #expect(IDMap.name(of: 0, isGroup: isGroup) == root)
    #expect(IDMap.id(of: root, isGroup: isGroup) == 0)
    for name in [Array("root@other.invalid".utf8), root + [0, 1]] {
      #expect(IDMap.id(of: name, isGroup: isGroup) == nil)
    }
    #expect(IDMap.name(of: 3_999_999_999, isGroup: isGroup) == nil)
  }
}
