import Dispatch
import Logging
import NFSv4
import Origin
import Settings
import Support
import Synchronization
import Telemetry
import Testing
import VFS

@testable import Accounts
@testable import Exports
@testable import LocalDisk
@testable import MetadataServer
@testable import TestTree

@Suite(.timeLimit(.minutes(2))) struct NamedClientsTests {
  /// A name service and a clock. A question without an answer fails, and 10.0.0.9 hangs.
  private final class FakeService: Sendable {
    let gate = DispatchSemaphore(value: 0)
    let now = Mutex(Instant.zero)
    let answers = Mutex<[HostNames.Question: Set<String>]>([
      .names(of: "10.0.0.1"): ["a.lan"], .addresses(of: "a.lan"): ["10.0.0.1"],
      .addresses(of: "a"): ["10.0.0.1"], .members(of: "nodes"): ["a"],
      .names(of: "10.0.0.2"): ["a.lan"],
      .names(of: "10.0.0.3"): ["a.other"], .addresses(of: "a.other"): ["10.0.0.3"],
    ])
  }

  private let fixture: TreeFixture
  private let service = FakeService()
  private let problems = ProblemTracker(
    logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
  private let named: NamedClients

  init() throws {
    fixture = try TreeFixture()
    try fixture.file("export/public", "text", mode: 0o644)
    try fixture.file("export/secret", "text", mode: 0o600)
    let now: @Sendable () -> Instant = { [service] in service.now.withLock { $0 } }
    let names = HostNames(problems: problems, metrics: MetricRegistry(), now: now) {
      [service] question in
      if question == .names(of: "10.0.0.9") { service.gate.wait() }
      return service.answers.withLock { $0[question] }
    }
    named = NamedClients(names: names, now: now)
  }

  private func export(_ clients: String) throws -> ExportDefinition {
    let text = """
      role: mds
      state_dir: /state
      exports:
        - {path: \(fixture.export), pseudo: /e, serve: {private: true}, clients: [\(clients)]}
      """
    var export: ExportSettings?
    if case .mds(let settings) = try NodeSettings.read(Array(text.utf8), file: "mds.yml") {
      export = settings.exports.first
    }
    return ExportDefinition(try #require(export), named: named)
  }

  private func root(_ host: UInt8) -> Caller {
    Caller(principal: rootCaller.principal, address: [10, 0, 0, host], isPrivileged: true)
  }

  private func admits(_ host: UInt8, to export: ExportDefinition) async -> Bool {
    while export.hasLookup(.pending, for: root(host)) { await Task.yield() }
    return export.admits(root(host))
  }

  /// Returns whether the first host has lost its options by the end of the lookups that are due.
  private func isChanged(after time: Duration) async -> Bool {
    service.now.withLock { $0 += time }
    let early = named.review(keeping: [root(1).address])
    while named.names.pendingCount > 0 { await Task.yield() }
    return !early.union(named.review(keeping: [root(1).address])).isEmpty
  }

  @Test(
    "neither a forged name nor the same name in another domain matches",
    arguments: ["A.lan", "'*.LAN'", "'[a-c].l?n'", "'@nodes'"])
  func forwardCheck(pattern: String) async throws {
    let export = try export(pattern)
    for host in UInt8(1)...3 { #expect(await admits(host, to: export) == (host == 1)) }
  }

  @Test("a lookup that hangs delays only its host, which gets no laxer entry and keeps its cache")
  func hang() async throws {
    defer { service.gate.signal() }
    let export = try export("'*.lan', {host: '*', access: rw}")
    let tree = try fixture.tree([export])
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try tree.walk("e", for: root(9)) }
    #expect(await admits(1, to: export))
    let handle = try tree.walk("e/public", for: root(1)).handle
    service.now.withLock { $0 += .seconds(10) }
    #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try tree.walk("e", for: root(9)) }
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try tree.object(handle, for: root(9)) }
    #expect(problems.active.map(\.subject) == ["client 10.0.0.9"])
    #expect(tree.exported.exportIDs(forPeerAt: root(9).address).isEmpty)
    #expect(tree.exported.exportIDs(keptByPeerAt: root(9).address) == [export.exportID])
  }

  @Test(
    "a host loses its entry a minute after its removal, or an hour into an outage",
    arguments: [false, true])
  func lifetime(isOutage: Bool) async throws {
    let export = try export("'@nodes'")
    #expect(await admits(1, to: export))
    service.answers.withLock { $0[.members(of: "nodes")] = isOutage ? nil : [] }
    #expect(await !isChanged(after: .seconds(59)))
    #expect(await isChanged(after: .seconds(1)) == !isOutage)
    #expect(await isChanged(after: .seconds(3540)) == isOutage)
    #expect(await !admits(1, to: export))
  }

  @Test("a reload ends a membership at once, even during an outage", arguments: [false, true])
  func reload(isOutage: Bool) async throws {
    #expect(await admits(1, to: try export("'@nodes'")))
    service.answers.withLock { $0[.members(of: "nodes")] = isOutage ? nil : [] }
    named.names.invalidate()
    #expect(await !admits(1, to: try export("'@nodes'")))
  }

  @Test("an empty netgroup excludes a host whose name cannot be looked up")
  func emptyGroup() async throws {
    service.answers.withLock { $0[.members(of: "undefined")] = [] }
    let export = try export("'@undefined', {host: '*', access: rw}")
    #expect(await admits(4, to: export))
    #expect(export.rule(for: root(4))?.access == .readWrite)
  }

  @Test("a netgroup that the system does not have is empty, and no failure")
  func unknownGroup() {
    #expect(SystemHosts.lookUp(.members(of: "p2pnfs-no-such-group")) == [])
  }

  @Test(
    "a host that may be in a netgroup gets no laxer entry",
    arguments: ["a", HostNames.unknownMembers])
  func uncertainMember(member: String) async throws {
    service.answers.withLock {
      $0[.members(of: "nodes")] = [member, "a.other"]
      $0[.addresses(of: "a")] = []
    }
    let export = try export("'@nodes', {host: '*', access: rw}")
    #expect(await !admits(1, to: export))
    #expect(await admits(3, to: export))
    named.names.check(.members(of: "nodes"))
    #expect(problems.active.map(\.subject) == ["entry @nodes"])
  }

  @Test("a netgroup is incomplete while a group at any depth is unavailable")
  func nestedGroups() {
    var groups: [String: SystemHosts.Listing] = ["all": (["a"], ["near"]), "near": ([], ["far"])]
    #expect(SystemHosts.expand("all") { groups[$0] } == nil)
    groups["far"] = (["b"], ["all"])
    #expect(SystemHosts.expand("all") { groups[$0] } == ["a", "b"])
  }

  @Test("a relayed client has no more rights than its peer")
  func relayed() throws {
    let export = try export("{host: 10.0.0.1, access: rw, squash: none}, 10.0.0.2")
    for (client, peer) in [(UInt8(1), UInt8(2)), (2, 1), (1, 3)] {
      var caller = root(client)
      caller.relay = Caller.RelayingPeer(member: MemberID(1), address: root(peer).address)
      #expect(export.rule(for: caller) == (peer == 3 ? nil : ClientOptions()))
    }
  }

  @Test(
    "a client keeps its rights only through a peer that has all of them",
    arguments: [
      "access: ro": false, "access: rw, squash: all": false, "access: rw, squash: none": true,
    ])
  func keptRights(peer: String, isKept: Bool) throws {
    let export = try export("{host: 10.0.0.1, access: rw}, {host: 10.0.0.2, \(peer)}")
    let tree = try fixture.tree([export]).exported
    #expect(
      tree.keepsRights(of: root(1).address, through: root(2).address, in: export.exportID) == isKept
    )
  }

  @Test("a relayed client does not gain its peer's anonymous account", arguments: [1000, 65534])
  func relayedAccount(uid: Int) throws {
    let export = try export("10.0.0.1, {host: 10.0.0.2, squash: all, anonuid: \(uid)}")
    var caller = root(1)
    caller.relay = Caller.RelayingPeer(member: MemberID(1), address: root(2).address)
    #expect(export.admits(caller) == (uid == 65534))
  }

  @Test("flavors, ports and options are those of the caller's entry and flavor")
  func flavors() throws {
    let export = try export(
      """
      {host: 10.0.0.1, sec: krb5p, access: rw}, {host: 10.0.0.1, async: true}, \
      {host: 10.0.0.2, sec: krb5}, {host: 10.0.0.0/8, secure: false}
      """)
    let tree = try fixture.tree([export])
    let callers = [1, 2, 3].map(root)
    let top = try tree.exported.root()
    let offered = callers.map { tree.exported.flavors(of: top, entry: Array("e".utf8), for: $0) }
    #expect(offered == [[.krb5p, .sys], [.krb5], [.sys]])
    #expect(throws: Nfsstat4.NFS4ERR_WRONGSEC) { try tree.walk("e", for: root(2)) }
    let file = try tree.walk("e/public", for: root(1))
    #expect(tree.writer.isReadOnly(file, for: root(1)))
    #expect(
      callers.map { tree.writer.isAsync(file, for: $0) } == [true, false, false])
    let users = callers.map { Caller(principal: .none, address: $0.address, isPrivileged: false) }
    #expect(users.map(export.admits) == [false, false, true])
    #expect(callers.map { export.isPeerAllowed?($0.address) } == [true, false, true])
    #expect(export.peerPrefixBits(root(3).address) >= 32)
  }

  @Test("a peer's options for Kerberos entitle it to no file that is read with AUTH_SYS")
  func trustByFlavor() throws {
    let tree = try fixture.tree([
      export("10.0.0.1, {host: '*', sec: krb5}, {host: '*', squash: all}")
    ])
    let rules = ServeRules(ExportTree(tree))
    let file = try rules.tree.walk("e/secret", for: root(1))
    let trusted = [1, 2].map {
      rules.peersTrusted(with: file, readBy: root($0).address)?(root(3).address)
    }
    #expect(trusted == [false, true])
  }

  @Test("a private file goes to no peer that is squashed more than its reader")
  func trustedPeers() throws {
    let tree = try fixture.tree([
      export("{host: 10.0.0.1, squash: none}, 10.0.0.2, {host: 10.0.0.3, squash: all, anonuid: 9}")
    ])
    let rules = ServeRules(ExportTree(tree))
    let hosts = [1, 2, 3].map { root($0).address }
    for (name, expected) in ["secret": [1, 2, 3], "public": [3, 3, 3]] {
      let file = try rules.tree.walk("e/" + name, for: root(1))
      let peers = hosts.map { reader in
        hosts.filter { rules.peersTrusted(with: file, readBy: reader)?($0) != false }
      }
      #expect(peers == expected.map { Array(hosts.prefix($0)) })
    }
  }
}
