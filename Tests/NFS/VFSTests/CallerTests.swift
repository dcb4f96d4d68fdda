import ONCRPC
import Support
import Telemetry
import TestSupport
import Testing
import VFS

@Suite struct CallerTests {
  private let problems = ProblemTracker(logger: quiet)

  @Test("a member has no transport security to which an export's xprtsec could apply")
  func member() {
    let client = Caller(
      principal: .none, address: [10, 0, 0, 1], isPrivileged: true, transport: .plain)
    let member = Caller(
      principal: .none, address: [10, 0, 0, 1], isPrivileged: true, member: 7, transport: .plain)
    #expect(client.transport == .plain)
    #expect(member.transport == nil)
  }

  @Test("a refused port is reported with the client's address, even if that is malformed")
  func refusedPort() {
    for address: HostAddress in [[10, 0, 0, 1], []] {
      problems.reportUnprivileged(
        Caller(principal: .none, address: address, isPrivileged: true), using: "/data")
    }
    #expect(Set(problems.active.map(\.subject)) == ["client 10.0.0.1", "client unknown"])
    #expect(problems.counts == ["client_mount_options": 2])
  }

  @Test("a refused transport is reported with the mount option that the client used")
  func refusedTransport() {
    let caller = Caller(
      principal: .none, address: [10, 0, 0, 1], isPrivileged: true, transport: .tls)
    problems.reportTransport(of: caller, using: "/data")
    #expect(problems.active.map(\.detail) == ["/data does not accept xprtsec=tls"])
  }
}
